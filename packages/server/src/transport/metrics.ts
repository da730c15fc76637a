/** Metrics of the connections to peers, with etcd's names, labels and buckets. */
import { hexId } from "../lib/bytes.ts";
import { exponentialBounds, type Registry } from "../lib/metrics.ts";

export function transportMetrics(registry: Registry, localId: bigint) {
  const counters = (name: string, help: string) => registry.labelled("counter", name, help);
  const roundTrip = registry.histograms(
    "etcd_network_peer_round_trip_time_seconds",
    "Round-Trip-Time histogram between peers",
    exponentialBounds(0.0001, 2, 16),
  );
  const active = registry.labelled(
    "gauge",
    "etcd_network_active_peers",
    "The current number of active peer connections.",
  );
  const disconnected = counters("etcd_network_disconnected_peers_total", "The total number of disconnected peers.");
  const sent = counters("etcd_network_peer_sent_bytes_total", "The total number of bytes sent to peers.");
  const received = counters("etcd_network_peer_received_bytes_total", "The total number of bytes received from peers.");
  const sendFailures = counters(
    "etcd_network_peer_sent_failures_total",
    "The total number of send failures from peers.",
  );
  const receiveFailures = counters(
    "etcd_network_peer_received_failures_total",
    "The total number of receive failures from peers.",
  );
  return {
    sentBytes: (to: bigint, bytes: number) => sent.add({ To: hexId(to) }, bytes),
    receivedBytes: (from: bigint, bytes: number) => received.add({ From: hexId(from) }, bytes),
    sendFailed: (to: bigint) => sendFailures.add({ To: hexId(to) }),
    receiveFailed: (from: bigint) => receiveFailures.add({ From: hexId(from) }),
    roundTrip: (to: bigint, durationMs: number) => roundTrip.observe({ To: hexId(to) }, durationMs / 1000),
    peerActive: (peer: bigint, isActive: boolean) => {
      const labels = { Local: hexId(localId), Remote: hexId(peer) };
      active.set(labels, isActive ? 1 : 0);
      if (!isActive) disconnected.add(labels);
    },
    snapshotSend: snapshotMetrics(registry, "send"),
    snapshotReceive: snapshotMetrics(registry, "receive"),
  };
}

function snapshotMetrics(registry: Registry, verb: "send" | "receive") {
  const name = `etcd_network_snapshot_${verb}`;
  const inflight = registry.labelled("gauge", `${name}_inflights_total`, `Total number of inflight snapshot ${verb}s`);
  const successes = registry.labelled("counter", `${name}_success`, `Total number of successful snapshot ${verb}s`);
  const failures = registry.labelled("counter", `${name}_failures`, `Total number of snapshot ${verb} failures`);
  const durations = registry.histograms(
    `${name}_total_duration_seconds`,
    `Total latency distributions of v3 snapshot ${verb}s`,
    exponentialBounds(0.1, 2, 10),
  );
  const labelsOf = (peer: bigint) => ({ [verb === "send" ? "To" : "From"]: hexId(peer) });
  return {
    started: (peer: bigint) => inflight.add(labelsOf(peer)),
    ended(peer: bigint, isOk: boolean, durationMs: number) {
      const labels = labelsOf(peer);
      inflight.add(labels, -1);
      (isOk ? successes : failures).add(labels);
      if (isOk) durations.observe(labels, durationMs / 1000);
    },
  };
}
