import type { Command } from "@etcd-ts/cli";
import { expect, test } from "vitest";
import type { CommandContext } from "./context.ts";
import { helpText } from "./help.ts";
import { etcdctl as program } from "./program.ts";
import { etcdctl, header } from "./testing/harness.ts";

test("an unknown command prints its error twice, with suggestions", async () => {
  const { exit, err, out } = await etcdctl(["putt", "a"]);
  const message = 'Error: unknown command "putt" for "etcdctl"\n\nDid you mean this?\n\tput\n\tauth\n\n';
  expect({ exit, err, out }).toEqual({
    exit: 1,
    err: `${message}Run 'etcdctl --help' for usage.\n${message}`,
    out: "",
  });
});

test("a wrong flag prints its error before and after the usage", async () => {
  const { exit, err, out } = await etcdctl(["get", "--nosuch"]);
  expect({ exit, err }).toEqual({ exit: 1, err: "Error: unknown flag: --nosuch\n\nError: unknown flag: --nosuch\n" });
  expect(out).toMatch(/^NAME:\n\tget - /);
});

test.each([[[]], [["lease"]], [["lease", "nothing"]], [["get", "-h"]], [["help", "lease", "grant"]], [["help"]]])(
  "%j prints help and succeeds",
  async (argv) => {
    const { exit, out, err } = await etcdctl(argv);
    expect({ exit, err }).toEqual({ exit: 0, err: "" });
    expect(out).toMatch(/^NAME:\n\t/);
  },
);

test("help with an unknown topic prints the program's help", async () => {
  const { exit, err, out } = await etcdctl(["help", "nosuch"]);
  expect({ exit, err }).toEqual({ exit: 0, err: "Unknown help topic [`nosuch`]\n" });
  expect(out).toContain("COMMANDS:");
});

const allCommands = (command: Command<CommandContext>): readonly Command<CommandContext>[] => [
  command,
  ...command.commands.flatMap(allCommands),
];

test.each(allCommands(program()).map((command) => [command.fullName, command] as const))(
  "the help of %s shows examples before the usage",
  (_name, command) => {
    const text = helpText(command);
    expect(command.exampleLines.length).toBeGreaterThan(0);
    expect(text).toMatch(/EXAMPLES:.*USAGE:/s);
    expect(text).toMatch(/USAGE:\n\tetcdctl.* \[flags\]\n/);
    expect(text.endsWith("\n")).toBe(true);
  },
);

test("ETCDCTL_API selects the API version", async () => {
  expect(await etcdctl(["version"], { env: { ETCDCTL_API: "4" } })).toMatchObject({
    exit: 1,
    err: "unsupported API version: 4\n",
    out: "",
  });
  const good = await etcdctl(["version"], { env: { ETCDCTL_API: "3", ETCDCTL_NOSUCH: "x" } });
  expect(good).toMatchObject({ exit: 0, err: "", out: "etcdctl version: 3.5.36\nAPI version: 3.5\n" });
});

const answers = { Range: () => ({ header: header(1) }) };

test("environment variables set global flags; invalid values are ignored", async () => {
  const env = { ETCDCTL_WRITE_OUT: "json", ETCDCTL_COMMAND_TIMEOUT: "soon", ETCDCTL_HEX: "x", ETCDCTL_CERT: "" };
  const { out, err, exit } = await etcdctl(["get", "k"], { env, answers });
  expect({ err, exit }).toEqual({ err: "", exit: 0 });
  expect(out).toContain('{"header":{"cluster_id":');
});

test("a variable and a flag for the same setting are an error", async () => {
  const { exit, err, calls } = await etcdctl(["get", "k", "-w", "json"], {
    env: { ETCDCTL_WRITE_OUT: "simple" },
    answers,
  });
  expect({ exit, calls }).toEqual({ exit: 1, calls: [] });
  expect(JSON.parse(err)).toMatchObject({ level: "fatal", "environment-variable": "ETCDCTL_WRITE_OUT" });
});

test("an unknown ETCDCTL_ variable causes a warning", async () => {
  const { exit, err } = await etcdctl(["get", "k"], { env: { ETCDCTL_NOSUCH: "x", ETCDCTL_WATCH_KEY: "k" }, answers });
  expect(exit).toBe(0);
  expect(JSON.parse(err)).toEqual({
    level: "warn",
    ts: "2026-01-02T03:04:05.123456Z",
    caller: "flags/flag.go:93",
    msg: "unrecognized environment variable",
    "environment-variable": "ETCDCTL_NOSUCH=x",
  });
});

test.each([
  ["run", "ETCDCTL_RECIPIENTS", true],
  ["run", "ETCDCTL_AGE_RECIPIENT", true],
  ["run", "ETCDCTL_KEEP_LATEST", true],
  ["prune", "ETCDCTL_KEEP_DAYS", true],
  ["prune", "ETCDCTL_DRY_RUN", true],
  ["prune", "ETCDCTL_RECIPIENT", false],
  ["run", "ETCDCTL_CA_FILE", false],
  ["run", "ETCDCTL_ENDPOINT", false],
  ["run", "ETCDCTL_HASH", false],
  ["list", "ETCDCTL_KEEP_LATEST", false],
])("backup %s refuses %s only if it resembles a setting of its own", async (name, variable, isRefused) => {
  const flags = { run: ["--once", "--standby"], prune: ["--keep-last=1"] }[name] ?? [];
  const { exit, err } = await etcdctl(["backup", name, "missing", ...flags], { env: { [variable]: "1" }, answers });
  expect(exit).not.toBe(0);
  expect(err.includes(`${variable} is not a setting`)).toBe(isRefused);
});

test("--debug prints the settings, sorted", async () => {
  const { err } = await etcdctl(["get", "k", "--debug", "--endpoints=a,b"], { answers });
  const lines = err.trimEnd().split("\n");
  expect(lines).toHaveLength(18);
  expect(lines.toSorted()).toEqual(lines);
  expect(lines).toContain("ETCDCTL_ENDPOINTS=[a,b]");
  expect(lines).toContain("ETCDCTL_KEEPALIVE_TIME=2s");
});

test.each([{}, { ETCDCTL_API: "2" }])("the backup command of the v2 API names its replacements (%j)", async (env) => {
  const { exit, err } = await etcdctl(["backup", "--data-dir", "d", "--backup-dir=b"], { env });
  expect([exit, err]).toEqual([1, expect.stringMatching(/etcdctl snapshot save.*etcdutl backup/)]);
});
