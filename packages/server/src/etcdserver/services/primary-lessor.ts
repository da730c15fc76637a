// Renews leases and revokes expired ones. Only the leader knows when leases expire, so followers forward requests.
import { EtcdError, type LeaseTimeToLiveRequest, type LeaseTimeToLiveResponse } from "@etcd-ts/client/wire";
import { EXPIRED_LEASE_SCAN_MS } from "../../lease/index.ts";
import { hex16, hexId } from "../../lib/bytes.ts";
import { orAborted } from "../../lib/wait.ts";
import type { RequestContext } from "../api-types.ts";
import { LEASE_REVOKES_IN_FLIGHT_MAX, LEASE_REVOKES_POLL_MS } from "../limits.ts";
import { CheckpointClearing } from "./checkpoint-clearing.ts";
import type { PendingRevocations } from "./pending-revocations.ts";
import type { Headers } from "../headers.ts";
import type { Leadership } from "../consensus/leadership.ts";
import type { Proposals } from "../consensus/proposals.ts";
import type { Transport } from "../transport.ts";
import type { Environment } from "../environment.ts";
import type { StateMachine } from "../apply/state-machine.ts";

export interface PrimaryLessorDeps {
  readonly headers: Headers;
  readonly leadership: Leadership;
  readonly proposals: Proposals;
  readonly transport: Transport;
  readonly env: Pick<Environment, "clock" | "logger" | "observer">;
  readonly state: Pick<StateMachine, "auth" | "lessor" | "store">;
  readonly revocations: PendingRevocations;
}

export class PrimaryLessor {
  readonly #deps: PrimaryLessorDeps;
  readonly #clearing: CheckpointClearing;

  constructor(deps: PrimaryLessorDeps) {
    this.#deps = deps;
    this.#clearing = new CheckpointClearing(deps);
  }

  get isLocal(): boolean {
    return this.#deps.leadership.isLocal;
  }

  renew(leaseId: bigint, ctx: RequestContext): Promise<number> {
    const { leadership, transport } = this.#deps;
    return leadership.ask(
      {
        kind: "renewal",
        isBrief: true,
        serve: () => this.renewAsLeader(leaseId, ctx),
        forward: (leaderId, signal) =>
          transport.renewLease(leaderId, leaseId, signal, () => ctx.signal?.aborted === true),
      },
      ctx,
    );
  }

  async timeToLive(request: LeaseTimeToLiveRequest, ctx: RequestContext): Promise<LeaseTimeToLiveResponse> {
    const { headers, leadership, transport } = this.#deps;
    const response = await leadership.ask(
      {
        kind: "timeToLive",
        isBrief: !request.keys,
        serve: () => this.timeToLiveAsLeader(request, ctx),
        forward: (leaderId, signal) => transport.leaseTimeToLive(leaderId, request, signal),
      },
      ctx,
    );
    return { ...response, header: headers.now() };
  }

  /** Returns whether the committed entries that are not applied yet cannot change whether the lease exists. */
  #isSettled(leaseId: bigint): boolean {
    const { lessor } = this.#deps.state;
    return lessor.isPrimary && lessor.has(leaseId) && !this.#deps.revocations.has(leaseId);
  }

  /** Waits for a pending grant or revocation, but for no other write: on a slow disk, the lease would expire. */
  async waitBeforeRenewal(leaseId: bigint): Promise<void> {
    if (!this.#isSettled(leaseId)) await this.#deps.leadership.waitApplied();
  }

  /** Like {@link renewAsLeader}, if no waiting is needed; otherwise returns undefined and does nothing. */
  renewNow(leaseId: bigint): number | undefined {
    const { leadership } = this.#deps;
    if (!leadership.isLocal || !leadership.hasTicked() || !this.#isSettled(leaseId)) return undefined;
    const outcome = this.#deps.state.lessor.renew(leaseId);
    if (outcome.kind !== "renewed") return undefined;
    this.#deps.env.observer?.leaseRenewed?.();
    return outcome.ttlSeconds;
  }

  /**
   * Returns the TTL, 0 for an unknown or expired lease, or undefined if another member leads.
   *
   * The answer for an expired lease waits for its revocation, which goes ahead of the others: only so many renewals may
   * wait at a time, so live leases would expire behind them.
   */
  async renewAsLeader(leaseId: bigint, ctx: RequestContext, { isForwarded = false } = {}): Promise<number | undefined> {
    const { leadership } = this.#deps;
    if (!leadership.isLocal) return undefined;
    if (!(await leadership.isConfirmed())) throw new EtcdError("NotPrimaryLessor");
    await this.waitBeforeRenewal(leaseId);
    for (;;) {
      const outcome = this.#deps.state.lessor.renew(leaseId);
      if (outcome.kind === "renewed") {
        this.#deps.env.observer?.leaseRenewed?.();
        return outcome.ttlSeconds;
      }
      if (outcome.kind === "unknown") return 0;
      if (outcome.kind === "notPrimary") return undefined;
      if (outcome.kind === "expired") {
        void this.#revokeExpired(leaseId);
        await orAborted(outcome.settled, ctx.signal);
      } else {
        await this.#clearing.clear(leaseId, { isForwarded });
      }
    }
  }

  /** Only the leader knows when a lease expires. */
  async timeToLiveAsLeader(request: LeaseTimeToLiveRequest, ctx: RequestContext): Promise<LeaseTimeToLiveResponse> {
    const { headers, leadership } = this.#deps;
    const { lessor, store } = this.#deps.state;
    await leadership.waitApplied();
    const keys = request.keys ? await store.keysOfLease(request.id, ctx) : [];
    while (store.longWrite) await store.longWrite;
    const lease = lessor.lookup(request.id);
    if (!lease) return { header: headers.now(), id: request.id, ttl: -1, grantedTtl: 0, keys: [] };
    if (!Number.isFinite(lease.remainingMs)) throw new EtcdError("LeaderChanged");
    return {
      header: headers.now(),
      id: request.id,
      ttl: Math.trunc(lease.remainingMs / 1000),
      grantedTtl: lease.grantedTtlSeconds,
      keys,
    };
  }

  /** As the leader, revokes expired leases and stores due checkpoints. Runs until `stop` is aborted. */
  async watchExpiry(stop: AbortSignal): Promise<void> {
    const { leadership, proposals } = this.#deps;
    const { clock, logger } = this.#deps.env;
    const { lessor } = this.#deps.state;
    let inFlight = 0;
    for await (const _tick of clock.every(EXPIRED_LEASE_SCAN_MS, stop)) {
      if (!lessor.isPrimary) continue;
      const expired = lessor.takeExpired();
      if (expired.length > 0 && !(await leadership.isConfirmed())) {
        logger.warn("Ignore the lease revoking request because current member isn't a leader", {
          "local-member-id": hexId(this.#deps.headers.now().memberId),
        });
        continue;
      }
      for (const id of expired) {
        while (inFlight >= LEASE_REVOKES_IN_FLIGHT_MAX && !stop.aborted) {
          await clock.sleep(LEASE_REVOKES_POLL_MS, stop).catch(() => {});
        }
        inFlight++;
        void this.#revokeExpired(id, stop).finally(() => inFlight--);
      }
      const checkpoints = lessor.takeCheckpoints();
      if (checkpoints.length > 0) {
        const leaseCheckpoint = {
          checkpoints: checkpoints.map(({ id, remainingTtlSeconds }) => ({ id, remainingTtl: remainingTtlSeconds })),
        };
        try {
          await proposals.proposeLocally({ leaseCheckpoint });
        } catch (error) {
          logger.warn("failed to checkpoint leases", { error });
        }
      }
    }
  }

  async #revokeExpired(id: bigint, stop?: AbortSignal): Promise<void> {
    if (!this.#deps.state.lessor.claimRevocation(id)) return;
    const { logger, observer } = this.#deps.env;
    observer?.leaseExpired?.();
    try {
      await this.#deps.proposals.proposeLocally({ leaseRevoke: { id } }, this.#deps.state.auth.root());
    } catch (error) {
      if (stop?.aborted || (error instanceof EtcdError && error.kind === "LeaseNotFound")) return;
      logger.warn("failed to revoke lease", { "lease-id": hex16(id), error });
    }
  }
}
