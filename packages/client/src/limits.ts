/** Times and bounds of retries, and of the search for a member that is of use. */

/** Maximum attempts of a retryable call, from etcd's `retry.go`. */
export const ATTEMPTS_MAX = 100;
/** Pause between two attempts; also from `retry.go`. */
export const RETRY_PAUSE_MS = 25;
/** Pause before a member that has refused a call is asked again. All attempts together outlast several elections. */
export const REFUSED_PAUSE_MS = 100;
/** Attempts of a call after which it stops hoping for a better member that is still connecting. */
export const HOPEFUL_ATTEMPTS_MAX = 5;
/** Dial timeouts for which a first connection may stay unanswered: by default 20 s, gRPC's timeout of a connection. */
export const SILENT_DIALS_MAX = 4;
/** How long a watch that requires a leader looks for one on the other members. */
export const LEADER_SEARCH_MS = 5_000;

/** Members are judged in ticks, not in milliseconds, so that a pause of this process is not held against them. */
export const TICK_MS = 250;
/** Silence after a request, before the member is probed. */
export const UNANSWERED_TICKS = 2;
/** Interval of probes while calls or streams are open on a member that seems well. */
export const ROUTINE_PROBE_TICKS = 12;
/** Silence after a probe, before calls avoid the member. */
export const SILENT_TICKS = 4;
/** Time for which another member must be well, before reads and streams leave a member. */
export const LEAVE_TICKS = 2;
/** The same for writes, which fail then. With the ticks above, about the 7 s after which a member gives up a write. */
export const GIVE_UP_TICKS = 20;
/** Shortest interval between two probes of one member. */
export const PROBE_INTERVAL_MS = 1_000;
export const PROBE_TIMEOUT_MS = 5_000;

/** How long the choice of a cluster waits for further endpoints, by the doubt that is left. Longer than an election. */
export const CHOICE_PATIENCE_MS = { slight: 250, strong: 3_000 };
/** Interval at which endpoints are asked again while they belong to different clusters. */
export const IDENTITY_REFRESH_MS = 2_000;
/** How long other responses may delay a call: 2 MB, which an SSH tunnel holds, take less at 64 kbit/s. */
export const QUEUED_MS_MAX = 5 * 60_000;

/** Interval of keepalive pings, which end a dead connection even if there is no other member to compare it with. */
export const KEEP_ALIVE_TIME_MS = 10_000;

/** Streams of a connection whose limit cannot be read: the least that RFC 9113, section 6.5.2, recommends. */
export const ASSUMED_STREAMS_MAX = 100;
/** The share of a connection's streams that lasting calls may take. The rest stays free for short calls. */
export const LASTING_STREAMS_SHARE = 0.75;
/** A further connection to an endpoint is closed after one to two of these intervals without a call. */
export const IDLE_CONNECTION_MS = 10_000;

/** Timeout of the read that checks, after a reconnect, that the cluster still has the same history. */
export const HISTORY_CHECK_TIMEOUT_MS = 10_000;

/** Interval at which due renewals of leases are sent. */
export const RENEWAL_TICK_MS = 250;
/** Longest wait for a renewal before it is also sent on another stream; less for a short TTL. */
export const RENEWAL_PATIENCE_MS = 1_000;
/** Streams that wait for the same renewals at a time. */
export const RENEWAL_STREAMS_MAX = 4;
/** Leases that share a stream, until a client has this many such lanes. More would take most of a proxy's streams. */
export const LEASES_PER_LANE = 8;
export const RENEWAL_LANES_MAX = 32;
/** Leases that a session takes in a row, if each has ended before it could be confirmed. */
export const SESSION_GRANTS_MAX = 10;

/** How long a download that has begun may deliver nothing while its reader waits. */
export const DOWNLOAD_PAUSE_MS_MAX = 60_000;
/** How long its first response may take. A member answers none during a defragmentation. */
export const DOWNLOAD_START_MS_MAX = 60 * 60_000;
