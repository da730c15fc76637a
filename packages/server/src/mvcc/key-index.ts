/**
 * Key index: reads `live` and `past` in user key order. The row format is described in storage/schema/index-rows.ts.
 *
 * At the current revision, a range is a scan of `live`. At an older one, it merges two scans: the live rows that are
 * old enough, and the past rows that had not been superseded yet. No key occurs in both.
 */
import { compareBytes, copyBytes } from "../lib/bytes.ts";
import {
  appendPastRevision,
  decodeLiveRow,
  decodePastRow,
  type LiveRow,
  mainOfPastKey,
  pastPrefix,
  pastPrefixEnd,
  prefixOfPastKey,
  type Revision,
  subOfPastKey,
  userKeyOfPastPrefix,
} from "../storage/index.ts";
import type { IndexReader } from "./index-reader.ts";
import { isEmptyRange, type KeyRange, keyAfter } from "./key-range.ts";
import { PAST_ROWS_PER_SLICE, weightOfRow } from "./limits.ts";

/** Past rows of one key that a scan skips one by one before it seeks instead. */
const PAST_ROWS_BEFORE_SEEK = 32;

/** Returning `false` stops the scan. `userKey` may be kept; `row` is a row of `live`. */
// biome-ignore lint/suspicious/noConfusingVoidType: a visitor that returns nothing continues.
export type LiveVisitor = (userKey: Uint8Array, row: Uint8Array) => boolean | void;

/** Point in history: all changes before `revision`, plus the changes in `revision` whose sub is below `subEnd`. */
export interface PointInTime {
  readonly revision: number;
  readonly subEnd: number;
}

export function readLive(reader: IndexReader, userKey: Uint8Array): LiveRow | undefined {
  // Keys are never empty, and LMDB throws for an empty one.
  if (userKey.length === 0) return undefined;
  const row = reader.peek("live", userKey);
  return row && decodeLiveRow(row);
}

/** Visits the living keys of a range in order. `withDeleted`: also recently deleted keys, with an empty row. */
export function walkLive(reader: IndexReader, range: KeyRange, visit: LiveVisitor, withDeleted = false): void {
  if (range.isSingle) {
    const row = range.start.length > 0 && reader.get("live", range.start);
    if (row) visit(range.start, row);
  } else if (!isEmptyRange(range)) reader.scan("live", { start: range.start, end: range.end, withDeleted }, visit);
}

function isBefore(main: number, sub: number, at: PointInTime): boolean {
  return main < at.revision || (main === at.revision && sub < at.subEnd);
}

/** Returns the revision of a key's value at a point in history, or `undefined` if the key did not exist then. */
export function findAt(reader: IndexReader, userKey: Uint8Array, at: PointInTime): Revision | undefined {
  const row = reader.peek("live", userKey);
  if (row) {
    const { main, sub } = decodeLiveRow(row);
    if (isBefore(main, sub, at)) return { main, sub };
  }
  return findPast(reader, pastPrefix(userKey), at);
}

/** Returns the end (exclusive) of a key's rows in `past` from before a point in history. */
function pastEndAt(prefix: Uint8Array, { revision, subEnd }: PointInTime): Uint8Array {
  return subEnd === Number.POSITIVE_INFINITY
    ? appendPastRevision(prefix, revision + 1, 0)
    : appendPastRevision(prefix, revision, subEnd);
}

function findPast(reader: IndexReader, prefix: Uint8Array, at: PointInTime): Revision | undefined {
  const newest = reader.first("past", { start: prefix, end: pastEndAt(prefix, at), reverse: true });
  if (!newest) return undefined;
  return isVisibleAt(reader, newest.key, newest.value, at)
    ? { main: mainOfPastKey(newest.key), sub: subOfPastKey(newest.key) }
    : undefined;
}

function isVisibleAt(reader: IndexReader, rowKey: Uint8Array, value: Uint8Array, at: PointInTime): boolean {
  const supersededBy = decodePastRow(value);
  const main = mainOfPastKey(rowKey);
  const sub = subOfPastKey(rowKey);
  if (supersededBy === undefined || !isBefore(main, sub, at)) return false;
  if (supersededBy !== at.revision || at.subEnd === Number.POSITIVE_INFINITY) return supersededBy > at.revision;
  // Superseded within `at.revision`. The key's next row shows whether that was before or after `at.subEnd`.
  const prefix = prefixOfPastKey(rowKey);
  if (reader.first("past", { start: keyAfter(rowKey), end: pastEndAt(prefix, at), keysOnly: true })) return false;
  const live = readLive(reader, userKeyOfPastPrefix(prefix));
  return !live || !isBefore(live.main, live.sub, at);
}

export interface FoundAt {
  readonly userKey: Uint8Array;
  readonly revision: Revision;
}

/** First part of a range as of a point in history. */
interface PartAt {
  /** In key order, with the revisions of the values. */
  readonly found: readonly FoundAt[];
  /** Where the next part starts; `undefined` at the end. */
  readonly next: Uint8Array | undefined;
  /** Number of rows scanned. */
  readonly rows: number;
}

/**
 * Returns up to `keysMax` keys of a range that existed at a point in history and have been superseded since. Stops
 * early after PAST_ROWS_PER_SLICE rows.
 */
function readPast(reader: IndexReader, range: KeyRange, at: PointInTime, keysMax: number): PartAt {
  const end = range.end && pastPrefix(range.end);
  let start: Uint8Array | undefined = pastPrefix(range.start);
  const found: FoundAt[] = [];
  let next: Uint8Array | undefined;
  let rowsLeft = PAST_ROWS_PER_SLICE;
  const add = (prefix: Uint8Array, revision: Revision): void => {
    const userKey = userKeyOfPastPrefix(prefix);
    found.push({ userKey, revision });
    if (found.length >= keysMax) next = keyAfter(userKey);
  };

  while (start && !next) {
    let prefix: Uint8Array | undefined;
    let rows = 0;
    let isFound = false;
    let seekAfter: Uint8Array | undefined;
    reader.scan("past", { start, end }, (rowKey, value) => {
      const rowPrefix = prefixOfPastKey(rowKey);
      if (!prefix || compareBytes(prefix, rowPrefix) !== 0) {
        if (rowsLeft <= 0) {
          next = copyBytes(userKeyOfPastPrefix(rowPrefix));
          return false;
        }
        prefix = rowPrefix;
        rows = 0;
        isFound = false;
      }
      rowsLeft -= weightOfRow(rowKey);
      if (isVisibleAt(reader, rowKey, value, at)) {
        isFound = true;
        add(rowPrefix, { main: mainOfPastKey(rowKey), sub: subOfPastKey(rowKey) });
      } else if (++rows >= PAST_ROWS_BEFORE_SEEK) {
        seekAfter = rowPrefix;
        return false;
      }
      return !next;
    });
    start = undefined;
    if (seekAfter && !next) {
      // This key has a long history. At most one of its rows is visible, so seek to that one.
      const revision = isFound ? undefined : findPast(reader, seekAfter, at);
      if (revision) add(seekAfter, revision);
      start = pastPrefixEnd(seekAfter);
    }
  }
  return { found, next, rows: PAST_ROWS_PER_SLICE - rowsLeft };
}

/** Returns the first part of a range as of a point in history. Scans about `keysMax` keys in each table. */
export function readAt(reader: IndexReader, range: KeyRange, at: PointInTime, keysMax: number): PartAt {
  if (range.isSingle) {
    const revision = findAt(reader, range.start, at);
    return { found: revision ? [{ userKey: range.start, revision }] : [], next: undefined, rows: 1 };
  }
  if (isEmptyRange(range)) return { found: [], next: undefined, rows: 0 };
  const living: FoundAt[] = [];
  let seen = 0;
  let next: Uint8Array | undefined;
  walkLive(reader, range, (userKey, row) => {
    const { main, sub } = decodeLiveRow(row);
    if (isBefore(main, sub, at)) living.push({ userKey, revision: { main, sub } });
    seen += weightOfRow(userKey);
    if (seen < keysMax) return true;
    next = keyAfter(userKey);
    return false;
  });
  const past = readPast(reader, { ...range, end: next ?? range.end }, at, keysMax);
  next = past.next ?? next;
  const rows = seen + past.rows;
  if (past.found.length === 0 && !past.next) return { found: living, next, rows };
  const found: FoundAt[] = [];
  let i = 0;
  for (const entry of past.found) {
    for (; i < living.length; i++) {
      const other = living[i] as FoundAt;
      if (compareBytes(other.userKey, entry.userKey) > 0) break;
      found.push(other);
    }
    found.push(entry);
  }
  for (; i < living.length; i++) {
    const other = living[i] as FoundAt;
    if (next && compareBytes(other.userKey, next) >= 0) break;
    found.push(other);
  }
  return { found, next, rows };
}
