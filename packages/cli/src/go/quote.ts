// Quotes and unquotes strings like Go's %q.
import { fromBytes, toBytes } from "./bytes.ts";

const NAMED: Readonly<Record<string, string>> = {
  "\x07": "\\a",
  "\b": "\\b",
  "\f": "\\f",
  "\n": "\\n",
  "\r": "\\r",
  "\t": "\\t",
  "\v": "\\v",
  "\\": "\\\\",
};

/** The characters that strconv.IsPrint accepts: letters, marks, numbers, punctuation, symbols and the ASCII space. */
const PRINTABLE = /^[\p{L}\p{M}\p{N}\p{P}\p{S} ]$/u;
/** Matches strings that need no escapes, the usual case. */
const PLAIN = /^[ !#-[\]-~]*$/;

const hex = (value: number, digits: number): string => value.toString(16).padStart(digits, "0");

/** Returns `value` in double quotes with Go's escapes. */
export function quote(value: string | Uint8Array): string {
  if (typeof value === "string" && PLAIN.test(value)) return `"${value}"`;
  const text = fromBytes(typeof value === "string" ? toBytes(value) : value);
  return `"${text.replace(/[^ !#-[\]-~]/gu, (character) => escapeRune(character, '"'))}"`;
}

/** Returns one character in single quotes, as Go's %q prints a rune. */
export const quoteRune = (character: string): string => `'${escapeRune(character, "'")}'`;

/** Returns one character as it stands between two `delimiter`s in Go. */
export function escapeRune(character: string, delimiter: string): string {
  if (character === delimiter) return `\\${delimiter}`;
  const named = NAMED[character];
  if (named !== undefined) return named;
  if (PRINTABLE.test(character)) return character;
  const code = character.codePointAt(0) as number;
  // A byte that is not UTF-8; see bytes.ts.
  if (code >= 0xdc80 && code <= 0xdcff) return `\\x${hex(code - 0xdc00, 2)}`;
  if (code < 0x20 || code === 0x7f) return `\\x${hex(code, 2)}`;
  return code < 0x10000 ? `\\u${hex(code, 4)}` : `\\U${hex(code, 8)}`;
}

/** Returns `["a" "b"]`: Go's %q of a list. */
export const quoteList = (values: readonly string[]): string => `[${values.map((value) => quote(value)).join(" ")}]`;

/**
 * Unescapes the content of a double-quoted Go string (see go/bytes.ts for bytes that are not UTF-8). Returns undefined
 * for a malformed escape, which strconv.Unquote rejects. `inside` excludes the surrounding quotes.
 */
export function unquoteInside(inside: string): string | undefined {
  let out = "";
  for (let i = 0; i < inside.length; i++) {
    const c = inside[i] as string;
    if (c === "\n" || c === '"') return undefined;
    if (c !== "\\") {
      out += c;
      continue;
    }
    const kind = inside[++i];
    if (kind === undefined) return undefined;
    const simple = kind === '"' ? kind : Object.keys(NAMED).find((character) => NAMED[character] === c + kind);
    if (simple !== undefined) {
      out += simple;
      continue;
    }
    const digits = kind === "x" ? 2 : kind === "u" ? 4 : kind === "U" ? 8 : /[0-7]/.test(kind) ? 3 : 0;
    const start = digits === 3 ? i : i + 1;
    const text = inside.slice(start, start + digits);
    const valid = digits === 3 ? /^[0-7]{3}$/ : new RegExp(`^[0-9a-fA-F]{${digits}}$`);
    if (digits === 0 || !valid.test(text)) return undefined;
    const value = Number.parseInt(text, digits === 3 ? 8 : 16);
    i = start + digits - 1;
    if (digits === 2 || digits === 3) {
      if (value > 0xff) return undefined;
      out += value < 0x80 ? String.fromCharCode(value) : String.fromCharCode(0xdc00 + value);
    } else {
      if (value > 0x10ffff || (value >= 0xd800 && value < 0xe000)) return undefined;
      out += String.fromCodePoint(value);
    }
  }
  // Combine single bytes ("\xc3\xa9") that form a valid UTF-8 sequence into their character.
  return fromBytes(toBytes(out));
}
