/** Limits of this module. Source: etcd `server/lease/lessor.go`. */

/** Maximum TTL in seconds (about 285 years); larger grants are rejected. */
export const LEASE_TTL_MAX_SECONDS = 9_000_000_000;

/** Maximum number of leases revoked per second. A new leader also spreads the deadlines to stay below this rate. */
export const LEASE_REVOKES_PER_SECOND = 1000;

/** Interval between two scans for expired leases, which delays an expiry by at most this much. etcd: 500. */
export const EXPIRED_LEASE_SCAN_MS = 100;

/** Maximum number of expired leases per scan. */
export const EXPIRED_LEASES_PER_SCAN_MAX = (LEASE_REVOKES_PER_SECOND * EXPIRED_LEASE_SCAN_MS) / 1000;

/** Maximum number of checkpoints per request. */
export const CHECKPOINT_BATCH_MAX = 1000;

/** Interval in seconds at which leases with more remaining time than this are checkpointed. */
export const CHECKPOINT_INTERVAL_SECONDS = 300;

/** Leases that were granted or renewed within this time of each other are likely to be renewed together. Not from etcd. */
export const RENEWED_TOGETHER_MS = 60_000;
