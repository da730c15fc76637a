/**
 * JSON with 64-bit integers as plain digits, the format of etcd's member and conf state records. `JSON.parse` would
 * round them silently; this parser returns integers beyond 2^53 as bigint, and the encoder writes bigint as digits. The
 * output matches Go's: no whitespace, and `<`, `>`, `&`, U+2028 and U+2029 escaped.
 */

export type JsonValue = null | boolean | number | bigint | string | readonly JsonValue[] | JsonObject;
/** Undefined members are omitted. */
export interface JsonObject {
  readonly [name: string]: JsonValue | undefined;
}

export class JsonError extends Error {
  override readonly name = "JsonError";
}

const DEPTH_MAX = 200;
const SHOWN_NAME_CHARS_MAX = 100;
/** Limits the length of integers, because parsing takes quadratic time. */
const INTEGER_CHARS_MAX = 1000;
const NUMBER = /-?(?:0|[1-9]\d*)(\.\d+)?([eE][+-]?\d+)?/y;
const BLANK = /[ \t\r\n]*/y;

/** Returns whether an odd number of backslashes precedes `at`. */
function isEscaped(text: string, at: number): boolean {
  let from = at;
  while (text[from - 1] === "\\") from--;
  return (at - from) % 2 === 1;
}

/** Throws {@link JsonError} if the text is not exactly one JSON document or has more than `valuesMax` values. */
export function parseJson(text: string, valuesMax = Number.POSITIVE_INFINITY): JsonValue {
  let at = 0;
  let valuesLeft = valuesMax;
  const fail = (): never => {
    throw new JsonError(
      at >= text.length
        ? "unexpected end of JSON input"
        : `invalid character ${JSON.stringify(text[at])} at offset ${at}`,
    );
  };
  const skipBlank = () => {
    BLANK.lastIndex = at;
    BLANK.test(text);
    at = BLANK.lastIndex;
  };
  const readString = (): string => {
    if (text[at] !== '"') return fail();
    let end = text.indexOf('"', at + 1);
    while (end !== -1 && isEscaped(text, end)) end = text.indexOf('"', end + 1);
    if (end === -1) {
      at = text.length;
      return fail();
    }
    const quoted = text.substring(at, end + 1);
    let value: string;
    try {
      value = JSON.parse(quoted) as string;
    } catch {
      return fail();
    }
    at = end + 1;
    return value;
  };
  /** Skips blanks, and then `token` if it follows. Returns whether it did. */
  const accept = (token: string): boolean => {
    skipBlank();
    if (!text.startsWith(token, at)) return false;
    at += token.length;
    return true;
  };
  const readValue = (depth: number): JsonValue => {
    if (depth > DEPTH_MAX) throw new JsonError("exceeded max depth");
    if (--valuesLeft < 0) throw new JsonError("too many values");
    skipBlank();
    switch (text[at]) {
      case "{": {
        at++;
        const object: Record<string, JsonValue> = Object.create(null);
        if (accept("}")) return object;
        do {
          skipBlank();
          const name = readString();
          if (name in object)
            throw new JsonError(`duplicate field ${JSON.stringify(name.substring(0, SHOWN_NAME_CHARS_MAX))}`);
          if (!accept(":")) fail();
          object[name] = readValue(depth + 1);
        } while (accept(","));
        return accept("}") ? object : fail();
      }
      case "[": {
        at++;
        const array: JsonValue[] = [];
        if (accept("]")) return array;
        do {
          array.push(readValue(depth + 1));
        } while (accept(","));
        return accept("]") ? array : fail();
      }
      case '"':
        return readString();
      case "t":
        return accept("true") ? true : fail();
      case "f":
        return accept("false") ? false : fail();
      case "n":
        return accept("null") ? null : fail();
      default: {
        NUMBER.lastIndex = at;
        const match = NUMBER.exec(text);
        if (!match) return fail();
        at = NUMBER.lastIndex;
        const value = Number(match[0]);
        const isInteger = match[1] === undefined && match[2] === undefined;
        if (isInteger && match[0].length > INTEGER_CHARS_MAX) throw new JsonError("integer too long");
        return isInteger && !Number.isSafeInteger(value) ? BigInt(match[0]) : value;
      }
    }
  };
  const value = readValue(0);
  skipBlank();
  if (at !== text.length) fail();
  return value;
}

const unicodeEscape = (char: string) => `\\u${char.charCodeAt(0).toString(16).padStart(4, "0")}`;

function writeString(text: string): string {
  return JSON.stringify(text).replace(/[<>&\u2028\u2029]/g, unicodeEscape);
}

export function stringifyJson(value: JsonValue): string {
  if (typeof value === "bigint") return value.toString();
  if (typeof value === "string") return writeString(value);
  if (value === null || typeof value !== "object") return JSON.stringify(value);
  if (Array.isArray(value)) return `[${(value as readonly JsonValue[]).map(stringifyJson).join(",")}]`;
  const members: string[] = [];
  for (const [name, member] of Object.entries(value as JsonObject)) {
    if (member !== undefined) members.push(`${writeString(name)}:${stringifyJson(member)}`);
  }
  return `{${members.join(",")}}`;
}

export function isJsonObject(value: JsonValue | undefined): value is JsonObject {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** Returns a 64-bit unsigned ID that was written as a plain number; undefined for any other value. */
export function jsonId(value: JsonValue | undefined): bigint | undefined {
  if (typeof value === "number" && Number.isSafeInteger(value) && value >= 0) return BigInt(value);
  if (typeof value === "bigint" && value >= 0n && value < 1n << 64n) return value;
  return undefined;
}
