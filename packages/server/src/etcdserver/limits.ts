/** Limits and intervals of etcdserver. Source: etcd 3.5 `server/etcdserver`, unless noted otherwise. */
import { budgetBytes } from "../lib/scheduling/memory-budget.ts";

/** New proposals are refused while more than this many committed entries wait for apply rather than for the disk. */
export const APPLY_LAG_MAX = 5000;

/** Minimum interval of log lines about such refusals. Not from etcd. */
export const OVERLOAD_LOG_MS = 10_000;

/** The same limit for lease revocations, with the feature gate `PriorityRequest`. */
export const PRIORITY_APPLY_LAG_MAX = 2 * APPLY_LAG_MAX;

/** Entries applied before other work gets a turn: about 5 ms at 10 µs per entry. Not from etcd. */
export const APPLY_CHUNK_ENTRIES = 512;

/** Time after which other work gets a turn even if fewer entries were applied. Not from etcd. */
export const APPLY_CHUNK_MS = 10;

/**
 * A turn of the event loop can take in more than ten chunks of entries. So while more than this many wait, apply goes on
 * for up to this much CPU time. The wall clock would stop a member that gets little of the processor. Not from etcd.
 */
export const APPLY_OVERRUN_LAG = APPLY_LAG_MAX / 2;
export const APPLY_OVERRUN_CPU_MS = 250;

/** Entries that share one backend write, and thus one consistent index. Not from etcd. */
export const APPLY_GROUP_ENTRIES = 64;

/** Proposals that may wait for a leader; further ones are refused with "too many requests". Not from etcd. */
export const WAITING_PROPOSALS_MAX = 20_000;

/** Total size of the proposals waiting for a leader. At up to 1.5 MB each, they could fill the heap. Not from etcd. */
export const WAITING_PROPOSAL_BYTES_MAX = budgetBytes(256 * 1024 * 1024);

/**
 * In a single-member cluster, a small WAL save is synced on the main thread instead of another thread. This requires
 * that at most this many callers are waiting and that there was no recent read, because the sync would block reads.
 * Not from etcd.
 */
export const BLOCKING_SAVE_CALLERS_MAX = 16;
export const BLOCKING_SAVE_QUIET_MS = 100;
export const BLOCKING_SAVE_BYTES_MAX = 32 * 1024;

/** How long another member's proposal waits for a leader. Its request times out later than that. Not from etcd. */
export const FORWARDED_PROPOSAL_WAIT_MS = 5_000;

/** Total size of those proposals; further ones are dropped. Not from etcd. */
export const FORWARDED_PROPOSAL_BYTES_MAX = budgetBytes(64 * 1024 * 1024);

/** Peer messages queued for the raft loop; further ones are dropped, which raft tolerates. */
export const WAITING_MESSAGES_MAX = 4096;

/** Size of a peer message's context. etcd sends at most 16 bytes. Not from etcd. */
export const MESSAGE_CONTEXT_BYTES_MAX = 64;

/**
 * Maximum difference between the term of a peer message and ours: 20 elections per second for six years. A single
 * forged message must not exhaust the range of safe integers. Not from etcd.
 */
export const TERMS_AHEAD_MAX = 2 ** 32;

/** Highest index of a received snapshot, so that later indexes stay below 2^53. Not from etcd. */
export const LOG_INDEX_MAX = 2 ** 52;

/**
 * Maximum operations in a forwarded transaction. The sender may have a higher `--max-txn-ops` than this member, but
 * validation takes quadratic time, so there must be a bound. Not from etcd.
 */
export const FORWARDED_OPERATIONS_MAX = 10_000;

/**
 * Minimum interval of log lines about refused messages, because a leader resends such a message with each
 * heartbeat. Not from etcd.
 */
export const REFUSED_MESSAGE_LOG_MS = 10_000;

export const READ_INDEX_RETRY_MS = 500;

/**
 * Time for apply to catch up before a lease renewal, a TTL query or a promotion fails. etcd waits 1 s, but a late
 * answer serves a client better than a broken stream of lease renewals.
 */
export const APPLIED_INDEX_WAIT_MS = 5000;

export const LEASE_REVOKES_IN_FLIGHT_MAX = 16;

/** Time between checks whether another expired lease may be revoked, while at the limit above. Not from etcd. */
export const LEASE_REVOKES_POLL_MS = 10;

export const CLUSTER_VERSION_CHECK_MS = 4000;
export const FILE_PURGE_INTERVAL_MS = 30_000;
export const PUBLISH_RETRY_MS = 500;

/** Pause before a member that has rebuilt its database asks the others for their hashes again. Not from etcd. */
export const VERIFICATION_RETRY_MS = 500;

/**
 * Attempts to compare a copied database, after which a member that gets no answer serves anyway. The lower number
 * applies once they have taken a request timeout. Not from etcd.
 */
export const VERIFICATION_ATTEMPTS_MAX = 8;
export const VERIFICATION_SLOW_ATTEMPTS_MAX = 3;

/** Minimum time between the comparisons of a member that serves. Not from etcd. */
export const VERIFICATION_PAUSE_MS = 60_000;

/** Minimum interval of log lines about entries that are applied by etcd's rules. Not from etcd. */
export const FOLLOWED_ENTRIES_LOG_MS = 60_000;

/** A member that catches up may apply this share of its database's size, or this many bytes, ahead of a compaction. */
export const CATCH_UP_GROWTH = 1 / 8;
export const CATCH_UP_BYTES_MIN = 256 * 1024;

/** Time a member must have been connected to count as healthy for a membership change. */
export const HEALTHY_PERIOD_MS = 5000;

/** Fraction of the leader's log that a learner must have before it can be promoted. */
export const LEARNER_READY_PORTION = 0.9;

export const DEFAULT_QUOTA_BYTES = 2 * 1024 * 1024 * 1024;
export const RECOMMENDED_QUOTA_BYTES_MAX = 8 * 1024 * 1024 * 1024;

export const RAFT_MESSAGE_BYTES_MAX = 1024 * 1024;
export const RAFT_INFLIGHT_MAX = 512;

/**
 * Bytes of applied entries after which a snapshot is taken before `--snapshot-count` is reached. Otherwise 100,000
 * entries of 10 kB would occupy a gigabyte of memory. Not from etcd.
 */
export const SNAPSHOT_BYTES = budgetBytes(64 * 1024 * 1024);

/** Time for which the leader keeps the log entries that a follower still needs after it received a snapshot. */
export const SNAPSHOT_CATCH_UP_MS = 30_000;

/** A warning is logged when reading a snapshot takes longer than both size / this rate and SNAPSHOT_WARNING_MS. */
export const SNAPSHOT_BYTES_PER_SECOND = 100 * 1024 * 1024;
export const SNAPSHOT_WARNING_MS = 30_000;

/** Time between checks whether a snapshot download is filling the disk. Not from etcd. */
export const DOWNLOAD_CHECK_MS = 250;

/** Total length of the peer URLs in a request, which are parsed before the permission check. Not from etcd. */
export const PEER_URLS_CHARS_MAX = 4096;

/** Bytes of memory per lease in a listing. Not from etcd. */
export const LISTED_LEASE_BYTES = 48;

/** Leases whose permissions a listing checks per slice. Not from etcd. */
export const LISTED_LEASES_PER_SLICE = 500;

/** Linearizable reads released at once after their ReadIndex round; they run in about 2 ms. Not from etcd. */
export const READS_RELEASED_AT_ONCE = 128;

/** Keys of a lease whose permission is checked in one slice. Not from etcd. */
export const CHECKED_KEYS_PER_SLICE = 2000;

/**
 * Trace lines per second. Each takes 0.1 ms, so without a limit they would make an overloaded member slower. Not from
 * etcd.
 */
export const TRACES_PER_SECOND_MAX = 100;

/** Linearizable reads that wait for the next round, including those whose callers have disconnected. Not from etcd. */
export const READS_PER_ROUND_MAX = 50_000;

/**
 * Requests of one kind that a follower forwards to the leader at a time, each on its own connection. The first attempts
 * of renewals have a higher limit, because leases expire while they wait. Not from etcd.
 */
export const FORWARDED_REQUESTS_MAX = 128;
export const FORWARDED_RENEWALS_MAX = 4096;

/** Delays before a request to the leader is retried. A forwarded one is retried earlier if the leader changes. */
export const LEADER_RETRY_MS = 50;
export const FORWARD_RETRY_MS = 250;

/** How long a member waits for the version of a follower before it chooses the format of a cluster request. */
export const PEER_VERSION_WAIT_MS = 1000;

/** Keys that one line of the audit log lists; the default of `--max-txn-ops`. */
export const AUDIT_KEYS_MAX = 128;
/** Longer keys and names are cut in the audit log, which clients without a login can write to. */
export const AUDIT_TEXT_BYTES_MAX = 1024;
/** The audit log remembers the client of a proposal for this many further request IDs; a power of two. */
export const AUDIT_SOURCES_MAX = 2 ** 17;

/** Unanswered renewals of all streams on a leader, beyond which each stream renews one at a time. Not from etcd. */
export const WAITING_RENEWALS_MAX = 2048;

/** A forwarded renewal that needs an entry this soon after another one has probably queued behind it. Not from etcd. */
export const QUEUED_RENEWAL_GAP_MS = 1000;
