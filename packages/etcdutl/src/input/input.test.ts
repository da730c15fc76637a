import { createHash } from "node:crypto";
import fs from "node:fs";
import path from "node:path";
import { gzipSync } from "node:zlib";
import { expect, it, vi } from "vitest";
import { tarHeader, tarOf, zipOf } from "../testing/archives.ts";
import { run, temporaryFolder, writeChanges, writeSnapshot } from "../testing/harness.ts";
import * as limits from "./limits.ts";

function setUp(keys = 300) {
  const folder = temporaryFolder();
  const at = (name: string) => path.join(folder, name);
  writeSnapshot(at("s.db"), keys);
  const put = (content: Uint8Array | string, name = "backup") => {
    fs.writeFileSync(at(name), content);
    return at(name);
  };
  return { folder, at, put, bytes: fs.readFileSync(at("s.db")) };
}

/** Removes the magic from the first header of a tar archive. */
function asV7(tar: Buffer): Buffer {
  const header = tar.subarray(0, 512).fill(0, 257).fill(" ", 148, 156);
  header.write(`${header.reduce((sum, byte) => sum + byte, 0).toString(8)}\0`, 148);
  return tar;
}

const readers = (file: string, dataDir: string) => [
  ["snapshot", "status", file],
  ["snapshot", "restore", file, "--data-dir", dataDir, "--dry-run", "--skip-hash-check"],
  ["verify", file],
  ["hashkv", file],
  ["get", file, "key7"],
  ["space", file],
  ["diff", file, file],
];

it("every command reads a snapshot in gzip, zip and tar, whatever the file is called", {
  tags: ["slow"],
  timeout: 120_000,
}, async () => {
  const { at, put, bytes } = setUp();
  const outputs = async (content: Uint8Array) => {
    const all = [];
    for (const words of readers(put(content), at("new"))) all.push(await run(words));
    return all;
  };
  const expected = await outputs(bytes);
  expect(expected.map(({ code, err }) => `${code}${err}`).join()).toMatch(
    /^0,0The restored database will take .*\n,0,0,0,0,0$/,
  );
  const withState = [
    ["backup/", ""],
    ["etc/cluster.rkestate", "{}"],
    ["backup/nightly", bytes],
  ] as const;
  const longName = `${"folder/".repeat(30)}s.db`;
  const pax = `${longName.length + 10} path=${longName}\n`;
  const forms = {
    gzip: gzipSync(bytes),
    "gzip in two members": Buffer.concat([gzipSync(bytes.subarray(0, 9)), gzipSync(bytes.subarray(9))]),
    zip: zipOf(withState),
    "stored zip": zipOf(withState, { isStored: true }),
    zip64: zipOf(withState, { isZip64: true }),
    "zip in gzip": gzipSync(zipOf(withState)),
    tar: tarOf(withState),
    "v7 tar": asV7(tarOf([["s", bytes]])),
    "tar.gz": gzipSync(
      tarOf([
        ["s.db", bytes],
        ["s.db.sha256", "00"],
      ]),
    ),
    "gzip in tar": tarOf([
      ["log.gz", gzipSync("text")],
      ["s.db.gz", gzipSync(bytes)],
    ]),
    pax: Buffer.concat([tarHeader("x", pax.length, "x"), Buffer.from(pax.padEnd(512, "\0")), tarOf([["s", bytes]])]),
  };
  for (const [name, content] of Object.entries(forms)) {
    expect(await outputs(content), name).toEqual(expected);
    expect(await run(["snapshot", "status", "-"], {}, [content]), name).toEqual(expected[0]);
  }
});

it("a tar archive is read also if its database begins at the offset of a page", async () => {
  const { at, put, bytes } = setUp(3);
  const tar = tarOf([
    ["etcd.conf", Buffer.alloc(4096 - 2 * 512)],
    ["s.db", bytes],
  ]);
  const expected = await run(["snapshot", "status", at("s.db")]);
  expect(await run(["snapshot", "status", put(tar)])).toEqual({ ...expected, code: 0 });
});

it("a compressed file of many chunks is read to its end", { tags: ["slow"] }, async () => {
  const { at, put } = setUp();
  const random = (i: number) => createHash("shake256", { outputLength: 100_000 }).update(`${i}`).digest("base64");
  writeChanges(
    at("s.db"),
    Array.from({ length: 20 }, (_, i) => [`k${i}`, random(i)] as const),
  );
  const bytes = fs.readFileSync(at("s.db"));
  for (const content of [gzipSync(bytes), zipOf([["s", bytes]]), gzipSync(tarOf([["s", bytes]]))]) {
    expect((await run(["get", put(content), "k19", "--print-value-only"])).out).toBe(`${random(19)}\n`);
  }
});

it("every command reads an LMDB database under any name, packed or not", {
  tags: ["slow"],
  timeout: 120_000,
}, async () => {
  const { at, put } = setUp();
  await run(["snapshot", "restore", at("s.db"), "--data-dir", at("m"), "--backend", "lmdb"]);
  const lmdb = fs.readFileSync(at("m/member/snap/db.lmdb"));
  for (const file of [
    put(lmdb, "copy.bak"),
    put(gzipSync(lmdb), "copy.db"),
    put(fs.readFileSync(at("s.db")), "s.lmdb"),
  ]) {
    for (const words of readers(file, at("new"))) expect(await run(words), words.join(" ")).toMatchObject({ code: 0 });
  }
  expect((await run(["snapshot", "status", put(lmdb.subarray(0, 16_384))])).err).toContain("backup is incomplete");
});

it("every command names what is wrong with a file, and never advises --skip-hash-check for it", async () => {
  const { at, put, bytes } = setUp();
  const crlf = Buffer.from(bytes.toString("latin1").replaceAll("\n", "\r\n"), "latin1");
  const zip = zipOf([["s", bytes]], { isStored: true });
  const flippedZip = Buffer.from(zip).fill(1, 20_000, 20_001);
  const cases: [Uint8Array | string, RegExp][] = [
    ["", /backup is empty/],
    [gzipSync(""), /backup is empty/],
    [bytes.subarray(0, 20_480), /backup is incomplete: it is truncated to 20480 bytes of/],
    [bytes.subarray(0, 100), /backup is incomplete/],
    [crlf, /backup is damaged: its line ends were converted to CRLF/],
    [gzipSync(crlf), /converted to CRLF/],
    ["<!DOCTYPE html><html>403</html>", /backup is not a snapshot: it is an HTML page/],
    [gzipSync('<?xml version="1.0"?><Error/>'), /it is an XML or HTML document/],
    ['{"level":"warn"}\n', /it is JSON text/],
    [bytes.toString("base64"), /it is base64 text/],
    [bytes.toString("utf8"), /converted to UTF-8 text/],
    [zip.subarray(0, -30), /backup is incomplete: the zip archive/],
    [flippedZip, /wrong CRC/],
    [tarOf([["s", bytes]]).subarray(0, 30_000), /backup is incomplete: the tar archive/],
    [tarOf([["s.zip", zip]]), /second archive inside, "s.zip"/],
    [zipOf([["notes", "text"]]), /archive without a snapshot/],
    [
      tarOf([
        ["monday", bytes],
        ["tuesday", bytes],
      ]),
      /several databases, such as "monday" and "tuesday"/,
    ],
  ];
  for (const [content, error] of cases) {
    for (const words of readers(put(content), at("new"))) {
      const { code, out, err } = await run(words);
      if (err.includes("reading what is left")) {
        expect([words[0], code]).toEqual([expect.stringMatching(/^(get|space|diff)$/), 1]);
        continue;
      }
      expect({ isFailure: code !== 0, out, err }, words.join(" ")).toEqual({
        isFailure: true,
        out: "",
        err: expect.stringMatching(error),
      });
      expect(err).toMatch(/^Error: (?!.*skip-hash-check).*\n$/);
    }
  }
}, 120_000);

it("snapshot status and verify refuse each snapshot that restore refuses, and warn about a member's database", async () => {
  const { at, put, bytes } = setUp();
  const changed = Buffer.from(bytes).fill(
    1,
    bytes.indexOf(Buffer.alloc(100, 50)),
    bytes.indexOf(Buffer.alloc(100, 50)) + 1,
  );
  for (const content of [changed, bytes.subarray(0, -10), Buffer.concat([bytes, Buffer.from("Snapshot saved\n")])]) {
    const file = put(content);
    expect((await run(["snapshot", "restore", file, "--data-dir", at("new")])).code).toBe(1);
    expect(await run(["snapshot", "status", file])).toMatchObject({ code: 1, out: "" });
    expect((await run(["verify", file])).code).toBe(20);
    expect(await run(["get", file, "key7"])).toMatchObject({ code: 1, out: expect.stringContaining("key7") });
  }
  expect((await run(["get", put(changed), "key7"])).err).toMatch(/sha256/);
  const bare = put(bytes.subarray(0, -32));
  const noHash = expect.stringContaining("no sha256");
  expect(await run(["snapshot", "status", bare])).toEqual({ code: 1, out: "", err: noHash });
  const withUnusedPages = Buffer.concat([bytes.subarray(0, -32), Buffer.alloc(8192)]);
  for (const file of [put(bytes.subarray(0, -32), "db"), put(withUnusedPages, "copy")]) {
    expect(await run(["snapshot", "status", file])).toMatchObject({ code: 0, err: noHash });
  }
  expect((await run(["verify", "--data-dir", bare])).out).toMatch(/no sha256[\s\S]*\nclean\n$/);
});

it("input beyond a limit is refused in one line", { tags: ["slow"], timeout: 120_000 }, async () => {
  const { put, bytes } = setUp();
  const zeros = gzipSync(Buffer.alloc(8 << 20));
  const bomb = (start: Uint8Array) => Buffer.concat([gzipSync(start), ...Array.from({ length: 2_000 }, () => zeros)]);
  const nested = Array.from({ length: limits.LAYERS_MAX + 1 }).reduce((inner: Buffer) => gzipSync(inner), bytes);
  const many = Array.from({ length: limits.ARCHIVE_ENTRIES_MAX + 1 }, () => ["f", ""] as const);
  const cases: [Uint8Array, RegExp][] = [
    [bomb(Buffer.alloc(0)), /is not a snapshot/],
    [bomb(bytes), /beyond its declared end by more than the limit of 64 MiB/],
    [bomb(tarOf([["s", bytes]])), /beyond its declared end/],
    [bomb(tarHeader("huge", 8 ** 12 - 1)), /other files above the limit of 16 GiB/],
    [bomb(tarHeader("name", 2 ** 20, "L")), /tar header above the limit/],
    [nested, /packed more than 4 times/],
    [gzipSync(tarOf(many)), /more than 10000 files/],
  ];
  for (const [content, error] of cases) {
    const { code, err } = await run(["hashkv", put(content)]);
    expect([code, err.split("\n").length, err]).toEqual([1, 2, expect.stringMatching(error)]);
  }
});

it("docs/reference/limits.md lists the limits of packed input", () => {
  const page = fs.readFileSync(new URL("../../../../docs/reference/limits.md", import.meta.url), "utf8");
  for (const [name, value] of Object.entries(limits)) {
    const unit = Object.entries({ GiB: 2 ** 30, MiB: 2 ** 20, KiB: 2 ** 10 }).find(([, size]) => value >= size);
    const shown = name.includes("BYTES") && unit ? `${value / unit[1]} ${unit[0]}` : value.toLocaleString("en-US");
    expect(page).toContain(`| ${shown} | ${name} |`);
  }
});

it("salvage unpacks a gzip file only as far as it may be a database", { tags: ["slow"] }, async () => {
  const { put, bytes } = setUp();
  const salvaged = (...parts: Buffer[]) => run(["salvage", put(Buffer.concat(parts)), "--dry-run"]);
  const text = gzipSync(Buffer.alloc(limits.HEADLESS_BYTES_MAX, "INSERT INTO orders VALUES (1);\n"));
  const tooMuch = Array(1 + limits.TRAILING_BYTES_MAX / limits.HEADLESS_BYTES_MAX).fill(text);
  using opened = vi.spyOn(fs, "openSync");
  expect((await salvaged(...tooMuch)).code).toBe(1);
  expect(opened.mock.calls.filter(([, mode]) => mode === "wx+")).toEqual([]);
  const headless = gzipSync(bytes.fill("x", 0, 8192));
  expect((await salvaged(headless)).out).toContain("300 keys");
  expect((await salvaged(headless, ...tooMuch)).err).toContain("beyond its declared end");
});

it("a terminal gets the number of keys that exist, whatever their history", async () => {
  const { at } = setUp();
  const keys = Array.from({ length: 3000 }, (_, i) => `/key/${i}`);
  const puts = (count: number) => keys.slice(0, count).map((key) => [key, "v"] as const);
  writeChanges(at("s.db"), [...puts(3000), ...keys.slice(0, 1000).map((key) => [key] as const), ...puts(10)]);
  const { err } = await run(["snapshot", "status", at("s.db")], {}, [], true);
  expect(err).toContain("Current keys in the snapshot: 2010.");
});

it("an archive of a data directory stands for its member, wherever the kept folders come", async () => {
  const { at, put, bytes } = setUp(3);
  writeSnapshot(at("old.db"), 5);
  const [first, second] = ["1", "2"].map(
    (date) => [`etcd/member.replaced-${date}/snap/db`, fs.readFileSync(at("old.db"))] as const,
  ) as [Entry, Entry];
  type Entry = readonly [string, Buffer];
  const member: Entry = ["etcd/member/snap/db", bytes];
  const status = (...entries: Entry[]) => run(["snapshot", "status", put(tarOf(entries)), "-w", "json"]);
  for (const entries of [
    [first, second, member],
    [first, member, second],
  ])
    expect((await status(...entries)).out).toContain('"revision":4');
  expect((await status(first)).out).toContain('"revision":6');
  expect((await status(first, second)).err).toContain("several databases");
});

it("the first and the last part of a split zip archive are named", async () => {
  const { put, bytes } = setUp(1);
  const zip = zipOf([["s", bytes]]);
  for (const part of [put(Buffer.concat([Buffer.from("PK\x07\x08"), zip]), "s.z01"), put(zip.subarray(99), "s.zip")])
    expect((await run(["verify", part])).err).toContain("part of a split zip archive");
});

it("get escapes the name of a damaged file", async () => {
  const { put, bytes } = setUp();
  const { err } = await run(["get", put(bytes.subarray(0, -10), "a\n\x1b[2Jb"), "key7"]);
  expect(err).toContain("a\\n\\x1b[2Jb is damaged, ");
  expect(err).not.toContain("\x1b");
});
