/**
 * Removes revisions that can no longer be read.
 *
 * Compacting at R removes every put superseded at or before R, and every tombstone before R. A tombstone exactly at R
 * is kept, so that a watch from R still receives it. All of these are in `past`, with the superseding revision, so a
 * compaction scans superseded rows and never living keys. The affected rows are fixed when the compaction is requested,
 * so concurrent writes do not interfere.
 *
 *   requested     meta: scheduledCompactRev = R, in the requesting transaction. Reads below R fail from here on.
 *   hash          of all rows up to R, for comparing members (same cost as in etcd: every row up to R)
 *   batches       1,000 rows by default, with other work in between; after a crash, the next run removes the rest
 *   finished      meta: finishedCompactRev = R
 */
import { assert } from "../lib/assert.ts";
import type { Clock } from "../lib/clock.ts";
import { failpoint } from "../lib/failpoint.ts";
import {
  type BackendTxn,
  decodePastRow,
  LONG_KEY_REVISIONS,
  longKeyRow,
  mainOfPastKey,
  revisionKey,
  STORED_ROW_KEY_BYTES_MAX,
  subOfPastKey,
  tombstoneKey,
  writeFinishedCompactRevision,
} from "../storage/index.ts";
import type { IndexReader } from "./index-reader.ts";
import { keyAfter } from "./key-range.ts";
import { weightOfRow } from "./limits.ts";
import type { StoreState } from "./state.ts";

/** Rows scanned per row that a batch may remove, because history that is kept is scanned as well. */
const WALKED_PER_REMOVED = 4;

/** Removes all rows affected by a compaction and marks it as finished. Resolves with the number of removed rows. */
export async function removeCompacted(
  { backend, reader }: StoreState,
  compactRevision: number,
  {
    batchRows,
    pause,
    onBatch,
    clock,
    signal,
  }: {
    readonly batchRows: number;
    readonly pause: () => Promise<void>;
    /** Called after each batch. */
    readonly onBatch: (durationMs: number) => void;
    readonly clock: Clock;
    readonly signal: AbortSignal;
  },
): Promise<number> {
  let removed = 0;
  let start: Uint8Array | undefined = LONG_KEY_REVISIONS.end;
  while (start) {
    signal.throwIfAborted();
    const from: Uint8Array = start;
    const startMs = clock.monotonicMs();
    const batch = backend.write((tx) => {
      failpoint("compactAfterAcquiredBatchTxLock");
      return removeBatch(tx, reader, from, compactRevision, batchRows);
    });
    onBatch(clock.monotonicMs() - startMs);
    removed += batch.removed;
    start = batch.next;
    if (!start) break;
    failpoint("compactBeforeCommitBatch");
    await pause();
    failpoint("compactAfterCommitBatch");
  }
  signal.throwIfAborted();
  failpoint("compactBeforeSetFinishedCompact");
  backend.write((tx) => writeFinishedCompactRevision(tx, compactRevision));
  failpoint("compactAfterSetFinishedCompact");
  return removed;
}

function removeBatch(
  tx: BackendTxn,
  reader: IndexReader,
  start: Uint8Array,
  compactRevision: number,
  batchRows: number,
): { readonly removed: number; readonly next: Uint8Array | undefined } {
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
