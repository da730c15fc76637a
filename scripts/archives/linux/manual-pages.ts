// Generates the manual pages of the .deb and the .rpm from the commands.
import type { AnyCommand } from "../../../packages/cli/src/command.ts";
import { etcdctl } from "../../../packages/etcdctl/src/program.ts";
import { etcdutl } from "../../../packages/etcdutl/src/program.ts";

/** Returns text for roff, with the installed names in its commands. */
const roff = (text: string): string =>
  text
    .replace(/(?<![\w/.-])(?<!etcd's )etcd[cu]tl(?=$|\)| (?!\d))|\/_etcd[cu]tl\b/gm, "$&-ts")
    .replaceAll("\\", "\\e")
    .replaceAll("-", "\\-")
    .replaceAll("'", "\\(aq")
    .replaceAll("`", "\\(ga")
    .replace(/[^\n -~]/gu, (each) => `\\[u${each.codePointAt(0)?.toString(16).toUpperCase().padStart(4, "0")}]`)
    .replace(/^\./gm, "\\&.");

const flagLines = (flags: AnyCommand["options"]): string[] =>
  flags
    .filter((flag) => flag.name() !== "help")
    .flatMap(({ short, long, description, defaultText }) => [
      ".TP",
      `\\fB${roff([short, long].filter(Boolean).join(", "))}\\fR`,
      roff(/^(?:|false|0)$/.test(defaultText) ? description : `${description} (default: ${defaultText})`),
    ]);

const section = (command: AnyCommand): string[] => [
  `.SS "${roff(`${command.fullName} ${command.synopsis}`).replaceAll('"', "\\(dq")}"`,
  roff(`${command.summary()}.\n${command.description()}`.trim()),
  ...flagLines(command.path.slice(1).flatMap(({ options }) => options)),
  ...(command.exampleLines.length > 0 ? [".PP", ".EX", ...command.exampleLines.map(roff), ".EE"] : []),
];

const page = (program: AnyCommand, summary: string, other: string): string =>
  [
    `.TH ${program.name().toUpperCase()}\\-TS 1 "" etcd\\-ts`,
    ...[".SH NAME", roff(`${program.name()} - ${summary}`)],
    ...[".SH SYNOPSIS", roff(`${program.name()} command [flags]`)],
    ...[".SH OPTIONS", ...flagLines(program.options)],
    ...[".SH COMMANDS", ...program.leaves.flatMap(section)],
    ...[".SH SEE ALSO", `.BR ${roff(other)} (1)\n`],
  ].join("\n");

export const manualPages = (): Record<string, string> => ({
  "etcdctl-ts": page(etcdctl(), "use, back up and diagnose an etcd cluster", "etcdutl"),
  "etcdutl-ts": page(etcdutl(), "work on snapshots, backups and the files of a stopped etcd", "etcdctl"),
});
