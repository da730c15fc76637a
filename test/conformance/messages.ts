/** Reduces log lines and help texts to the parts that scripts can depend on. */
import type { Comparison } from "./case.ts";

/** Log lines that say nothing about the command. */
const INCIDENTAL = /: (?:(?:failed to )?resolved? URL Host|verification (?:of .*)?)$/;
/** Time, level, optional logger and caller, and message. */
const CONSOLE_LINE = /^\d{4}-\d\d-\d\dT\S+\t([a-z]+)\t(?:(?:[^\t]*\t)??[\w.@/-]+\.\w+:\d+\t)?([^\t]*)/;
const GRPC_LINE = /^\d{4}\/\d\d\/\d\d \d\d:\d\d:\d\d (INFO|WARNING|ERROR): (.*)/;

function logEntry(line: string): string | undefined {
  if (line.startsWith('{"level":"')) {
    const { level, msg } = JSON.parse(line);
    return `log ${level}: ${msg}`;
  }
  const [, level, message] = CONSOLE_LINE.exec(line) ?? GRPC_LINE.exec(line) ?? [];
  return level && `log ${level}: ${message}`;
}

const isStackLine = (line: string, next = ""): boolean =>
  /^\t\S+\.(?:go|s|[cm]?[jt]s):\d+|^\s+at /.test(line) || (/^[\w./*()@-]+$/.test(line) && next.startsWith("\t"));

/** Turns each log line into `log LEVEL: MESSAGE`, and drops repetitions and stack traces. */
export function reduceLogs(text: string, mode: Comparison["logs"]): string {
  const lines = text.split("\n");
  const kept: string[] = [];
  let isInStack = false;
  for (const [i, line] of lines.entries()) {
    const entry = logEntry(line);
    if (entry === undefined) {
      isInStack &&= isStackLine(line, lines[i + 1]);
      if (!isInStack) kept.push(line);
      continue;
    }
    isInStack = /^log (?:error|dpanic|panic|fatal)/.test(entry);
    const isDropped = mode === "drop" || (mode === "noinfo" && /^log (?:info|debug)/.test(entry));
    if (!isDropped && !INCIDENTAL.test(entry) && kept.at(-1) !== entry) kept.push(entry);
  }
  return kept.join("\n");
}

function namesInHelp(help: string): string[] {
  const found = { command: [] as string[], flag: [] as string[], global: [] as string[] };
  let section = "";
  for (const line of help.split("\n")) {
    if (/^[A-Z][A-Za-z ]*:$/.test(line)) section = line.toLowerCase();
    const command = /^(?:\t| {2})(\S+(?: \S+)*?)(?:\t| {2,}|$)/.exec(line)?.[1];
    const flag = /^\s+((?:-\w, )?--[\w-]+(?:\[?=[^\t]*)?)/.exec(line)?.[1];
    if (command && /^(?:available )?commands:/.test(section)) found.command.push(command);
    if (flag && /^(?:global )?(?:options|flags):/.test(section)) {
      found[section.startsWith("global") ? "global" : "flag"].push(flag.replace(/^(-\w),/, "$1").trimEnd());
    }
  }
  const long = (name: string): string => name.replace(/^-\w /, "");
  return Object.entries(found).flatMap(([kind, names]) =>
    names.sort((a, b) => (long(a) < long(b) ? -1 : 1)).map((name) => `usage ${kind} ${name}\n`),
  );
}

/** Turns each help text into `usage text`, optionally followed by its commands and flags. */
export const reduceHelp = (text: string, keepsNames: boolean): string =>
  text.replace(
    /^(?:NAME:\n\t|Usage:\n {2,}\S).*?(?=^Error:|(?!.))/gms,
    (help) => `usage text\n${keepsNames ? namesInHelp(help).join("") : ""}`,
  );
