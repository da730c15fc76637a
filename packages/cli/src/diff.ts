// Compares two values: JSON and Kubernetes objects by field, regardless of layout and order, and text line by line.
import { isUtf8 } from "node:buffer";
import { diffArrays } from "diff/lib/diff/array.js";
import type { Colors } from "./color.ts";
import { DIFF_DEPTH_MAX, DIFF_PATH_CHARS_MAX } from "./limits.ts";
import { terminalText } from "./terminal-text.ts";

/** After this time, the diff lists all lines between the first and the last difference. */
const TIMEOUT_MS = 1000;

/** Maximum number of lines printed for one change. */
const LINES_MAX = 20;

/** Decodes a Kubernetes object. Returns a description (string) for an encrypted value, undefined for other data. */
export type ReadObject = (value: Uint8Array) => unknown;

/**
 * Returns the removed lines marked with `-` and the added ones with `+`; undefined if a value is neither text nor an
 * object.
 */
export function diff(
  before: Uint8Array,
  after: Uint8Array,
  readObject: ReadObject = () => undefined,
): readonly string[] | undefined {
  const [oldObject, nextObject] = [before, after].map((value) => (value.length === 0 ? "" : readObject(value)));
  if (oldObject !== undefined && nextObject !== undefined) {
    const [oldLines, nextLines] = [oldObject, nextObject].map(objectLines);
    if (oldLines && nextLines) return changedLines(oldLines, nextLines);
  }
  const texts = [before, after].map(textOf);
  const [old, next] = texts;
  if (old === undefined || next === undefined) return undefined;
  const [oldFields, nextFields] = texts.map(fieldsOf);
  if (oldFields && nextFields) {
    const changed = changedLines(oldFields, nextFields);
    if (changed.length > 0) return changed;
  }
  return changedLines(linesOf(old), linesOf(next));
}

/** Returns the first lines of a {@link diff} as text, indented and safe for a terminal. */
export function diffText(lines: readonly string[], { good, bad }: Pick<Colors, "good" | "bad">): string {
  const shown = lines.slice(0, LINES_MAX).map((text) => {
    const line = terminalText(text, { keepsLines: true });
    return `  ${line.startsWith("-") ? bad(line) : good(line)}\n`;
  });
  return shown.join("") + (lines.length > LINES_MAX ? `  (${lines.length - LINES_MAX} more lines differ)\n` : "");
}

/** Returns undefined for a value that is not text. */
export function textOf(value: Uint8Array): string | undefined {
  const text = isUtf8(value) ? Buffer.from(value).toString() : undefined;
  // biome-ignore lint/suspicious/noControlCharactersInRegex: control characters show that the value is not text
  return text === undefined || /[\0-\x08\x0b\x0c\x0e-\x1f\x7f]/.test(text) ? undefined : text;
}

const linesOf = (text: string): readonly string[] => (text === "" ? [] : text.replace(/\n$/, "").split("\n"));

const objectLines = (object: unknown): readonly string[] | undefined =>
  typeof object === "string" ? linesOf(object) : fieldLines(object);

/** Returns one line per field if `text` is a JSON object or array. */
function fieldsOf(text: string | undefined): readonly string[] | undefined {
  if (text === "") return [];
  if (!text || !/^\s*[{[]/.test(text)) return undefined;
  try {
    return fieldLines(JSON.parse(withMarkedNumbers(text)));
  } catch {
    return undefined;
  }
}

/** Turns numbers into strings prefixed with NUL, so that parsing loses no digits. */
function withMarkedNumbers(json: string): string {
  let isInString = false;
  return json.replace(/\\.|"|-?\d[\d.eE+-]*/g, (token) => {
    if (token === '"') isInString = !isInString;
    return isInString || token === '"' ? token : `"\\u0000${token}"`;
  });
}

/** Returns one line for each field, such as `spec.ports[0].name: "http"`; undefined beyond the limits. */
function fieldLines(object: unknown): readonly string[] | undefined {
  const lines: string[] = [];
  let pathChars = 0;
  const visit = (path: string, value: unknown, depth: number): boolean => {
    pathChars += path.length;
    if (depth > DIFF_DEPTH_MAX || pathChars > DIFF_PATH_CHARS_MAX) return false;
    if (Array.isArray(value) && value.length > 0) {
      return value.every((item, i) => visit(`${path}[${i}]`, item, depth + 1));
    }
    const fields = typeof value === "object" && value !== null ? Object.entries(value) : [];
    if (fields.length === 0) {
      const isMarked = typeof value === "string" && value[0] === "\0" && /^-?\d[\d.eE+-]*$/.test(value.slice(1));
      lines.push(`${path}: ${isMarked ? value.slice(1) : typeof value === "bigint" ? value : JSON.stringify(value)}`);
    }
    return fields
      .sort(([a], [b]) => (a < b ? -1 : 1))
      .every(([name, field]) => visit(`${path}${path === "" ? "" : "."}${terminalText(name)}`, field, depth + 1));
  };
  return visit("", object, 0) ? lines : undefined;
}

function changedLines(before: readonly string[], after: readonly string[]): readonly string[] {
  let start = 0;
  while (start < before.length && before[start] === after[start]) start++;
  let end = 0;
  while (end < Math.min(before.length, after.length) - start && before.at(-1 - end) === after.at(-1 - end)) end++;
  const old = before.slice(start, before.length - end);
  const next = after.slice(start, after.length - end);
  const removed = (line: string): string => `- ${line}`;
  const added = (line: string): string => `+ ${line}`;
  const inOld = new Set(old);
  // Values without a common line are the slowest to search, and need no search.
  const parts = next.some((line) => inOld.has(line)) ? diffArrays(old, next, { timeout: TIMEOUT_MS }) : undefined;
  if (!parts) return [...old.map(removed), ...next.map(added)];
  return parts.flatMap((part) => (part.removed ? part.value.map(removed) : part.added ? part.value.map(added) : []));
}
