// Writes the keys of a range as JSON, byte by byte. With millions of short keys, the objects and strings of `encodeJson`
// cost several times as much as all the rest of a `get`.
import type { KeyValue } from "@etcd-ts/client/wire";

const PIECE_BYTES = 64 * 1024;
/** Room for all names, numbers and punctuation of one key. */
const FIELDS_BYTES_MAX = 256;
/** From this length, Node's encoder is worth its call. */
const NATIVE_BYTES_MIN = 192;

const ascii = (text: string): Uint8Array => Buffer.from(text, "latin1");
const BASE64 = ascii("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/");
const KEY = ascii('"key":"');
const CREATE_REVISION = ascii('"create_revision":');
const MOD_REVISION = ascii('"mod_revision":');
const VERSION = ascii('"version":');
const VALUE = ascii('"value":"');
const LEASE = ascii('"lease":');
const QUOTE = 0x22;
const COMMA = 0x2c;
const ZERO = 0x30;
const PADDING = 0x3d;
const OPEN = 0x7b;
const CLOSE = 0x7d;

/** Passes the objects, with commas between them, to `write` in pieces that it may keep. */
export function writeKeysJson(kvs: readonly KeyValue[], write: (piece: Uint8Array) => void): void {
  let piece = Buffer.alloc(0);
  let at = 0;
  let isFirst = true;
  for (const kv of kvs) {
    const bytesMax = FIELDS_BYTES_MAX + Math.ceil(((kv.key.length + kv.value.length) * 4) / 3);
    if (at + bytesMax > piece.length) {
      if (at > 0) write(piece.subarray(0, at));
      piece = Buffer.allocUnsafe(Math.max(PIECE_BYTES, bytesMax));
      at = 0;
    }
    if (!isFirst) piece[at++] = COMMA;
    isFirst = false;
    at = putObject(piece, at, kv);
  }
  if (at > 0) write(piece.subarray(0, at));
}

// Each of these functions returns the offset after what it has written. A field ends with a comma, and an empty one is omitted.

function putObject(into: Buffer, start: number, kv: KeyValue): number {
  into[start] = OPEN;
  let at = putBytesField(into, start + 1, KEY, kv.key);
  at = putNumberField(into, at, CREATE_REVISION, kv.createRevision);
  at = putNumberField(into, at, MOD_REVISION, kv.modRevision);
  at = putNumberField(into, at, VERSION, kv.version);
  at = putBytesField(into, at, VALUE, kv.value);
  if (kv.lease !== 0n) at = putTextField(into, at, LEASE, String(kv.lease));
  if (into[at - 1] === COMMA) at--;
  into[at] = CLOSE;
  return at + 1;
}

function putName(into: Buffer, start: number, name: Uint8Array): number {
  for (let i = 0; i < name.length; i++) into[start + i] = name[i]!;
  return start + name.length;
}

function putTextField(into: Buffer, start: number, name: Uint8Array, text: string): number {
  let at = putName(into, start, name);
  for (let i = 0; i < text.length; i++) into[at++] = text.charCodeAt(i);
  into[at] = COMMA;
  return at + 1;
}

function putNumberField(into: Buffer, start: number, name: Uint8Array, number: number): number {
  if (number === 0) return start;
  if (number < 0 || number >= 2 ** 31) return putTextField(into, start, name, String(number));
  const first = putName(into, start, name);
  let end = first;
  for (let power = 1; power <= number; power *= 10) end++;
  for (let at = end - 1, rest = number | 0; at >= first; at--, rest = (rest / 10) | 0) into[at] = ZERO + (rest % 10);
  into[end] = COMMA;
  return end + 1;
}

function putBytesField(into: Buffer, start: number, name: Uint8Array, bytes: Uint8Array): number {
  if (bytes.length === 0) return start;
  const end = putBase64(into, putName(into, start, name), bytes);
  into[end] = QUOTE;
  into[end + 1] = COMMA;
  return end + 2;
}

function putBase64(into: Buffer, start: number, bytes: Uint8Array): number {
  const { length } = bytes;
  if (length >= NATIVE_BYTES_MIN) {
    const text = Buffer.from(bytes.buffer, bytes.byteOffset, length).toString("base64");
    return start + into.write(text, start, "latin1");
  }

  let at = start;
  for (let i = 0; i < length; i += 3, at += 4) {
    const hasSecond = i + 1 < length;
    const hasThird = i + 2 < length;
    const bits = (bytes[i]! << 16) | (hasSecond ? bytes[i + 1]! << 8 : 0) | (hasThird ? bytes[i + 2]! : 0);
    into[at] = BASE64[bits >>> 18]!;
    into[at + 1] = BASE64[(bits >>> 12) & 63]!;
    into[at + 2] = hasSecond ? BASE64[(bits >>> 6) & 63]! : PADDING;
    into[at + 3] = hasThird ? BASE64[bits & 63]! : PADDING;
  }
  return at;
}
