// Prints help. On a terminal, the commands are listed in groups. Otherwise the help has etcdctl's layout: section names
// in capitals, tab stops every 8 columns.
import {
  type Command,
  type Flag,
  Flags,
  type Io,
  openColors,
  sortedByName,
  type TerminalHelpOptions,
  terminalHelp,
} from "@etcd-ts/cli";
import type { CommandContext } from "./context.ts";
import { version } from "./version.ts";

type EtcdctlCommand = Command<CommandContext>;

const groups = ["Keys", "Backup and recovery", "Cluster", "Users", "Coordination"];

export const ending = {
  examples: [
    "etcdctl snapshot save backup.db",
    "etcdctl defrag --cluster --when='free > 30%'",
    "etcdctl doctor",
    "etcdctl cluster doctor 10.0.0.1 10.0.0.2 10.0.0.3",
    "etcdctl cluster restore backup.db 10.0.0.1 10.0.0.2 10.0.0.3",
    "etcdctl ls /",
    "etcdctl deletions --from=backup.db",
    "etcdctl backup run /backup/etcd",
    "etcdctl revert /config/app --from=/backup/etcd",
    "etcdctl member list -w table",
    "etcdctl user add alice",
    "etcdctl lock nightly -- ./job.sh",
  ],
  hint: "For snapshot files and the data directory of a stopped member: etcdutl help",
};

export async function printHelp(io: Io, command: EtcdctlCommand): Promise<void> {
  io.out.write(io.out.isTerminal ? terminalHelp(command, await helpOptions(io, command)) : helpText(command));
}

export async function helpOptions({ env, out }: Io, command: EtcdctlCommand): Promise<TerminalHelpOptions> {
  const colors = await openColors(new Flags(command).string("color"), out.isTerminal, env);
  return { columns: out.columns ?? 80, colors, groups, ending };
}

/** Returns the help text of a command, as `--help` prints it into a pipe. */
export function helpText(command: EtcdctlCommand): string {
  const isRoot = command.parent === null;
  const { options, inheritedFlags } = command;
  const lines = (texts: readonly string[]): string => texts.map((text) => `\t${text}\n`).join("");
  const sections = [
    `NAME:\n\t${nameBelowRoot(command)} - ${command.summary()}\n`,
    `EXAMPLES:\n${lines(command.exampleLines.map((line) => `$ ${line}`))}`,
    `USAGE:\n\t${command.fullName} ${command.synopsis}\n`,
  ];
  if (isRoot) sections.push(`VERSION:\n\t${version.etcd}\n`);
  if (command.commands.length > 0) {
    const below = command.leaves.filter((leaf) => leaf !== command);
    const isExtra = (leaf: EtcdctlCommand): boolean => leaf.path.some((each) => each.isExtra);
    const original = below.filter((leaf) => !isExtra(leaf));
    if (original.length > 0)
      sections.push(`API VERSION:\n\t${version.api}\n`, `COMMANDS:\n${commandRows(command, original)}`);
    if (original.length < below.length)
      sections.push(`FURTHER COMMANDS:\n${commandRows(command, below.filter(isExtra))}`);
  }
  if (command.description() !== "") sections.push(`DESCRIPTION:\n${lines(command.description().split("\n"))}`);
  sections.push(`OPTIONS:\n${flagRows(options.filter(({ isExtra }) => !isExtra))}`);
  if (!isRoot) sections.push(`GLOBAL OPTIONS:\n${flagRows(inheritedFlags.filter(({ isExtra }) => !isExtra))}`);
  const extra = [...options, ...inheritedFlags].filter(({ isExtra }) => isExtra);
  if (extra.length > 0) sections.push(`FURTHER OPTIONS:\n${flagRows(extra)}`);
  return `${sections.join("\n")}\n`;
}

/** Returns the command's path without the program name, such as `lease grant`; `etcdctl` for the program itself. */
export const nameBelowRoot = (command: EtcdctlCommand): string =>
  command.path
    .slice(command.parent ? 1 : 0)
    .map((each) => each.name())
    .join(" ");

function commandRows(group: EtcdctlCommand, commands: readonly EtcdctlCommand[]): string {
  const prefix = group.parent ? `${nameBelowRoot(group)} ` : "";
  const rows = commands.map((each) => [`\t${nameBelowRoot(each).slice(prefix.length)}`, each.summary()] as const);
  return columns(rows.toSorted(([a], [b]) => (a < b ? -1 : 1)));
}

function flagRows(flags: readonly Flag[]): string {
  return columns(sortedByName(flags).map((flag) => [flagLabel(flag), flag.description]));
}

/** For example `  -w, --write-out="simple"` or `      --hex[=false]`. */
function flagLabel({ short, long, type, defaultText }: Flag): string {
  const values: Partial<Record<Flag["type"], string>> = {
    bool: `[=${defaultText}]`,
    string: `="${defaultText}"`,
    strings: `=[${defaultText}]`,
  };
  const value = values[type] ?? `=${defaultText}`;
  return `${short ? `  ${short}, ` : "      "}${long}${value}`;
}

/** Formats two columns; the first is padded with tabs to a common tab stop. */
function columns(rows: readonly (readonly [string, string])[]): string {
  const width = (text: string): number => (text.startsWith("\t") ? 7 : 0) + text.length;
  const stop = Math.floor(Math.max(...rows.map(([left]) => width(left))) / 8) * 8 + 8;
  return rows.map(([left, right]) => `${left}${"\t".repeat(Math.ceil((stop - width(left)) / 8))}${right}\n`).join("");
}
