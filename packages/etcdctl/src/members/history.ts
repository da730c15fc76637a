// Tells whether a database holds much more than its current keys. No member reports the size of its history.
import type { StatusResponse } from "@etcd-ts/client/wire";
import type { Metrics } from "./metrics.ts";

export const COMPACT_COMMAND = "etcdctl space recover --without-alarm --dry-run";
/** In a smaller database, the history is not worth a remark. */
export const NOTABLE_BYTES = 1_000_000;
/** What a row takes beside its key and value: its revisions, its lease and its entry in the page. */
const ROW_OVERHEAD_BYTES = 64;
/** Partly filled pages can double the size of the rows, so only a larger factor shows other contents. */
const PADDING_FACTOR_MAX = 3;

export interface CurrentKeys {
  readonly keys: number;
  /** Of the keys and their values. */
  readonly bytes: number;
}

/** Returns whether these keys alone could take that much of a database. */
export const canFill = ({ keys, bytes }: CurrentKeys, databaseBytes: number): boolean =>
  PADDING_FACTOR_MAX * (bytes + keys * ROW_OVERHEAD_BYTES) >= databaseBytes;

const compactedIn = (metrics: Metrics | undefined): number | undefined =>
  metrics?.value("etcd_debugging_mvcc_compact_revision");

/** Returns the number of revisions since the last compaction, or of all revisions if the metrics do not tell. */
export const keptRevisions = (status: StatusResponse | undefined, metrics: Metrics | undefined): number =>
  (status?.header?.revision ?? 0) - Math.max(compactedIn(metrics) ?? 0, 1);

/** Returns the counts that show a history to be much longer than the current keys; undefined if they do not. */
export function longHistoryText(status: StatusResponse | undefined, metrics: Metrics | undefined): string | undefined {
  const keys = metrics?.value("etcd_debugging_mvcc_keys_total");
  const compacted = compactedIn(metrics);
  if (keys === undefined || compacted === undefined) return undefined;

  // One revision can have many puts.
  const puts = compacted > 0 ? 0 : (metrics?.value("etcd_mvcc_put_total") ?? 0);
  const writes = Math.max(keptRevisions(status, metrics), puts);
  return writes > 2 * keys ? `at least ${writes} writes for ${keys} current keys` : undefined;
}
