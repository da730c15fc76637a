/** Metrics of the store and its watchers, with etcd's names. */
import { counter, type Family, gauge } from "../lib/metrics.ts";
import type { MvccStore } from "./store.ts";

export function storeFamilies(store: MvccStore): Family[] {
  const { stats, times, reader: backend } = store;
  const watch = store.watch.stats;
  return [
    gauge(
      "etcd_mvcc_db_total_size_in_bytes",
      "Total size of the underlying database physically allocated in bytes.",
      backend.sizeBytes(),
    ),
    gauge(
      "etcd_mvcc_db_total_size_in_use_in_bytes",
      "Total size of the underlying database logically in use in bytes.",
      backend.sizeInUseBytes(),
    ),
    gauge(
      "etcd_ts_database_file_bytes",
      "Size of the database file on the disk, with the index and the padding that the quota does not count.",
      backend.fileSizes().fileBytes,
    ),
    counter("etcd_mvcc_range_total", "Total number of ranges seen by this member.", stats.ranges),
    counter("etcd_debugging_mvcc_range_total", "Total number of ranges seen by this member.", stats.ranges),
    counter("etcd_mvcc_put_total", "Total number of puts seen by this member.", stats.puts),
    counter("etcd_mvcc_delete_total", "Total number of deletes seen by this member.", stats.deletes),
    counter("etcd_mvcc_txn_total", "Total number of txns seen by this member.", stats.txns),
    gauge("etcd_debugging_mvcc_keys_total", "Total number of keys.", stats.keys ?? 0),
    gauge(
      "etcd_debugging_mvcc_total_put_size_in_bytes",
      "The total size of put kv pairs seen by this member.",
      stats.putBytes,
    ),
    gauge("etcd_debugging_mvcc_current_revision", "The current revision of store.", store.currentRevision),
    gauge(
      "etcd_debugging_mvcc_compact_revision",
      "The revision of the last compaction in store.",
      store.compactRevision,
    ),
    counter("etcd_debugging_mvcc_db_compaction_keys_total", "Total number of db keys compacted.", stats.compactedRows),
    gauge(
      "etcd_debugging_mvcc_db_compaction_last",
      "The unix time of the last db compaction. Resets to 0 on start.",
      Math.floor(stats.lastCompactionMs / 1000),
    ),
    times.compactionPause.family(
      "etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds",
      "Bucketed histogram of db compaction pause duration.",
    ),
    times.compactionTotal.family(
      "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds",
      "Bucketed histogram of db compaction total duration.",
    ),
    times.hash.family("etcd_mvcc_hash_duration_seconds", "The latency distribution of storage hash operation."),
    times.hashAtRevision.family(
      "etcd_mvcc_hash_rev_duration_seconds",
      "The latency distribution of storage hash by revision operation.",
    ),
    gauge("etcd_debugging_mvcc_watch_stream_total", "Total number of watch streams.", watch.streams),
    gauge("etcd_debugging_mvcc_watcher_total", "Total number of watchers.", watch.watchers),
    gauge("etcd_debugging_mvcc_slow_watcher_total", "Total number of unsynced slow watchers.", watch.slowWatchers),
    gauge(
      "etcd_debugging_mvcc_pending_events_total",
      "Total number of pending events to be sent.",
      watch.pendingEvents,
    ),
    counter("etcd_debugging_mvcc_events_total", "Total number of events sent by this member.", watch.events),
  ];
}
