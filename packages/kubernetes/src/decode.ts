// Decodes the protobuf messages of Kubernetes to the JSON of its API. A generated table contains the names and types of
// all fields; unknown fields are named by their numbers. All functions throw for malformed bytes.
import { isUtf8 } from "node:buffer";
import { WireError } from "@etcd-ts/client/wire";
import { Reader } from "@etcd-ts/client/wire/internal";
import { formatDuration } from "@etcd-ts/cli";
import { CBOR_PREFIX, decodeCbor } from "./cbor.ts";
import { type Field, fieldsOfMessage } from "./types.ts";
import { exact, type KubernetesJson, parseJson, startsWith, textOf as utf8Text } from "./values.ts";

/** A field's content: an integer, a floating-point number, or bytes. */
type Content = bigint | number | Uint8Array;

/** Maximum depth at which unknown bytes are decoded as messages; deeper ones are shown in base64. */
const DEPTH_MAX = 30;

/** Yields the numbers and contents of a message's fields. */
export function* contentsOf(message: Uint8Array): Generator<readonly [number: number, content: Content]> {
  const reader = new Reader(message);
  while (reader.pos < reader.limit) {
    const tag = reader.tag();
    const start = reader.pos;
    if ((tag & 7) === 0 && tag >= 8) yield [tag >>> 3, reader.int64n()];
    else if ((tag & 7) === 2 && tag >= 8) yield [tag >>> 3, reader.bytes()];
    else {
      reader.unexpected(tag, false, "message");
      const view = new DataView(message.buffer, message.byteOffset + start);
      yield [tag >>> 3, (tag & 7) === 1 ? view.getFloat64(0, true) : view.getFloat32(0, true)];
    }
  }
}

/** Decodes a message whose type is in the table. */
export function decodeMessage(message: Uint8Array, name: string): Record<string, KubernetesJson> {
  const stored = fieldContents(message);
  const entries: [string, KubernetesJson][] = [];
  for (const field of fieldsOfMessage(name)) {
    const value = fieldValue(field, stored.get(field.number));
    stored.delete(field.number);
    if (value === undefined) continue;
    if (field.name === "") entries.push(...Object.entries(value as Record<string, KubernetesJson>));
    else entries.push([field.name, value]);
  }
  for (const [number, contents] of stored) {
    // Omit empty fields: old versions of Kubernetes also store fields that no longer exist.
    if (!contents.every(isZero)) entries.push([String(number), byNumber(contents, 0)]);
  }
  return Object.fromEntries(entries);
}

/** Groups a message's contents by field number; a list or map field has one entry per element. */
function fieldContents(message: Uint8Array): Map<number, Content[]> {
  const stored = new Map<number, Content[]>();
  for (const [number, content] of contentsOf(message)) {
    const contents = stored.get(number);
    if (contents) contents.push(content);
    else stored.set(number, [content]);
  }
  return stored;
}

const isZero = (content: Content): boolean =>
  content instanceof Uint8Array ? content.length === 0 : Number(content) === 0;

/** Returns the value of a field in JSON; undefined if JSON omits it. */
function fieldValue(
  { form, type, presence }: Field,
  contents: readonly Content[] | undefined,
): KubernetesJson | undefined {
  // Kubernetes stores even the zero value of a required field. So the writer of the object did not know this one.
  if (!contents) return presence === "~" ? null : undefined;
  if (form === "[]") return contents.flatMap((content) => elements(type, content));
  if (form === "{}") return Object.fromEntries(contents.map((entry) => mapEntry(type, entry)));
  const value = decode(type, contents.at(-1));
  return presence === "?" && !value ? undefined : value;
}

/** Returns the list elements in one field, which may contain several packed integers. */
function elements(type: string, content: Content): KubernetesJson[] {
  if ((type !== "i" && type !== "b") || typeof content === "bigint") return [decode(type, content)];
  const reader = new Reader(bytesOf(content));
  const values: KubernetesJson[] = [];
  while (reader.pos < reader.limit) values.push(decode(type, reader.int64n()));
  return values;
}

function mapEntry(type: string, entry: Content): [string, KubernetesJson] {
  const fields = new Map(contentsOf(bytesOf(entry)));
  return [textOf(fields.get(1)), decode(type, fields.get(2))];
}

function decode(type: string, content: Content | undefined): KubernetesJson {
  switch (type) {
    case "s":
      return textOf(content);
    case "i":
      return integerOf(content);
    case "b":
      return integerOf(content) !== 0;
    case "y":
      return base64(bytesOf(content));
    case "Quantity":
      return textOf(partOf(content, 1)) || "0";
    case "IntOrString":
      return integerOf(partOf(content, 1)) === 0 ? integerOf(partOf(content, 2)) : textOf(partOf(content, 3));
    case "Duration":
      return formatDuration(BigInt(integerOf(partOf(content, 1))));
    case "Time":
      return timeOf(content)?.replace(/\.\d+/, "") ?? null;
    case "MicroTime":
      return timeOf(content) ?? null;
    case "Strings":
      return Array.from(contentsOf(bytesOf(content)), ([, item]) => textOf(item));
    case "FieldsV1":
    case "RawExtension":
      return rawJson(bytesOf(partOf(content, 1)));
    default:
      return decodeMessage(bytesOf(content), type);
  }
}

const partOf = (message: Content | undefined, number: number): Content | undefined =>
  new Map(contentsOf(bytesOf(message))).get(number);

function bytesOf(content: Content | undefined): Uint8Array {
  if (content === undefined) return new Uint8Array(0);
  if (content instanceof Uint8Array) return content;
  throw new WireError("a number instead of bytes");
}

const base64 = (bytes: Uint8Array): string => Buffer.from(bytes).toString("base64");

export const textOf = (content: Content | undefined): string => utf8Text(bytesOf(content));

function integerOf(content: Content | undefined): number | bigint {
  if (content === undefined) return 0;
  if (typeof content !== "bigint") throw new WireError("bytes instead of an integer");
  return exact(content);
}

/** Formats a time with microseconds; undefined for Go's zero time, which is stored as an empty message. */
function timeOf(content: Content | undefined): string | undefined {
  const message = bytesOf(content);
  if (message.length === 0) return undefined;
  const seconds = new Date(Number(integerOf(partOf(message, 1))) * 1000).toISOString().slice(0, -5);
  const micros = Math.floor(Number(integerOf(partOf(message, 2))) / 1000);
  return `${seconds}.${String(micros).padStart(6, "0")}Z`;
}

/** Returns the JSON or CBOR value in a field, or its bytes in base64 if they are neither. */
function rawJson(bytes: Uint8Array): KubernetesJson {
  if (bytes.length === 0) return null;
  try {
    return startsWith(bytes, CBOR_PREFIX) ? decodeCbor(bytes) : parseJson(textOf(bytes));
  } catch {
    return base64(bytes);
  }
}

/** Decodes a message of unknown type: the result uses field numbers as keys. */
export function decodeByNumber(message: Uint8Array, depth = 0): Record<string, KubernetesJson> {
  const entries = Array.from(fieldContents(message), ([number, contents]) => [number, byNumber(contents, depth)]);
  return Object.fromEntries(entries) as Record<string, KubernetesJson>;
}

function byNumber(contents: readonly Content[], depth: number): KubernetesJson {
  const values = contents.map((content) => guess(content, depth + 1));
  return values.length === 1 ? (values[0] as KubernetesJson) : values;
}

/**
 * Returns the bytes of a field of unknown type as text or, if they are not printable, as a message or in base64. Bytes
 * that start with a line feed (10) are first tried as a message, because most messages start with this byte.
 */
function guess(content: Content, depth: number): KubernetesJson {
  if (typeof content === "number") return content;
  if (typeof content === "bigint") return exact(content);
  const isText = isPrintable(content);
  if ((isText && content[0] !== 10) || depth > DEPTH_MAX) return isText ? textOf(content) : base64(content);
  try {
    return decodeByNumber(content, depth);
  } catch {
    return isText ? textOf(content) : base64(content);
  }
}

// biome-ignore lint/suspicious/noControlCharactersInRegex: control characters show that bytes are not text
const isPrintable = (bytes: Uint8Array): boolean => isUtf8(bytes) && !/[\0-\x08\x0b-\x1f\x7f]/.test(textOf(bytes));
