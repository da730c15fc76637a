/** Clears the checkpoints of leases before their renewal, many in one raft entry. */
import { EtcdError } from "@etcd-ts/client/wire";
import { CHECKPOINT_BATCH_MAX } from "../../lease/index.ts";
import { yieldToEventLoop } from "../../lib/wait.ts";
import type { StateMachine } from "../apply/state-machine.ts";
import type { Proposals } from "../consensus/proposals.ts";
import type { Environment } from "../environment.ts";
import { QUEUED_RENEWAL_GAP_MS } from "../limits.ts";

interface CheckpointClearingDeps {
  readonly env: Pick<Environment, "clock">;
  readonly proposals: Pick<Proposals, "proposeLocally">;
  readonly state: Pick<StateMachine, "lessor">;
}

class Batch {
  readonly ids = new Set<bigint>();
  /** The lease of a renewal that others probably wait behind, on a follower. */
  queuedId: bigint | undefined;
  readonly applied: Promise<void>;

  constructor(propose: (batch: Batch) => Promise<void>) {
    this.applied = yieldToEventLoop().then(() => propose(this));
  }
}

export class CheckpointClearing {
  readonly #deps: CheckpointClearingDeps;
  /** The batch that is not proposed yet. */
  #open: Batch | undefined;
  /** Resolves when the latest entry has ended. */
  #inFlight: Promise<unknown> = Promise.resolve();
  #lastForwardedMs = Number.NEGATIVE_INFINITY;

  constructor(deps: CheckpointClearingDeps) {
    this.#deps = deps;
  }

  /**
   * Resolves when the caller should try its renewal again.
   *
   * A follower forwards only so many renewals at a time, and etcd only one for each stream, so the leader cannot see
   * those that wait there. If one follows closely on another, its entry also clears the leases that are due with it.
   */
  async clear(id: bigint, { isForwarded }: { readonly isForwarded: boolean }): Promise<void> {
    const { clock } = this.#deps.env;
    if (!this.#open || this.#open.ids.size >= CHECKPOINT_BATCH_MAX)
      this.#open = new Batch((full) => this.#propose(full));
    const batch = this.#open;
    batch.ids.add(id);
    if (isForwarded && clock.monotonicMs() - this.#lastForwardedMs < QUEUED_RENEWAL_GAP_MS) batch.queuedId = id;

    await batch.applied;
    if (isForwarded) this.#lastForwardedMs = clock.monotonicMs();
  }

  async #propose(batch: Batch): Promise<void> {
    const { lessor } = this.#deps.state;
    await this.#inFlight;
    if (this.#open === batch) this.#open = undefined;

    const { ids, queuedId } = batch;
    if (queuedId !== undefined)
      for (const id of lessor.takeDueWith(queuedId, CHECKPOINT_BATCH_MAX - ids.size)) ids.add(id);
    // An entry is applied only up to its first unknown lease.
    const checkpoints = [...ids].filter((id) => lessor.has(id)).map((id) => ({ id, remainingTtl: 0 }));
    if (checkpoints.length === 0) return;

    try {
      const applied = Promise.resolve(this.#deps.proposals.proposeLocally({ leaseCheckpoint: { checkpoints } }));
      this.#inFlight = applied.catch(() => {});
      await applied;
    } catch (error) {
      // The next attempt to renew finds out that the lease is gone, or that another member leads.
      if (!(error instanceof EtcdError) || !["LeaseNotFound", "NotLeader"].includes(error.kind)) throw error;
      if (error.kind === "NotLeader" && lessor.isPrimary) throw error;
    }
  }
}
