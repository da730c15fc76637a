/**
 * Key index: reads `live` and `past` in user key order. The row format is described in storage/schema/index-rows.ts.
 *
 * At the current revision, a range is a scan of `live`. At an older one, it merges two scans: the live rows that are
 * old enough, and the past rows that had not been superseded yet. No key occurs in both.
 *
 * Long keys are stored in groups sorted by hash. A scan collects each group, reads the full keys from the `key` rows
 * and sorts them, so only users of such keys pay for them.
 */
import { assert } from "../lib/assert.ts";
import { compareBytes, copyBytes } from "../lib/bytes.ts";
import {
  appendPastRevision,
  type BackendReader,
  decodeLiveRow,
  decodePastRow,
  isLongKeyForPast,
  isLongLiveKey,
  isSameLiveGroup,
  keyOfKeyValue,
  type LiveRow,
  liveGroupEnd,
  liveGroupStart,
  liveKey,
  mainOfPastKey,
  pastBound,
  pastGroupEnd,
  pastPrefix,
  pastPrefixEnd,
  prefixOfPastKey,
  type Revision,
  revisionKey,
  SHORT_KEY_BYTES_MAX,
  type ScanOptions,
  subOfPastKey,
  userKeyOfPastPrefix,
} from "../storage/index.ts";
import { isEmptyRange, isInRange, type KeyRange, keyAfter } from "./key-range.ts";
import { PAST_ROWS_PER_SLICE } from "./limits.ts";

/** Past rows of one key that a scan skips one by one before it seeks instead. */
const PAST_ROWS_BEFORE_SEEK = 32;

/** Returning `false` stops the scan. `userKey` may be kept; `row` is a row of `live`. */
// biome-ignore lint/suspicious/noConfusingVoidType: a visitor that returns nothing continues.
export type LiveVisitor = (userKey: Uint8Array, row: Uint8Array) => boolean | void;

// biome-ignore lint/suspicious/noConfusingVoidType: a visitor that returns nothing continues.
type RevisionVisitor = (userKey: Uint8Array, revision: Revision) => boolean | void;

/** Point in history: includes all changes before `revision`, and of that revision those with a sub below `subEnd`. */
export interface PointInTime {
  readonly revision: number;
  readonly subEnd: number;
}

export function readLive(reader: BackendReader, userKey: Uint8Array): LiveRow | undefined {
  // Keys are never empty, and LMDB throws for an empty one.
  if (userKey.length === 0) return undefined;
  const row = reader.peek("live", liveKey(userKey));
  return row && decodeLiveRow(row);
}

/** Returns the full user key of the put at a revision, valid until the next read. */
function peekUserKey(reader: BackendReader, revision: Revision): Uint8Array {
  const stored = reader.peek("key", revisionKey(revision.main, revision.sub));
  assert(stored, () => `the index names revision ${revision.main}.${revision.sub}, which is not there`);
  return keyOfKeyValue(stored);
}

const userKeyAt = (reader: BackendReader, revision: Revision): Uint8Array => copyBytes(peekUserKey(reader, revision));

/** Returns the bounds in `live` that enclose every key of `range`; groups of long keys at the edges may have others. */
export function liveBounds(range: KeyRange): { readonly start: Uint8Array; readonly end: Uint8Array | undefined } {
  const { start, end } = range;
  return {
    start: start.length > SHORT_KEY_BYTES_MAX ? liveGroupStart(start) : start,
    end: end && end.length > SHORT_KEY_BYTES_MAX ? liveGroupEnd(end) : end,
  };
}

/** Counts the keys in the groups of an interval's long bounds. A scan reads them all, even those outside. */
export function countAtLongBounds(reader: BackendReader, range: KeyRange): number {
  const countAt = (bound: Uint8Array | undefined): number =>
    bound && bound.length > SHORT_KEY_BYTES_MAX
      ? reader.count("live", { start: liveGroupStart(bound), end: liveGroupEnd(bound) })
      : 0;
  return range.isSingle ? 0 : countAt(range.start) + countAt(range.end);
}

/** Visits the living keys of a range in order. `withDeleted`: also recently deleted short keys, with an empty row. */
export function walkLive(reader: BackendReader, range: KeyRange, visit: LiveVisitor, withDeleted = false): void {
  if (range.isSingle) {
    const row = reader.get("live", liveKey(range.start));
    if (row) visit(range.start, row);
    return;
  }
  if (isEmptyRange(range)) return;
  let group: { readonly rowKey: Uint8Array; readonly row: Uint8Array }[] = [];
  let isStopped = false;

  const flushGroup = (): void => {
    const members = group.flatMap(({ row }) => {
      const userKey = peekUserKey(reader, decodeLiveRow(row));
      return isInRange(range, userKey) ? { userKey: copyBytes(userKey), row } : [];
    });
    group = [];
    members.sort((a, b) => compareBytes(a.userKey, b.userKey));
    for (const { userKey, row } of members) {
      if (visit(userKey, row) === false) {
        isStopped = true;
        return;
      }
    }
  };

  const { start, end } = liveBounds(range);
  reader.scan("live", { start, end, withDeleted }, (rowKey, row) => {
    const isLong = isLongLiveKey(rowKey);
    if (isLong && row.length === 0) return true;
    const first = group[0];
    if (first && !(isLong && isSameLiveGroup(first.rowKey, rowKey))) {
      flushGroup();
      if (isStopped) return false;
    }
    if (isLong) group.push({ rowKey, row });
    else if (visit(rowKey, row) === false) isStopped = true;
    return !isStopped;
  });
  if (!isStopped && group.length > 0) flushGroup();
}

/** Visits the rows of an interval's living keys until `visit` returns false. Neither copies nor sorts long keys. */
export function visitLiveRows(reader: BackendReader, range: KeyRange, visit: (row: LiveRow) => boolean): void {
  if (isEmptyRange(range)) return;
  reader.scan("live", liveBounds(range), (rowKey, stored) => {
    const row = decodeLiveRow(stored);
    const isOutside = isLongLiveKey(rowKey) && !isInRange(range, peekUserKey(reader, row));
    return isOutside || visit(row);
  });
}

/** Counts the living keys of a range by scanning row keys. counts.ts is faster where it can answer. */
export function countLive(reader: BackendReader, range: KeyRange): number {
  if (range.isSingle) return reader.has("live", liveKey(range.start)) ? 1 : 0;
  if (isEmptyRange(range)) return 0;
  const { start, end } = range;
  if (start.length <= SHORT_KEY_BYTES_MAX && (end === undefined || end.length <= SHORT_KEY_BYTES_MAX)) {
    return reader.count("live", { start, end });
  }
  let count = 0;
  visitLiveRows(reader, range, () => {
    count++;
    return true;
  });
  return count;
}

function isBefore(main: number, sub: number, at: PointInTime): boolean {
  return main < at.revision || (main === at.revision && sub < at.subEnd);
}

/** Returns the revision of a key's value at a point in history, or `undefined` if the key did not exist then. */
export function findAt(reader: BackendReader, userKey: Uint8Array, at: PointInTime): Revision | undefined {
  const row = reader.peek("live", liveKey(userKey));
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

function findPast(reader: BackendReader, prefix: Uint8Array, at: PointInTime): Revision | undefined {
  const newest = reader.first("past", { start: prefix, end: pastEndAt(prefix, at), reverse: true });
  if (!newest) return undefined;
  return isVisibleAt(reader, newest.key, newest.value, at)
    ? { main: mainOfPastKey(newest.key), sub: subOfPastKey(newest.key) }
    : undefined;
}

function isVisibleAt(reader: BackendReader, rowKey: Uint8Array, value: Uint8Array, at: PointInTime): boolean {
  const supersededBy = decodePastRow(value);
  const main = mainOfPastKey(rowKey);
  const sub = subOfPastKey(rowKey);
  if (supersededBy === undefined || !isBefore(main, sub, at)) return false;
  if (supersededBy !== at.revision || at.subEnd === Number.POSITIVE_INFINITY) return supersededBy > at.revision;
  // Superseded within that same revision, before or after the point: check the next row of the key.
  const prefix = prefixOfPastKey(rowKey);
  if (reader.first("past", { start: keyAfter(rowKey), end: pastEndAt(prefix, at), keysOnly: true })) return false;
  const live = readLive(reader, userKeyOfPastPrefix(prefix) ?? userKeyAt(reader, { main, sub }));
  return !live || !isBefore(live.main, live.sub, at);
}

/**
 * Visits the keys of a range that existed at a point in history and have been superseded since, in order. Returns the
 * number of rows scanned, and the key at which it stopped if they were too many.
 */
function walkPast(
  reader: BackendReader,
  range: KeyRange,
  at: PointInTime,
  visit: RevisionVisitor,
): { readonly rows: number; readonly stoppedAt: Uint8Array | undefined } {
  const options: ScanOptions = {
    end: range.end && (isLongKeyForPast(range.end) ? pastGroupEnd(range.end) : pastBound(range.end)),
  };
  let start: Uint8Array | undefined = pastBound(range.start);
  let isStopped = false;
  let stoppedAt: Uint8Array | undefined;
  let rowsLeft = PAST_ROWS_PER_SLICE;
  let group: Revision[] = [];
  /** Common prefix of the row keys of the long keys in `group`. */
  let groupPrefix: Uint8Array | undefined;

  const flushGroup = (): void => {
    const members = group.map((revision) => ({ userKey: userKeyAt(reader, revision), revision }));
    group = [];
    groupPrefix = undefined;
    members.sort((a, b) => compareBytes(a.userKey, b.userKey));
    for (const { userKey, revision } of members) {
      if (isInRange(range, userKey) && visit(userKey, revision) === false) {
        isStopped = true;
        return;
      }
    }
  };
  const found = (prefix: Uint8Array, revision: Revision): void => {
    const userKey = userKeyOfPastPrefix(prefix);
    if (userKey) {
      if (visit(userKey, revision) === false) isStopped = true;
      return;
    }
    groupPrefix ??= prefix.subarray(0, prefix.length - 32);
    group.push(revision);
  };

  while (start && !isStopped) {
    let prefix: Uint8Array | undefined;
    let rows = 0;
    let isFound = false;
    let seekBehind: Uint8Array | undefined;
    reader.scan("past", { ...options, start }, (rowKey, value) => {
      const rowPrefix = prefixOfPastKey(rowKey);
      rowsLeft--;
      if (!prefix || compareBytes(prefix, rowPrefix) !== 0) {
        prefix = rowPrefix;
        rows = 0;
        isFound = false;
        if (groupPrefix && compareBytes(groupPrefix, rowPrefix.subarray(0, groupPrefix.length)) !== 0) {
          flushGroup();
          if (isStopped) return false;
        }
        // A group of long keys is not sorted, so finish it before stopping.
        if (rowsLeft < 0 && !groupPrefix) stoppedAt = userKeyOfPastPrefix(rowPrefix);
        if (stoppedAt) {
          isStopped = true;
          return false;
        }
      }
      if (isVisibleAt(reader, rowKey, value, at)) {
        isFound = true;
        found(rowPrefix, { main: mainOfPastKey(rowKey), sub: subOfPastKey(rowKey) });
      } else if (++rows >= PAST_ROWS_BEFORE_SEEK) {
        seekBehind = rowPrefix;
        return false;
      }
      return !isStopped;
    });
    start = undefined;
    if (seekBehind && !isStopped) {
      // This key has a long history. At most one of its rows is visible, so seek to that one.
      const revision = isFound ? undefined : findPast(reader, seekBehind, at);
      if (revision) found(seekBehind, revision);
      start = pastPrefixEnd(seekBehind);
    }
  }
  if (!isStopped && group.length > 0) flushGroup();
  return { rows: PAST_ROWS_PER_SLICE - rowsLeft, stoppedAt: stoppedAt && copyBytes(stoppedAt) };
}

export interface FoundAt {
  readonly userKey: Uint8Array;
  readonly revision: Revision;
}

/**
 * Returns the first part of a range as of a point in history, in key order, with the revisions of the values. Scans
 * about `keysMax` keys in each table; `next` is the start of the rest, `undefined` if there is none. `rows` is the
 * number of rows scanned in both tables.
 */
export function readAt(
  reader: BackendReader,
  range: KeyRange,
  at: PointInTime,
  keysMax: number,
): { readonly found: readonly FoundAt[]; readonly next: Uint8Array | undefined; readonly rows: number } {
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
    if (++seen < keysMax) return true;
    next = keyAfter(userKey);
    return false;
  });
  const past: FoundAt[] = [];
  const { rows: pastRows, stoppedAt } = walkPast(
    reader,
    { ...range, end: next ?? range.end },
    at,
    (userKey, revision) => {
      past.push({ userKey, revision });
      if (past.length < keysMax) return true;
      next = keyAfter(userKey);
      return false;
    },
  );
  next = stoppedAt ?? next;
  const rows = seen + pastRows;
  if (past.length === 0 && !stoppedAt) return { found: living, next, rows };
  const found: FoundAt[] = [];
  let i = 0;
  for (const entry of past) {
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
