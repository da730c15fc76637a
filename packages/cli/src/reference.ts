// Generates the reference page of a program's commands, in Markdown.
import type { AnyCommand } from "./command.ts";
import type { Flag } from "./flag.ts";
import { sortedByName } from "./usage.ts";

/** Lists the global flags and each command. A star marks additions to etcd's own tool. */
export function commandReference(program: AnyCommand): string {
  const globalFlags = flagTable(rowsOf(program.options).map(({ line }) => line));
  const firstTitles = new Map<string, string>();
  const sections = program.leaves.map((command) => section(command, firstTitles));
  return [`## Global flags\n\n${globalFlags}`, ...sections].join("\n");
}

/** `firstTitles` maps each row of a flag table to the title of the first section that has it. */
function section(command: AnyCommand, firstTitles: Map<string, string>): string {
  const [program, ...below] = command.path;
  const name = below.map((each) => each.name()).join(" ");
  const title = below.some((each) => each.isExtra) ? `${name} *` : name;
  const parts = [
    `## ${title}`,
    `${command.summary()}.`,
    `    ${program?.name()} ${name} ${command.synopsis}`,
    command.description(),
    command.exampleLines.map(withPrompt).join("\n"),
    flagTable(linkRepeats(rowsOf(command.localFlags), title, firstTitles)).trimEnd(),
  ];
  return `${parts.filter((part) => part !== "").join("\n\n")}\n`;
}

/** A line that continues the previous one gets no prompt. */
const withPrompt = (line: string, index: number, lines: readonly string[]): string =>
  `    ${lines[index - 1]?.endsWith("\\") ? " " : "$"} ${line}`;

interface Row {
  readonly names: string;
  readonly line: string;
}

function rowsOf(flags: readonly Flag[]): Row[] {
  return sortedByName(flags.filter((flag) => flag.name() !== "help")).map((flag) => {
    const spellings = [flag.short, flag.long].filter(Boolean).map((name) => `\`${name}\``);
    const names = `${spellings.join(", ")}${flag.isExtra ? " *" : ""}`;
    const isShown = !/^(?:|false|0)$/.test(flag.defaultText);
    const preset = flag.isRequired ? "required" : isShown ? `\`${flag.defaultText}\`` : "";
    const usage = flag.description.replaceAll("|", "\\|").replaceAll("\\x", "\\\\x");
    return { names, line: `| ${names} | ${preset} | ${usage} |\n` };
  });
}

/** Replaces each group of rows that an earlier command has printed by one row that links to that command. */
function linkRepeats(rows: readonly Row[], title: string, firstTitles: Map<string, string>): string[] {
  const groups = new Map<string, Row[]>();
  for (const row of rows) {
    const first = firstTitles.get(row.line) ?? title;
    firstTitles.set(row.line, first);
    groups.set(first, [...(groups.get(first) ?? []), row]);
  }

  // A link in place of a single row would save nothing.
  const repeats = [...groups].filter(([first, group]) => first !== title && group.length > 1);
  const linked = new Set(repeats.flatMap(([, group]) => group));
  const links = repeats.map(([first, group]) => {
    const anchor = first.replace("*", "").replaceAll(" ", "-");
    return `| ${group.map(({ names }) => names).join(", ")} | | as for [${first.replace(" *", "")}](#${anchor}) |\n`;
  });
  return [...rows.filter((row) => !linked.has(row)).map(({ line }) => line), ...links];
}

const flagTable = (lines: readonly string[]): string =>
  lines.length === 0 ? "" : `| flag | default | |\n| --- | --- | --- |\n${lines.join("")}`;
