/** Limits of the gRPC proxy. */

/** Largest request, the default of grpc-go. */
export const PROXY_REQUEST_BYTES_MAX = 4 * 1024 * 1024;
/** Maximum number of messages and byte strings in a request. Each takes about 1 µs to decode. */
export const PROXY_REQUEST_FIELDS_MAX = 100_000;
/** Copies of a watched key that the proxy and its client library hold at most. */
export const WATCHED_KEY_COPIES = 4;

/**
 * Concurrent forwarded reads and writes, per client connection and in total. All clients share one connection to each
 * member, and the member closes that connection if its responses use too much memory.
 */
export const FORWARDED_PER_CONNECTION_MAX = 64;
export const FORWARDED_CALLS_MAX = 1024;
/** Unanswered renewals of all clients, beyond which each stream sends one at a time. */
export const WAITING_RENEWALS_MAX = 2048;

/** Maximum age of a cached response. Bounds how long a user can read it after losing the permission. */
export const CACHE_LIFETIME_MS = 5000;

/** Memory of a client's watcher, without its keys. */
export const PROXY_WATCHER_COST_BYTES = 1024;
/** Memory of a watch that the proxy opens on the cluster, in the proxy and the member together. */
export const CLUSTER_WATCH_COST_BYTES = 32 * 1024;
/** Time for which a watch of the cluster stays open while none of its clients reads. */
export const UNREAD_WATCH_MS = 200;
/** Interval at which an unanswered progress request is repeated to the cluster, and how often. */
export const PROGRESS_RETRY_MS = 100;
export const PROGRESS_ATTEMPTS_MAX = 20;
/** Watchers of a closed stream that are removed in one slice. Closing a watch of the cluster takes 0.1 ms or more. */
export const REMOVED_WATCHERS_PER_SLICE = 8;
