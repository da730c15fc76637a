// Tells from two readings of a member's metrics whether it is connected to a peer.
import type { Metrics } from "./metrics.ts";

export const ACTIVE_PEERS = "etcd_network_active_peers";
const RECEIVED_BYTES = "etcd_network_peer_received_bytes_total";
const SENT_BYTES = "etcd_network_peer_sent_bytes_total";
const ONLY_OF_ETCD_TS = "etcd_ts_wal_fsync_running_seconds";
/** etcd sends a heartbeat on an idle stream every 1.7 s. */
export const IDLE_STREAM_MS = 2000;

interface Readings {
  readonly first: Metrics;
  readonly last: Metrics;
}

export const isActivePeer = (page: Metrics, remote: string): boolean =>
  Boolean(page.value(ACTIVE_PEERS, { Remote: remote }));

/** Proves a link whatever the gauge says: one failed message sets etcd's gauge to 0, although the streams go on. */
export const hasHeardFrom = ({ first, last }: Readings, remote: string): boolean =>
  first.value(RECEIVED_BYTES, { From: remote }) !== last.value(RECEIVED_BYTES, { From: remote });

/**
 * Returns whether the link to `remote` is in use. etcd's gauge alone does not show that: on a member that has once got
 * its whole state from a peer, the gauge stays above 0 after that peer has died. So bytes must have moved too.
 */
export function hasLiveLink(readings: Readings, remote: string): boolean {
  const { first, last } = readings;
  if (!isActivePeer(last, remote)) return false;
  // etcd-ts does not have that fault, and does not count the heartbeats of a stream.
  if (last.value(ONLY_OF_ETCD_TS) !== undefined) return true;
  if (last.value(RECEIVED_BYTES) === undefined || hasHeardFrom(readings, remote)) return true;

  // Every member answers the leader. Two followers exchange only the heartbeats of their streams, which the sender counts.
  if (last.value("etcd_server_is_leader") === 1) return false;
  const sent = last.value(SENT_BYTES, { To: remote });
  return sent === undefined || sent !== first.value(SENT_BYTES, { To: remote });
}
