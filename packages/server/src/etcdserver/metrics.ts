/** Metrics of proposals, reads, leases and membership, with etcd's names, labels and buckets. */
import type { Config } from "../config/index.ts";
import { exponentialBounds, type Family, gauge, type Histogram, type Registry } from "../lib/metrics.ts";
import type { Cluster } from "../membership/index.ts";
import { releaseMetrics } from "./release-metrics.ts";
import type { Server } from "./server.ts";
import type { ServerObserver } from "./environment.ts";

const REQUEST_BOUNDS = exponentialBounds(0.0001, 2, 20);

export function serverMetrics(registry: Registry, cluster: Cluster, config: Config): ServerObserver {
  const leaderChanged = registry.counter("etcd_server_leader_changes_seen_total", "The number of leader changes seen.");
  const promoted = registry.counter(
    "etcd_server_learner_promote_successes",
    "The total number of successful learner promotions while this member is leader.",
  );
  const refused = registry.labelled(
    "counter",
    "etcd_server_learner_promote_failures",
    "The total number of failed learner promotions (likely learner not ready) while this member is leader.",
  );
  return {
    ...requestMetrics(registry),
    ...leaseMetrics(registry),
    ...releaseMetrics(registry, cluster, config),
    leaderChanged: (hasLeader) => {
      if (hasLeader) leaderChanged();
    },
    heartbeatLate: registry.counter(
      "etcd_server_heartbeat_send_failures_total",
      "The total number of leader heartbeat send failures (likely overloaded from slow disk).",
    ),
    learnerPromoted: (refusal) => (refusal === undefined ? promoted() : refused.add({ Reason: refusal })),
    installing: registry.flag(
      "etcd_server_snapshot_apply_in_progress_total",
      "1 if the server is applying the incoming snapshot. 0 if none.",
    ),
  };
}

/** Returns the metrics that are read from the running server. */
export function serverGauges(server: Server): Family[] {
  const { hasRefusedForDisk, pendingProposals, quotaBytes, quotaUsedBytes } = server;
  const { database, wal } = server.disks;
  return [
    gauge("etcd_server_proposals_pending", "The current number of pending proposals to commit.", pendingProposals),
    // Negative without a quota, as in etcd. Alerts divide by it, and would take 0 for a full quota.
    gauge("etcd_server_quota_backend_bytes", "Current backend storage quota size in bytes.", quotaBytes || -1),
    gauge("etcd_ts_quota_used_bytes", "Size of the database that counts towards the quota.", quotaUsedBytes),
    gauge("etcd_ts_disk_free_bytes", "Free space on the disk of the database.", database.freeBytes),
    gauge(
      "etcd_ts_disk_reserve_bytes",
      "Free space for the database below which writes are refused.",
      database.reserveBytes,
    ),
    gauge(
      "etcd_ts_disk_write_refused",
      "1 if the last write was refused for lack of disk space.",
      Number(hasRefusedForDisk),
    ),
    gauge("etcd_ts_wal_disk_free_bytes", "Free space on the disk of the write-ahead log.", wal.freeBytes),
    gauge("etcd_ts_wal_disk_reserve_bytes", "Free space for the log below which writes are refused.", wal.reserveBytes),
  ];
}

function requestMetrics(registry: Registry): ServerObserver {
  const applied = registry.histograms(
    "etcd_server_apply_duration_seconds",
    "The latency distributions of v2 apply called by backend.",
    REQUEST_BOUNDS,
  );
  // Cached by operation: a lookup by labels would slow down every write.
  const succeeded = new Map<string, Histogram>();
  const failed = new Map<string, Histogram>();
  return {
    requestApplied: (operation, isOk, durationMs) => {
      const known = isOk ? succeeded : failed;
      let histogram = known.get(operation);
      if (!histogram) {
        histogram = applied.at({ version: "v3", op: operation, success: String(isOk) });
        known.set(operation, histogram);
      }
      histogram.observe(durationMs / 1000);
    },
    proposalFailed: registry.counter(
      "etcd_server_proposals_failed_total",
      "The total number of failed proposals seen.",
    ),
    slowApply: registry.counter(
      "etcd_server_slow_apply_total",
      "The total number of slow apply requests (likely overloaded from slow disk).",
    ),
    slowRead: registry.counter(
      "etcd_server_slow_read_indexes_total",
      "The total number of pending read indexes not in sync with leader's or timed out read index requests.",
    ),
    readFailed: registry.counter(
      "etcd_server_read_indexes_failed_total",
      "The total number of failed read indexes seen.",
    ),
  };
}

function leaseMetrics(registry: Registry): ServerObserver {
  const granted = registry.counter("etcd_debugging_lease_granted_total", "The total number of granted leases.");
  const addTtl = registry.duration(
    "etcd_debugging_lease_ttl_total",
    "Bucketed histogram of lease TTLs.",
    exponentialBounds(1, 2, 24),
  );
  return {
    leaseGranted: (ttlSeconds) => {
      granted();
      addTtl(ttlSeconds * 1000);
    },
    leaseRevoked: registry.counter("etcd_debugging_lease_revoked_total", "The total number of revoked leases."),
    leaseRenewed: registry.counter(
      "etcd_debugging_lease_renewed_total",
      "The number of renewed leases seen by the leader.",
    ),
    leaseExpired: registry.counter("etcd_debugging_server_lease_expired_total", "The total number of expired leases."),
  };
}
