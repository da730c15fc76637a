// Leases: requests of clients, renewal by the leader, and revocation of expired leases.
import {
  EtcdError,
  type LeaseGrantRequest,
  type LeaseGrantResponse,
  type LeaseKeepAliveResponse,
  type LeaseLeasesResponse,
  type LeaseRevokeRequest,
  type LeaseRevokeResponse,
  type LeaseStatus,
  type LeaseTimeToLiveRequest,
  type LeaseTimeToLiveResponse,
  type ResponseHeader,
} from "@etcd-ts/client/wire";
import { hex16, hexId } from "../lib/bytes.ts";
import { failpoint } from "../lib/failpoint.ts";
import type { Slices } from "../lib/slices.ts";
import { orAborted } from "../lib/wait.ts";
import { EXPIRED_LEASE_SCAN_MS } from "../lease/index.ts";
import type { Memory } from "../mvcc/index.ts";
import type { Answer, RequestContext } from "./api-types.ts";
import { LEASE_OVERHEAD_BYTES } from "./apply/quota.ts";
import {
  CHECKED_KEYS_PER_SLICE,
  LEASE_REVOKES_IN_FLIGHT_MAX,
  LISTED_LEASE_BYTES,
  LISTED_LEASES_PER_SLICE,
  RENEWAL_WAIT_MS,
} from "./limits.ts";
import type { PendingRevocations } from "./pending-revocations.ts";
import type { DepsWith } from "./server-deps.ts";

export interface LeasesDeps
  extends DepsWith<"access" | "headers" | "ids" | "leadership" | "proposals" | "quota" | "reads" | "transport"> {
  readonly revocations: PendingRevocations;
}

export class Leases {
  readonly #deps: LeasesDeps;

  constructor(deps: LeasesDeps) {
    this.#deps = deps;
  }

  grant(request: LeaseGrantRequest, ctx: RequestContext): Answer<LeaseGrantResponse> {
    const { ids, proposals, quota } = this.#deps;
    if (!quota.allows(LEASE_OVERHEAD_BYTES)) return proposals.refuseForSpace();
    const leaseGrant = request.id === 0n ? { ttl: request.ttl, id: ids.leaseId() } : request;
    return proposals.askAsUser({ leaseGrant }, ctx);
  }

  revoke(request: LeaseRevokeRequest, ctx: RequestContext): Answer<LeaseRevokeResponse> {
    return this.#deps.proposals.askAsUser({ leaseRevoke: request }, ctx);
  }

  /** Answers synchronously in the usual case: this member leads, has applied everything, and the lease is alive. */
  keepAlive(leaseId: bigint, ctx: RequestContext): LeaseKeepAliveResponse | Promise<LeaseKeepAliveResponse> {
    const { access, headers, reads } = this.#deps;
    reads.noteActivity();
    // Created before the renewal, so that the header is not newer than the state of the lease.
    const header = headers.now();
    const ttl = access.isEnabled ? undefined : this.#renewNow(leaseId);
    return ttl === undefined ? this.#keepAlive(header, leaseId, ctx) : { header, id: leaseId, ttl };
  }

  async #keepAlive(header: ResponseHeader, leaseId: bigint, ctx: RequestContext): Promise<LeaseKeepAliveResponse> {
    const { access, leadership, transport } = this.#deps;
    if (access.isEnabled) {
      if (leadership.isLocal) await this.#waitBeforeRenewal(leaseId);
      access.auth.store.checkLeaseWrite(await access.requireUser(ctx), leaseId);
    }
    const ttl = await leadership.ask(
      {
        kind: "renewal",
        serve: () => this.renewAsLeader(leaseId, ctx),
        forward: (leaderId, signal) => transport.renewLease(leaderId, leaseId, signal),
      },
      ctx,
    );
    return { header, id: leaseId, ttl };
  }

  /** Waits for a pending grant or revocation. Waits only briefly for other writes, or the lease could expire. */
  async #waitBeforeRenewal(leaseId: bigint): Promise<void> {
    const { leadership, lessor, revocations, store } = this.#deps;
    if (lessor.isPrimary && lessor.has(leaseId)) {
      const hasWaited =
        !store.longWrite &&
        (await leadership.waitApplied(RENEWAL_WAIT_MS).then(
          () => true,
          () => false,
        ));
      if (hasWaited || !revocations.has(leaseId)) return;
    }
    await leadership.waitApplied();
  }

  /** Like {@link renewAsLeader}, if no waiting is needed; otherwise returns undefined and does nothing. */
  #renewNow(leaseId: bigint): number | undefined {
    const { leadership, lessor, observer } = this.#deps;
    if (!leadership.isLocal || !leadership.hasTicked() || !leadership.hasAppliedAll()) return undefined;
    const outcome = lessor.renew(leaseId);
    if (outcome.kind !== "renewed") return undefined;
    observer?.leaseRenewed?.();
    return outcome.ttlSeconds;
  }

  /** Returns the TTL, 0 for an unknown or expired lease, or undefined if another member leads. */
  async renewAsLeader(leaseId: bigint, ctx: RequestContext): Promise<number | undefined> {
    const { leadership, lessor, observer, proposals } = this.#deps;
    if (!leadership.isLocal) return undefined;
    if (!(await leadership.isConfirmed())) throw new EtcdError("NotPrimaryLessor");
    await this.#waitBeforeRenewal(leaseId);
    for (;;) {
      const outcome = lessor.renew(leaseId);
      if (outcome.kind === "renewed") {
        observer?.leaseRenewed?.();
        return outcome.ttlSeconds;
      }
      if (outcome.kind === "unknown") return 0;
      if (outcome.kind === "notPrimary") return undefined;
      if (outcome.kind === "expired") {
        await orAborted(outcome.settled, ctx.signal);
      } else {
        await proposals.proposeLocally({ leaseCheckpoint: { checkpoints: [{ id: leaseId, remainingTtl: 0 }] } });
      }
    }
  }

  async timeToLive(request: LeaseTimeToLiveRequest, ctx: RequestContext): Promise<LeaseTimeToLiveResponse> {
    const { access, leadership, transport } = this.#deps;
    failpoint("beforeLookupWhenLeaseTimeToLive");
    const ask = (): Promise<LeaseTimeToLiveResponse> =>
      leadership.ask(
        {
          kind: "timeToLive",
          serve: () => this.timeToLiveAsLeader(request, ctx),
          forward: (leaderId, signal) => transport.leaseTimeToLive(leaderId, request, signal),
        },
        ctx,
      );
    const { store } = access.auth;
    if (!access.isEnabled) return ask();
    const caller = await access.requireUser(ctx);
    const { revision } = store;
    if (request.keys) store.checkLeaseRead(caller, request.id);
    const response = await ask();
    if (!request.keys) return response;
    // The leader may know of keys that this member had not applied when it checked.
    for (let at = 0; at === 0 || at < response.keys.length; at += CHECKED_KEYS_PER_SLICE) {
      if (at > 0) await this.#deps.store.reads.nextTurn(ctx);
      if (store.revision !== revision) throw new EtcdError("AuthOldRevision");
      store.checkLeaseKeys(caller, response.keys.slice(at, at + CHECKED_KEYS_PER_SLICE));
    }
    return response;
  }

  /** Only the leader knows when a lease expires. */
  async timeToLiveAsLeader(request: LeaseTimeToLiveRequest, ctx: RequestContext): Promise<LeaseTimeToLiveResponse> {
    const { headers, leadership, lessor, store } = this.#deps;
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

  async list(ctx: RequestContext): Promise<LeaseLeasesResponse> {
    const { access, headers, lessor, store } = this.#deps;
    const caller = await access.requireUser(ctx);
    function* read(memory: Memory): Slices<LeaseStatus[]> {
      memory.takeMemory(lessor.size * LISTED_LEASE_BYTES);
      const leases: LeaseStatus[] = [];
      for (const id of yield* lessor.ids()) {
        access.auth.store.checkLeaseRead(caller, id);
        if (leases.push({ id }) % LISTED_LEASES_PER_SLICE === 0) yield;
      }
      return leases;
    }
    const leases = await store.reads.runWithMemory(read, ctx, "the list of leases");
    return { header: headers.now(), leases };
  }

  /** As the leader, revokes expired leases and stores due checkpoints. Runs until `stop` is aborted. */
  async watchExpiry(stop: AbortSignal): Promise<void> {
    const { clock, leadership, lessor, logger, proposals } = this.#deps;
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
        while (inFlight >= LEASE_REVOKES_IN_FLIGHT_MAX && !stop.aborted) await clock.sleep(10, stop).catch(() => {});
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

  async #revokeExpired(id: bigint, stop: AbortSignal): Promise<void> {
    const { access, logger, observer, proposals } = this.#deps;
    observer?.leaseExpired?.();
    try {
      await proposals.proposeLocally({ leaseRevoke: { id } }, access.auth.root());
    } catch (error) {
      if (stop.aborted || (error instanceof EtcdError && error.kind === "LeaseNotFound")) return;
      logger.warn("failed to revoke lease", { "lease-id": hex16(id), error });
    }
  }
}
