/** Computes the hash of the keys at a revision from a `.db` file, equal to HashKV on a member with the same history. */
import { keyString, utf8Bytes } from "../../lib/bytes.ts";
import { crc32c } from "../../lib/crc32c.ts";
import type { RowStore } from "../pages/rows.ts";
import { keyOfKeyValue } from "../schema/key-value.ts";
import { isTombstoneKey, mainOfRevisionKey, revisionKey } from "../schema/revision.ts";
import { OfflineError } from "../convert/errors.ts";
import { identifyDatabase } from "./identify.ts";
import { compactRevisionOf, openStore } from "../convert/store.ts";

export interface KeyValueHash {
  readonly hash: number;
  readonly hashRevision: number;
  /** -1 if there was no compaction yet. */
  readonly compactRevision: number;
}

/** `revision` 0: the newest. */
export function snapshotHashKv(file: string, revision: number): KeyValueHash {
  using store = openStore(file, identifyDatabase(file, { call: "stat", acceptsDamagedHash: true }).kind);
  return hashKeyValues(store, revision, compactRevisionOf(store));
}

/**
 * Computes what a member of a release up to 0.5.0 gave as its hash: it counted each row without a key that a restore
 * had written, and none of them as a key. `bumps` are the revisions of those rows. The file must be compacted.
 */
export function formerHashKv(file: string, revision: number, bumps: readonly number[]): number {
  using store = openStore(file, identifyDatabase(file, { call: "stat", acceptsDamagedHash: true }).kind);
  const keep = new Set([...newestByKey(store, revision)].flatMap(([key, position]) => (key === "" ? [] : position)));
  return sumOfRows(store, { revision, compactRevision: compactRevisionOf(store), keep, bumps });
}

/**
 * Computes the hash of the `key` bucket at a revision (0: the newest). Skips the rows that a compaction up to
 * `compactRevision` removes, even if it has not finished, so the hash is equal on all members with the same history.
 */
export function hashKeyValues(source: RowStore, at: number, compactRevision: number): KeyValueHash {
  let newest = 1;
  for (const rows = source.cursor("key"); rows.next(); ) newest = mainOfRevisionKey(rows.key);
  const current = Math.max(newest, compactRevision);
  if (at !== 0 && at < compactRevision) throw new OfflineError("mvcc: required revision has been compacted");
  if (at > current) throw new OfflineError("mvcc: required revision is a future revision");
  const revision = at === 0 ? current : at;
  const keep = compactRevision < 0 ? undefined : newestOfEachKey(source, revision);
  return { hash: sumOfRows(source, { revision, compactRevision, keep }), hashRevision: revision, compactRevision };
}

interface HashedRows {
  readonly revision: number;
  readonly compactRevision: number;
  /** Positions of the rows up to `compactRevision` that count; all do if there is none. */
  readonly keep: ReadonlySet<number> | undefined;
  /** Revisions of rows without a key, ascending. They count in place of those in the bucket. */
  readonly bumps?: readonly number[];
}

function sumOfRows(source: RowStore, { revision, compactRevision, keep, bumps }: HashedRows): number {
  const pending = [...(bumps ?? [])];
  let hash = crc32c(utf8Bytes("key"));
  for (let rows = source.cursor("key"), position = 0; rows.next(); position++) {
    const { key, value } = rows;
    const main = mainOfRevisionKey(key);
    if (main > revision) break;
    while (pending[0] !== undefined && pending[0] <= main)
      hash = crc32c(revisionKey(pending.shift() as number, 0), hash);
    if (bumps && value.length === 0) continue;
    if (main <= compactRevision) {
      if (keep && keep.size > 0 && !keep.has(position)) continue;
      if (main === compactRevision && isTombstoneKey(key)) continue;
    }
    hash = crc32c(value, crc32c(key, hash));
  }
  return hash;
}

/**
 * Returns the positions in the `key` bucket of the newest row, up to `revision`, of every user key that exists at
 * `revision`. A row whose value is damaged counts as a key of its own.
 */
export const newestOfEachKey = (source: RowStore, revision: number): ReadonlySet<number> =>
  new Set(newestByKey(source, revision).values());

function newestByKey(source: RowStore, revision: number): ReadonlyMap<string | number, number> {
  const newest = new Map<string | number, number>();
  for (let rows = source.cursor("key"), position = 0; rows.next(); position++) {
    const { key, value } = rows;
    if (mainOfRevisionKey(key) > revision) break;
    const userKey = userKeyOf(value) ?? position;
    if (isTombstoneKey(key)) newest.delete(userKey);
    else newest.set(userKey, position);
  }
  return newest;
}

function userKeyOf(stored: Uint8Array): string | undefined {
  try {
    return keyString(keyOfKeyValue(stored));
  } catch (error) {
    if (error instanceof RangeError) return undefined;
    throw error;
  }
}
