/** Metrics of the WAL, the backend and snapshot files, with etcd's names and buckets. */
import { exponentialBounds, gauge, type Registry } from "../lib/metrics.ts";
import type { BackendObserver } from "./backend/index.ts";
import type { SnapObserver } from "./snap/index.ts";
import type { WalObserver } from "./wal/index.ts";

export function walMetrics(registry: Registry): WalObserver {
  let written = 0;
  registry.collect(() => [gauge("etcd_disk_wal_write_bytes_total", "Total number of bytes written in WAL.", written)]);
  return {
    synced: registry.duration(
      "etcd_disk_wal_fsync_duration_seconds",
      "The latency distributions of fsync called by WAL.",
    ),
    wrote: (bytes) => {
      written += bytes;
    },
  };
}

export function backendMetrics(registry: Registry): BackendObserver {
  const committed = registry.duration(
    "etcd_disk_backend_commit_duration_seconds",
    "The latency distributions of commit called by backend.",
  );
  return {
    committed: ({ durationMs }) => committed(durationMs),
    defragmenting: registry.flag("etcd_disk_defrag_inflight", "1 during a defragmentation, otherwise 0."),
    defragmented: registry.duration(
      "etcd_disk_backend_defrag_duration_seconds",
      "The latency distribution of backend defragmentation.",
      exponentialBounds(0.1, 2, 13),
    ),
    snapshotted: registry.duration(
      "etcd_disk_backend_snapshot_duration_seconds",
      "The latency distribution of backend snapshots.",
      exponentialBounds(0.01, 2, 17),
    ),
  };
}

export function snapMetrics(registry: Registry): SnapObserver {
  return {
    marshalled: registry.duration(
      "etcd_debugging_snap_save_marshalling_duration_seconds",
      "The marshalling cost distributions of save called by snapshot.",
    ),
    saved: registry.duration(
      "etcd_debugging_snap_save_total_duration_seconds",
      "The total latency distributions of save called by snapshot.",
    ),
    synced: registry.duration("etcd_snap_fsync_duration_seconds", "The latency distributions of fsync called by snap."),
    databaseSynced: registry.duration(
      "etcd_snap_db_fsync_duration_seconds",
      "The latency distributions of fsyncing .snap.db file",
    ),
    databaseSaved: registry.duration(
      "etcd_snap_db_save_total_duration_seconds",
      "The total latency distributions of v3 snapshot save",
      exponentialBounds(0.1, 2, 10),
    ),
  };
}
