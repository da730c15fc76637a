// Wraps the sentences of a report between words. Commands stay whole, so that they can be pasted, and so do tables.
import type { Output } from "./io.ts";
import { etcdctl, etcdutl } from "./program-names.ts";
import { wrap } from "./terminal-help.ts";

const REPORT_COLUMNS = 80;
const SYSTEM_PROGRAMS = ["chown(?= -)", "chmod", "mv(?= ['/])", 'move(?= ")', "cmd(?= /c)"];
const PROGRAMS = [etcdctl, etcdutl, "etcd(?= --)", ...SYSTEM_PROGRAMS].join("|");
const COMMAND = String.raw`(?:[A-Z_]+=\S* )*(?:${PROGRAMS}) .*`;
/** A command stands in backticks, or ends the line after a colon. */
const WORD = new RegExp(String.raw`(?<=: )${COMMAND}|(?:\x60[^\x60]*\x60|[^ ])+`, "g");
const COMMAND_LINE = new RegExp(String.raw`^(?: +(?:\S+ )?${COMMAND}|(?:${etcdctl}|${etcdutl}) .*)`);
const ESCAPE = "\u001b";
const COLOR = new RegExp(String.raw`${ESCAPE}\[[\d;]*m`, "g");

/** Splits a sentence at its spaces, except at those within a command. */
export const wordsOfSentence = (text: string): string[] => text.match(WORD) ?? [];

function wrapLine(line: string, columns: number): string {
  const plain = line.replace(COLOR, "");
  const isTable = /\S {2,}\S/.test(plain);
  const movesCursor = plain.includes("\r") || plain.includes(ESCAPE);
  if (plain.length <= columns || isTable || movesCursor || COMMAND_LINE.test(plain)) return line;

  const [start = ""] = /^ *(?:# |\d\. )?/.exec(line) ?? [];
  // A comment must stay one, because the output may be pasted whole.
  const indent = start.replace(/\d\./, "  ");
  const text = wrap(wordsOfSentence(line.slice(start.length)), columns - start.length, `\n${indent}`);
  return start + text + (line.endsWith(" ") ? " " : "");
}

export const wrapReport = (text: string, columns = REPORT_COLUMNS): string =>
  text
    .split("\n")
    .map((line) => wrapLine(line, Math.min(columns, REPORT_COLUMNS)))
    .join("\n");

/** Returns an output that wraps what is written to a terminal. A pipe gets it unchanged. */
export function wrapping(output: Output): Output {
  if (output.columns === undefined) return output;
  const write: Output["write"] = (piece) =>
    output.write(typeof piece === "string" ? wrapReport(piece, output.columns) : piece);
  return Object.create(output, { write: { value: write } });
}
