/** Audit logs stay readable: each sample in testdata/audit-log was written by a release, and is never changed. */
import fs from "node:fs";
import path from "node:path";
import { gzipSync } from "node:zlib";
import { expect, it } from "vitest";
import { readAuthors, splitAuditFiles } from "../../packages/sources/src/audit-history/index.ts";
import { AUDIT_VERSION } from "../../packages/formats/src/audit/index.ts";
import { temporaryFolder } from "../e2e/harness/processes.ts";

const SAMPLES = path.join(import.meta.dirname, "testdata/audit-log");
const sample = fs.readFileSync(path.join(SAMPLES, "version-1.jsonl"), "utf8");
const { cluster } = JSON.parse(sample.substring(0, sample.indexOf("\n")));

async function read(content: string | Uint8Array, key: Uint8Array = Buffer.from("/app/config")) {
  using folder = temporaryFolder("audit-log");
  fs.writeFileSync(path.join(folder.path, "log"), content);
  let warnings = "";
  const err = { write: (text: string) => (warnings += text) };
  const authors = await readAuthors([folder.path], { key, isPrefix: false }, err as never);
  const story = authors
    .changesBefore(cluster, Number.POSITIVE_INFINITY)
    .map((change) => `${change.revision}${authors.text(authors.of({ ...change, cluster, key }))}`)
    .join("");
  return { story, warnings };
}

it("there is a sample of every version of the audit log", () => {
  for (let version = 1; version <= AUDIT_VERSION; version++)
    expect(fs.readdirSync(SAMPLES)).toContain(`version-${version}.jsonl`);
});

it("version 1 of the audit log tells who changed a key", async () => {
  expect(await read(sample)).toMatchInlineSnapshot(`
    {
      "story": "7  by the expiry of lease 694da2bbbd67171d at 2026-12-28T08:21:25.322Z
    6  by user alice from 127.0.0.1:57752 at 2026-12-28T08:21:23.305Z (Put on member m1)
    5  by user alice from 127.0.0.1:57722 at 2026-12-28T08:21:23.114Z (DeleteRange on member m1)
    3  by user alice from 127.0.0.1:57698 at 2026-12-28T08:21:23.027Z (Txn on member m1)
    2  by a client without a name from 127.0.0.1:57612 at 2026-12-28T08:21:22.549Z (Put on member m1)
    ",
      "warnings": "",
    }
  `);
  expect((await read(sample, Uint8Array.of(0x2f, 0xff))).story).toMatchInlineSnapshot(`
    "4  by user alice from 127.0.0.1:57708 at 2026-12-28T08:21:23.061Z (Put on member m1)
    "
  `);
});

it.each([
  ["compressed", gzipSync(sample)],
  ["saved on Windows", `\ufeff${sample.replaceAll("\n", "\r\n")}`],
  ["saved by PowerShell", Buffer.from(`\ufeff${sample}`, "utf16le")],
  ["given twice", sample + sample],
])("an audit log that is %s tells the same", async (_name, content) => {
  expect(await read(content)).toEqual(await read(sample));
});

it("a cut-off audit log is read as far as it goes, with a warning", async () => {
  const { story } = await read(sample);
  for (const content of [sample.slice(0, -20), gzipSync(sample).subarray(0, -14)]) {
    expect(await read(content)).toEqual({
      story,
      warnings: expect.stringContaining("skipped 1 cut-off or damaged line"),
    });
  }
});

it("an audit log in UTF-16 without a byte order mark is refused", async () => {
  await expect(read(Buffer.from(sample, "utf16le"))).rejects.toThrow("save it as UTF-8");
});

it("a line with an invalid byte is skipped, and so are the zeros and the half character that a crash leaves", async () => {
  const { story } = await read(sample);
  const invalid = sample.replaceAll("alice", "al\xefce");
  expect(await read(Buffer.concat([Buffer.alloc(512), Buffer.from(sample), Buffer.from(invalid, "latin1")]))).toEqual({
    story,
    warnings: expect.stringContaining("damaged line"),
  });
  expect(await read(Buffer.from(`\ufeff${sample}{`, "utf16le").subarray(0, -1))).toEqual({
    story,
    warnings: expect.stringContaining("is damaged after line"),
  });
});

it("a later version and a file of another kind are refused", async () => {
  await expect(read(`${sample}{"v":${AUDIT_VERSION + 1}}\n`)).rejects.toThrow("use a newer release");
  await expect(read('{"level":"info"}\n')).rejects.toThrow("found no line of an audit log");
});

it("files may follow --audit before or after the key", () => {
  const file = import.meta.filename;
  for (const args of [
    ["/key", file],
    [file, "/key"],
  ]) {
    expect(splitAuditFiles(["first"], args, 1)).toEqual({ files: ["first", file], args: ["/key"] });
  }
});
