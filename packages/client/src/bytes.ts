/** Conversion of keys, values and key ranges to the bytes that etcd expects. */
import { isUint8Array } from "node:util/types";

/** A key or value; a string is encoded as UTF-8. */
export type BytesLike = string | Uint8Array;

const encoder = new TextEncoder();

/** Encodes a string as UTF-8; returns bytes unchanged. Throws a TypeError for anything else. */
export function toBytes(value: BytesLike): Uint8Array {
  if (typeof value === "string") return encoder.encode(value);
  if (isUint8Array(value)) return value;
  throw new TypeError(`a key or value must be a string or a Uint8Array, not ${value === null ? "null" : typeof value}`);
}

/** Returns a string that identifies a key in a Map, even if the key is not UTF-8; {@link keyOfId} is the inverse. */
export function idOfKey(key: Uint8Array): string {
  return Buffer.from(key.buffer, key.byteOffset, key.byteLength).toString("latin1");
}

export function keyOfId(id: string): Uint8Array {
  return Buffer.from(id, "latin1");
}

/** A value to write; a number is stored as decimal text. */
export type Value = BytesLike | number;

/** Encodes a value; see {@link toBytes}. Throws a TypeError for NaN, which indicates a bug in the caller. */
export function toValue(value: Value): Uint8Array {
  if (Number.isNaN(value)) throw new TypeError("a value must not be NaN");
  return toBytes(typeof value === "number" ? String(value) : value);
}

/** Decodes UTF-8; invalid sequences become U+FFFD. */
export function toText(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString("utf8");
}

/**
 * Returns the end of the range of all keys that begin with `prefix`. If no such end exists (every byte is 0xff),
 * returns one zero byte, which etcd reads as "every key from here on".
 */
export function prefixRangeEnd(prefix: BytesLike): Uint8Array {
  const bytes = toBytes(prefix);
  for (let i = bytes.length - 1; i >= 0; i--) {
    const byte = bytes[i] as number;
    if (byte < 0xff) {
      const end = Uint8Array.from(bytes.subarray(0, i + 1));
      end[i] = byte + 1;
      return end;
    }
  }
  return new Uint8Array(1);
}

/** Selects the keys of a request: a single key by default, or one of the ranges below. */
export interface KeyRange {
  /** All keys that begin with the key. */
  readonly prefix?: boolean | undefined;
  /** All keys greater than or equal to the key. */
  readonly fromKey?: boolean | undefined;
  /** All keys from the key up to this one (exclusive). */
  readonly rangeEnd?: BytesLike | undefined;
}

/** Returns `key` and `rangeEnd` as etcd expects them; an empty key with `prefix` or `fromKey` selects every key. */
export function keyAndEnd(key: BytesLike, range: KeyRange): { key: Uint8Array; rangeEnd: Uint8Array } {
  const start = toBytes(key);
  if (range.prefix) {
    if (start.length === 0) return { key: new Uint8Array(1), rangeEnd: new Uint8Array(1) };
    return { key: start, rangeEnd: prefixRangeEnd(start) };
  }
  if (range.fromKey) return { key: start.length === 0 ? new Uint8Array(1) : start, rangeEnd: new Uint8Array(1) };
  return { key: start, rangeEnd: range.rangeEnd === undefined ? new Uint8Array(0) : toBytes(range.rangeEnd) };
}
