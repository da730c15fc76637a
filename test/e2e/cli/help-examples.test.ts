/** Runs each example of the help up to its first contact with a cluster, and fails on a usage error. */
import fs from "node:fs";
import path from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import type { AnyCommand } from "../../../packages/cli/src/index.ts";
import { ending as ctlEnding } from "../../../packages/etcdctl/src/help.ts";
import { etcdctl as ctlProgram } from "../../../packages/etcdctl/src/program.ts";
import { etcdctl } from "../../../packages/etcdctl/src/testing/harness.ts";
import { ending as utlEnding } from "../../../packages/etcdutl/src/help.ts";
import { etcdutl as utlProgram } from "../../../packages/etcdutl/src/program.ts";
import { run as etcdutl } from "../../../packages/etcdutl/src/testing/harness.ts";
import { indentedCommands, shellLineOf } from "../harness/advice.ts";
import { runbooks } from "../harness/doc-blocks.ts";
import { temporaryFolder } from "../harness/processes.ts";

const examplesOf = (command: AnyCommand): string[] => [
  ...command.exampleLines.join("\n").replaceAll("\\\n", " ").split("\n"),
  ...command.commands.flatMap(examplesOf),
];
const examples = [...ctlEnding.examples, ...utlEnding.examples, ...[ctlProgram(), utlProgram()].flatMap(examplesOf)];

/** Returns the commands of our tools in a shell line, without variables, redirections and comments. */
const commandsIn = (line: string): string[] =>
  [...line.matchAll(/\betcd[cu]tl (?:'[^']*'|"[^"]*"|[^|<>&;#)'"])*/g)].map(([text]) => text.trim());
const commands = [...new Set(examples.flatMap(commandsIn))];

const folder = temporaryFolder("examples");
const before = process.cwd();
beforeAll(() => {
  process.chdir(folder.path);
  fs.mkdirSync("repository");
  fs.writeFileSync("repository/repository.json", "");
});
afterAll(() => {
  process.chdir(before);
  folder[Symbol.dispose]();
});

/** No example may reach a real path or service. */
const staged = (word: string): string =>
  word
    .replace(/(?<=^|=)(s3:\/\/.*|\/backups?\/(etcd|prod))$/, "repository")
    .replace(/(?<=^|=)\/(backup|var|etc|mnt|run)\//, (all) => path.join(folder.path, all));

/** Errors with the exit code of a usage error that only say that a file or a context of the example is not here. */
const MISSING = /no such file|ENOENT|no context/;

function expectNoUsageError({ code, err }: { code: number; err: string }): void {
  expect(err).not.toMatch(/unknown (shorthand )?flag|unknown command|has no command|required flag|invalid argument/);
  if (!MISSING.test(err)) expect([code, err]).not.toEqual([128, err]);
  expect(code, err).not.toBe(4);
}

it("the help has examples of both tools", () => {
  expect(commands.length).toBeGreaterThan(150);
});

const wordsOf = (line: string): string[] =>
  line.match(/(?:'[^']*'|"[^"]*"|\S)+/g)!.map((word) => word.replace(/'([^']*)'|"([^"]*)"/g, "$1$2"));

const ofManual = runbooks()
  .flatMap((page) => indentedCommands(`docs/${page}`))
  .flatMap((line) => commandsIn(shellLineOf(line).replaceAll("tl-ts ", "tl ")));

// These name other machines, so they are only parsed.
it.for(ofManual)("the manual's command is accepted: %s", (line) => {
  const [tool, ...words] = wordsOf(line);
  const { command, rest } = (tool === "etcdutl" ? utlProgram() : ctlProgram()).resolve(words);
  expect(command.isRunnable).toBe(true);
  expect(() => command.readFlags(rest)).not.toThrow();
});

it.for(commands)("the example is accepted: %s", async (line) => {
  const [tool, ...words] = wordsOf(line).map(staged);
  if (tool === "etcdutl") return expectNoUsageError(await etcdutl(words));
  const env = { XDG_CONFIG_HOME: fs.mkdtempSync(path.join(folder.path, "config-")) };
  const { exit, err, children } = await etcdctl(words, {
    env,
    stdin: "typed\ntyped\n",
    isOffline: true,
    isTerminal: words[0] === "edit",
  });
  expectNoUsageError({ code: exit, err });
  for (const child of children.filter(({ words }) => words[0] === "/our/etcdutl")) {
    expectNoUsageError(await etcdutl(child.words.slice(1)));
  }
});
