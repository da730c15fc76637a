/**
 * JSON encoding of messages as in the JSON gateway of etcd 3.5: names as in the .proto files, 64-bit integers as
 * strings, enums by name, bytes as base64, zero values omitted. Decoding is more lenient: it also accepts camelCase
 * names, numbers or strings, and enums by number, and skips unknown fields.
 */
import type { Codec, FieldInfo, Init } from "@etcd-ts/client/wire";
import { asBuffer } from "../../lib/bytes.ts";
import { JsonError, type JsonValue, stringifyJson } from "../../lib/json.ts";

/** Integers that protojson accepts as strings: `1.0` and `1e3` are valid, `007` is not. */
const NUMBER = /^-?(?:0|[1-9]\d*)(\.\d+)?([eE][+-]?\d+)?$/;
/** Digits of the longest 64-bit integer, including its sign. */
const INTEGER_CHARS_MAX = 20;

const bounds = {
  int32: { low: -(1n << 31n), high: (1n << 31n) - 1n },
  uint32: { low: 0n, high: (1n << 32n) - 1n },
  int64: { low: -(1n << 63n), high: (1n << 63n) - 1n },
  uint64: { low: 0n, high: (1n << 64n) - 1n },
};

const SAFE = BigInt(Number.MAX_SAFE_INTEGER);

/** Characters of a refused value that the error text includes. */
const SHOWN_CHARS_MAX = 100;

function invalidValue(value: JsonValue, field: FieldInfo): JsonError {
  const short = typeof value === "string" ? value.substring(0, SHOWN_CHARS_MAX) : value;
  const text = Array.isArray(value) ? "[" : typeof value === "object" && value !== null ? "{" : stringifyJson(short);
  const shown = text.length > SHOWN_CHARS_MAX ? `${text.substring(0, SHOWN_CHARS_MAX)}...` : text;
  return new JsonError(`proto: invalid value for ${field.type} field ${field.jsonName}: ${shown}`);
}

function parseInteger(text: string): bigint | undefined {
  const [isNumber, fraction, exponent] = NUMBER.exec(text) ?? [];
  if (isNumber === undefined) return undefined;
  if (fraction === undefined && exponent === undefined) {
    return text.length <= INTEGER_CHARS_MAX ? BigInt(text) : undefined;
  }
  const number = Number(text);
  return Number.isInteger(number) ? BigInt(number) : undefined;
}

function decodeInteger(value: JsonValue, field: FieldInfo): bigint | number {
  let parsed: bigint | undefined;
  if (typeof value === "bigint") parsed = value;
  else if (typeof value === "number" && Number.isInteger(value)) parsed = BigInt(value);
  else if (typeof value === "string") parsed = parseInteger(value);
  const { low, high } = bounds[field.type as keyof typeof bounds];
  if (parsed === undefined || parsed < low || parsed > high) throw invalidValue(value, field);
  if (field.isBigint) return parsed;
  return Number(parsed > SAFE ? SAFE : parsed < -SAFE ? -SAFE : parsed);
}

/** Uses a loop, because `replace` needs 200 ms for a million matches. */
function withoutLineBreaks(text: string): string {
  const bytes = Buffer.from(text);
  let end = 0;
  for (let at = 0; at < bytes.length; at++) {
    const byte = bytes[at] as number;
    if (byte !== 0x0a && byte !== 0x0d) bytes[end++] = byte;
  }
  return bytes.toString("utf8", 0, end);
}

/** Decodes base64 in either alphabet, with full padding or none; returns undefined for anything else. */
function fromBase64(text: string): Buffer | undefined {
  const isUrl = text.includes("-") || text.includes("_");
  if (isUrl && (text.includes("+") || text.includes("/"))) return undefined;
  const isPadded = text.length % 4 === 0;
  const plain = text.includes("\n") || text.includes("\r") ? withoutLineBreaks(text) : text;
  if (isPadded ? plain.length % 4 !== 0 : plain.length % 4 === 1) return undefined;
  const padding = isPadded && plain.endsWith("=") ? (plain.endsWith("==") ? 2 : 1) : 0;
  const bytes = Buffer.from(plain, "base64");
  // Node skips characters outside the alphabet, which leaves fewer bytes.
  return bytes.length === Math.floor(((plain.length - padding) * 3) / 4) ? bytes : undefined;
}

function decodeValue(value: JsonValue, field: FieldInfo): unknown {
  switch (field.type) {
    case "message":
      return fromJson((field.message as () => Codec<unknown>)(), value);
    case "bytes": {
      const bytes = typeof value === "string" ? fromBase64(value) : undefined;
      if (!bytes) throw invalidValue(value, field);
      return bytes;
    }
    case "string":
      if (typeof value !== "string") throw invalidValue(value, field);
      return value;
    case "bool":
      if (typeof value !== "boolean") throw invalidValue(value, field);
      return value;
    case "enum": {
      // An unknown enum name is ignored like an unknown field: the value stays 0.
      const number = typeof value === "string" ? (field.enum?.numberOf[value] ?? 0) : value;
      if (typeof number !== "number" || (number | 0) !== number) throw invalidValue(value, field);
      return number;
    }
    default:
      return decodeInteger(value, field);
  }
}

/** Decodes a JSON value. Throws {@link JsonError} if it does not match the message type. */
export function fromJson<T>(codec: Codec<T>, value: JsonValue): Init<T> {
  if (typeof value !== "object" || value === null || Array.isArray(value)) {
    throw new JsonError(`json: cannot unmarshal into ${codec.typeName}`);
  }
  const object = value as Readonly<Record<string, JsonValue | undefined>>;
  const message: Record<string, unknown> = {};
  for (const field of codec.fields) {
    const raw = object[field.name] ?? object[field.jsonName];
    if (raw === undefined || raw === null) continue;
    if (field.isRepeated && !Array.isArray(raw)) throw invalidValue(raw, field);
    const parsed = field.isRepeated
      ? (raw as readonly JsonValue[]).map((item) => decodeValue(item, field))
      : decodeValue(raw, field);
    if (field.oneof === undefined) message[field.key] = parsed;
    else message[field.oneof] = { kind: field.key, value: parsed };
  }
  return message as Init<T>;
}

function encodeValue(value: unknown, field: FieldInfo): string {
  switch (field.type) {
    case "message":
      return toJson((field.message as () => Codec<unknown>)(), value as Init<unknown>);
    case "bytes":
      return `"${asBuffer(value as Uint8Array).toString("base64")}"`;
    case "string":
      return stringifyJson(String(value));
    case "enum": {
      const name = field.enum?.nameOf[Number(value)];
      return name === undefined ? String(value) : `"${name}"`;
    }
    case "int64":
    case "uint64":
      return `"${value}"`;
    default:
      return String(value);
  }
}

function isZero(value: unknown, field: FieldInfo): boolean {
  if (value === undefined) return true;
  if (field.isRepeated || field.type === "bytes" || field.type === "string") return (value as string).length === 0;
  return field.type !== "message" && (value === 0 || value === 0n || value === false);
}

export function toJson<T>(codec: Codec<T>, message: Init<T>): string {
  const plain = message as Readonly<Record<string, unknown>>;
  const members: string[] = [];
  for (const field of codec.fields) {
    let value: unknown;
    if (field.oneof === undefined) {
      value = plain[field.key];
      if (isZero(value, field)) continue;
    } else {
      const union = plain[field.oneof] as { readonly kind: string; readonly value: unknown } | undefined;
      if (union?.kind !== field.key) continue;
      value = union.value;
    }
    const text = field.isRepeated
      ? `[${(value as readonly unknown[]).map((item) => encodeValue(item, field)).join(",")}]`
      : encodeValue(value, field);
    members.push(`"${field.name}":${text}`);
  }
  return `{${members.join(",")}}`;
}
