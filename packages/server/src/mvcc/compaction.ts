/**
 * Removes revisions that can no longer be read.
 *
 * Compacting at R removes every put superseded at or before R, and every tombstone before R. A tombstone exactly at R
 * is kept, so that a watch from R still receives it. The table `past` lists all tombstones and superseded puts, so a
 * compaction never scans living keys. Later writes cannot change which rows a requested compaction removes, so they
 * can run concurrently.
 *
 *   requested     meta: scheduledCompactRev = R, in the requesting transaction. Reads below R fail from here on.
 *   hash          of all rows up to R, for comparing members (same cost as in etcd: every row up to R)
 *   batches       1,000 rows by default, with other work in between; after a crash, the next run removes the rest
 *   finished      meta: finishedCompactRev = R
 */
import { assert } from "../lib/assert.ts";
import { failpoint } from "../lib/failpoint.ts";
import {
  type BackendTxn,
  decodePastRow,
  longKeyRow,
  mainOfPastKey,
  revisionKey,
  STORED_ROW_KEY_BYTES_MAX,
  subOfPastKey,
  tombstoneKey,
} from "../storage/index.ts";
import type { IndexReader } from "./index-reader.ts";
import { keyAfter } from "./key-range.ts";
import { weightOfRow } from "./limits.ts";

/** A batch scans at most this many times `batchRows` rows, because the scan also visits rows that are kept. */
const WALKED_PER_REMOVED = 4;

/** Removes about `batchRows` rows, scanning `past` from `start`. `next` is where the next batch starts, if any. */
export function removeBatch(
  tx: BackendTxn,
  reader: IndexReader,
  start: Uint8Array,
  compactRevision: number,
  batchRows: number,
): { readonly removed: number; readonly next: Uint8Array | undefined } {
  failpoint("compactAfterAcquiredBatchTxLock");
  const garbage: { readonly pastRow: Uint8Array; readonly historyRow: Uint8Array }[] = [];
  let next: Uint8Array | undefined;
  let walked = 0;
  let weight = 0;
  reader.scan("past", { start }, (rowKey, value) => {
    const main = mainOfPastKey(rowKey);
    const supersededBy = decodePastRow(value);
    const isGarbage = supersededBy === undefined ? main < compactRevision : supersededBy <= compactRevision;
    if (isGarbage) {
      assert(main <= compactRevision, () => `revision ${main} superseded before it was written`);
      const sub = subOfPastKey(rowKey);
      const historyRow = supersededBy === undefined ? tombstoneKey(main, sub) : revisionKey(main, sub);
      garbage.push({ pastRow: rowKey, historyRow });
      weight += weightOfRow(rowKey);
    }
    if (weight < batchRows && ++walked < batchRows * WALKED_PER_REMOVED) return true;
    next = keyAfter(rowKey);
    return false;
  });
  for (const { pastRow, historyRow } of garbage) {
    tx.delete("key", historyRow);
    const isLongKeyRow = pastRow.length > STORED_ROW_KEY_BYTES_MAX;
    if (isLongKeyRow) reader.longKeys.delete("past", pastRow);
    tx.delete("past", isLongKeyRow ? longKeyRow(historyRow) : pastRow);
  }
  return { removed: garbage.length, next };
}
