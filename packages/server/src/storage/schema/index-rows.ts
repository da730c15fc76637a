/**
 * Rows of the index tables, which replace etcd's in-memory tree. They are derived from the `key` table, so they are
 * rebuilt rather than exported; offline tools do that with {@link indexKeyRow}.
 *
 *   live    user key                                 -> revision of the newest put, and its metadata
 *   past    user key (escaped), end mark, revision   -> main revision that superseded it; empty for a tombstone
 *   leased  lease id, live row key                   -> empty
 *
 *   history of k:  put@5   put@7   delete@9   put@12
 *     past:        k 5->7  k 7->9  k 9 (tombstone)
 *     live:                                   k -> 12
 *
 * The version of a key visible at revision N is the past row with main <= N < superseding main, or the live row if its
 * main <= N.
 *
 * Long keys: LMDB's keys are limited to 1,978 bytes, while etcd's may have 1.5 MB. A key longer than
 * {@link SHORT_KEY_BYTES_MAX} is stored as a prefix followed by the SHA-256 of the whole key. All long keys with the
 * same prefix form a group that is sorted correctly among the short keys, but internally by hash. Code that walks the
 * table must sort each group by the full keys, which are in the `key` rows.
 *
 * In `past`, a revision follows the key, and the rows must still sort by user key. So 0x00 is escaped as 0x00 0xff, and
 * the key ends with 0x00 0x01, or with 0x00 0x02 and the hash if it is long.
 */
import { createHash } from "node:crypto";
import { copyInto, EMPTY_BYTES } from "../../lib/bytes.ts";
import { keyOfKeyValue, readKeyValue } from "./key-value.ts";
import { isTombstoneKey, mainOfRevisionKey, readCounter, subOfRevisionKey, writeCounter } from "./revision.ts";
import { VarintCursor, varintLength, writeVarint } from "./varint.ts";

const HASH_BYTES = 32;

/**
 * Maximum length in bytes of a user key stored in full in `live`. Within LMDB's 1,978 bytes, it leaves space for the
 * hash, for the lease ID in `leased`, and for a byte that bounds a group.
 */
export const SHORT_KEY_BYTES_MAX = 1_936;

/** Maximum length of the escaped key in `past`; with end mark, hash and revision it fits into LMDB's 1,978 bytes. */
const ESCAPED_KEY_BYTES_MAX = 1_920;

const PAST_REVISION_BYTES = 16;
const END_SHORT = 0x01;
const END_LONG = 0x02;

function hashOf(userKey: Uint8Array): Buffer {
  return createHash("sha256").update(userKey).digest();
}

// ---------------------------------------------------------------------------------------------------------- live

/** Returns the row key of a user key in `live`. For a short key, this is the argument itself. */
export function liveKey(userKey: Uint8Array): Uint8Array {
  if (userKey.length <= SHORT_KEY_BYTES_MAX) return userKey;
  return Buffer.concat([userKey.subarray(0, SHORT_KEY_BYTES_MAX), hashOf(userKey)]);
}

/** Returns whether a row of `live` stands for a long key, whose user key has to be read from the `key` row. */
export function isLongLiveKey(rowKey: Uint8Array): boolean {
  return rowKey.length > SHORT_KEY_BYTES_MAX;
}

/** Returns the start of a long key's group in `live`: right after the short key that equals its prefix. */
export function liveGroupStart(longKey: Uint8Array): Uint8Array {
  const bound = Buffer.alloc(SHORT_KEY_BYTES_MAX + 1);
  bound.set(longKey.subarray(0, SHORT_KEY_BYTES_MAX));
  return bound;
}

/** Returns the end (exclusive) of a long key's group in `live`. */
export function liveGroupEnd(longKey: Uint8Array): Uint8Array {
  const bound = Buffer.alloc(SHORT_KEY_BYTES_MAX + HASH_BYTES + 1, 0xff);
  bound.set(longKey.subarray(0, SHORT_KEY_BYTES_MAX));
  return bound;
}

/** Returns whether two long keys (user keys or row keys of `live`) are in the same group. */
export function isSameLiveGroup(a: Uint8Array, b: Uint8Array): boolean {
  return Buffer.compare(a.subarray(0, SHORT_KEY_BYTES_MAX), b.subarray(0, SHORT_KEY_BYTES_MAX)) === 0;
}

/** Newest put of a key, as stored in `live`. */
export interface LiveRow {
  readonly main: number;
  readonly sub: number;
  readonly createRevision: number;
  readonly version: number;
  readonly lease: bigint;
}

const FLAG_LEASE = 1;

/** Encodes a byte of flags; main, sub, main - create and version as varints; then the lease ID (8 bytes), if any. */
export function encodeLiveRow(row: LiveRow): Buffer {
  const into = Buffer.allocUnsafe(liveRowLength(row));
  writeLiveRow(into, 0, row);
  return into;
}

function liveRowLength(row: LiveRow): number {
  return (
    1 +
    varintLength(row.main) +
    varintLength(row.sub) +
    varintLength(row.main - row.createRevision) +
    varintLength(row.version) +
    (row.lease !== 0n ? 8 : 0)
  );
}

/** Writes the result of {@link encodeLiveRow} at `offset`; returns the offset after it. */
export function writeLiveRow(into: Uint8Array, offset: number, row: LiveRow): number {
  const hasLease = row.lease !== 0n;
  into[offset] = hasLease ? FLAG_LEASE : 0;
  let at = writeVarint(into, offset + 1, row.main);
  at = writeVarint(into, at, row.sub);
  at = writeVarint(into, at, row.main - row.createRevision);
  at = writeVarint(into, at, row.version);
  if (!hasLease) return at;
  new DataView(into.buffer, into.byteOffset + at, 8).setBigInt64(0, row.lease);
  return at + 8;
}

/** Reads only the revision of a row, and allocates nothing. */
export function readLiveRevision(row: Uint8Array, into: { main: number; sub: number }): void {
  let at = 1;
  for (const part of ["main", "sub"] as const) {
    let value = 0;
    for (let scale = 1; ; scale *= 128) {
      const byte = row[at++] as number;
      value += (byte & 0x7f) * scale;
      if (!(byte >= 0x80)) break;
    }
    into[part] = value;
  }
}

export function decodeLiveRow(value: Uint8Array): LiveRow {
  const flags = value[0] as number;
  const cursor = new VarintCursor(value, 1);
  const main = cursor.next();
  const sub = cursor.next();
  const createRevision = main - cursor.next();
  const version = cursor.next();
  const lease = flags & FLAG_LEASE ? new DataView(value.buffer, value.byteOffset + cursor.at, 8).getBigInt64(0) : 0n;
  return { main, sub, createRevision, version, lease };
}

// ---------------------------------------------------------------------------------------------------------- past

/** Returns the part of a `past` row key that stands for the user key: escaped, with end mark, without revision. */
export function pastPrefix(userKey: Uint8Array): Buffer {
  const firstZero = userKey.indexOf(0);
  if (firstZero < 0 && userKey.length <= ESCAPED_KEY_BYTES_MAX) {
    const prefix = Buffer.allocUnsafe(userKey.length + 2);
    prefix.set(userKey);
    prefix[userKey.length] = 0;
    prefix[userKey.length + 1] = END_SHORT;
    return prefix;
  }
  const into = Buffer.allocUnsafe(ESCAPED_KEY_BYTES_MAX + 2 + HASH_BYTES);
  let at = 0;
  let taken = 0;
  for (; taken < userKey.length; taken++) {
    const byte = userKey[taken] as number;
    if (at + (byte === 0 ? 2 : 1) > ESCAPED_KEY_BYTES_MAX) break;
    into[at++] = byte;
    if (byte === 0) into[at++] = 0xff;
  }
  into[at++] = 0;
  if (taken === userKey.length) {
    into[at++] = END_SHORT;
    return into.subarray(0, at);
  }
  into[at++] = END_LONG;
  into.set(hashOf(userKey), at);
  return into.subarray(0, at + HASH_BYTES);
}

/** Returns the full row key in `past`. */
export function pastKey(userKey: Uint8Array, main: number, sub: number): Buffer {
  return appendPastRevision(pastPrefix(userKey), main, sub);
}

export function appendPastRevision(prefix: Uint8Array, main: number, sub: number): Buffer {
  const key = Buffer.allocUnsafe(prefix.length + PAST_REVISION_BYTES);
  key.set(prefix);
  writeCounter(key, prefix.length, main);
  writeCounter(key, prefix.length + 8, sub);
  return key;
}

/** Returns the end (exclusive) of a user key's rows in `past`: revisions start with a zero byte. */
export function pastPrefixEnd(prefix: Uint8Array): Buffer {
  const end = Buffer.allocUnsafe(prefix.length + 1);
  end.set(prefix);
  end[prefix.length] = 0xff;
  return end;
}

/**
 * Returns the position of a user key in `past`: as a start bound it includes the key, as an end bound it excludes it.
 * For a long key, this is the start of its group, so the caller must also compare full keys.
 */
export function pastBound(userKey: Uint8Array): Uint8Array {
  const prefix = pastPrefix(userKey);
  return isLongPastPrefix(prefix) ? prefix.subarray(0, prefix.length - HASH_BYTES) : prefix;
}

/** Returns the end (exclusive) of a long key's group in `past`. */
export function pastGroupEnd(longKey: Uint8Array): Uint8Array {
  const prefix = pastPrefix(longKey);
  const end = Buffer.from(prefix.subarray(0, prefix.length - HASH_BYTES));
  end[end.length - 1] = END_LONG + 1;
  return end;
}

function isLongPastPrefix(prefix: Uint8Array): boolean {
  // A short prefix ends with 0x00 0x01. A hash may end so too, but then the prefix is too long for a short one.
  return prefix.length > ESCAPED_KEY_BYTES_MAX + 2;
}

export function isLongKeyForPast(userKey: Uint8Array): boolean {
  if (userKey.length > ESCAPED_KEY_BYTES_MAX) return true;
  if (userKey.length * 2 <= ESCAPED_KEY_BYTES_MAX) return false;
  let length = userKey.length;
  for (const byte of userKey) if (byte === 0) length++;
  return length > ESCAPED_KEY_BYTES_MAX;
}

/** Returns a `past` row key without its revision, which identifies the user key. */
export function prefixOfPastKey(rowKey: Uint8Array): Uint8Array {
  return rowKey.subarray(0, rowKey.length - PAST_REVISION_BYTES);
}

export function mainOfPastKey(rowKey: Uint8Array): number {
  return readCounter(rowKey, rowKey.length - PAST_REVISION_BYTES);
}

export function subOfPastKey(rowKey: Uint8Array): number {
  return readCounter(rowKey, rowKey.length - PAST_REVISION_BYTES + 8);
}

/** Returns the user key of a `past` prefix, as a view if nothing was escaped; undefined for a long key. */
export function userKeyOfPastPrefix(prefix: Uint8Array): Uint8Array | undefined {
  if (isLongPastPrefix(prefix)) return undefined;
  const escaped = prefix.subarray(0, prefix.length - 2);
  let zero = escaped.indexOf(0);
  if (zero < 0) return escaped;
  const key = Buffer.allocUnsafe(escaped.length);
  let at = 0;
  let from = 0;
  while (zero >= 0) {
    key.set(escaped.subarray(from, zero + 1), at);
    at += zero + 1 - from;
    from = zero + 2;
    zero = escaped.indexOf(0, from);
  }
  key.set(escaped.subarray(from), at);
  return key.subarray(0, at + escaped.length - from);
}

/** Encodes the row of a superseded put. */
export function encodePastRow(supersededBy: number): Buffer {
  const into = Buffer.allocUnsafe(varintLength(supersededBy));
  writeVarint(into, 0, supersededBy);
  return into;
}

/** Returns the main revision that superseded a put; undefined for a tombstone. */
export function decodePastRow(value: Uint8Array): number | undefined {
  return value.length === 0 ? undefined : new VarintCursor(value).next();
}

// -------------------------------------------------------------------------------------------------------- leased

export function leasedKey(lease: bigint, rowKey: Uint8Array): Buffer {
  const key = Buffer.allocUnsafe(8 + rowKey.length);
  key.writeBigInt64BE(lease, 0);
  key.set(rowKey, 8);
  return key;
}

/** Returns the common prefix of all row keys of a lease. */
export function leasedPrefix(lease: bigint): Buffer {
  return leasedKey(lease, EMPTY_BYTES);
}

export function liveKeyOfLeasedKey(rowKey: Uint8Array): Uint8Array {
  return rowKey.subarray(8);
}

// --------------------------------------------------------------------------------------------- writing in place

/** Reserves the bytes of a row, which the caller then writes in place; implemented by BackendTxn. */
export interface RowPlaces {
  reserve(
    table: "key" | "live" | "past",
    keyBytes: number,
    valueBytes: number,
  ): { readonly bytes: Uint8Array; readonly keyAt: number; readonly valueAt: number };
}

/** Writes the row of `live` for a put. */
export function putLiveRow(tx: RowPlaces, rowKey: Uint8Array, row: LiveRow): void {
  const { bytes, keyAt, valueAt } = tx.reserve("live", rowKey.length, liveRowLength(row));
  copyInto(bytes, keyAt, rowKey);
  writeLiveRow(bytes, valueAt, row);
}

/** Writes the row of `past` for a superseded put. */
export function putPastRow(
  tx: RowPlaces & Pick<IndexRows, "put">,
  userKey: Uint8Array,
  at: { readonly main: number; readonly sub: number },
  supersededBy: number,
): void {
  const { length } = userKey;
  if (length > ESCAPED_KEY_BYTES_MAX || userKey.includes(0)) {
    tx.put("past", pastKey(userKey, at.main, at.sub), encodePastRow(supersededBy));
    return;
  }
  const { bytes, keyAt, valueAt } = tx.reserve("past", length + 2 + PAST_REVISION_BYTES, varintLength(supersededBy));
  copyInto(bytes, keyAt, userKey);
  bytes[keyAt + length] = 0;
  bytes[keyAt + length + 1] = END_SHORT;
  writeCounter(bytes, keyAt + length + 2, at.main);
  writeCounter(bytes, keyAt + length + 10, at.sub);
  writeVarint(bytes, valueAt, supersededBy);
}

// ------------------------------------------------------------------------------------------------------- rebuild

/** Operations needed for rebuilding the index; implemented by BackendTxn. */
export interface IndexRows {
  get(table: "live", key: Uint8Array): Uint8Array | undefined;
  put(table: "live" | "past" | "leased", key: Uint8Array, value: Uint8Array): void;
  delete(table: "live" | "leased", key: Uint8Array): void;
}

/**
 * Adds one row of the `key` table to the index. If called for every row in ascending order, starting with empty index
 * tables, it gives the same tables as the server's own writes. Rows with an empty user key are not indexed.
 */
export function indexKeyRow(rows: IndexRows, revisionRowKey: Uint8Array, stored: Uint8Array): void {
  const userKey = keyOfKeyValue(stored);
  if (userKey.length === 0) return;
  const main = mainOfRevisionKey(revisionRowKey);
  const sub = subOfRevisionKey(revisionRowKey);
  const rowKey = liveKey(userKey);
  const before = rows.get("live", rowKey);
  if (before) {
    const superseded = decodeLiveRow(before);
    rows.put("past", pastKey(userKey, superseded.main, superseded.sub), encodePastRow(main));
    if (superseded.lease !== 0n) rows.delete("leased", leasedKey(superseded.lease, rowKey));
  }
  if (isTombstoneKey(revisionRowKey)) {
    rows.put("past", pastKey(userKey, main, sub), EMPTY_BYTES);
    if (before) rows.delete("live", rowKey);
    return;
  }
  const { createRevision, version, lease } = readKeyValue(stored);
  rows.put("live", rowKey, encodeLiveRow({ main, sub, createRevision, version, lease }));
  if (lease !== 0n) rows.put("leased", leasedKey(lease, rowKey), EMPTY_BYTES);
}

/** Sorts before every other row of `past`: those have at least 19 bytes and start with 0x00 0xff or higher. */
export const INDEX_MARKER_KEY: Uint8Array = Uint8Array.of(0);
const INDEX_FORMAT = Uint8Array.of(1);

/** Marks the index as complete. Without the marker, or with another format, the index is rebuilt at the next start. */
export function writeIndexMarker(rows: Pick<IndexRows, "put">): void {
  rows.put("past", INDEX_MARKER_KEY, INDEX_FORMAT);
}

export function hasIndexMarker(rows: { get(table: "past", key: Uint8Array): Uint8Array | undefined }): boolean {
  const format = rows.get("past", INDEX_MARKER_KEY);
  return format?.length === 1 && format[0] === INDEX_FORMAT[0];
}
