// Reports for people. A command lists the parts of its report, and the kind of each part decides how it is shown: a
// terminal wraps sentences, while commands and tables stay whole. A pipe gets each line as it is. All text is escaped.
import type { Output } from "./io.ts";
import { shellCommand, typedCommand } from "./shell.ts";
import { wrap } from "./terminal-help.ts";
import { terminalText } from "./terminal-text.ts";

const REPORT_COLUMNS = 80;

export interface SentenceOptions {
  /** Starts the first line, such as an indent or `1. `. Further lines are indented as far. */
  readonly lead?: string;
  /** Ends the sentence after a space, and stays whole. */
  readonly command?: string | undefined;
  /** Colours the sentence after it has been escaped and wrapped. */
  readonly paint?: (text: string) => string;
}

type Part =
  | ({ readonly kind: "sentence"; readonly text: string } & SentenceOptions)
  | { readonly kind: "command"; readonly line: string | readonly string[]; readonly lead: string }
  | { readonly kind: "output"; readonly line: string }
  | { readonly kind: "table"; readonly lines: readonly string[] };

/** Parts in their order. `false` and `undefined` are left out, so that `condition && part` works. */
export type Report = Part | false | undefined | readonly Report[];

/** Returns a line of prose. Text in backticks is never broken. */
export const sentence = (text: string, options: SentenceOptions = {}): Report => ({
  kind: "sentence",
  text,
  ...options,
});

/** Like {@link sentence}, for a text that has its command at the end already, because JSON or an error needs one string. */
export const sentenceEndingIn = (text: string, command: string | undefined, options: SentenceOptions = {}): Report =>
  command !== undefined && text.endsWith(` ${command}`)
    ? sentence(text.slice(0, -command.length - 1), { ...options, command })
    : sentence(text, options);

export const warning = (text: string, options?: SentenceOptions): Report => sentence(`Warning: ${text}`, options);

/**
 * Returns a command to paste into a shell.
 * @param line a result of `shellCommand`, which stays one line, or the words of a command that the user has typed, which
 * keep their newlines and tabs
 */
export const commandLine = (line: string | readonly string[], lead = "  "): Report => ({ kind: "command", line, lead });

/** Returns an indented line of another program's output. Only its tabs are not escaped. */
export const outputLine = (line: string): Report => ({ kind: "output", line });

/** Returns lines whose columns are already aligned. @param rows the lines, or the text of `alignColumns` */
export const table = (rows: string | readonly string[]): Report => ({
  kind: "table",
  lines: typeof rows === "string" ? (rows.match(/[^\n]+/g) ?? []) : rows,
});

/** Returns a table of labels and their values. */
export function labelled(rows: readonly (readonly [label: string, value: string])[]): Report {
  const width = Math.max(0, ...rows.map(([label]) => label.length));
  return table(rows.map(([label, value]) => `${label.padEnd(width)}  ${value}`));
}

export const blankLine: Report = { kind: "sentence", text: "" };

/** A run of several spaces, as in a path, stays within its word. */
const WORD = /(?:`[^`]*`|[^ ]| {2,})+/g;

function sentenceLines(part: Extract<Part, { kind: "sentence" }>, columns: number | undefined): string[] {
  const { lead = "", paint } = part;
  const hang = " ".repeat(lead.length);
  const text = terminalText(part.text);
  const ending = part.command === undefined ? [] : [terminalText(part.command)];
  const whole = [text, ...ending].join(" ");

  const room = columns === undefined ? whole.length : columns - lead.length;
  const wrapped = whole.length <= room ? whole : wrap([...(text.match(WORD) ?? []), ...ending], room);
  return (paint?.(wrapped) ?? wrapped).split("\n").map((line, i) => (i === 0 ? lead : hang) + line);
}

/** A further line of a command cannot have the prefix, which would become a part of the quoted value. */
function commandText(line: string | readonly string[], hasPrefix: boolean): string {
  if (typeof line === "string") return terminalText(line);
  return hasPrefix ? shellCommand(line) : typedCommand(line);
}

function linesOf(parts: Report, columns: number | undefined, hasPrefix: boolean): string[] {
  if (!parts) return [];
  if (!("kind" in parts)) return parts.flatMap((part) => linesOf(part, columns, hasPrefix));
  if (parts.kind === "sentence") return sentenceLines(parts, columns);
  if (parts.kind === "command") return [parts.lead + commandText(parts.line, hasPrefix)];
  if (parts.kind === "output") return [`  ${parts.line.replace(/[^\t]+/g, (text) => terminalText(text))}`];
  return parts.lines.map((line) => terminalText(line));
}

/**
 * Returns whole lines, as {@link report} would write them.
 * @param prefix starts every line, such as `# ` for a report that may be pasted into a shell
 */
export function renderReport({ columns }: Pick<Output, "columns">, parts: Report, prefix = ""): string {
  const room = columns === undefined ? undefined : Math.min(columns, REPORT_COLUMNS) - prefix.length;
  return linesOf(parts, room, prefix !== "")
    .map((line) => `${prefix}${line}\n`)
    .join("");
}

export function report(output: Output, ...parts: readonly Report[]): void {
  const text = renderReport(output, parts);
  if (text !== "") output.write(text);
}
