/**
 * Values of the `key` table: mvccpb.KeyValue. Encoded directly, and read without decoding, because range requests copy
 * the bytes into responses and rarely need the fields.
 */
import type { KeyValue } from "@etcd-ts/client/wire";
import { copyInto, EMPTY_BYTES } from "../../lib/bytes.ts";
import { int64Length, VarintCursor, varintLength, writeInt64, writeVarint } from "../../pb/varint.ts";
import { MalformedError } from "../../pb/malformed.ts";

export const TAG_KEY = 0x0a;
export const TAG_CREATE_REVISION = 0x10;
export const TAG_MOD_REVISION = 0x18;
export const TAG_VERSION = 0x20;
export const TAG_VALUE = 0x2a;
export const TAG_LEASE = 0x30;

/** Encodes a KeyValue; omits zero and empty fields, as etcd does. The caller owns the result. */
export function encodeKeyValue(fields: KeyValue): Buffer {
  const into = Buffer.allocUnsafe(keyValueLength(fields));
  writeKeyValue(into, 0, fields);
  return into;
}

/** Returns the number of bytes that {@link writeKeyValue} writes. */
export function keyValueLength(fields: KeyValue): number {
  const { key, createRevision, modRevision, version, value, lease } = fields;
  let length = 0;
  if (key.length > 0) length += 1 + varintLength(key.length) + key.length;
  if (createRevision !== 0) length += 1 + varintLength(createRevision);
  if (modRevision !== 0) length += 1 + varintLength(modRevision);
  if (version !== 0) length += 1 + varintLength(version);
  if (value.length > 0) length += 1 + varintLength(value.length) + value.length;
  if (lease !== 0n) length += 1 + int64Length(lease);
  return length;
}

/** Returns the offset after the KeyValue. */
export function writeKeyValue(into: Uint8Array, offset: number, fields: KeyValue): number {
  const { key, createRevision, modRevision, version, value, lease } = fields;
  let at = offset;
  if (key.length > 0) {
    into[at++] = TAG_KEY;
    at = writeVarint(into, at, key.length);
    copyInto(into, at, key);
    at += key.length;
  }
  if (createRevision !== 0) {
    into[at++] = TAG_CREATE_REVISION;
    at = writeVarint(into, at, createRevision);
  }
  if (modRevision !== 0) {
    into[at++] = TAG_MOD_REVISION;
    at = writeVarint(into, at, modRevision);
  }
  if (version !== 0) {
    into[at++] = TAG_VERSION;
    at = writeVarint(into, at, version);
  }
  if (value.length > 0) {
    into[at++] = TAG_VALUE;
    at = writeVarint(into, at, value.length);
    copyInto(into, at, value);
    at += value.length;
  }
  if (lease !== 0n) {
    into[at++] = TAG_LEASE;
    at = writeInt64(into, at, lease);
  }
  return at;
}

/** Encodes the value of a tombstone row, which only has the key. */
export function encodeTombstone(key: Uint8Array): Buffer {
  return encodeKeyValue({ key, createRevision: 0, modRevision: 0, version: 0, value: EMPTY_BYTES, lease: 0n });
}

/**
 * Decodes a stored row. `key` and `value` are views of `stored`. Throws MalformedError if the bytes are not a KeyValue.
 * Skips unknown fields; an empty row (written by `restore --bump-revision`) has an empty key.
 */
export function readKeyValue(stored: Uint8Array): KeyValue {
  return readKeyValueAt(stored, 0);
}

/** Like {@link readKeyValue} for the bytes from `start`. */
export function readKeyValueAt(stored: Uint8Array, start: number): KeyValue {
  let key = EMPTY_BYTES;
  let createRevision = 0;
  let modRevision = 0;
  let version = 0;
  let value = EMPTY_BYTES;
  let lease = 0n;
  const cursor = new VarintCursor(stored, start);
  while (!cursor.isAtEnd) {
    const tag = cursor.next();
    switch (tag) {
      case TAG_KEY:
        key = cursor.nextBytes();
        break;
      case TAG_CREATE_REVISION:
        createRevision = cursor.next();
        break;
      case TAG_MOD_REVISION:
        modRevision = cursor.next();
        break;
      case TAG_VERSION:
        version = cursor.next();
        break;
      case TAG_VALUE:
        value = cursor.nextBytes();
        break;
      case TAG_LEASE:
        lease = cursor.nextInt64();
        break;
      default:
        skipField(cursor, tag);
    }
  }
  return { key, createRevision, modRevision, version, value, lease };
}

/** Returns only the user key, as a view of `stored`. It is the first field, unless another program wrote the row. */
export function keyOfKeyValue(stored: Uint8Array): Uint8Array {
  if (stored[0] !== TAG_KEY) return readKeyValue(stored).key;
  return new VarintCursor(stored, 1).nextBytes();
}

/** Returns as much of the user's value as the first bytes of a stored row have. Throws MalformedError. */
export function startOfValue(head: Uint8Array): Uint8Array {
  for (const cursor = new VarintCursor(head, 0); !cursor.isAtEnd;) {
    const tag = cursor.next();
    if (tag !== TAG_VALUE) {
      skipField(cursor, tag);
      continue;
    }
    const length = cursor.next();
    return head.subarray(cursor.at, cursor.at + length);
  }
  return EMPTY_BYTES;
}

function skipField(cursor: VarintCursor, tag: number): void {
  switch (tag & 7) {
    case 0:
      cursor.nextInt64();
      return;
    case 1:
      cursor.skip(8);
      return;
    case 2:
      cursor.skip(cursor.next());
      return;
    case 5:
      cursor.skip(4);
      return;
    default:
      throw new MalformedError(`unknown wire type ${tag & 7} in a stored KeyValue`);
  }
}
