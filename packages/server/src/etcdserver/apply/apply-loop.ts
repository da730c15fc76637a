/**
 * Applies committed entries in order, one chunk at a time. A large write takes several slices (mvcc/long-write.ts).
 *
 * A group of entries is applied in one `backend.write`, which ends by writing the consistent index and is never split
 * across batches. So after a crash, the backend contains the effects of exactly the entries up to its consistent
 * index. Watchers are notified and callers answered after the group.
 *
 * Invariant: appliedIndex >= consistentIndex, except while a restart replays entries that the backend already contains.
 * Such a replay applies only the membership changes and the remaining TTLs of leases, and only in memory.
 */
import { AlarmType, EtcdError, type LeaseGrantResponse } from "@etcd-ts/client/wire";
import { assert } from "../../lib/assert.ts";
import { failpoint } from "../../lib/failpoint.ts";
import { goDuration, humanBytes } from "../../lib/go-format.ts";
import { SECTION_MS, sectionEnded } from "../../lib/scheduling/loop-watch.ts";
import { yieldToEventLoop } from "../../lib/wait.ts";
import { wasEverMember } from "../../membership/index.ts";
import { InternalRaftRequest, type Request } from "../../pb/etcdserverpb.ts";
import { ConfChange, ConfChangeType, type ConfState, type Entry, EntryType, type Snapshot } from "../../pb/raftpb.ts";
import type { RawNode } from "../../raft/index.ts";
import { type BackendTxn, writeConsistentIndex } from "../../storage/index.ts";
import {
  APPLY_CHUNK_ENTRIES,
  APPLY_CHUNK_MS,
  APPLY_GROUP_ENTRIES,
  APPLY_OVERRUN_CPU_MS,
  APPLY_OVERRUN_LAG,
} from "../limits.ts";
import type { Proposals } from "../consensus/proposals.ts";
import { warnSlowRequest } from "../trace.ts";
import type { Transport } from "../transport.ts";
import { disputedRefusal, withoutRanges } from "./admission.ts";
import { type ApplyDeps, type ApplyResult, applyMembership, applyRequest } from "./applier.ts";
import type { CatchUp } from "./catch-up.ts";
import { applyConfChange } from "./conf-change.ts";
import type { MemberDisk } from "../consensus/member-disk.ts";
import type { Disputes } from "./disputes.ts";
import { applyErrorText } from "./error-text.ts";
import type { PeerReleases } from "./peer-releases.ts";
import { raftRequestText, requestKind } from "./request-text.ts";
import { applyV2Request, asV2Request } from "./v2-request.ts";
import type { Environment, ServerObserver } from "../environment.ts";
import type { ApplyStart, StateMachine } from "./state-machine.ts";

/** Applied request, with the store's revision right after it. */
export interface Applied extends ApplyResult {
  readonly revision: number;
  /** Monotonic time at which apply started; 0 for configuration changes, v2 requests and delayed answers. */
  readonly appliedAtMs: number;
}

interface ApplyListener {
  /** The first entry of a new leader was applied, and thus everything from earlier terms. */
  firstCommitInTerm(term: number): void;
  /** Called after each batch of committed entries from raft has been applied completely; `bytes` is its size. */
  appliedTo(index: number, confState: ConfState, bytes: number): void;
  /** This member was removed from the cluster. */
  removed(): void;
  failed(error: unknown): void;
}

export interface ApplyLoopDeps {
  readonly env: Environment;
  readonly state: StateMachine;
  readonly start: ApplyStart;
  readonly transport: Pick<Transport, "addPeer" | "removePeer" | "updatePeer">;
  readonly disk: Pick<MemberDisk, "sync">;
  readonly node: Pick<RawNode, "applyConfChange">;
  readonly proposals: Pick<Proposals, "takeOwn" | "numberOf" | "resolve" | "raiseNoSpace">;
  readonly catchUp: CatchUp;
  readonly disputes: Pick<Disputes, "settle">;
  readonly releases: Pick<PeerReleases, "changed">;
  readonly listener: ApplyListener;
  /** Returns the index up to which entries are ready to be applied. */
  dueIndex(): number;
  installSnapshot(snapshot: Snapshot): Promise<void>;
}

interface StartedRequest {
  readonly request: InternalRaftRequest;
  readonly entry: Entry;
  readonly requestNumber: number | undefined;
  readonly startMs: number;
}

function reportSlice({ request, entry }: StartedRequest, tookMs: number): void {
  sectionEnded(tookMs, () => `apply of a ${requestKind(request)} of ${entry.data?.length} bytes`);
}

type Work =
  | { readonly kind: "entries"; readonly entries: readonly Entry[]; at: number; readonly done: () => void }
  | { readonly kind: "snapshot"; readonly snapshot: Snapshot };

export class ApplyLoop {
  readonly #deps: ApplyLoopDeps;
  readonly #applyDeps: ApplyDeps;
  #queue: Work[] = [];
  #isRunning = false;
  #isStopped = false;
  /** An entry has exceeded the quota, which is checked again once the member has caught up. */
  #isCheckingQuota = false;
  #appliedIndex: number;
  #consistentIndex: number;
  #confState: ConfState;
  /** The member tables of the backend match the log. */
  #areMembersStored = false;
  /** Results of the current group; delivered once it is in the backend's batch. */
  #results: { readonly requestNumber: number; readonly result: Applied }[] = [];
  /** Milliseconds used in this turn of the event loop. Runs shorter than 1 ms are not counted. */
  #spentMs = 0;
  /** CPU time at which this turn began to apply more than a chunk. */
  #overrunSince: NodeJS.CpuUsage | undefined;
  /** Start time of the next request: the end of the previous one, or the start of the group. */
  #lapMs = 0;
  /** Actions to run after the group, because they affect other modules. */
  #after: (() => void)[] = [];
  /** Runs the next slice of the first queued entry, if that is partly applied. */
  #resume: (() => void) | undefined;
  /** What the first queued entry waits for, if it is disputed. */
  #unsettled: Promise<void> | undefined;

  constructor(deps: ApplyLoopDeps) {
    this.#deps = deps;
    this.#applyDeps = { ...deps.state, auth: deps.state.auth.store, logger: deps.env.logger };
    this.#appliedIndex = deps.start.snapshotIndex;
    this.#consistentIndex = deps.start.consistentIndex;
    this.#confState = deps.start.confState;
  }

  get appliedIndex(): number {
    return this.#appliedIndex;
  }

  get confState(): ConfState {
    return this.#confState;
  }

  /** Calls `done` when all entries are applied: synchronously, or in a later turn if there are many. */
  apply(entries: readonly Entry[], done: () => void): void {
    this.#queue.push({ kind: "entries", entries, at: 0, done });
    if (!this.#isRunning) this.#run();
  }

  /** Replaces the whole state with a received snapshot, after all earlier entries. The snapshot's file is durable. */
  install(snapshot: Snapshot): void {
    this.#queue.push({ kind: "snapshot", snapshot });
    if (!this.#isRunning) this.#run();
  }

  /** Finishes a partly applied entry, because the backend cannot commit earlier entries of the batch without it. */
  stop(): void {
    const [work] = this.#queue;
    this.#isStopped = true;
    this.#queue = [];
    try {
      while (this.#resume && work?.kind === "entries") this.#applyGroup(work.entries, work.at, work.at + 1);
    } catch (error) {
      this.#abandonLongWrite(error);
    }
  }

  #abandonLongWrite(error: unknown): void {
    this.#resume = undefined;
    if (this.#deps.state.store.longWrite) this.#deps.state.backend.refuseCommits(error);
  }

  /** Resets the state after a snapshot was installed. Its database may be ahead of the snapshot's index. */
  restored(at: { index: number; confState: ConfState; consistentIndex: number }): void {
    this.#appliedIndex = at.index;
    this.#confState = at.confState;
    this.#consistentIndex = at.consistentIndex;
    this.#areMembersStored = false;
  }

  /** Applies the first chunk immediately and the rest in later turns of the event loop. */
  #run(): void {
    const { clock } = this.#deps.env;
    const startMs = clock.monotonicMs();
    // Set before the chunk, because a `done` callback can queue more work.
    this.#isRunning = true;
    try {
      const pause = this.#applySome(startMs + APPLY_CHUNK_MS - this.#spentMs);
      this.#spend(clock.monotonicMs() - startMs);
      this.#isRunning = pause !== undefined;
      pause?.then(
        () => this.#run(),
        (error) => this.#deps.listener.failed(error),
      );
    } catch (error) {
      this.#isStopped = true;
      this.#abandonLongWrite(error);
      this.#deps.listener.failed(error);
    }
  }

  #spend(ms: number): void {
    if (ms < 1) return;
    if (this.#spentMs === 0) {
      setImmediate(() => {
        this.#spentMs = 0;
      });
    }
    this.#spentMs += ms;
  }

  #mayOverrun(): boolean {
    if (this.#deps.dueIndex() - this.#appliedIndex <= APPLY_OVERRUN_LAG) return false;
    if (!this.#overrunSince) {
      this.#overrunSince = process.cpuUsage();
      setImmediate(() => {
        this.#overrunSince = undefined;
      });
    }
    const { user, system } = process.cpuUsage(this.#overrunSince);
    return (user + system) / 1000 < APPLY_OVERRUN_CPU_MS;
  }

  /** Applies one chunk. Returns a promise to await before the next one, or undefined if nothing is left. */
  #applySome(untilMs: number): Promise<void> | undefined {
    const deps = this.#deps;
    let budget = APPLY_CHUNK_ENTRIES;
    while (!this.#isStopped) {
      const work = this.#queue[0];
      if (!work) return undefined;
      const isResumed = this.#resume !== undefined;
      const pressure = isResumed
        ? undefined
        : (deps.state.store.longWrite?.then(yieldToEventLoop) ?? deps.state.backend.pressure());
      if (pressure) return pressure;
      if (work.kind === "snapshot") {
        this.#queue.shift();
        return deps.installSnapshot(work.snapshot);
      }
      if (!isResumed && deps.catchUp.mustWait) return deps.state.store.finishCompactions();
      if (budget <= 0 || deps.env.clock.monotonicMs() > untilMs) {
        if (isResumed || !this.#mayOverrun()) return yieldToEventLoop();
        budget = APPLY_GROUP_ENTRIES;
      }
      const end = Math.min(work.entries.length, work.at + (isResumed ? 1 : Math.min(APPLY_GROUP_ENTRIES, budget)));
      const next = this.#applyGroup(work.entries, work.at, end);
      budget -= next - work.at;
      work.at = next;
      if (next === work.entries.length) {
        this.#queue.shift();
        const bytes = work.entries.reduce((sum, { data }) => sum + (data?.length ?? 0), 0);
        deps.listener.appliedTo(this.#appliedIndex, this.#confState, bytes);
        work.done();
      }
      const unsettled = this.#unsettled;
      this.#unsettled = undefined;
      if (unsettled) return unsettled;
      // Give the waiting reads a turn between two long writes.
      if (isResumed && !this.#resume) return yieldToEventLoop();
    }
    return undefined;
  }

  /** Applies entries until `to`, or until APPLY_CHUNK_MS have passed. Returns the position of the next entry. */
  #applyGroup(entries: readonly Entry[], from: number, to: number): number {
    if (from === to) return to;
    const { backend, store } = this.#deps.state;
    const endMs = this.#deps.env.clock.monotonicMs() + APPLY_CHUNK_MS;
    this.#lapMs = endMs - APPLY_CHUNK_MS;
    let i = from;
    backend.write((tx) => {
      let last: Entry | undefined;
      for (; i < to && this.#lapMs <= endMs && (i === from || !this.#deps.catchUp.mustWait); i++) {
        const entry = entries[i] as Entry; // from <= i < to <= length
        assert(
          entry.index === this.#appliedIndex + 1,
          () => `entry ${entry.index} does not follow the applied index ${this.#appliedIndex}`,
        );
        const isReplayed = entry.index <= this.#consistentIndex;
        if (!isReplayed && !this.#areMembersStored) {
          this.#deps.state.cluster.store(tx);
          this.#areMembersStored = true;
        }
        if (this.#resume) this.#resume();
        else this.#applyEntry(isReplayed ? undefined : tx, entry);
        if (this.#resume || this.#unsettled) break;
        this.#appliedIndex = entry.index;
        if (!isReplayed) last = entry;
      }
      if (last) {
        writeConsistentIndex(tx, last);
        this.#consistentIndex = last.index;
      }
    });
    store.endWrite();
    if (this.#after.length > 0) for (const fn of this.#after.splice(0)) fn();
    if (this.#results.length > 0) {
      for (const { requestNumber, result } of this.#results.splice(0))
        this.#deps.proposals.resolve(requestNumber, result);
    }
    return i;
  }

  /** `tx` is undefined for an entry that the backend already contains. */
  #applyEntry(tx: BackendTxn | undefined, entry: Entry): void {
    switch (entry.type) {
      case EntryType.EntryNormal:
        failpoint("beforeApplyOneEntryNormal");
        this.#applyNormal(tx, entry);
        return;
      case EntryType.EntryConfChange:
        failpoint("beforeApplyOneConfChange");
        this.#applyConfChange(tx, entry);
        return;
      default:
        // etcd never proposes ConfChangeV2, and 3.5 panics on it.
        throw new Error(`entry ${entry.index} has the unknown type ${entry.type}`);
    }
  }

  #applyNormal(tx: BackendTxn | undefined, entry: Entry): void {
    const { data } = entry;
    if (!data || data.length === 0) {
      this.#deps.state.lessor.remainders.beginTerm(entry.term);
      this.#after.push(() => this.#deps.listener.firstCommitInTerm(entry.term));
      return;
    }
    const own = this.#deps.proposals.takeOwn(data);
    if (own?.request) {
      this.#applyV3(tx, own.request, entry, own.requestNumber);
      return;
    }
    const v2 = asV2Request(data);
    if (v2) {
      this.#applyV2(tx, v2);
      this.#answer(own?.requestNumber ?? this.#deps.proposals.numberOf(v2.id), { response: {} });
      return;
    }
    if (!tx && !mayConcernMembership(data) && !concernsRemainders(data)) return;
    const request = InternalRaftRequest.decode(data);
    if (request.v2) {
      this.#applyV2(tx, request.v2);
      this.#answer(this.#deps.proposals.numberOf(request.v2.id), { response: {} });
      return;
    }
    const id = request.id !== 0n ? request.id : (request.header?.id ?? 0n);
    this.#applyV3(tx, request, entry, this.#deps.proposals.numberOf(id));
  }

  #applyV2(tx: BackendTxn | undefined, request: Request): void {
    const change = applyV2Request(this.#deps.state.cluster, tx, request);
    if (tx && change?.kind === "attributes") this.#deps.state.alarms.startedSinceChange.add(change.memberId);
  }

  #applyV3(
    tx: BackendTxn | undefined,
    request: InternalRaftRequest,
    entry: Entry,
    requestNumber: number | undefined,
  ): void {
    const deps = this.#applyDeps;
    const { lessor } = this.#deps.state;
    if (request.leaseCheckpoint)
      for (const checkpoint of request.leaseCheckpoint.checkpoints) lessor.noteCheckpoint(checkpoint, entry.term);
    if (!tx) {
      // The remainder belongs to an earlier lease with this ID.
      if (request.leaseGrant) lessor.remainders.delete(request.leaseGrant.id);
      applyMembership(deps, undefined, request);
      return;
    }
    this.#deps.catchUp.applying(entry.data?.length ?? 0, request.compaction !== undefined);
    this.#deps.env.audit?.applying(request);
    const { index } = entry;
    const result = applyRequest(deps, tx, request, { index, isAwaited: requestNumber !== undefined });
    const isDisputed = result.error && !result.response && !result.resume && disputedRefusal(deps, request);
    const verdict = isDisputed ? this.#deps.disputes.settle(index, request) : false;
    if (verdict instanceof Promise) {
      this.#unsettled = verdict;
    } else if (verdict) {
      // The caller may not see the response, nor be told of a refusal. Its timeout says that the outcome is unknown.
      const run = request.txn ? { ...request, txn: withoutRanges(request.txn) } : request;
      const admitted = applyRequest(deps, tx, run, { index, isAwaited: false, isAdmitted: true });
      this.#afterSlice({ request: run, entry, requestNumber: undefined, startMs: this.#lapMs }, admitted);
    } else {
      if (request.clusterMemberAttrSet) deps.alarms.startedSinceChange.add(request.clusterMemberAttrSet.memberId);
      this.#afterSlice({ request, entry, requestNumber, startMs: this.#lapMs }, result);
    }
  }

  /** A separate method, so that single-slice entries do not allocate the closure's context. */
  #nextSlice(started: StartedRequest, resume: () => ApplyResult): () => void {
    return () => this.#afterSlice(started, resume());
  }

  #afterSlice(started: StartedRequest, result: ApplyResult): void {
    const deps = this.#deps;
    const { request, requestNumber, startMs } = started;
    const now = deps.env.clock.monotonicMs();
    const sliceMs = now - this.#lapMs;
    this.#lapMs = now;
    if (sliceMs >= SECTION_MS) reportSlice(started, sliceMs);
    this.#resume = result.resume && this.#nextSlice(started, result.resume);
    if (this.#resume) return;
    deps.env.audit?.applied(started.entry, request, result, requestNumber);
    const tookMs = now - startMs;
    if (deps.env.observer) observeApplied(deps.env.observer, request, result, tookMs);
    if (tookMs > deps.env.config.warningApplyDurationMs) this.#warnSlow(request, result, tookMs);
    const { error } = result;
    if (error) {
      if (!(error instanceof EtcdError && error.kind === "Compacted")) this.#warnFailed(request, error, tookMs);
      if (error instanceof EtcdError && error.kind === "NoSpace" && !deps.state.alarms.has(AlarmType.NoSpace)) {
        this.#overQuota(requestNumber, result, error, started.entry.data?.length ?? 1);
        return;
      }
    }
    // At startup, the downgrade state is read from the backend before the log is replayed, so it must be on disk.
    if (request.downgradeInfoSet) this.#answerLater(requestNumber, result, () => deps.state.backend.flush());
    else this.#answer(requestNumber, result, startMs);
  }

  #answer(requestNumber: number | undefined, result: ApplyResult, appliedAtMs = 0): void {
    if (requestNumber === undefined) return;
    this.#results.push({
      requestNumber,
      result: {
        response: result.response,
        error: result.error,
        compacted: result.compacted,
        revision: this.#deps.state.store.currentRevision,
        appliedAtMs,
      },
    });
  }

  /** Answers the caller once the alarm is raised, so that its next write is refused. */
  #overQuota(requestNumber: number | undefined, result: ApplyResult, error: Error, costBytes: number): void {
    const { catchUp, env, proposals, state } = this.#deps;
    const raise = (): Promise<void> => {
      env.logger.warn("message exceeded backend quota; raising alarm", {
        "quota-size-bytes": state.quota.limitBytes,
        "quota-size": humanBytes(state.quota.limitBytes),
        error: applyErrorText(error),
      });
      return proposals.raiseNoSpace();
    };
    if (requestNumber !== undefined && !catchUp.running) {
      this.#answerLater(requestNumber, result, raise);
      return;
    }
    // The entry may be old, and the others may have made room since. The write itself has succeeded.
    this.#answer(requestNumber, { ...result, error: undefined });
    if (this.#isCheckingQuota) return;
    this.#isCheckingQuota = true;
    void catchUp
      .begin()
      .then(() => {
        this.#isCheckingQuota = false;
        const isFull = !state.quota.allows(costBytes) && !state.alarms.has(AlarmType.NoSpace);
        return isFull && !this.#isStopped ? raise() : undefined;
      })
      .catch(this.#deps.listener.failed);
  }

  /** Runs `work` after the group, and then answers the caller. */
  #answerLater(requestNumber: number | undefined, result: ApplyResult, work: () => Promise<void>): void {
    const { listener, proposals } = this.#deps;
    const applied = { ...result, revision: this.#deps.state.store.currentRevision, appliedAtMs: 0 };
    const answer = () => requestNumber !== undefined && proposals.resolve(requestNumber, applied);
    this.#after.push(() => void work().then(answer, listener.failed));
  }

  #warnSlow(request: InternalRaftRequest, { error }: ApplyResult, tookMs: number): void {
    const fields = { prefix: "", request: raftRequestText(request), response: "" };
    warnSlowRequest(this.#deps.env, tookMs, error ? { ...fields, error: applyErrorText(error) } : fields);
  }

  #warnFailed(request: InternalRaftRequest, error: Error, tookMs: number): void {
    this.#deps.env.logger.warn("failed to apply request", {
      took: goDuration(tookMs),
      request: raftRequestText(request),
      response: "",
      error: applyErrorText(error),
    });
  }

  /** Returns a learner limit that reproduces a replayed entry's outcome, even if `--max-learners` has changed. */
  #learnersMaxForReplay(id: bigint): number {
    const { backend } = this.#deps.state;
    return wasEverMember(backend, id) ? Number.POSITIVE_INFINITY : Math.min(this.#deps.env.config.maxLearners, 1);
  }

  #applyConfChange(tx: BackendTxn | undefined, entry: Entry): void {
    const deps = this.#deps;
    const { logger } = deps.env;
    const { cluster } = deps.state;
    const change = ConfChange.decode(entry.data ?? new Uint8Array(0));
    const learnersMax = tx ? deps.env.config.maxLearners : this.#learnersMaxForReplay(change.nodeId);
    const { confState, error } = applyConfChange({ ...deps, cluster }, tx, change, learnersMax);
    this.#confState = confState;
    if (tx) this.#after.push(() => deps.releases.changed());
    if (tx) deps.env.audit?.appliedChange(entry, change, error);
    if (error) logger.error("Validation on configuration change failed", { shouldApplyV3: tx !== undefined, error });
    else if (change.type === ConfChangeType.ConfChangeRemoveNode && change.nodeId === cluster.localId)
      this.#after.push(() => deps.listener.removed());
    const requestNumber = deps.proposals.numberOf(change.id);
    const result = error ? { error } : { response: cluster.members() };
    // After a crash, committing the removal again could need the vote of the removed member.
    if (!error && change.type === ConfChangeType.ConfChangeRemoveNode)
      this.#answerLater(requestNumber, result, () => deps.disk.sync());
    else this.#answer(requestNumber, result);
  }
}

function observeApplied(
  observer: ServerObserver,
  request: InternalRaftRequest,
  { error, response }: ApplyResult,
  durationMs: number,
): void {
  const isOk = error === undefined || (error instanceof EtcdError && error.kind === "Compacted");
  observer.requestApplied?.(requestKind(request), isOk, durationMs);
  if (error) return;
  if (request.leaseGrant) observer.leaseGranted?.((response as LeaseGrantResponse).ttl);
  else if (request.leaseRevoke) observer.leaseRevoked?.();
}

/** Returns whether an entry starts with a lease's grant (field 8) or with checkpoints (field 11). */
const concernsRemainders = (data: Uint8Array): boolean => data[0] === 0x42 || data[0] === 0x5a;

/**
 * Returns whether a replayed entry may be one of the three cluster requests. Their field numbers are above the
 * header's, so such an entry starts with the header, or with the ID (field 1). An embedded v2 request (field 2) matches
 * too. All frequent requests start with a field number between 2 and the header's, so they do not match.
 */
function mayConcernMembership(data: Uint8Array): boolean {
  const isHeaderFirst = data[0] === 0xa2 && data[1] === 0x06;
  const isOldId = data[0] === 0x08 || data[0] === 0x12;
  return isHeaderFirst || isOldId;
}
