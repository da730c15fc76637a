// Tests of what etcdutl prints only on a terminal.
import { execFileSync } from "node:child_process";
import { Readable } from "node:stream";
import { noColors, terminalHelp } from "@etcd-ts/cli";
import { expect, test } from "vitest";
import { etcdutl as program } from "./program.ts";
import { runCli } from "./run.ts";
import { temporaryFolder, writeSnapshot } from "./testing/harness.ts";

/** Runs `etcdutl` on a terminal. */
async function etcdutl(words: readonly string[], env: Record<string, string> = { NO_COLOR: "1" }) {
  const shown = { out: "", err: "" };
  const output = (name: keyof typeof shown) => ({
    isTerminal: true,
    columns: 80,
    write(piece: string | Uint8Array) {
      shown[name] += piece;
    },
  });
  const input = { isTerminal: true, pieces: () => Readable.from([]), readLine: async () => "" };
  const exit = await runCli({ argv: words, env, input, out: output("out"), err: output("err") });
  return { exit, ...shown };
}

test("help fits 80 columns and lists the commands in groups", async () => {
  expect((await etcdutl(["--help"])).out).toMatch(/^Files of a stopped member\n {2}inspect /m);
  for (const command of [program(), ...program().leaves]) {
    const text = terminalHelp(command, { columns: 80, colors: noColors, groups: [] });
    expect(text.split("\n").filter((line) => line.length > 80)).toEqual([]);
  }
});

test.each([
  [["verfy"], 1, 'Error: etcdutl has no command "verfy"\nDid you mean verify?\n'],
  [["verify", "--data"], 1, "Error: unknown flag: --data\nDid you mean --data-dir?\n"],
  [["snapshot", "stats"], 0, 'etcdutl snapshot has no command "stats"\nDid you mean status?\n'],
  [["help", "nothing"], 0, 'etcdutl has no command "nothing"\nSee: etcdutl help\n'],
  [["defrag", "d"], 1, 'Error: required flag(s) "data-dir" not set\nRun this instead: etcdutl defrag --data-dir=d\n'],
  [
    ["snapshot", "restore", "s.db", "new", "--name", "new"],
    1,
    'Error: required flag(s) "data-dir" not set\nRun this instead: etcdutl snapshot restore s.db --name new --data-dir=new\n',
  ],
  [["status"], 1, 'Error: etcdutl has no command "status"\nDid you mean snapshot status?\n'],
  [["deletions", "."], 1, 'Error: etcdutl has no command "deletions"\nRun this instead: etcdctl deletions --from=.\n'],
  [["hashkv"], 128, "Error: hashkv requires exactly one argument\nUsage: etcdutl hashkv [options] <filename>\n"],
])("%j prints the mistake and one line of advice", async (words, exit, err) => {
  expect(await etcdutl(words)).toEqual({ exit, out: "", err });
});

test("the label of an error is red unless NO_COLOR is set", async () => {
  const red = "\x1b[31mError:\x1b[39m ";
  expect((await etcdutl(["hashkv"], {})).err.startsWith(red)).toBe(true);
  expect((await etcdutl(["hashkv"], { TERM: "dumb" })).err.startsWith("Error: ")).toBe(true);
});

test.each([
  ["--to=3.6", "--target-version 3.6"],
  ["--target-version=v3.6", "--target-version 3.6"],
  ["--target-version=3.7.1", "--target-version 3.7"],
  ["--target-version=bbolt", "--to bbolt"],
  ["\u2013dry-run", "--dry-run, with two plain hyphens"],
])("migrate %s is refused, and suggests %s", async (word, advice) => {
  const { exit, err } = await etcdutl(["migrate", "--data-dir=none", word]);
  expect([exit, err.split("\n")[1]]).toEqual([128, `  try: ${advice}`]);
});

test.each(["--replace", "--all"])("snapshot restore %s does not guess the data directory", async (flag) => {
  const err = 'Error: required flag(s) "data-dir" not set\nSee: etcdutl help snapshot restore\n';
  expect(await etcdutl(["snapshot", "restore", "s.db", flag])).toMatchObject({ exit: 1, err });
});

test("snapshot restore takes neither a second file nor a misspelt flag for the data directory", async () => {
  for (const word of [import.meta.filename, "dry-run"])
    expect((await etcdutl(["snapshot", "restore", "s.db", word])).err).toMatch(/exactly one argument\nUsage: /);
  expect((await etcdutl(["snapshot", "restore", "s.db", "\u2013dry-run"])).err).toContain("the flag --dry-run?");
});

test.each(["ls", "get", "export", "history"])("%s prints its usage if the source follows the key", async (name) => {
  for (const key of [import.meta.dirname, "/no/such/key"]) {
    const { exit, err } = await etcdutl([name, key, import.meta.filename]);
    expect([exit, err]).toEqual([1, expect.stringContaining(`\nUsage: etcdutl ${name} [options] <source>`)]);
  }
  expect((await etcdutl([name, "none.db", "/"])).err).not.toContain("Usage");
});

/** Returns what a command writes to a terminal of that width, or to one without a size. */
async function shownAt(columns: number | undefined, ...argv: string[]): Promise<string> {
  let text = "";
  const write = (piece: string | Uint8Array) => {
    text += piece;
  };
  const output = { write, columns, isTerminal: columns !== undefined, isTty: true };
  const input = { pieces: () => Readable.from([]), isTerminal: false, readLine: async () => "" };
  await runCli({ argv, env: { NO_COLOR: "1" }, input, out: output, err: output });
  return text;
}

test("a restore wraps its sentences at 80 columns on a terminal, but neither its commands nor its JSON", async () => {
  const folder = temporaryFolder();
  writeSnapshot(`${folder}/s.db`, 1);
  const cluster = "--initial-cluster=a=http://127.0.0.1:1,b=http://127.0.0.1:2";
  const words = ["snapshot", "restore", `${folder}/s.db`, `--data-dir=${folder}/d`, "--replace", "--dry-run", cluster];
  const lines = (await shownAt(120, ...words)).split("\n");
  const command = expect.stringMatching(/^etcdutl snapshot restore .* --snapshot-revision 2$/);
  expect(lines.filter((line) => line.length > 80 && !line.includes("the snapshot, "))).toEqual([command, command]);
  expect(JSON.parse((await shownAt(120, ...words, "-w", "json")).trimEnd().split("\n").at(-1)!).commands).toHaveLength(
    2,
  );
});

test("an error escapes a path on a terminal without a size too", async () => {
  expect(await shownAt(undefined, "inspect", "a\x1b[2Jb")).toContain("a\\x1b[2Jb");
});

test("migrate ends with the directory, both versions and the next step", async () => {
  const folder = temporaryFolder();
  const archive = `${import.meta.dirname}/../../../test/e2e/testdata/later-etcd/etcd-3.6.tar.gz`;
  execFileSync("tar", ["-xzf", archive], { cwd: folder });
  const { err } = await etcdutl(["migrate", `--data-dir=${folder}/a`, "--target-version=3.7"]);
  expect(err.replaceAll("\n", " ")).toBe(`Migrated ${folder}/a from 3.6 to 3.7. Start this member with etcd 3.7. `);
});

test("migrate does not send an lmdb directory to the original etcd", async () => {
  const folder = temporaryFolder();
  writeSnapshot(`${folder}/s.db`, 1);
  await etcdutl(["snapshot", "restore", `${folder}/s.db`, `--data-dir=${folder}/d`, "--backend=lmdb"]);
  const { err } = await etcdutl(["migrate", `--data-dir=${folder}/d`, "--target-version=3.6"]);
  expect(err).toContain("Start this member with etcd-ts.");
});
