/** Limits and intervals of the transport. From etcd 3.5 `server/etcdserver/api/rafthttp`, unless noted otherwise. */
import { softLimit } from "../lib/process-limits.ts";
import { budgetBytes } from "../lib/scheduling/memory-budget.ts";

/** Heartbeats per read timeout of a link. */
export const LINK_HEARTBEATS = 3;

/** Minimum interval between attempts to open a stream. */
export const DIAL_INTERVAL_MS = 100;

export const PROBE_INTERVAL_MS = 4000;

/**
 * Connections per peer for each kind of frequent request, busy or idle, and how long an idle one stays open. They carry
 * 2,500 requests a second over a link of 50 ms. Not from etcd.
 */
export const KEPT_CONNECTIONS_MAX = 128;
export const IDLE_CONNECTION_MS = 30_000;

/** How many of those are being opened at a time, because a TLS handshake costs as much as dozens of requests. */
export const CONCURRENT_DIALS_MAX = 16;

/**
 * A wait this long for a connection shows that the peer answers slowly, and not that requests came in a burst. Such
 * requests have higher limits in place of the two above.
 */
export const OVERDUE_WAIT_MS = 500;
export const OVERDUE_DIALS_MAX = 64;
/** The share of that wait for which this member's own event loop may have been busy. */
export const OVERDUE_UTILIZATION_MAX = 0.8;
/** A fifth of the open files is about the share of the peer ports, which a follower hardly uses. */
export const overdueConnectionsMax = (): number => Math.floor(softLimit("Max open files") / 5);

/** Maximum size of the status line and headers of a response, as in node:http. */
export const RESPONSE_HEAD_BYTES_MAX = 16 * 1024;

/** Clock difference to a peer above which a warning is logged. */
export const CLOCK_DRIFT_MS = 1000;

/** Limits per peer on concurrent pipeline requests and on queued messages; further messages are dropped. */
export const PIPELINE_REQUESTS_MAX = 4;
export const PIPELINE_WAITING_MAX = 64;

/** Size up to which appends that wait to be posted are joined; raft's own limit for a message. Not from etcd. */
export const JOINED_APPEND_BYTES = 1024 * 1024;
/** Upper bound for the encoded size of an entry without its data. */
export const ENTRY_OVERHEAD_BYTES = 32;

/**
 * Unsent bytes of a stream above which messages are dropped and reported to raft. Not from etcd, which limits the queue
 * to 4096 messages of up to 1 MiB each.
 */
export const STREAM_WAITING_BYTES_MAX = 64 * 1024 * 1024;

/** Bytes of a stream that its socket gets at a time. A link that carries this much in each write timeout stays open. */
export const STREAM_WRITE_BYTES_MAX = 256 * 1024;

/** Maximum size of a message on a stream. */
export const MESSAGE_BYTES_MAX = 512 * 1024 * 1024;

/**
 * Maximum size of a posted message; anyone with access to the port can send one. Not from etcd. Members send up to 1 MiB
 * of entries, or a single entry of at most `--max-request-bytes`. The value equals the limit on a stream's unsent
 * bytes.
 */
export const POSTED_MESSAGE_BYTES_MAX = STREAM_WAITING_BYTES_MAX;

/**
 * Maximum number of nested messages, byte strings and IDs in a posted message, as a field of two bytes may take a
 * hundred bytes in memory. Not from etcd; 1 MiB of entries has a tenth as many fields.
 */
export const MESSAGE_FIELDS_MAX = 512 * 1024;

/** Maximum total size of all bodies being read; above it, the largest request is aborted. Not from etcd. */
export const HELD_BODIES_BYTES_MAX = budgetBytes(256 * 1024 * 1024);

/** Maximum number of snapshots being sent to peers at a time. */
export const SNAPSHOTS_IN_FLIGHT_MAX = 16;

/** Time after which sending a snapshot fails if the receiver accepts no data. Not from etcd, which uses 5 s. */
export const SNAPSHOT_WRITE_TIMEOUT_MS = 30_000;

/** Time for the receiver to make a snapshot durable after the last byte. Not from etcd, which waits forever. */
export const SNAPSHOT_ANSWER_TIMEOUT_MS = 10 * 60_000;

/** Maximum size of a request for a hash or a lease, which contains only a few numbers. Not from etcd. */
export const SMALL_BODY_BYTES_MAX = 4 * 1024;

/** Maximum size of response bodies between members. Not from etcd. */
export const BODY_BYTES_MAX = 16 * 1024 * 1024;

/** Time limit for receiving a request body, except for snapshots. */
export const BODY_TIMEOUT_MS = 5 * 60_000;

/** Maximum number of remotes: senders that are not (yet) known as members but must be answered. Not from etcd. */
export const REMOTES_MAX = 128;
