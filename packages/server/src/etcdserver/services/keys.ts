// Writes of keys, and their compaction.
import {
  EtcdError,
  type CompactionRequest,
  type CompactionResponse,
  type DeleteRangeRequest,
  type DeleteRangeResponse,
  type PutRequest,
  type PutResponse,
  type TxnRequest,
  TxnResponse,
} from "@etcd-ts/client/wire";
import { refusalForSpace } from "./room.ts";
import type { DiskRoom } from "../disk-room.ts";
import { runSlices } from "../../lib/scheduling/slices.ts";
import { orAborted, yieldToEventLoop } from "../../lib/wait.ts";
import {
  countsKeys,
  encodeDeletion,
  hasManyPreviousPairs,
  isTxnReadOnly,
  isTxnSerializable,
  readsPastRevision,
} from "../../mvcc/index.ts";
import type { Answer, EncodedAnswer, RequestContext } from "../api-types.ts";
import type { Applied } from "../apply/apply-loop.ts";
import { costOfPut, costOfTxn } from "../apply/quota.ts";
import type { Finish, Proposals } from "../consensus/proposals.ts";
import { decodeAnswer, type Reads } from "./reads.ts";
import { type TraceStep, traceIfLong } from "../trace.ts";
import type { Access } from "../access.ts";
import type { Environment } from "../environment.ts";
import type { StateMachine } from "../apply/state-machine.ts";

export interface KeysDeps
  extends Pick<Environment, "clock" | "logger">,
    Pick<StateMachine, "backend" | "quota" | "store"> {
  readonly access: Access;
  readonly disk: DiskRoom;
  readonly proposals: Proposals;
  readonly reads: Reads;
}

export class Keys {
  readonly #deps: KeysDeps;

  constructor(deps: KeysDeps) {
    this.#deps = deps;
  }

  put(request: PutRequest, ctx: RequestContext): Answer<PutResponse> {
    const { proposals, quota, store } = this.#deps;
    if (request.prevKv && store.withheld)
      return orAborted(store.withheld, ctx.signal).then(() => this.put(request, ctx));
    const refusal = refusalForSpace(this.#deps, quota, costOfPut(request));
    if (refusal) return refusal;
    return proposals.ask({ put: request }, ctx);
  }

  /** @param encoded converts the response if it was encoded in advance, because it has many previous key-value pairs */
  deleteRange<T = never>(
    request: DeleteRangeRequest,
    ctx: RequestContext,
    encoded?: (answer: EncodedAnswer) => T,
  ): Answer<DeleteRangeResponse | T> {
    const { proposals, store } = this.#deps;
    if (store.withheld)
      return orAborted(store.withheld, ctx.signal).then(() => this.deleteRange(request, ctx, encoded));
    return proposals.ask<DeleteRangeResponse | T>({ deleteRange: request }, ctx, (applied) => {
      const response = proposals.responseOf<DeleteRangeResponse>(applied);
      if (!encoded || !hasManyPreviousPairs(response)) return response;
      return runSlices(encodeDeletion(response), yieldToEventLoop, ctx.signal).then((pieces) => encoded({ pieces }));
    });
  }

  /** @param encoded converts the response if it was encoded in advance (for large ranges); by default, decodes it */
  txn<T = never>(
    request: TxnRequest,
    ctx: RequestContext,
    encoded: (answer: EncodedAnswer) => TxnResponse | T = (answer) => decodeAnswer(TxnResponse, answer),
  ): Answer<TxnResponse | T> {
    // Check permissions first: an error from the limit on compared keys would reveal how many keys a range has.
    if (this.#deps.access.isEnabled && countsKeys(request)) {
      return this.#checkPermissions(request, ctx).then(() => this.#txn(request, ctx, encoded));
    }
    return this.#txn(request, ctx, encoded);
  }

  async #checkPermissions(request: TxnRequest, ctx: RequestContext): Promise<void> {
    const { access, reads } = this.#deps;
    if (!isTxnSerializable(request)) await reads.linearizable(ctx);
    access.auth.store.checkTxn(await access.caller(ctx), request);
  }

  #txn<T>(
    request: TxnRequest,
    ctx: RequestContext,
    encoded: (answer: EncodedAnswer) => TxnResponse | T,
  ): Answer<TxnResponse | T> {
    const { proposals, quota, reads, store } = this.#deps;
    if (store.withheld) return orAborted(store.withheld, ctx.signal).then(() => this.#txn(request, ctx, encoded));
    if (store.longWrite && countsKeys(request)) return store.longWrite.then(() => this.#txn(request, ctx, encoded));
    store.checkCompares(request);
    if (isTxnReadOnly(request)) return reads.txn(request, ctx, encoded);
    const refusal = refusalForSpace(this.#deps, quota, costOfTxn(request));
    if (refusal) return refusal;
    const finish = (applied: Applied): TxnResponse | Promise<TxnResponse | T> => {
      const response = proposals.responseOf<TxnResponse>(applied);
      return reads.finishTxn(response, ctx)?.then(encoded) ?? response;
    };
    if (readsPastRevision(request)) return this.#txnAtRevision(request, ctx, finish);
    return proposals.ask<TxnResponse | T>({ txn: request }, ctx, finish);
  }

  /**
   * Proposes a transaction that reads an older revision, unless that revision is compacted. Without this check, members
   * would get different data: this one refuses the whole transaction during apply, while members running etcd in Go
   * skip the read and apply the writes.
   */
  async #txnAtRevision<T>(request: TxnRequest, ctx: RequestContext, finish: Finish<T>): Promise<T> {
    const { proposals, store } = this.#deps;
    await this.#checkPermissions(request, ctx);
    while (store.longWrite) await store.longWrite;
    store.checkTxn(request);
    return proposals.ask<T>({ txn: request }, ctx, finish);
  }

  async compact(request: CompactionRequest, ctx: RequestContext): Promise<CompactionResponse> {
    const { access, backend, clock, proposals } = this.#deps;
    await access.requireAdmin(ctx);
    const startMs = clock.monotonicMs();
    const applied = await proposals.propose({ compaction: request }, ctx).catch(async (error: unknown) => {
      // As in etcd, a physical request that comes too late still waits for the compaction that has overtaken it.
      if (request.physical && error instanceof EtcdError && error.kind === "Compacted") {
        await orAborted(this.#deps.store.compacted, ctx.signal);
        await backend.flush();
      }
      throw error;
    });
    const steps: TraceStep[] = [
      { text: "process raft request", endMs: applied.appliedAtMs },
      { text: "check and update compact revision", endMs: clock.monotonicMs() },
    ];
    if (request.physical && applied.compacted) {
      await orAborted(applied.compacted, ctx.signal);
      await backend.flush();
      steps.push({ text: "physically apply compaction", endMs: clock.monotonicMs() });
    }
    const detail = { revision: request.revision, response_revision: applied.revision };
    traceIfLong(this.#deps, { operation: "compact", startMs, detail, steps });
    return { header: proposals.headerOf(applied) };
  }
}
