// Infers a snapshot download from a member's open read transactions, for releases of etcd whose counters can miss it.
// etcd always has one such transaction. A download holds another all the time, and a list holds one for a moment.
import type { Metrics } from "../members/metrics.ts";

/** So many readings in a row tell a download from lists. */
const READINGS_MIN = 20;
/** With this many reads at a time on average, hardly any reading is free of them. */
const OVERLAPPING_READS = 1.5;
/** If the syncs of one reading take less than this, the member runs on tmpfs, or with --unsafe-no-fsync. */
const INSTANT_SYNC_MS = 0.05;
/** How long such a member is watched for a clear reading. */
const UNCLEAR_MS_MAX = 3_000;

export interface Reading {
  readonly atMs: number;
  readonly transactions: number;
  /** The time that all reads, and all syncs of the WAL, have taken so far. */
  readonly readMs: number;
  readonly syncMs: number;
}

export const readingOf = (page: Metrics | undefined, atMs: number): Reading => ({
  atMs,
  transactions: page?.value("etcd_mvcc_db_open_read_transactions") ?? 0,
  readMs: 1000 * (page?.value("etcd_server_range_duration_seconds_sum") ?? 0),
  syncMs: 1000 * (page?.value("etcd_disk_wal_fsync_duration_seconds_sum") ?? 0),
});

/** `unknown`: no wait would tell. */
export type Verdict = "free" | "sending" | "unknown" | "read again";

/** @param readings oldest first, each taken after a commit */
export function judgeReadings(readings: readonly Reading[]): Verdict {
  const first = readings[0];
  const last = readings.at(-1);
  if (!first || !last) return "read again";
  if (last.transactions <= 1) return "free";
  if (readings.length < READINGS_MIN) return "read again";
  if (last.readMs - first.readMs > OVERLAPPING_READS * (last.atMs - first.atMs)) return "unknown";

  const syncsInstantly = last.syncMs - first.syncMs < INSTANT_SYNC_MS * readings.length;
  if (!syncsInstantly || last.transactions > 2) return "sending";

  // A commit that waits for no disk usually ends before etcd has closed its previous transaction, so two prove nothing.
  const lastClear = readings.findLast(({ transactions }) => transactions > 2) ?? first;
  return last.atMs - lastClear.atMs > UNCLEAR_MS_MAX ? "unknown" : "read again";
}
