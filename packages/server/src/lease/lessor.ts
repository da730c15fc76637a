/**
 * The lessor. It keeps two kinds of state separate:
 *
 *   applied    which leases exist, their TTL and checkpointed remaining TTL. Changed only by applied entries (grant,
 *              revoke, checkpoint), and therefore the same on every member. mvcc stores which keys are attached to a
 *              lease.
 *              Unless etcd's checkpoints are enabled, the remaining TTLs are in remainders.ts.
 *   primary    deadlines. Only the leader has them; they follow its own clock and never change the applied state.
 *              promote() sets them all and adds an election timeout, because the old leader may have just renewed a
 *              lease; demote() discards them.
 *
 * When a lease has expired, the server proposes its revocation; only the applied revocation removes it.
 */
import { EtcdError } from "@etcd-ts/client/wire";
import { assert } from "../lib/assert.ts";
import type { Clock } from "../lib/clock.ts";
import { failpoint } from "../lib/failpoint.ts";
import type { Slices } from "../lib/scheduling/slices.ts";
import { sortInSlices } from "../lib/sort.ts";
import { Lease as LeaseRecord } from "../pb/leasepb.ts";
import { type BackendReader, type BackendTxn, compareIds } from "../storage/index.ts";
import { type Deadline, DeadlineQueue } from "./deadline-queue.ts";
import {
  CHECKPOINT_BATCH_MAX,
  CHECKPOINT_INTERVAL_SECONDS,
  EXPIRED_LEASES_PER_SCAN_MAX,
  LEASE_REVOKES_PER_SECOND,
  LEASE_TTL_MAX_SECONDS,
  RENEWED_TOGETHER_MS,
} from "./limits.ts";
import { Remainders } from "./remainders.ts";

export interface LessorOptions {
  readonly clock: Clock;
  /** Minimum TTL: no lease may expire before an election could complete. */
  readonly minTtlSeconds: number;
  /** Time after which takeExpired() returns an expired lease again if it still exists. */
  readonly expiredRetryMs: number;
  /** Whether the leader writes etcd's checkpoints (`--experimental-enable-lease-checkpoint`) instead of remainders. */
  readonly checkpoints: boolean;
  /** Whether applied checkpoints are stored. Called for each checkpoint, because it depends on the cluster version. */
  persistsCheckpoints(): boolean;
}

export interface LeaseInfo {
  readonly id: bigint;
  readonly grantedTtlSeconds: number;
  /** Time until the deadline; negative after it, Infinity if there is none (on followers). */
  readonly remainingMs: number;
}

export type RenewOutcome =
  | { readonly kind: "renewed"; readonly ttlSeconds: number }
  /** The lease has a checkpointed remaining TTL: clear it through raft, then renew again. */
  | { readonly kind: "checkpointed" }
  | { readonly kind: "unknown" }
  | { readonly kind: "notPrimary" }
  /**
   * The lease has expired and is being revoked. `settled` resolves when the revocation is applied or leadership is
   * lost.
   */
  | { readonly kind: "expired"; readonly settled: Promise<void> };

interface Lease {
  readonly id: bigint;
  readonly ttlSeconds: number;
  /** Remaining TTL of the last checkpoint, as etcd keeps it; it counts only if it is positive. */
  remainingTtlSeconds: number;
  /** Deadline on the monotonic clock; Infinity unless this member is primary. */
  expiresAtMs: number;
  /**
   * Time at which the lease is due in the expiry queue: its deadline, or at most {@link QUEUE_LAG_FRACTION} of the TTL
   * earlier. Once takeExpired() has returned the lease, this is the time of the retry.
   */
  queuedAtMs: number;
  expiry: Deadline | undefined;
  checkpoint: Deadline | undefined;
  /** Time of the next checkpoint; Infinity if none is queued. The entry in the queue may be earlier. */
  checkpointAtMs: number;
  /** Whether this leader has proposed a checkpoint, and has not cleared it. It may not be applied yet. */
  isCheckpointed: boolean;
  revocation: PromiseWithResolvers<void> | undefined;
  /** Whether a revocation has been proposed, and is not due for a retry yet. */
  isClaimed: boolean;
}

/** A renewal moves the lease in the expiry queue only once its entry lags the deadline by this fraction of the TTL. */
const QUEUE_LAG_FRACTION = 1 / 16;

export class Lessor {
  readonly remainders = new Remainders();
  readonly #options: LessorOptions;
  readonly #clock: Clock;
  readonly #leases = new Map<bigint, Lease>();
  readonly #expiries = new DeadlineQueue();
  readonly #checkpoints = new DeadlineQueue();
  #isPrimary = false;

  /** Loads the granted leases. The lessor is not primary until {@link promote}. */
  constructor(reader: BackendReader, options: LessorOptions) {
    this.#options = options;
    this.#clock = options.clock;
    this.reload(reader);
  }

  /** Discards all state and loads it again: at startup, and after a received snapshot has replaced the backend. */
  reload(reader: BackendReader): void {
    for (const lease of this.#leases.values()) lease.revocation?.resolve();
    this.#leases.clear();
    this.remainders.clear();
    this.#expiries.clear();
    this.#checkpoints.clear();
    reader.scan("lease", {}, (_key, value) => {
      const { id, ttl, remainingTtl } = LeaseRecord.decode(value);
      this.#add(id, ttl, remainingTtl);
    });
    if (this.#isPrimary) this.promote(0);
  }

  get size(): number {
    return this.#leases.size;
  }

  get isPrimary(): boolean {
    return this.#isPrimary;
  }

  has(id: bigint): boolean {
    return this.#leases.has(id);
  }

  /**
   * Grants a lease with the ID chosen by the proposing member. Returns the granted TTL, which is at least the minimum.
   * Throws LeaseNotFound for ID 0, LeaseTTLTooLarge, LeaseExist.
   */
  grant(tx: BackendTxn, request: { readonly id: bigint; readonly ttlSeconds: number }): number {
    if (request.id === 0n) throw new EtcdError("LeaseNotFound");
    if (request.ttlSeconds > LEASE_TTL_MAX_SECONDS) throw new EtcdError("LeaseTTLTooLarge");
    if (this.#leases.has(request.id)) throw new EtcdError("LeaseExist");
    const lease = this.#add(request.id, request.ttlSeconds);
    this.#store(tx, lease);
    if (this.#isPrimary) this.#refresh(lease, 0);
    return lease.ttlSeconds;
  }

  /** Removes a lease whose keys have been deleted. Throws LeaseNotFound. */
  revoke(tx: BackendTxn, id: bigint): void {
    const lease = this.#leases.get(id);
    if (!lease) throw new EtcdError("LeaseNotFound");
    this.#leases.delete(id);
    this.remainders.delete(id);
    this.#expiries.delete(lease.expiry);
    this.#checkpoints.delete(lease.checkpoint);
    tx.delete("lease", leaseKey(id));
    lease.revocation?.resolve();
  }

  /** Sets the remaining TTL in seconds; 0 clears it. Throws LeaseNotFound. */
  checkpoint(tx: BackendTxn, id: bigint, remainingTtlSeconds: number): void {
    const lease = this.#leases.get(id);
    if (!lease) throw new EtcdError("LeaseNotFound");
    // The row may be from a member that stores its checkpoints.
    const isCleared = remainingTtlSeconds <= 0 && lease.remainingTtlSeconds > 0;
    lease.remainingTtlSeconds = remainingTtlSeconds;
    if (remainingTtlSeconds === 0) lease.isCheckpointed = false;
    if (isCleared || this.#options.persistsCheckpoints()) this.#store(tx, lease);
  }

  /** Must be called for each checkpoint in the log, also for one that the backend already contains. */
  noteCheckpoint({ id, remainingTtl }: { readonly id: bigint; readonly remainingTtl: number }, term: number): void {
    if (remainingTtl < 0 && this.#leases.has(id)) this.remainders.set(id, { seconds: -remainingTtl, term });
    else this.remainders.delete(id);
  }

  lookup(id: bigint): LeaseInfo | undefined {
    const lease = this.#leases.get(id);
    if (!lease) return undefined;
    return { id, grantedTtlSeconds: lease.ttlSeconds, remainingMs: lease.expiresAtMs - this.#clock.monotonicMs() };
  }

  /** Lists the current leases by deadline; those without a deadline are ordered by ID. */
  *ids(): Slices<bigint[]> {
    const sorted = yield* sortInSlices([...this.#leases.values()], (a, b) =>
      a.expiresAtMs === b.expiresAtMs ? compareIds(a.id, b.id) : a.expiresAtMs - b.expiresAtMs,
    );
    return sorted.map(({ id }) => id);
  }

  /** Restarts the lease's TTL. Works only on the primary and before the deadline. */
  renew(id: bigint): RenewOutcome {
    if (!this.#isPrimary) return { kind: "notPrimary" };
    const lease = this.#leases.get(id);
    if (!lease) return { kind: "unknown" };
    if (lease.expiresAtMs <= this.#clock.monotonicMs()) {
      lease.revocation ??= Promise.withResolvers<void>();
      return { kind: "expired", settled: lease.revocation.promise };
    }
    failpoint("beforeCheckpointInLeaseRenew");
    if (this.#beginClearing(lease)) return { kind: "checkpointed" };
    this.#refresh(lease, 0);
    return { kind: "renewed", ttlSeconds: lease.ttlSeconds };
  }

  /**
   * Returns up to `limit` other checkpointed leases whose TTL began at about the same time as that of `id`, for the caller
   * to clear. Their deadlines stay, and those that are not renewed get their next checkpoint after the usual interval.
   */
  takeDueWith(id: bigint, limit: number): bigint[] {
    const due: bigint[] = [];
    const renewed = this.#leases.get(id);
    if (!renewed || !this.#isPrimary) return due;

    const now = this.#clock.monotonicMs();
    const startOf = (lease: Lease): number => lease.expiresAtMs - lease.ttlSeconds * 1000;
    for (const lease of this.#leases.values()) {
      if (due.length >= limit) break;
      if (lease === renewed || lease.expiresAtMs <= now) continue;
      const isNear = Math.abs(startOf(lease) - startOf(renewed)) <= RENEWED_TOGETHER_MS;
      if (isNear && this.#beginClearing(lease)) due.push(lease.id);
    }
    return due;
  }

  /** Returns whether the lease has a checkpoint, which the caller must then clear. */
  #beginClearing(lease: Lease): boolean {
    if (!lease.isCheckpointed && this.#remainderOf(lease) <= 0) return false;
    // No further checkpoint may follow the entry that clears this one.
    this.#scheduleCheckpoint(lease, CHECKPOINT_INTERVAL_SECONDS);
    return true;
  }

  /**
   * Called when this member becomes leader. Each lease gets its full TTL (or its checkpointed remaining TTL) plus
   * `extendMs`. If many leases would expire in the same second, their deadlines are spread, so that they are not all
   * revoked at once.
   */
  promote(extendMs: number): void {
    this.#isPrimary = true;
    this.#expiries.clear();
    this.#checkpoints.clear();
    for (const lease of this.#leases.values()) {
      lease.queuedAtMs = Number.POSITIVE_INFINITY;
      lease.checkpointAtMs = Number.POSITIVE_INFINITY;
      this.#refresh(lease, extendMs);
    }
    if (this.#leases.size >= LEASE_REVOKES_PER_SECOND) this.#spreadExpiries(extendMs);

    // The next leader uses only the remainders that this one has written.
    for (const [id] of this.remainders.entries()) {
      const lease = this.#leases.get(id);
      if (lease) this.#scheduleCheckpoint(lease, 0);
    }
  }

  /** Discards all deadlines and releases callers that wait for a revocation: on loss of leadership, and at shutdown. */
  demote(): void {
    this.#isPrimary = false;
    this.#expiries.clear();
    this.#checkpoints.clear();
    for (const lease of this.#leases.values()) {
      lease.expiresAtMs = Number.POSITIVE_INFINITY;
      lease.queuedAtMs = Number.POSITIVE_INFINITY;
      lease.isClaimed = false;
      lease.isCheckpointed = false;
      this.#wakeWaiters(lease);
    }
  }

  /**
   * Returns the IDs of expired leases, up to the limit of one scan. A lease that still exists after `expiredRetryMs`,
   * because its revocation was lost, is returned again.
   */
  takeExpired(limit: number = EXPIRED_LEASES_PER_SCAN_MAX): bigint[] {
    const expired: bigint[] = [];
    if (!this.#isPrimary) return expired;
    const now = this.#clock.monotonicMs();
    while (expired.length < limit) {
      const due = this.#expiries.peek();
      if (!due || due.atMs > now) break;
      const lease = this.#leases.get(due.id);
      assert(lease, () => `lease ${due.id} has a deadline but does not exist`);
      if (lease.expiresAtMs > now) {
        this.#enqueue(lease, lease.expiresAtMs);
        continue;
      }
      this.#enqueue(lease, now + this.#options.expiredRetryMs);
      lease.isClaimed = false;
      expired.push(lease.id);
    }
    return expired;
  }

  /**
   * Returns whether the caller is to propose the revocation now: the lease has expired, and nobody else has done so.
   * A second revocation could remove a new lease with the same ID.
   */
  claimRevocation(id: bigint): boolean {
    const lease = this.#leases.get(id);
    const now = this.#clock.monotonicMs();
    if (!lease || lease.isClaimed || lease.expiresAtMs > now) return false;
    lease.isClaimed = true;
    this.#enqueue(lease, now + this.#options.expiredRetryMs);
    return true;
  }

  /**
   * Returns the due checkpoints, at most as many as fit into one LeaseCheckpointRequest, for the caller to propose at
   * once. The TTL of a remainder is negative.
   */
  takeCheckpoints(): { readonly id: bigint; readonly remainingTtlSeconds: number }[] {
    const due: { id: bigint; remainingTtlSeconds: number }[] = [];
    if (!this.#isPrimary) return due;
    const now = this.#clock.monotonicMs();
    while (due.length < CHECKPOINT_BATCH_MAX) {
      const next = this.#checkpoints.peek();
      if (!next || next.atMs > now) break;
      this.#checkpoints.delete(next);
      const lease = this.#leases.get(next.id);
      if (!lease) continue;
      if (lease.checkpointAtMs > now) {
        lease.checkpoint = this.#checkpoints.set(lease.id, lease.checkpointAtMs, lease.checkpoint);
        continue;
      }

      lease.checkpointAtMs = Number.POSITIVE_INFINITY;
      // The extension that a new leader gives must not add up.
      const seconds = Math.min(Math.ceil((lease.expiresAtMs - now) / 1000), this.#secondsOf(lease));
      if (seconds > CHECKPOINT_INTERVAL_SECONDS) this.#scheduleCheckpoint(lease, CHECKPOINT_INTERVAL_SECONDS);
      if (seconds <= 0 || seconds >= lease.ttlSeconds) continue;
      lease.isCheckpointed = true;
      due.push({ id: lease.id, remainingTtlSeconds: this.#options.checkpoints ? seconds : -seconds });
    }
    return due;
  }

  /** Adds a lease without a deadline. */
  #add(id: bigint, ttlSeconds: number, remainingTtlSeconds = 0): Lease {
    const lease: Lease = {
      id,
      ttlSeconds: Math.max(ttlSeconds, this.#options.minTtlSeconds),
      remainingTtlSeconds,
      expiresAtMs: Number.POSITIVE_INFINITY,
      queuedAtMs: Number.POSITIVE_INFINITY,
      expiry: undefined,
      checkpoint: undefined,
      checkpointAtMs: Number.POSITIVE_INFINITY,
      isCheckpointed: false,
      revocation: undefined,
      isClaimed: false,
    };
    this.#leases.set(id, lease);
    return lease;
  }

  /** Returns the checkpointed remaining TTL of either form, or 0. */
  #remainderOf(lease: Lease): number {
    return lease.remainingTtlSeconds > 0 ? lease.remainingTtlSeconds : this.remainders.secondsOf(lease.id);
  }

  #secondsOf(lease: Lease): number {
    return this.#remainderOf(lease) || lease.ttlSeconds;
  }

  #refresh(lease: Lease, extendMs: number): void {
    const seconds = this.#secondsOf(lease);
    lease.expiresAtMs = this.#clock.monotonicMs() + seconds * 1000 + extendMs;
    const lagMs = lease.expiresAtMs - lease.queuedAtMs;
    if (!(lagMs >= 0 && lagMs < seconds * 1000 * QUEUE_LAG_FRACTION)) this.#enqueue(lease, lease.expiresAtMs);
    this.#wakeWaiters(lease);
    if (seconds > CHECKPOINT_INTERVAL_SECONDS) this.#scheduleCheckpoint(lease, CHECKPOINT_INTERVAL_SECONDS);
  }

  #enqueue(lease: Lease, atMs: number): void {
    lease.queuedAtMs = atMs;
    lease.expiry = this.#expiries.set(lease.id, atMs, lease.expiry);
  }

  #wakeWaiters(lease: Lease): void {
    lease.revocation?.resolve();
    lease.revocation = undefined;
  }

  /** Postponing a checkpoint, as each renewal does, leaves the queue as it is. */
  #scheduleCheckpoint(lease: Lease, inSeconds: number): void {
    const atMs = this.#clock.monotonicMs() + inSeconds * 1000;
    if (atMs < lease.checkpointAtMs) lease.checkpoint = this.#checkpoints.set(lease.id, atMs, lease.checkpoint);
    lease.checkpointAtMs = atMs;
  }

  /**
   * Limits the expiries per second to three quarters of the revocation rate, by postponing the excess deadlines.
   */
  #spreadExpiries(extendMs: number): void {
    const now = this.#clock.monotonicMs();
    const ordered = [...this.#leases.values()].sort((a, b) => a.expiresAtMs - b.expiresAtMs);
    const perSecond = (3 * LEASE_REVOKES_PER_SECOND) / 4;
    let baseMs = (ordered[0] as Lease).expiresAtMs - now;
    let nextMs = baseMs + 1000;
    let count = 0;
    for (const lease of ordered) {
      const remainingMs = lease.expiresAtMs - now;
      if (remainingMs > nextMs) {
        baseMs = remainingMs;
        nextMs = baseMs + 1000;
        count = 1;
        continue;
      }
      count++;
      if (count <= perSecond) continue;
      // Leases that expire later in the window already include part of the delay.
      const delayMs = 1000 * (count / perSecond) - (remainingMs - baseMs);
      nextMs = baseMs + delayMs;
      this.#refresh(lease, delayMs + extendMs);
    }
  }

  #store(tx: BackendTxn, { id, ttlSeconds, remainingTtlSeconds }: Lease): void {
    tx.put("lease", leaseKey(id), LeaseRecord.encode({ id, ttl: ttlSeconds, remainingTtl: remainingTtlSeconds }));
  }
}

/** Rows are ordered by the ID's 8 bytes, big endian. */
function leaseKey(id: bigint): Uint8Array {
  const bytes = Buffer.allocUnsafe(8);
  bytes.writeBigUInt64BE(BigInt.asUintN(64, id));
  return bytes;
}
