/**
 * Tells whether etcd can decode a stored message, without decoding it. The rules are those of gogo/protobuf's generated
 * `Unmarshal`. Our own codecs differ from it: they accept field number 0 and wrong wire types, and limit some numbers.
 */
import { TAG_CREATE_REVISION, TAG_KEY, TAG_LEASE, TAG_MOD_REVISION, TAG_VALUE, TAG_VERSION } from "./key-value.ts";

const VARINT = 0;
const FIXED_64 = 1;
const BYTES = 2;
const GROUP_START = 3;
const GROUP_END = 4;
const FIXED_32 = 5;

const VARINT_BYTES_MAX = 10;
/** Go keeps 32 bits of a field number, which end with this byte of the tag. */
const TAG_BYTES_USED = 5;

/** The fields of a message, from number 1: a wire type, or the shape of a nested message. */
export type Shape = readonly (typeof VARINT | typeof BYTES | Shape)[];

export const KEY_VALUE_SHAPE: Shape = [BYTES, VARINT, VARINT, VARINT, BYTES, VARINT];
export const LEASE_SHAPE: Shape = [VARINT, VARINT, VARINT];
export const ALARM_SHAPE: Shape = [VARINT, VARINT];
export const USER_SHAPE: Shape = [BYTES, BYTES, BYTES, [VARINT]];
export const ROLE_SHAPE: Shape = [BYTES, [VARINT, BYTES, BYTES]];

export const UNDECODABLE = "it does not decode";

/** Returns the offset after a varint, which is beyond `end` if that is truncated or too long. */
function varintEnd(bytes: Uint8Array, start: number, end: number): number {
  let at = start;
  while (at < end && (bytes[at] as number) >= 0x80) at++;
  return at - start < VARINT_BYTES_MAX ? at + 1 : end + 1;
}

/** As in Go, bits beyond the 64th are dropped. The result is exact up to 2^53. */
function varintValue(bytes: Uint8Array, start: number, end: number): number {
  let value = 0;
  for (let at = end - 1; at >= start; at--) {
    value = value * 0x80 + ((bytes[at] as number) & (at - start === VARINT_BYTES_MAX - 1 ? 1 : 0x7f));
  }
  return value;
}

/**
 * Returns whether etcd decodes the bytes from `start` to `end` as a message of this shape.
 * @param visit gets the number and the place of each known field of bytes
 */
export function hasShape(
  shape: Shape,
  bytes: Uint8Array,
  start: number = 0,
  end: number = bytes.length,
  visit?: (field: number, start: number, end: number) => void,
): boolean {
  let at = start;
  let openGroups = 0;
  while (at < end) {
    const tagAt = at++;
    const wireType = (bytes[tagAt] as number) & 7;
    let field = (bytes[tagAt] as number) >> 3;
    if ((bytes[tagAt] as number) >= 0x80) {
      at = varintEnd(bytes, tagAt, end);
      if (at > end) return false;
      field = (varintValue(bytes, tagAt, Math.min(at, tagAt + TAG_BYTES_USED)) / 8) | 0;
    }

    // A group is an unknown field, and is skipped with all that is in it.
    if (openGroups === 0 && field <= 0) return false;
    const expected = openGroups === 0 && field <= shape.length ? shape[field - 1] : undefined;
    if (expected !== undefined && wireType !== (typeof expected === "number" ? expected : BYTES)) return false;

    if (wireType === VARINT) at = varintEnd(bytes, at, end);
    else if (wireType === BYTES) {
      const contentAt = varintEnd(bytes, at, end);
      if (contentAt > end) return false;
      at = contentAt + varintValue(bytes, at, contentAt);
      if (at > end) return false;
      if (typeof expected === "object" && !hasShape(expected, bytes, contentAt, at)) return false;
      if (expected === BYTES) visit?.(field, contentAt, at);
    } else if (wireType === FIXED_64) at += 8;
    else if (wireType === FIXED_32) at += 4;
    else if (wireType === GROUP_START) openGroups++;
    else if (wireType === GROUP_END && openGroups > 0) openGroups--;
    else return false;
  }
  return at === end && openGroups === 0;
}

/** Returns the offset after a field of bytes with this tag; `start` if there is none, or if its length is unusual. */
function afterBytes(bytes: Uint8Array, start: number, end: number, tag: number): number {
  if (start + 1 >= end || bytes[start] !== tag) return start;
  const low = bytes[start + 1] as number;
  if (low < 0x80) return start + 2 + low;
  const high = bytes[start + 2] ?? 0x80;
  return high < 0x80 ? start + 3 + (low & 0x7f) + (high << 7) : start;
}

/** Returns the offset after a number with this tag; `start` if there is none. */
const afterNumber = (bytes: Uint8Array, start: number, end: number, tag: number): number =>
  start < end && bytes[start] === tag ? varintEnd(bytes, start + 1, end) : start;

/** Like {@link hasShape} for a KeyValue, but faster for the fields in the order in which etcd writes them. */
export function isKeyValue(bytes: Uint8Array, start: number, end: number): boolean {
  let at = afterBytes(bytes, start, end, TAG_KEY);
  at = afterNumber(bytes, at, end, TAG_CREATE_REVISION);
  at = afterNumber(bytes, at, end, TAG_MOD_REVISION);
  at = afterNumber(bytes, at, end, TAG_VERSION);
  at = afterBytes(bytes, at, end, TAG_VALUE);
  at = afterNumber(bytes, at, end, TAG_LEASE);
  return at === end || hasShape(KEY_VALUE_SHAPE, bytes, at, end);
}

/** Returns each occurrence of a field of bytes in a message that has this shape, as Latin-1 text. */
export function textsOfField(shape: Shape, message: Buffer, wanted: number): string[] {
  const texts: string[] = [];
  hasShape(shape, message, 0, message.length, (field, start, end) => {
    if (field === wanted) texts.push(message.toString("latin1", start, end));
  });
  return texts;
}
