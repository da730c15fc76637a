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

/**
 * Like strconv.IsPrint: letters, marks, numbers, punctuation, symbols and the ASCII space. The pattern is no constant,
 * because creating it would add 2 ms to every start.
 */
const isPrintable = (character: string): boolean => /^[\p{L}\p{M}\p{N}\p{P}\p{S} ]$/u.test(character);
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
  if (isPrintable(character)) return character;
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
  const bytes = Buffer.allocUnsafe(Buffer.byteLength(inside));
  let length = 0;
  const append = (text: string): void => {
    const encoded = toBytes(text);
    bytes.set(encoded, length);
    length += encoded.length;
  };
  let from = 0;
  for (const { 0: found, index } of inside.matchAll(ESCAPE_OR_END)) {
    if (index > from) append(inside.slice(from, index));
    from = index + found.length;
    const kind = found[1] ?? "";
    const isOctal = found.length === 4 && kind !== "x";
    const value = UNESCAPED.get(found) ?? Number.parseInt(found.slice(isOctal ? 1 : 2), isOctal ? 8 : 16);
    if (kind !== "u" && kind !== "U" && value <= 0xff) bytes[length++] = value;
    else if (isOctal || !(value <= 0x10ffff) || (value >= 0xd800 && value < 0xe000)) return undefined;
    else append(String.fromCodePoint(value));
  }
  append(inside.slice(from));
  return fromBytes(bytes.subarray(0, length));
}

/** Matches an escape, a backslash that starts none, or a character that ends a string. */
const ESCAPE_OR_END = /\\(?:[abfnrtv\\"]|x[\da-fA-F]{2}|u[\da-fA-F]{4}|U[\da-fA-F]{8}|[0-7]{3})?|["\n]/g;
const UNESCAPED: ReadonlyMap<string, number> = new Map(
  Object.entries({ ...NAMED, '"': '\\"' }).map(([character, escaped]) => [escaped, character.charCodeAt(0)]),
);
