/**
 * Recognizes the rows of the bucket `key` in the bytes of a bbolt file, without the header of their leaf. A row is a
 * revision, directly followed by a KeyValue that repeats it. The next row follows directly, and zeros follow the last.
 */
import { VarintCursor } from "../../pb/varint.ts";
import type { RowCursor } from "../pages/rows.ts";
import {
  TAG_CREATE_REVISION,
  TAG_KEY,
  TAG_LEASE,
  TAG_MOD_REVISION,
  TAG_VALUE,
  TAG_VERSION,
} from "../schema/key-value.ts";
import { mainOfRevisionKey, REVISION_BYTES, SEPARATOR, TOMBSTONE } from "../schema/revision.ts";
import { isMalformed } from "../../pb/malformed.ts";

export const SECTOR_BYTES = 512;
/** A lease ID with its tag. */
export const LEASE_BYTES_MAX = 11;
const SEPARATOR_AT = 8;
/** No transaction has so many writes that these bytes of the sub revision are used. */
const MARK = Buffer.of(SEPARATOR, 0, 0, 0, 0);
/**
 * Zeros follow the last value of a leaf, and many values end with a zero. So a sector of zeros counts as damage only if
 * it has this many bytes of the value. Fewer count at the start of a page, where few values end.
 */
const ZEROS_IN_SECTOR_MIN = 16;
const ZEROS_IN_PAGE_MIN = 2;

/** Offsets of a row. `end` is that of the row without its lease, and may be beyond the bytes that were searched. */
export interface RowPlace {
  readonly at: number;
  readonly valueAt: number;
  readonly end: number;
}

function placeAt(bytes: Buffer, at: number): RowPlace | undefined {
  const isTombstone = bytes[at + REVISION_BYTES] === TOMBSTONE;
  const valueAt = at + REVISION_BYTES + Number(isTombstone);
  if (bytes[at] !== 0 || bytes[valueAt] !== TAG_KEY) return undefined;
  try {
    const cursor = new VarintCursor(bytes, valueAt + 1);
    const field = (tag: number): number => (cursor.next() === tag ? cursor.next() : 0);
    if (cursor.nextBytes().length === 0) return undefined;
    if (isTombstone) return { at, valueAt, end: cursor.at };
    const main = mainOfRevisionKey(bytes.subarray(at));
    if (!field(TAG_CREATE_REVISION) || field(TAG_MOD_REVISION) !== main || !field(TAG_VERSION)) return undefined;
    const valueBytes = bytes[cursor.at] === TAG_VALUE ? field(TAG_VALUE) : 0;
    return { at, valueAt, end: cursor.at + valueBytes };
  } catch (error) {
    if (isMalformed(error)) return undefined;
    throw error;
  }
}

/** Returns whether a row is a deletion whose revision may be torn. Unlike a put, it does not repeat its revision. */
export const isSplitTombstone = ({ at, valueAt }: RowPlace): boolean =>
  valueAt - at > REVISION_BYTES && (at % SECTOR_BYTES) + REVISION_BYTES > SECTOR_BYTES;

/** Returns the first row that begins at or after an offset. */
export function nextRowPlace(bytes: Buffer, from: number): RowPlace | undefined {
  for (let mark = bytes.indexOf(MARK, from + SEPARATOR_AT); mark >= 0; mark = bytes.indexOf(MARK, mark + 1)) {
    const place = placeAt(bytes, mark - SEPARATOR_AT);
    if (place) return place;
  }
  return undefined;
}

/** Returns the offset after the lease at `at`, or `at` if there is none. */
export function endOfLease(bytes: Buffer, at: number): number {
  if (bytes[at] !== TAG_LEASE) return at;
  let end = at + 1;
  while (end < at + LEASE_BYTES_MAX - 1 && (bytes[end] ?? 0) >= 0x80) end++;
  return Math.min(end + 1, bytes.length);
}

function isZero(bytes: Buffer, from: number, to: number): boolean {
  for (let i = from; i < to; i++) if (bytes[i]) return false;
  return true;
}

/**
 * Returns whether a later sector of a row is from another write than its first: it is empty, has the start of another
 * row, or goes on after the end of this one.
 * @param pageAt offset of the first page of the row in its buffer
 */
export function looksTorn({ valueIn: bytes, keyAt, valueEnd }: RowCursor, pageAt: number, pageBytes: number): boolean {
  const sectorAfter = (at: number): number => pageAt + Math.ceil((at - pageAt) / SECTOR_BYTES) * SECTOR_BYTES;
  const second = sectorAfter(keyAt + 1);
  if (second >= valueEnd) return false;
  for (let sector = second; sector < valueEnd; sector += SECTOR_BYTES) {
    const zerosMin = (sector - pageAt) % pageBytes === 0 ? ZEROS_IN_PAGE_MIN : ZEROS_IN_SECTOR_MIN;
    if (sector + zerosMin <= valueEnd && isZero(bytes, sector, sector + SECTOR_BYTES)) return true;
  }
  const end = sectorAfter(valueEnd);
  const isRowNext =
    bytes[valueEnd] === 0 && (valueEnd + SEPARATOR_AT >= end || bytes[valueEnd + SEPARATOR_AT] === SEPARATOR);
  if (!isRowNext && !isZero(bytes, valueEnd, end)) return true;
  const inner = nextRowPlace(bytes.subarray(second, end), 0);
  return inner !== undefined && second + inner.at < valueEnd;
}
