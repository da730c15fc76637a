/**
 * Remaining TTLs of long leases, with which a new leader continues instead of the full TTL.
 *
 * etcd's checkpoints are not safe as a default: a leader that runs without them renews a checkpointed lease only to its
 * remainder. So a remainder goes into the log as a checkpoint with a negative TTL, which etcd and earlier releases of
 * this server take for none, also if they store it in the lease's row. This server reads it only from the log, never
 * from a row, so no snapshot or restore carries it.
 *
 * The leader that has written a remainder clears it before a renewal. A later leader may not, so a remainder holds
 * only until the next leader's term ends, and that leader writes it again. Losing one is safe: the full TTL applies.
 */

export interface Remainder {
  readonly seconds: number;
  /** Term of the entry. */
  readonly term: number;
}

export class Remainders {
  readonly #byLease = new Map<bigint, Remainder>();
  #term = 0;

  get size(): number {
    return this.#byLease.size;
  }

  /** Term of the last leader whose entries were applied. */
  get term(): number {
    return this.#term;
  }

  /** Returns 0 if the lease has no remainder. */
  secondsOf(id: bigint): number {
    return this.#byLease.size === 0 ? 0 : (this.#byLease.get(id)?.seconds ?? 0);
  }

  entries(): Iterable<readonly [bigint, Remainder]> {
    return this.#byLease;
  }

  set(id: bigint, remainder: Remainder): void {
    this.#byLease.set(id, remainder);
    this.#term = Math.max(this.#term, remainder.term);
  }

  delete(id: bigint): void {
    this.#byLease.delete(id);
  }

  clear(): void {
    this.#byLease.clear();
  }

  /** Must be called for the first entry of each leader. Drops the remainders that its predecessor has not written. */
  beginTerm(term: number): void {
    if (term <= this.#term) return;
    for (const [id, remainder] of this.#byLease) if (remainder.term !== this.#term) this.#byLease.delete(id);
    this.#term = term;
  }
}
