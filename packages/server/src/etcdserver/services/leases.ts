// Requests of the Lease service. What only the leader can do is in primary-lessor.ts.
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
import { refusalForSpace } from "./room.ts";
import type { DiskRoom } from "../disk-room.ts";
import { failpoint } from "../../lib/failpoint.ts";
import type { Slices } from "../../lib/scheduling/slices.ts";
import type { Memory } from "../../mvcc/index.ts";
import type { Answer, RequestContext } from "../api-types.ts";
import { LEASE_OVERHEAD_BYTES } from "../apply/quota.ts";
import {
  CHECKED_KEYS_PER_SLICE,
  LISTED_LEASE_BYTES,
  LISTED_LEASES_PER_SLICE,
  WAITING_RENEWALS_MAX,
  FORWARDED_REQUESTS_MAX,
} from "../limits.ts";
import type { PrimaryLessor } from "./primary-lessor.ts";
import type { Access } from "../access.ts";
import type { Headers } from "../headers.ts";
import type { Proposals } from "../consensus/proposals.ts";
import type { Reads } from "./reads.ts";
import type { RequestIds } from "../consensus/request-ids.ts";
import type { StateMachine } from "../apply/state-machine.ts";

export interface LeasesDeps {
  readonly access: Access;
  readonly disk: DiskRoom;
  readonly headers: Headers;
  readonly ids: RequestIds;
  readonly proposals: Proposals;
  readonly reads: Reads;
  readonly state: Pick<StateMachine, "lessor" | "quota" | "store">;
  readonly primary: PrimaryLessor;
}

export class Leases {
  readonly #deps: LeasesDeps;

  constructor(deps: LeasesDeps) {
    this.#deps = deps;
  }

  grant(request: LeaseGrantRequest, ctx: RequestContext): Answer<LeaseGrantResponse> {
    const { ids, proposals } = this.#deps;
    const refusal = refusalForSpace(this.#deps, this.#deps.state.quota, LEASE_OVERHEAD_BYTES);
    if (refusal) return refusal;
    const leaseGrant = request.id === 0n ? { ttl: request.ttl, id: ids.leaseId() } : request;
    return proposals.askAsUser({ leaseGrant }, ctx);
  }

  revoke(request: LeaseRevokeRequest, ctx: RequestContext): Answer<LeaseRevokeResponse> {
    return this.#deps.proposals.askAsUser({ leaseRevoke: request }, ctx);
  }

  /** Number of renewals that streams may begin ahead of their answers. On a follower, each takes a connection. */
  get waitingRenewalsMax(): number {
    return this.#deps.primary.isLocal ? WAITING_RENEWALS_MAX : FORWARDED_REQUESTS_MAX;
  }

  /** Answers synchronously in the usual case: this member leads, and the lease is alive. */
  keepAlive(leaseId: bigint, ctx: RequestContext): LeaseKeepAliveResponse | Promise<LeaseKeepAliveResponse> {
    const { access, headers, primary, reads } = this.#deps;
    reads.noteActivity();
    // Created before the renewal, so that the header is not newer than the state of the lease.
    const header = headers.now();
    const ttl = access.isEnabled ? undefined : primary.renewNow(leaseId);
    return ttl === undefined ? this.#keepAlive(header, leaseId, ctx) : { header, id: leaseId, ttl };
  }

  async #keepAlive(header: ResponseHeader, leaseId: bigint, ctx: RequestContext): Promise<LeaseKeepAliveResponse> {
    const { access, primary } = this.#deps;
    if (access.isEnabled) {
      if (primary.isLocal) await primary.waitBeforeRenewal(leaseId);
      access.auth.store.checkLease(await access.requireUser(ctx), leaseId, "write");
    }
    return { header, id: leaseId, ttl: await primary.renew(leaseId, ctx) };
  }

  async timeToLive(request: LeaseTimeToLiveRequest, ctx: RequestContext): Promise<LeaseTimeToLiveResponse> {
    const { access, primary } = this.#deps;
    failpoint("beforeLookupWhenLeaseTimeToLive");
    const { store } = access.auth;
    if (!access.isEnabled) return primary.timeToLive(request, ctx);
    const caller = await access.requireUser(ctx);
    const { revision } = store;
    if (request.keys) store.checkLease(caller, request.id, "read");
    const response = await primary.timeToLive(request, ctx);
    if (!request.keys) return response;
    // The leader may know of keys that this member had not applied when it checked.
    for (let at = 0; at === 0 || at < response.keys.length; at += CHECKED_KEYS_PER_SLICE) {
      if (at > 0) await this.#deps.state.store.reads.nextTurn(ctx);
      if (store.revision !== revision) throw new EtcdError("AuthOldRevision");
      store.checkLeaseKeys(caller, response.keys.slice(at, at + CHECKED_KEYS_PER_SLICE));
    }
    return response;
  }

  async list(ctx: RequestContext): Promise<LeaseLeasesResponse> {
    const { access, headers } = this.#deps;
    const { lessor, store } = this.#deps.state;
    const caller = await access.requireUser(ctx);
    function* read(memory: Memory): Slices<LeaseStatus[]> {
      memory.takeMemory(lessor.size * LISTED_LEASE_BYTES);
      const leases: LeaseStatus[] = [];
      for (const id of yield* lessor.ids()) {
        access.auth.store.checkLease(caller, id, "read");
        if (leases.push({ id }) % LISTED_LEASES_PER_SLICE === 0) yield;
      }
      return leases;
    }
    const leases = await store.reads.runWithMemory(read, ctx, "the list of leases");
    return { header: headers.now(), leases };
  }
}
