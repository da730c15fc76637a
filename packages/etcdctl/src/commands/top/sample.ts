// The values that are kept from each refresh. Keeping a whole metrics page would take hundreds of kilobytes.
import type { StatusResponse } from "@etcd-ts/client/wire";
import type { Metrics } from "../../members/metrics.ts";
import { QUOTA_METRIC } from "../../members/quota.ts";
import { mayMissCalls } from "../../members/member-metrics.ts";

export interface Sample {
  readonly atMs: number;
  readonly status: StatusResponse;
  /** Time of a linearizable read; undefined if it failed. */
  readonly readMs: number | undefined;
  /** Undefined if the member serves no metrics at its client URL. */
  readonly metrics: MemberMetrics | undefined;
}

export type MemberMetrics = ReturnType<typeof selectMetrics>;

export function selectMetrics(metrics: Metrics) {
  const handled = metrics.valuesBy("grpc_method", "grpc_server_handled_total");
  const successful = metrics.valuesBy("grpc_method", "grpc_server_handled_total", { grpc_code: "OK" });
  return {
    /** Start time of the process. If it changes, all counters have been reset. */
    startedAt: metrics.value("process_start_time_seconds"),
    mayMissCalls: mayMissCalls(metrics),
    /** Messages received, by gRPC method: unary requests and messages on streams. */
    received: nonZero(metrics.valuesBy("grpc_method", "grpc_server_msg_received_total")),
    /** Calls that ended with an error, by gRPC method. */
    failed: nonZero(new Map([...handled].map(([method, count]) => [method, count - (successful.get(method) ?? 0)]))),
    fsync: metrics.durations("etcd_disk_wal_fsync_duration_seconds"),
    commit: metrics.durations("etcd_disk_backend_commit_duration_seconds"),
    roundTrip: metrics.durations("etcd_network_peer_round_trip_time_seconds"),
    quotaBytes: metrics.value(QUOTA_METRIC),
    watchers: metrics.value("etcd_debugging_mvcc_watcher_total"),
  };
}

const nonZero = (counts: ReadonlyMap<string, number>): ReadonlyMap<string, number> =>
  new Map([...counts].filter(([, count]) => count > 0));
