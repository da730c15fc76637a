export const DAMAGE_TEXT = "etcdserver: the database of this member is damaged";
export const DIVERGENCE_TEXT = "etcdserver: the data of this member may differ from the cluster's";

/**
 * Damage in the database file of this member. Clients get the message, so it names no key: they may lack the right to
 * know it. Not an EtcdError, which apply would take for the result of a request that all members share.
 */
export class DamageError extends Error {
  override readonly name = "DamageError";
  /** What is damaged and where, for the log. */
  readonly detail: string;
  /** Whether other members can serve what this one could not. Set by the server, which knows them. */
  hasPeers = false;

  constructor(detail: string, options?: ErrorOptions) {
    super(DAMAGE_TEXT, options);
    this.detail = detail;
  }
}

/**
 * The member's keys differ from the cluster's, or may with the next entry. Its file is intact, but it serves as little as
 * a damaged one. The detail names no key.
 */
export class DivergenceError extends DamageError {
  /** A majority has other keys. Only then is the database replaced, and never from the log, which would end the same way. */
  readonly isProven: boolean;

  constructor(detail: string, { isProven = false } = {}) {
    super(detail);
    this.message = DIVERGENCE_TEXT;
    this.isProven = isProven;
  }
}

/** What a member's database needs. `etcdctl doctor` chooses its advice by these names, so they must not change. */
export type DatabaseState =
  "intact" | "repairing" | "needs_space" | "needs_leader" | "needs_rebuild" | "needs_salvage" | "diverged" | "disputed";
