// Encodes JSON as Go's encoding/json does: 64-bit integers as plain digits, bytes in base64, HTML characters escaped,
// keys in insertion order. JSON.stringify supports neither bigint nor Go's escapes.

/** A value that can be encoded. Undefined fields are omitted. */
export type Json = null | boolean | number | bigint | string | Uint8Array | readonly Json[] | JsonObject;

export interface JsonObject {
  readonly [name: string]: Json | undefined;
}

export function encodeJson(value: Json): string {
  switch (typeof value) {
    case "string":
      return encodeString(value);
    case "number":
    case "bigint":
    case "boolean":
      return String(value);
    default:
      if (value === null) return "null";
      if (value instanceof Uint8Array) return `"${base64(value)}"`;
      return isList(value) ? `[${value.map(encodeJson).join(",")}]` : encodeObject(value);
  }
}

const isList = (value: Json): value is readonly Json[] => Array.isArray(value);

const base64 = (bytes: Uint8Array): string =>
  Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString("base64");

/** Nearly all names need no escape, and a large reply has millions of them. */
const encodeName = (name: string): string => (/\W/.test(name) ? encodeString(name) : `"${name}"`);

function encodeObject(object: JsonObject): string {
  let out = "";
  for (const name in object) {
    const value = object[name];
    if (value !== undefined) out += `${out === "" ? "" : ","}${encodeName(name)}:${encodeJson(value)}`;
  }
  return `{${out}}`;
}

/** Escapes HTML characters, U+2028 and U+2029; bytes that are not valid UTF-8 become U+FFFD. */
function encodeString(value: string): string {
  const wellFormed = value.replace(/\p{Surrogate}/gu, "\ufffd");
  return JSON.stringify(wellFormed).replace(/[<>&\u2028\u2029]/g, unicodeEscape);
}

const unicodeEscape = (character: string): string => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;

/** Returns the value, or undefined if Go's `omitempty` omits it: zero, false or empty. */
export function omitEmpty<T extends Json>(value: T): T | undefined {
  if (value instanceof Uint8Array || typeof value === "string") return value.length === 0 ? undefined : value;
  if (isList(value)) return value.length === 0 ? undefined : value;
  return value ? value : undefined;
}

/** Returns a copy in which each value that is neither a list nor an object is converted. Omits undefined fields. */
export function mapLeaves(value: Json, convert: (leaf: Json) => unknown): unknown {
  if (value === null || typeof value !== "object" || value instanceof Uint8Array) return convert(value);
  if (isList(value)) return value.map((each) => mapLeaves(each, convert));
  const fields = Object.entries(value).filter(([, field]) => field !== undefined);
  return Object.fromEntries(fields.map(([name, field]) => [name, mapLeaves(field as Json, convert)]));
}
