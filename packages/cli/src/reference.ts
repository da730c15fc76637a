// Generates the reference page of a program's commands, in Markdown.
import type { AnyCommand } from "./command.ts";
import type { Flag } from "./flag.ts";
import { sortedByName } from "./usage.ts";

/** Lists the global flags and each command. A star marks additions to etcd's own tool. */
export const commandReference = (program: AnyCommand): string =>
  [`## Global flags\n\n${flagTable(program.options)}`, ...program.leaves.map(section)].join("\n");

function section(command: AnyCommand): string {
  const [program, ...below] = command.path;
  const name = below.map((each) => each.name()).join(" ");
  const isExtra = below.some((each) => each.isExtra);
  const parts = [
    `## ${name}${isExtra ? " *" : ""}`,
    `${command.summary()}.`,
    `    ${program?.name()} ${name} ${command.synopsis}`,
    command.description(),
    command.exampleLines.map(withPrompt).join("\n"),
    flagTable(command.localFlags).trimEnd(),
  ];
  return `${parts.filter((part) => part !== "").join("\n\n")}\n`;
}

/** A line that continues the previous one gets no prompt. */
const withPrompt = (line: string, index: number, lines: readonly string[]): string =>
  `    ${lines[index - 1]?.endsWith("\\") ? " " : "$"} ${line}`;

function flagTable(flags: readonly Flag[]): string {
  const rows = sortedByName(flags.filter((flag) => flag.name() !== "help")).map((flag) => {
    const names = [flag.short, flag.long].filter(Boolean).map((name) => `\`${name}\``);
    const isShown = !/^(?:|false|0)$/.test(flag.defaultText);
    const preset = flag.isRequired ? "required" : isShown ? `\`${flag.defaultText}\`` : "";
    const usage = flag.description.replaceAll("|", "\\|").replaceAll("\\x", "\\\\x");
    return `| ${names.join(", ")}${flag.isExtra ? " *" : ""} | ${preset} | ${usage} |\n`;
  });
  return rows.length === 0 ? "" : `| flag | default | |\n| --- | --- | --- |\n${rows.join("")}`;
}
