/** Metrics of the WAL, the backend and snapshot files, with etcd's names and buckets. */
import { systemClock } from "../lib/clock.ts";
import { exponentialBounds, gauge, type Registry } from "../lib/metrics.ts";
import type { BackendObserver } from "./backend/index.ts";
import type { SnapObserver } from "./snap/index.ts";
import type { WalObserver } from "./wal/index.ts";

/** Adds a gauge of how long an operation has been running. A histogram shows one that hangs only when it ends. */
function runningGauge(registry: Registry, name: string, what: string): { begin(): void; end(): void } {
  let sinceMs: number | undefined;
  const seconds = (): number => (sinceMs === undefined ? 0 : (systemClock.monotonicMs() - sinceMs) / 1000);
  registry.collect(() => [
    gauge(name, `Time for which the current ${what} has been running; 0 without one.`, seconds()),
  ]);
  return {
    begin: () => {
      sinceMs = systemClock.monotonicMs();
    },
    end: () => {
      sinceMs = undefined;
    },
  };
}

export function walMetrics(registry: Registry): WalObserver {
  let written = 0;
  registry.collect(() => [gauge("etcd_disk_wal_write_bytes_total", "Total number of bytes written in WAL.", written)]);
  const running = runningGauge(registry, "etcd_ts_wal_fsync_running_seconds", "sync of the WAL");
  const synced = registry.duration(
    "etcd_disk_wal_fsync_duration_seconds",
    "The latency distributions of fsync called by WAL.",
  );
  return {
    syncing: running.begin,
    synced: (durationMs) => {
      running.end();
      synced(durationMs);
    },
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
  const running = runningGauge(registry, "etcd_ts_backend_commit_running_seconds", "commit of the database");
  return {
    committing: running.begin,
    committed: ({ durationMs }) => {
      running.end();
      committed(durationMs);
    },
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
