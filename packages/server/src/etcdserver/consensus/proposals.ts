/**
 * Proposes this member's requests to raft, and returns the result of apply to each caller.
 *
 *     api -> ask() -> raft loop: handOver() -> ... committed ... -> apply loop: takeOwn(), resolve() -> caller
 *
 * Each request has a number, which is also the low part of its ID in the log. A request ends when its result arrives,
 * when it times out, or when the server stops.
 */
import { AlarmAction, AlarmType, EtcdError, type ResponseHeader, type TxnResponse } from "@etcd-ts/client/wire";
import type { Caller } from "../../auth/index.ts";
import { utf8Text } from "../../lib/bytes.ts";
import { type CallbackResult, orAborted } from "../../lib/wait.ts";
import { InternalRaftRequest, Request } from "../../pb/etcdserverpb.ts";
import type { ConfChange } from "../../pb/raftpb.ts";
import { putSize } from "../../pb/text.ts";
import { RaftError } from "../../raft/index.ts";
import type { Answer, RequestContext } from "../api-types.ts";
import type { AlarmStore } from "../apply/alarms.ts";
import type { Applied } from "../apply/apply-loop.ts";
import { requestKind } from "../apply/request-text.ts";
import { EntryEncoder } from "./entry-encoder.ts";
import {
  APPLY_LAG_MAX,
  OVERLOAD_LOG_MS,
  PRIORITY_APPLY_LAG_MAX,
  WAITING_PROPOSAL_BYTES_MAX,
  WAITING_PROPOSALS_MAX,
} from "../limits.ts";
import type { RaftLoop } from "./raft-loop.ts";
import { TRACE_THRESHOLD_MS, traceIfLong } from "../trace.ts";
import { type OwnRequest, PendingRequests } from "./waiters.ts";
import type { Access } from "../access.ts";
import type { Headers } from "../headers.ts";
import type { RequestIds } from "./request-ids.ts";
import type { Environment } from "../environment.ts";

/** Body of an InternalRaftRequest: exactly one of its fields. */
export type Body = Partial<Omit<InternalRaftRequest, "header" | "id">>;

/** Turns the result of apply into the caller's response. */
export type Finish<T> = (applied: Applied) => T | Promise<T>;

type WithHeader = { header: ResponseHeader | undefined };

const asApplied = (applied: Applied): Applied => applied;

/** A local request. Unset fields live on the prototype to save memory. */
class LocalRequest {
  readonly header: InternalRaftRequest["header"];

  static of(header: InternalRaftRequest["header"], body: Body): InternalRaftRequest {
    const request = new LocalRequest(header) as unknown as Record<string, unknown>;
    for (const key in body) request[key] = body[key as keyof Body];
    return request as unknown as InternalRaftRequest;
  }

  private constructor(header: InternalRaftRequest["header"]) {
    this.header = header;
  }
}
Object.assign(LocalRequest.prototype, InternalRaftRequest.create());

/** Keeps requests out of the log that NOSPACE refuses, or on whose result the releases of etcd disagree. */
interface Screen {
  readonly alarms: Pick<AlarmStore, "isAnyActive" | "get">;
  refusal(request: InternalRaftRequest): Error | undefined;
  linearizable(ctx: RequestContext): Promise<void>;
}

/** The method of {@link Access} that finds the caller. A closure would cost an allocation on the path without one too. */
type Identify = "caller" | "requireUser";

export interface ProposalsDeps extends Pick<Environment, "audit" | "clock" | "logger" | "observer"> {
  readonly access: Access;
  readonly headers: Headers;
  readonly ids: RequestIds;
  readonly memberId: bigint;
  readonly timeoutMs: number;
  readonly requestBytesMax: number;
  /** Returns the error for a request that raft received, but that was not applied in time. */
  timeoutError(startMs: number): Error;
  /** Returns whether lease revocations are accepted under more load than other requests. */
  prefersRevocations?(): boolean;
  isCatchingUp?(): boolean;
  readonly screen?: Screen;
}

/** Components that a proposal passes through. */
export interface ProposalPath {
  readonly raft: Pick<RaftLoop, "propose" | "dueIndex" | "waitingProposals" | "waitingProposalBytes">;
  readonly apply: { readonly appliedIndex: number };
}

const headerOf = (id: bigint, caller: Caller | undefined): InternalRaftRequest["header"] => ({
  id,
  username: caller?.username ?? "",
  authRevision: caller?.authRevision ?? 0,
});

const changesKeys = ({ put, deleteRange, txn, compaction }: Body): boolean =>
  (put ?? deleteRange ?? txn ?? compaction) !== undefined;

export class Proposals {
  readonly #deps: ProposalsDeps;
  readonly #path: () => ProposalPath;
  readonly #encoder = new EntryEncoder();
  readonly #pending: PendingRequests<Applied>;
  #stopError: (() => Error) | undefined;
  #writeRefusal: Error | undefined;
  #overloadLoggedAtMs = Number.NEGATIVE_INFINITY;

  constructor(deps: ProposalsDeps, path: () => ProposalPath) {
    this.#deps = deps;
    this.#path = path;
    this.#pending = new PendingRequests<Applied>({
      clock: deps.clock,
      timeoutMs: deps.timeoutMs,
      timedOut: (startMs, isHandedOver, request) => {
        this.#recordEnd({ startMs, request }, false);
        deps.observer?.proposalFailed?.();
        return isHandedOver ? deps.timeoutError(startMs) : new EtcdError("ContextDeadlineExceeded");
      },
    });
  }

  /** Number of requests waiting to be applied. */
  get size(): number {
    return this.#pending.size;
  }

  // ------------------------------------------------------------------------------------------------ for callers

  /** Proposes a request with the caller's rights. The response header has the revision right after its apply. */
  ask<T>(body: Body, ctx: RequestContext, finish: Finish<T> = this.responseOf as Finish<T>): Answer<T> {
    const { access, screen } = this.#deps;
    if (access.isEnabled || screen?.alarms.isAnyActive) return this.#askAs<T>(body, "caller", finish, ctx);
    return this.submit<T>(body, undefined, finish, ctx);
  }

  /** Like {@link ask}, for requests that any authenticated user may make. */
  askAsUser<T extends WithHeader>(body: Body, ctx: RequestContext): Answer<T> {
    const { access, screen } = this.#deps;
    if (access.isEnabled || screen?.alarms.isAnyActive)
      return this.#askAs<T>(body, "requireUser", this.responseOf as Finish<T>, ctx);
    return this.submit<T>(body, undefined, this.responseOf, ctx);
  }

  async #askAs<T>(body: Body, identify: Identify, finish: Finish<T>, ctx: RequestContext): Promise<T> {
    const { access } = this.#deps;
    let caller = await access[identify](ctx);
    if (this.#screen(body, caller)) {
      // This member may not have applied a new permission yet, or the end of an alarm.
      await this.#deps.screen?.linearizable(ctx);
      caller = await access[identify](ctx);
      const refusal = this.#screen(body, caller);
      if (refusal) throw refusal;
    }
    return this.submit<T>(body, caller, finish, ctx);
  }

  #screen(body: Body, caller: Caller | undefined): Error | undefined {
    const { screen } = this.#deps;
    if (!screen || !(body.txn || screen.alarms.isAnyActive)) return undefined;
    return screen.refusal(LocalRequest.of(headerOf(0n, caller), body));
  }

  /** Like {@link ask}, but returns the complete result of apply. */
  async propose(body: Body, ctx: RequestContext): Promise<Applied> {
    return this.submit(body, await this.#deps.access.caller(ctx), asApplied, ctx);
  }

  /** Proposes a request of the member itself, with the rights of `caller`. */
  proposeLocally(body: Body, caller?: Caller): CallbackResult<Applied> {
    return this.submit(body, caller, asApplied);
  }

  /**
   * Settles once the request has been applied here: with what `finish` returns, or with the error of the request.
   * @param ctx for the audit log; undefined for a request of the member itself
   * @throws EtcdError, synchronously, if the request is refused before it is proposed
   */
  submit<T>(body: Body, caller: Caller | undefined, finish: Finish<T>, ctx?: RequestContext): CallbackResult<T> {
    const { ids, observer, requestBytesMax } = this.#deps;
    const { raft } = this.#checkLoad(body);
    const number = ids.next();
    const request = LocalRequest.of(headerOf(ids.idOf(number), caller), body);
    const data = this.#encoder.encode(request);
    if (data.length > requestBytesMax) throw new EtcdError("RequestTooLarge");
    const applied = this.#pending.register(number, { data, request }, finish);
    observer?.proposed?.();
    this.#deps.audit?.proposed(number, ctx);
    // The member itself revokes only expired leases. A new leader extends them all, and may have confirmed a renewal.
    // That would also outdate a checkpoint.
    const isLeaderOnly = ctx === undefined && (body.leaseRevoke ?? body.leaseCheckpoint) !== undefined;
    raft.propose({ kind: "entry", requestNumber: number, data, isLeaderOnly });
    return applied;
  }

  /** Proposes a write to the v2 store, which holds members' attributes and the cluster version. */
  putV2(path: string, val: string): Promise<void> {
    return this.#putEncoded((id) => Request.encode({ id, method: "PUT", path, val }));
  }

  /** Proposes member attributes or the cluster version in the format of 3.6; 3.5 uses {@link putV2}. */
  putRecord(body: Pick<Body, "clusterVersionSet" | "clusterMemberAttrSet">): Promise<void> {
    return this.#putEncoded((id) => InternalRaftRequest.encode({ header: { id }, ...body }));
  }

  async #putEncoded(encode: (id: bigint) => Uint8Array): Promise<void> {
    // Not refused while apply lags behind: a member publishes its attributes while it still replays its log.
    if (this.#stopError) throw this.#stopError();
    const { ids } = this.#deps;
    const number = ids.next();
    const applied = this.#pending.register(number, undefined, asApplied);
    const data = encode(ids.idOf(number));
    this.#path().raft.propose({ kind: "entry", requestNumber: number, data });
    await applied;
  }

  /** Proposes a configuration change. An abort withdraws it only if {@link handOver} has not been called for it yet. */
  async change(change: Omit<ConfChange, "id">, ctx: RequestContext): Promise<Applied> {
    const { access, audit, ids } = this.#deps;
    // Unlike other entries, this one does not name its user.
    const caller = audit && (await access.caller(ctx));
    if (this.#stopError) throw this.#stopError();
    const number = ids.next();
    audit?.proposed(number, ctx, caller?.username);
    const applied = Promise.resolve(this.#pending.register(number, undefined, asApplied));
    this.#path().raft.propose({
      kind: "confChange",
      requestNumber: number,
      change: { ...change, id: ids.idOf(number) },
    });
    try {
      return await orAborted(applied, ctx.signal);
    } catch (error) {
      this.#pending.reject(number, error as Error);
      throw error;
    }
  }

  /** Refuses a write that exceeds the quota, after raising the alarm, unless the member may shrink again. */
  async refuseForSpace(): Promise<never> {
    const { isCatchingUp, memberId, screen } = this.#deps;
    // An entry for each refusal would let clients that retry fill the disk.
    const isRaised = screen?.alarms.get(AlarmType.NoSpace).some((alarm) => alarm.memberId === memberId);
    if (!isRaised && !isCatchingUp?.()) await this.raiseNoSpace();
    throw new EtcdError("NoSpace");
  }

  raiseNoSpace(): Promise<void> {
    return this.raiseAlarm({ memberId: this.#deps.memberId, alarm: AlarmType.NoSpace });
  }

  /** Raises an alarm. Ignores a failed proposal: the same condition will raise the alarm again. */
  async raiseAlarm(alarm: { readonly memberId: bigint; readonly alarm: number }): Promise<void> {
    try {
      await this.proposeLocally({ alarm: { ...alarm, action: AlarmAction.Activate } });
    } catch (error) {
      if (!(error instanceof EtcdError || error instanceof RaftError)) throw error;
    }
  }

  /** Sets the header of an applied request's response in place, which is safe because the response is not shared. */
  readonly responseOf = <T extends WithHeader>(applied: Applied): T => {
    const response = applied.response as T;
    response.header = this.headerOf(applied);
    return response;
  };

  headerOf({ revision }: Applied): ResponseHeader {
    return this.#deps.headers.at(revision);
  }

  #checkLoad(body: Body): ProposalPath {
    if (this.#stopError) throw this.#stopError();
    if (this.#writeRefusal && changesKeys(body)) throw this.#writeRefusal;
    const path = this.#path();
    const { raft, apply } = path;
    const isPreferred = body.leaseRevoke !== undefined && this.#deps.prefersRevocations?.();
    if (
      raft.dueIndex > apply.appliedIndex + (isPreferred ? PRIORITY_APPLY_LAG_MAX : APPLY_LAG_MAX) ||
      raft.waitingProposals > WAITING_PROPOSALS_MAX ||
      raft.waitingProposalBytes > WAITING_PROPOSAL_BYTES_MAX
    ) {
      this.#logOverload(path);
      throw new EtcdError("TooManyRequests");
    }
    return path;
  }

  #logOverload({ raft, apply }: ProposalPath): void {
    const nowMs = this.#deps.clock.monotonicMs();
    if (nowMs < this.#overloadLoggedAtMs + OVERLOAD_LOG_MS) return;
    this.#overloadLoggedAtMs = nowMs;
    this.#deps.logger.warn("refusing writes with too many requests", {
      "entries-to-apply": Math.max(0, raft.dueIndex - apply.appliedIndex),
      "waiting-proposals": raft.waitingProposals,
      "waiting-proposal-bytes": raft.waitingProposalBytes,
    });
  }

  // ------------------------------------------------------------------------------- for the raft and apply loops

  isAwaited(number: number): boolean {
    return this.#pending.has(number);
  }

  /** Called when raft gets the request. Returns false if no caller waits for it any more. */
  handOver(number: number): boolean {
    return this.#pending.handOver(number);
  }

  /** Returns the local request for the data of a committed entry, so that it need not be decoded. */
  takeOwn(data: Uint8Array): OwnRequest | undefined {
    return this.#pending.takeOwn(data);
  }

  /** Returns the request number of an ID in the log, if its caller still waits here. */
  numberOf(id: bigint): number | undefined {
    const number = this.#deps.ids.numberOf(id);
    return number !== undefined && this.isAwaited(number) ? number : undefined;
  }

  resolve(number: number, result: Applied): void {
    this.#recordEnd(this.#pending.waiting(number), true);
    if (result.error) {
      this.#pending.reject(number, result.error);
      return;
    }
    this.#trace(number, result);
    this.#pending.resolve(number, result);
  }

  reject(number: number, error: Error): void {
    this.#recordEnd(this.#pending.waiting(number), false);
    this.#pending.reject(number, error);
  }

  /** Refuses further requests that change keys. Leases still expire. */
  refuseWrites(error: Error): void {
    this.#writeRefusal = error;
  }

  stop(error: () => Error = () => new EtcdError("Stopped")): void {
    this.#stopError = error;
    this.#pending.rejectAll(error);
  }

  #recordEnd(ended: Omit<OwnRequest, "requestNumber"> | undefined, isApplied: boolean): void {
    const { clock, observer } = this.#deps;
    if (!ended?.request || !observer?.isTiming?.()) return;
    observer.requestEnded?.(requestKind(ended.request), isApplied, clock.monotonicMs() - ended.startMs);
  }

  /** Logs the steps of a slow put or transaction. */
  #trace(number: number, { appliedAtMs, revision, response }: Applied): void {
    const { clock, logger } = this.#deps;
    if (logger.isInfoEnabled === false) return;
    const waiting = this.#pending.waiting(number);
    if (!waiting?.request) return;
    const { startMs, request } = waiting;
    const { put, txn } = request;
    if (!put && !txn) return;
    const endMs = clock.monotonicMs();
    if (endMs - startMs <= TRACE_THRESHOLD_MS) return;
    const steps = [
      { text: "process raft request", endMs: appliedAtMs },
      { text: "write keys", endMs },
    ];
    const detail = put
      ? { key: utf8Text(put.key), req_size: putSize(put), response_revision: revision }
      : {
          read_only: false,
          number_of_response: (response as TxnResponse).responses.length,
          response_revision: revision,
        };
    traceIfLong(this.#deps, { operation: put ? "put" : "transaction", startMs, detail, steps });
  }
}
