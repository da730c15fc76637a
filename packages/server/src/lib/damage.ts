export const DAMAGE_TEXT = "etcdserver: the database of this member is damaged";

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
 * The member's keys differ from the cluster's, or would with the next entry. Applying the log again would end the same
 * way, so only the leader's snapshot repairs it. The detail names no key.
 */
export class DivergenceError extends DamageError {}
