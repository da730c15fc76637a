// Tests of what etcdutl prints only on a terminal.
import { Readable } from "node:stream";
import { noColors, terminalHelp } from "@etcd-ts/cli";
import { expect, test } from "vitest";
import { etcdutl as program } from "./program.ts";
import { runCli } from "./run.ts";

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
    ["snapshot", "restore", "s.db", "--name=a"],
    1,
    'Error: required flag(s) "data-dir" not set\nRun this instead: etcdutl snapshot restore s.db --name=a --data-dir=a.etcd\n',
  ],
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
