/**
 * Leases: a TTL shared by any number of keys. The lessor stores which leases exist and, on the leader only, when they
 * expire. It guarantees that a lease never expires by a follower's clock, and that granted leases survive a restart
 * (table `lease`).
 *
 * The lessor is synchronous and never proposes: the server asks it for expired leases and proposes their revocation.
 * Which keys are attached to a lease is stored in mvcc, which deletes them in one revision.
 */
export { Lessor } from "./lessor.ts";
export { CHECKPOINT_BATCH_MAX, EXPIRED_LEASE_SCAN_MS } from "./limits.ts";
export { Remainders } from "./remainders.ts";
