// Help that is printed on a terminal: lists commands in groups, and wraps text at the terminal's width. Without a
// terminal, help has the layout of etcd's tools.
import type { Colors } from "./color.ts";
import type { AnyCommand } from "./command.ts";
import { type Flag, UNGROUPED } from "./flag.ts";
import { flagRows, sortedByName } from "./usage.ts";

export interface TerminalHelpOptions {
  readonly columns: number;
  readonly colors: Colors;
  /** The titles that commands name with `group()`, in order. The other commands are listed under "Other". */
  readonly groups: readonly string[];
  /** For the help of the program itself. */
  readonly ending?: { readonly examples: readonly string[]; readonly hint: string };
}

/** If there are more global flags than this, a command's help points to `help options` instead of listing them. */
const LISTED_FLAGS_MAX = 3;
/** If a name is longer than this, its description starts on the next line. */
const NAME_COLUMNS_MAX = 32;
const GAP = "  ";
/** Indentation of a continued command line. */
const INDENT = "      ";

export function terminalHelp(command: AnyCommand, options: TerminalHelpOptions): string {
  const { columns, colors, groups } = options;
  const [program = command, ...below] = command.path;
  const isGroup = command.commands.length > 0;
  const listed = sortedByName(command.commands).filter(({ deprecation }) => deprecation === undefined);
  const rowsOf = (commands: readonly AnyCommand[]): Row[] => commands.map((each) => [each.name(), each.summary()]);
  const section = (title: string, rows: readonly Row[]): string =>
    rows.length === 0 ? "" : `${title}\n${list(rows, options)}`;
  const areAllListed = program.options.length <= LISTED_FLAGS_MAX;
  const flags = [...(areAllListed ? program.options : []), ...command.localFlags];

  const sections = [
    `${wrap(command.summary().split(" "), columns)}\n\n${GAP}${wrap(shortUsage(command).split(" "), columns - INDENT.length, `\n${INDENT}`)}\n`,
  ];
  if (command.description() !== "") sections.push(paragraphs(command.description(), columns));
  if (below.length > 0) sections.push(section("Commands", rowsOf(listed)));
  else {
    const ordered = listed.toSorted((a, b) => a.positionInGroup - b.positionInGroup);
    for (const title of groups) {
      sections.push(section(title, rowsOf(ordered.filter((each) => each.helpGroup() === title))));
    }
    sections.push(section("Other", rowsOf(listed.filter((each) => !groups.includes(each.helpGroup())))));
  }
  const ending = below.length === 0 ? options.ending : undefined;
  const examples = (command.isRunnable ? command.exampleLines : (ending?.examples ?? [])).map(
    (line) => `${GAP}${exampleText(line, columns - GAP.length)}\n`,
  );
  if (examples.length > 0) sections.push(`Examples\n${examples.join("")}`);
  const headings = [...new Set(flags.map(({ group }) => group))].filter((heading) => heading !== UNGROUPED);
  for (const heading of headings) {
    sections.push(
      section(
        heading,
        flags.flatMap((each) => (each.group === heading ? flagRowsOf([each]) : [])),
      ),
    );
  }
  sections.push(section(UNGROUPED, flagRowsOf(flags.filter(({ group }) => group === UNGROUPED))));
  const helpCommand = [program.name(), "help", ...below.map((each) => each.name())].join(" ");
  const hints: string[] = [];
  if (isGroup) hints.push(`Help for a command: ${helpCommand} <command>`);
  if (!areAllListed) hints.push(`Options for all commands: ${program.name()} help options`);
  if (ending) hints.push(wrap(ending.hint.split(" "), columns));
  sections.push(hints.map((hint) => `${colors.faint(hint)}\n`).join(""));
  return sections.filter((each) => each !== "").join("\n");
}

/** For example `etcdctl get [options] <key> [range_end]`. */
export function shortUsage({ fullName, isRunnable, localFlags, synopsis }: AnyCommand): string {
  if (!isRunnable) return `${fullName} <command>`;
  const words = synopsis.replace(/ ?\[flags\]$/, "");
  // Every command has --help, so a command with one option has no flags worth mentioning.
  const isComplete = words.includes("[options]") || localFlags.length <= 1;
  return [fullName, ...(isComplete ? [] : ["[options]"]), words].join(" ").trimEnd();
}

/** Lists the flags that all commands of a program accept. */
export const terminalOptions = (program: AnyCommand, options: TerminalHelpOptions): string =>
  `Options for all commands of ${program.name()}\n${list(flagRowsOf(program.options), options)}`;

/** Wraps text between words; a word longer than `columns` gets a line of its own. */
export function wrap(words: readonly string[], columns: number, lineEnd = "\n"): string {
  const lines: string[] = [];
  for (const word of words) {
    const longer = `${lines.at(-1)} ${word}`;
    if (lines.length > 0 && longer.length <= columns) lines[lines.length - 1] = longer;
    else lines.push(word);
  }
  return lines.join(lineEnd);
}

type Row = readonly [name: string, text: string];

const flagRowsOf = (flags: readonly Flag[]): readonly Row[] =>
  flagRows(flags.filter((each) => each.name() !== "help")).map(([label, text]) => [label.slice(2), text]);

function list(rows: readonly Row[], { columns, colors }: TerminalHelpOptions): string {
  const width = Math.max(0, ...rows.map(([name]) => (name.length > NAME_COLUMNS_MAX ? 0 : name.length)));
  const indent = `\n${" ".repeat(width + 2 * GAP.length)}`;
  return rows
    .map(([name, text]) => {
      const gap = name.length > width ? indent : " ".repeat(width - name.length + GAP.length);
      const wrapped = wrap(text.split(" "), columns - indent.length + 1, indent);
      return `${GAP}${colors.name(name)}${gap}${wrapped}\n`;
    })
    .join("");
}

/** Returns an example; if it is too long, breaks it into lines before flags. */
function exampleText(line: string, columns: number): string {
  const lineEnd = ` \\\n${INDENT}`;
  return line.length <= columns ? line : wrap(line.split(/ (?=-)/), columns - lineEnd.length, lineEnd);
}

/** Wraps a description. Joins its lines first, except after a full stop or a colon. */
const paragraphs = (text: string, columns: number): string =>
  text
    .replaceAll(/([^.:\n])\n/g, "$1 ")
    .split("\n")
    .map((line) => `${wrap(line.split(" "), columns)}\n`)
    .join("");
