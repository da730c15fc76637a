import fs from "node:fs";
import fsPromises from "node:fs/promises";
import path from "node:path";
import { expect, it, vi } from "vitest";
import { parse } from "yaml";
import { runCli } from "../run.ts";
import { run, temporaryFolder, writeChanges } from "../testing/harness.ts";

it("get prints values that exceed its buffer in key order, a piece at a time", async () => {
  const file = path.join(temporaryFolder(), "s.db");
  const value = (i: number) => `${i}`.padEnd(500_000, "v");
  const numbers = Array.from({ length: 40 }, (_, i) => 10 + i);
  writeChanges(file, [
    ["k10", "old"],
    ["gone", "x"],
    ...numbers.toReversed().map((i) => [`k${i}`, value(i)] as const),
    ["gone"],
  ]);
  const pieces: Buffer[] = [];
  const output = { write: (piece: string | Uint8Array) => void pieces.push(Buffer.from(piece)), isTerminal: false };
  const input = { isTerminal: false, pieces: async function* () {}, readLine: async () => "" };
  expect(await runCli({ argv: ["get", file, "", "--prefix"], env: {}, input, out: output, err: output })).toBe(0);
  expect(Buffer.concat(pieces).toString() === numbers.map((i) => `k${i}\n${value(i)}\n`).join("")).toBe(true);
  expect(Math.max(...pieces.map(({ length }) => length))).toBeLessThan(2_000_000);
});

it("export --output leaves the files alone that are named like a snapshot's part", async () => {
  const folder = temporaryFolder();
  const [source, output] = [path.join(folder, "keys.part"), path.join(folder, "keys")];
  writeChanges(source, [["k", "v"]]);
  fs.writeFileSync(`${output}.part.kept`, "another file");

  expect(await run(["export", source, "--output", output])).toEqual({ code: 0, out: "", err: "" });
  expect(fs.readdirSync(folder)).toEqual(["keys", "keys.part", "keys.part.kept"]);
  expect(fs.readFileSync(output, "utf8")).toBe((await run(["export", source])).out);

  const missing = path.join(folder, "none", "keys");
  const { err } = await run(["export", source, "--output", missing]);
  expect(err).toBe(`Error: open ${missing}: no such file or directory\n`);
});

it.for(["ENOSYS", "EPERM"])("export --output works on a file system that refuses a rename with %s", async (code) => {
  const folder = temporaryFolder();
  const [source, output] = [path.join(folder, "s.db"), path.join(folder, "keys")];
  writeChanges(source, [["k", "v".repeat(200_000)]]);
  const refusal = Object.assign(new Error("refused"), { code, syscall: "rename" });
  using _rename = vi.spyOn(fsPromises, "rename").mockRejectedValue(refusal);

  expect(await run(["export", source, "--output", output])).toEqual({ code: 0, out: "", err: "" });
  expect(fs.readdirSync(folder)).toEqual(["keys", "s.db"]);
  expect(fs.readFileSync(output, "utf8")).toBe((await run(["export", source])).out);
});

it("export --output names the cause of a failed rename if it cannot remove its file either", async () => {
  const folder = temporaryFolder();
  const source = path.join(folder, "s.db");
  writeChanges(source, [["k", "v"]]);
  const failure = (code: string, syscall: string) => Object.assign(new Error("failed"), { code, syscall });
  using _rename = vi.spyOn(fsPromises, "rename").mockRejectedValue(failure("EIO", "rename"));
  using _unlink = vi.spyOn(fsPromises, "unlink").mockRejectedValue(failure("EPERM", "unlink"));
  using _remove = vi.spyOn(fs, "rmSync").mockImplementation(() => {
    throw failure("EPERM", "unlink");
  });

  const { code, err } = await run(["export", source, "--output", path.join(folder, "keys")]);
  expect({ code, err }).toEqual({ code: 1, err: expect.stringMatching(/could not rename .*input\/output error/) });
});

it("get escapes control characters on a terminal that reports no width", async () => {
  const file = path.join(temporaryFolder(), "s.db");
  writeChanges(file, [["k", "\x1b[2J"]]);
  const shown: string[] = [];
  const output = {
    write: (piece: string | Uint8Array) => void shown.push(Buffer.from(piece).toString()),
    isTerminal: false,
    isTty: true,
  };
  const input = { isTerminal: false, pieces: async function* () {}, readLine: async () => "" };
  await runCli({ argv: ["get", file, "k"], env: {}, input, out: output, err: output });
  expect(shown.join("")).toBe("k\n\\x1b[2J\n");
});

it("get prints one JSON or YAML document for no key and for several", async () => {
  const file = path.join(temporaryFolder(), "s.db");
  writeChanges(file, [
    ["b", "two\nlines\n\n"],
    ["a", "1"],
    ["c", ""],
  ]);
  const get = async (prefix: string, format: string) =>
    (await run(["get", file, prefix, "--prefix", "-w", format])).out;
  expect(parse(await get("", "yaml")).kvs).toEqual([
    { key: "a", mod_revision: 3, value: "1" },
    { key: "b", mod_revision: 2, value: "two\nlines\n\n" },
    { key: "c", mod_revision: 4, value: "" },
  ]);
  expect(JSON.parse(await get("", "json")).kvs).toHaveLength(3);
  for (const format of ["yaml", "json"]) expect(parse(await get("z", format))).toEqual({ revision: 4, kvs: [] });
});

it("no command passes control characters of keys, values, names or paths to a terminal", async () => {
  const odd = "\x1b]0;title\x07\u009b\u202e";
  const folder = path.join(temporaryFolder(), odd);
  fs.mkdirSync(folder);
  const [file, other, dataDir] = [path.join(folder, "s.db"), path.join(folder, "t.db"), path.join(folder, "all")];
  writeChanges(file, [
    [`/${odd}/k`, odd],
    [`/${odd}/k`, `{"${odd}": 1}`],
    ["/c1", "\u009b"],
  ]);
  writeChanges(other, [["x", "y"]]);
  const all = ["snapshot", "restore", file, "--all", "--initial-cluster", `${odd}=http://h:1`, "--data-dir", dataDir];
  const member = path.join(dataDir, odd);
  const commands = [
    [...all, "--print-commands"],
    [...all, "--dry-run"],
    all,
    ["snapshot", "restore", file, "--data-dir", member],
    ["snapshot", "restore", file, "--data-dir", path.join(folder, "new"), "--dry-run"],
    ["snapshot", "status", path.join(folder, "missing")],
    ...["simple", "yaml"].map((format) => ["get", file, "/", "--prefix", "-w", format]),
    ...["simple", "json"].flatMap((format) => [
      ["space", file, "-w", format],
      ["diff", other, file, "-w", format],
      ["diff", other, file, "--keys", "-w", format],
      ["inspect", member, "-w", format],
      ["defrag", "--data-dir", member, "--dry-run", "-w", format],
    ]),
    ...["simple", "fields", "json"].map((format) => ["verify", member, "-w", format]),
  ];
  for (const words of commands) {
    const { out, err } = await run(words, { NO_COLOR: "1", TERM: "dumb" }, [], true);
    expect(out + err, words.join(" ")).toMatch(/title|009b/);
    for (const character of "\x1b\x07\u009b\u202e") expect(out + err, words.join(" ")).not.toContain(character);
  }
  expect((await run(["get", file, "/c1"])).out).toBe("/c1\n\u009b\n");
}, 120_000);
