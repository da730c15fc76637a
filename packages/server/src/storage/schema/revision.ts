/**
 * Keys of the `key` table, in etcd's encoding: main as 8 bytes big endian, `_`, sub as 8 bytes big endian; a deletion
 * (tombstone) has a trailing `t`. So the table is in chronological order.
 */
import { isMalformed, MalformedError } from "../../pb/malformed.ts";
import type { RowCursor } from "../pages/rows.ts";

/** Revision of one change: the main revision of the transaction, and the position of the change in it, from 0. */
export interface Revision {
  readonly main: number;
  readonly sub: number;
}

export const REVISION_BYTES = 17;
export const TOMBSTONE_REVISION_BYTES = 18;

export const SEPARATOR = 0x5f;
export const TOMBSTONE = 0x74;

/** Writes `value` (an integer, 0 to 2^53 - 1) as 8 bytes, big endian. */
export function writeCounter(into: Uint8Array, offset: number, value: number): void {
  let high = Math.floor(value / 0x1_0000_0000);
  let low = value >>> 0;
  for (let i = 7; i >= 4; i--) {
    into[offset + i] = low & 0xff;
    low >>>= 8;
  }
  for (let i = 3; i >= 0; i--) {
    into[offset + i] = high & 0xff;
    high >>>= 8;
  }
}

function readUint32(bytes: Uint8Array, at: number): number {
  const high = ((bytes[at] as number) << 8) | (bytes[at + 1] as number);
  const low = ((bytes[at + 2] as number) << 8) | (bytes[at + 3] as number);
  return ((high << 16) | low) >>> 0;
}

/** Reads 8 bytes, big endian. Throws MalformedError above 2^53 - 1. */
export function readCounter(bytes: Uint8Array, offset: number): number {
  const high = readUint32(bytes, offset);
  const low = readUint32(bytes, offset + 4);
  if (high > 0x1f_ffff) throw new MalformedError("a revision is out of range");
  return high * 0x1_0000_0000 + low;
}

/** Returns the row key of a put. */
export function revisionKey(main: number, sub: number): Buffer {
  const key = Buffer.allocUnsafe(REVISION_BYTES);
  writeRevisionKey(key, main, sub);
  return key;
}

/** Like {@link revisionKey}, but writes into a buffer of the caller. */
export function writeRevisionKey(into: Uint8Array, main: number, sub: number, at = 0): void {
  writeCounter(into, at, main);
  into[at + 8] = SEPARATOR;
  writeCounter(into, at + 9, sub);
}

/** Returns the row key of a deletion. */
export function tombstoneKey(main: number, sub: number): Buffer {
  const key = Buffer.allocUnsafe(TOMBSTONE_REVISION_BYTES);
  writeRevisionKey(key, main, sub);
  key[REVISION_BYTES] = TOMBSTONE;
  return key;
}

export const compareRevisions = (a: Revision, b: Revision): number => a.main - b.main || a.sub - b.sub;

export function isTombstoneKey(key: Uint8Array): boolean {
  return key.length === TOMBSTONE_REVISION_BYTES && key[REVISION_BYTES] === TOMBSTONE;
}

export function mainOfRevisionKey(key: Uint8Array): number {
  return readCounter(key, 0);
}

export function subOfRevisionKey(key: Uint8Array): number {
  return readCounter(key, 9);
}

/** Like {@link isTombstoneKey} for the row of a cursor, without allocating a view. */
export const isTombstoneRow = ({ keyIn, keyAt, keyEnd }: RowCursor): boolean =>
  keyEnd - keyAt === TOMBSTONE_REVISION_BYTES && keyIn[keyAt + REVISION_BYTES] === TOMBSTONE;

/** Like {@link mainOfRevisionKey} for the row of a cursor. Only a damaged key needs a view, which ends the read. */
export const mainOfRow = (row: RowCursor): number =>
  row.keyEnd - row.keyAt < REVISION_BYTES ? mainOfRevisionKey(row.key) : readCounter(row.keyIn, row.keyAt);

/** Like {@link subOfRevisionKey} for the row of a cursor. */
export const subOfRow = (row: RowCursor): number =>
  row.keyEnd - row.keyAt < REVISION_BYTES ? subOfRevisionKey(row.key) : readCounter(row.keyIn, row.keyAt + 9);

/** Returns undefined if the key of a row is no valid revision. */
export function revisionOfRow(row: RowCursor): Revision | undefined {
  const hasLength = row.keyEnd - row.keyAt === REVISION_BYTES || isTombstoneRow(row);
  try {
    return hasLength && row.keyIn[row.keyAt + 8] === SEPARATOR
      ? { main: mainOfRow(row), sub: subOfRow(row) }
      : undefined;
  } catch (error) {
    if (isMalformed(error)) return undefined;
    throw error;
  }
}
