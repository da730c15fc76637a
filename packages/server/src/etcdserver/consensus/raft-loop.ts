/**
 * The raft loop connects the pure state machine with disk, network and apply.
 *
 *      proposals, reads, messages, ticks            bounded queues, drained together
 *                   |
 *                   v
 *        node.step ... -> Ready ---+--> transport      messages; a leader sends while its own disk works: thesis 10.2.1
 *                                  +--> disk.save      responses are stepped or sent once it is durable
 *                                  +--> apply          responses are stepped once it is applied
 *
 * The node uses asynchronous storage writes: a pending save blocks neither reads nor further proposals, and queued
 * saves share one fdatasync. Messages that must wait until the data is durable (votes and acknowledgements, including
 * the leader's own) are attached to each append as responses; they are sent in the order of the saves.
 *
 * Each iteration is synchronous. The promise of {@link RaftLoop.run} rejects if the disk, apply or the state machine
 * fails, which stops the member.
 */
import { EtcdError } from "@etcd-ts/client/wire";
import { hexId } from "../../lib/bytes.ts";
import { failpoint } from "../../lib/failpoint.ts";
import { repeat } from "../../lib/scheduling/repeat.ts";
import { type ConfChange, type Entry, EntryType, type Message, MessageType, type Snapshot } from "../../pb/raftpb.ts";
import {
  LOCAL_APPEND_THREAD,
  LOCAL_APPLY_THREAD,
  messageTypeName,
  type RaftError,
  type RawNode,
  type Ready,
  type ReadState,
  type Status,
} from "../../raft/index.ts";
import type { ApplyLoop } from "../apply/apply-loop.ts";
import { BLOCKING_SAVE_BYTES_MAX, REFUSED_MESSAGE_LOG_MS, WAITING_MESSAGES_MAX } from "../limits.ts";
import { ForwardedProposals } from "./forwarded-proposals.ts";
import type { MemberDisk } from "./member-disk.ts";
import { checkAgainstLog, checkPeerMessage, PeerMessageError } from "./peer-message.ts";
import type { Proposals } from "./proposals.ts";
import type { PeerChannel, Transport } from "../transport.ts";
import type { Environment } from "../environment.ts";
import type { LocalRaft } from "./local-raft.ts";

export type Proposal =
  | {
      readonly kind: "entry";
      readonly requestNumber: number;
      readonly data: Uint8Array;
      /** A decision of this member as leader, which must not go to another leader. */
      readonly isLeaderOnly?: boolean;
    }
  | { readonly kind: "confChange"; readonly requestNumber: number; readonly change: ConfChange };

export type RaftDisk = Pick<MemberDisk, "save" | "saveSnapshot">;

/** With at least this many waiting callers, a batch is full once half of the callers have a proposal in it. */
const MANY_CALLERS = 64;
const BATCHING_TURNS_MAX = 4;
/** After this many missed ticks, the process was paused, and old messages may be waiting. */
const PAUSE_TICKS = 10;
/** A batch of this size is not held back: the WAL encodes it while the disk is still busy with earlier ones. */
export const FULL_BATCH_BYTES = 512 * 1024;
/** Full batches do wait if this many saves are unfinished, so that a stalled disk leads to TooManyRequests. */
export const UNFINISHED_SAVES_MAX = 8;

/** Current load of the member, which decides how proposals are batched and saved. */
interface Load {
  /** Returns whether the member's only work is proposals that wait for the disk. */
  isIdle(): boolean;
  /** Returns the number of waiting callers if batching pays off; 0: send each proposal to the disk immediately. */
  callersToBatch(): number;
}

interface RaftListener {
  readStates(states: readonly ReadState[]): void;
  /** The leader changed; 0 if there is none. */
  leaderChanged(leaderId: bigint): void;
  /** The cluster may have committed many entries that this member has not seen yet. */
  fellBehind?(): void;
  /** The leader counts on entries that the log lacks. */
  lostLog?(error: Error): void;
}

export interface RaftLoopDeps {
  readonly env: Pick<Environment, "clock" | "logger">;
  readonly raft: Omit<LocalRaft, "disk"> & { readonly disk: RaftDisk };
  readonly transport: Pick<Transport, "send">;
  /** Consumer of committed entries. Batches arrive in order, each entry once. */
  readonly sink: Pick<ApplyLoop, "apply" | "install">;
  readonly memberId: bigint;
  readonly tickMs: number;
  readonly proposals: Pick<Proposals, "isAwaited" | "handOver" | "reject">;
  /** Returns whether that member has been removed from the cluster. */
  isRemoved(memberId: bigint): boolean;
  readonly load: Load;
  readonly listener: RaftListener;
}

interface Append {
  readonly entries: readonly Entry[];
  readonly snapshot: Snapshot | undefined;
  readonly responses: readonly Message[];
  isSaved: boolean;
}

export class RaftLoop {
  readonly #deps: RaftLoopDeps;
  readonly #node: RawNode;
  #proposals: Proposal[] = [];
  /** Total size of {@link #proposals}. */
  #proposalBytes = 0;
  readonly #forwarded: ForwardedProposals;
  #messages: Message[] = [];
  #reads: Uint8Array[] = [];
  #calls: ((node: RawNode) => void)[] = [];
  /** Responses of finished saves and applies; never dropped. */
  #responses: Message[] = [];
  /** Proposes the configuration change that is held until the previous one is applied. */
  #heldChange: (() => void) | undefined;
  /** Proposals are held back in this iteration, to build a larger batch. */
  #isBatching = false;
  /** Number of turns for which the proposals have been held back since the last save. */
  #batchingTurns = 0;
  #lastBatchSize = 0;
  #hasTick = false;
  #lastTickMs: number;
  #refusalLoggedAtMs = Number.NEGATIVE_INFINITY;
  #leaderId = 0n;
  #term: number;
  #committedIndex: number;
  /** Number of committed entries that are not applied yet because they had to wait for this member's disk. */
  #diskBacklog = 0;
  #isWaking = false;
  #isPumping = false;
  #state: "new" | "running" | "ended" = "new";
  /** Pending save of a received snapshot, or the last save queued behind it. Later saves wait for it. */
  #snapshotSave: Promise<void> | undefined;
  /**
   * Saves whose responses have not been sent, oldest first. A save may finish before an older one (one that only
   * advances the commit index needs no sync). But its responses acknowledge all earlier entries, so they must wait for
   * the older saves.
   */
  #appends: Append[] = [];
  #saved: PromiseWithResolvers<void> | undefined;
  readonly #stop = new AbortController();
  readonly #end: PromiseWithResolvers<void> = Promise.withResolvers<void>();

  constructor(deps: RaftLoopDeps) {
    this.#deps = deps;
    this.#node = deps.raft.node;
    this.#forwarded = new ForwardedProposals(deps.env.clock);
    this.#lastTickMs = deps.env.clock.monotonicMs();
    const { hardState } = deps.raft.storage.initialState();
    this.#term = hardState.term;
    this.#committedIndex = hardState.commit;
  }

  get term(): number {
    return this.#term;
  }

  get committedIndex(): number {
    return this.#committedIndex;
  }

  /** The index that apply could have reached by now. A slow disk holds it back, and so delays writes without refusals. */
  get dueIndex(): number {
    return this.#committedIndex - this.#diskBacklog;
  }

  get leaderId(): bigint {
    return this.#leaderId;
  }

  get isLeader(): boolean {
    return this.#leaderId === this.#deps.memberId;
  }

  get waitingProposals(): number {
    return this.#proposals.length;
  }

  get waitingProposalBytes(): number {
    return this.#proposalBytes;
  }

  /** Returns whether ticks are recent; a member that was paused must not assume that it still leads. */
  hasTickedWithin(ms: number): boolean {
    return this.#deps.env.clock.monotonicMs() - this.#lastTickMs <= ms;
  }

  status(): Status {
    return this.#node.status();
  }

  propose(proposal: Proposal): void {
    this.#proposals.push(proposal);
    this.#proposalBytes += bytesOf(proposal);
    this.#wake();
  }

  readIndex(context: Uint8Array): void {
    this.#reads.push(context);
    this.#wake();
  }

  /**
   * Queues a message from a peer, or drops it if too many are queued, which raft tolerates. Throws PeerMessageError if
   * no correct member would send it.
   */
  process(message: Message, channel: PeerChannel = "stream"): void {
    checkPeerMessage(message, this.#deps.memberId, channel);
    if (this.#messages.length >= WAITING_MESSAGES_MAX) return;
    this.#messages.push(message);
    this.#wake();
  }

  /** Runs `fn` on the node before the next Ready. */
  call(fn: (node: RawNode) => void): void {
    this.#calls.push(fn);
    this.#wake();
  }

  /** Runs until {@link stop}. Rejects if the member cannot continue. */
  run(): Promise<void> {
    this.#state = "running";
    repeat(this.#deps.env.clock, this.#deps.tickMs, this.#stop.signal, () => {
      this.#hasTick = true;
      this.#wake();
    });
    this.#wake();
    return this.#end.promise;
  }

  /** Stops accepting input; resolves when the pending saves are done. */
  async stop(): Promise<void> {
    this.#finish(undefined);
    if (this.#appends.length > 0) {
      this.#saved ??= Promise.withResolvers<void>();
      await this.#saved.promise;
    }
  }

  #finish(error: unknown): void {
    if (this.#state === "ended") return;
    this.#state = "ended";
    this.#stop.abort();
    if (error === undefined) this.#end.resolve();
    else this.#end.reject(error);
  }

  /** Schedules an iteration for the next turn of the event loop; everything arriving in this turn joins the batch. */
  #wake(): void {
    if (this.#isWaking || this.#isPumping || this.#state !== "running") return;
    this.#isWaking = true;
    setImmediate(this.#onWake);
  }

  readonly #onWake = (): void => {
    this.#isWaking = false;
    this.#pump();
  };

  #hasInput(): boolean {
    return (
      this.#responses.length > 0 ||
      this.#messages.length > 0 ||
      this.#reads.length > 0 ||
      this.#calls.length > 0 ||
      this.#hasTick ||
      (!this.#forwarded.isEmpty && this.#hasLeader()) ||
      (this.#proposals.length > 0 && this.#hasLeader() && !this.#isBatching)
    );
  }

  /**
   * Returns whether there is a leader that accepts proposals. A leader that has removed itself appends none, although
   * followers still regard it as leader for an election timeout. Nor does one that is handing over. Proposals then wait
   * for the next leader.
   */
  #hasLeader(): boolean {
    const leaderId = this.#leaderId;
    // The latest inputs may have changed the leader, which the next Ready reports.
    if (leaderId !== this.#node.lead || this.#node.isTransferring) return false;
    return leaderId !== 0n && (leaderId === this.#deps.memberId || !this.#deps.isRemoved(leaderId));
  }

  /**
   * Returns whether to hold proposals back for a larger batch: during a save, and for a few turns after it. Callers
   * that were answered together send their next requests at nearly the same time, and can share a sync. A single caller
   * is never held back. A few callers are held back only if the member is otherwise idle, because turns are short then.
   */
  #shouldBatch(): boolean {
    const callers = this.#deps.load.callersToBatch();
    if (callers === 0) return false;
    if (this.#proposalBytes >= FULL_BATCH_BYTES) return this.#appends.length >= UNFINISHED_SAVES_MAX;
    if (this.#isSaving()) return true;
    const { length } = this.#proposals;
    if (length === 0) return false;
    const expectsMore =
      callers >= MANY_CALLERS
        ? length < callers / 2
        : Math.max(length, this.#lastBatchSize) > 1 && this.#deps.load.isIdle();
    return expectsMore && this.#batchingTurns++ < BATCHING_TURNS_MAX;
  }

  #isSaving(): boolean {
    for (const { entries } of this.#appends) if (entries.length > 0) return true;
    return false;
  }

  #pump(): void {
    if (this.#isPumping || this.#state !== "running") return;
    this.#isPumping = true;
    this.#isBatching = this.#shouldBatch();
    try {
      for (;;) {
        this.#takeInputs();
        while (this.#node.hasReady() && this.#state === "running") this.#handle(this.#node.ready());
        if (!this.#hasInput() || this.#state !== "running") break;
      }
    } catch (error) {
      this.#finish(error);
    } finally {
      this.#isPumping = false;
    }
    // Proposals held back by a save are checked again when it is done.
    if (this.#isBatching && this.#proposals.length > 0 && this.#hasLeader() && !this.#isSaving()) this.#wake();
  }

  #takeInputs(): void {
    for (const message of take(this.#responses)) this.#node.step(message);
    if (this.#heldChange && !this.#node.isApplyingConfChange) {
      const propose = this.#heldChange;
      this.#heldChange = undefined;
      propose();
    }
    for (const call of take(this.#calls)) call(this.#node);
    for (const message of take(this.#messages)) this.#stepFromPeer(message);
    if (this.#hasTick) {
      // Skip missed ticks: time in which no message could be received must not trigger an election.
      this.#hasTick = false;
      if (!this.hasTickedWithin(PAUSE_TICKS * this.#deps.tickMs)) this.#deps.listener.fellBehind?.();
      this.#lastTickMs = this.#deps.env.clock.monotonicMs();
      this.#node.tick();
      this.#forwarded.dropExpired();
      // Without a leader, proposals stay queued. Remove those whose callers have given up, so that they do not pile up.
      if (this.#proposals.length > 0 && !this.#hasLeader()) {
        this.#proposals = this.#proposals.filter(({ requestNumber }) => this.#deps.proposals.isAwaited(requestNumber));
        this.#proposalBytes = this.#proposals.reduce((sum, proposal) => sum + bytesOf(proposal), 0);
      }
    }
    for (const context of take(this.#reads)) this.#node.readIndex(context);
    if (!this.#forwarded.isEmpty && this.#hasLeader()) {
      for (const message of this.#forwarded.take()) this.#step(message);
    }
    if (this.#proposals.length > 0 && this.#hasLeader() && !this.#isBatching) {
      this.#proposalBytes = 0;
      this.#batchingTurns = 0;
      this.#lastBatchSize = this.#proposals.length;
      this.#stepProposals(take(this.#proposals));
    }
  }

  #stepFromPeer(message: Message): void {
    try {
      checkAgainstLog(message, this.#node);
    } catch (error) {
      if (!(error instanceof PeerMessageError)) throw error;
      this.#logRefusal(message, error);
      const isFromLeader = message.type === MessageType.MsgHeartbeat && message.term >= this.#node.term;
      if (isFromLeader && message.commit > this.#node.lastIndex) this.#deps.listener.lostLog?.(error);
      return;
    }
    if (message.type === MessageType.MsgApp && message.commit > message.index + message.entries.length)
      this.#deps.listener.fellBehind?.();
    const mustWait = message.type === MessageType.MsgProp && !(this.#forwarded.isEmpty && this.#hasLeader());
    if (mustWait) this.#forwarded.add(message);
    else this.#step(message);
  }

  #step(message: Message): void {
    if (proposesChange(message)) this.#holdChange(() => this.#node.step(message));
    else this.#node.step(message);
  }

  /**
   * A follower may apply a configuration change, and answer its caller, before a leader with a slower disk does. Raft
   * would ignore that caller's next change, so one change is held until the previous one is applied. It is then
   * proposed even if its caller has given up. Raft ignores further changes in the meantime; their callers time out.
   */
  #holdChange(propose: () => void): void {
    if (this.#node.isApplyingConfChange && !this.#heldChange) this.#heldChange = propose;
    else propose();
  }

  #logRefusal(message: Message, error: PeerMessageError): void {
    const nowMs = this.#deps.env.clock.monotonicMs();
    if (nowMs < this.#refusalLoggedAtMs + REFUSED_MESSAGE_LOG_MS) return;
    this.#refusalLoggedAtMs = nowMs;
    this.#deps.env.logger.error("ignored Raft message that contradicts the log", {
      "local-member-id": hexId(this.#deps.memberId),
      from: hexId(message.from),
      "message-type": messageTypeName(message.type),
      error,
    });
  }

  #stepProposals(proposals: readonly Proposal[]): void {
    let batch: { requestNumber: number; data: Uint8Array }[] = [];
    const flush = () => {
      if (batch.length === 0) return;
      const taken = batch;
      batch = [];
      this.#rejectIfDropped(this.#node.proposeBatch(taken.map((proposal) => proposal.data)), taken);
    };
    for (const proposal of proposals) {
      if (proposal.kind === "entry" && proposal.isLeaderOnly && !this.isLeader) {
        this.#deps.proposals.reject(proposal.requestNumber, new EtcdError("NotLeader"));
        continue;
      }
      if (!this.#deps.proposals.handOver(proposal.requestNumber)) continue;
      if (proposal.kind === "entry") {
        batch.push(proposal);
      } else {
        flush();
        this.#holdChange(() => this.#rejectIfDropped(this.#node.proposeConfChange(proposal.change), [proposal]));
      }
    }
    flush();
  }

  #rejectIfDropped(error: RaftError | undefined, proposals: readonly { readonly requestNumber: number }[]): void {
    if (!error) return;
    for (const { requestNumber } of proposals) this.#deps.proposals.reject(requestNumber, error);
  }

  #handle(ready: Ready): void {
    if (ready.hardState) {
      this.#term = ready.hardState.term;
      this.#committedIndex = ready.hardState.commit;
      this.#diskBacklog = Math.max(this.#diskBacklog, this.#committedIndex - this.#deps.raft.storage.lastIndex());
    }
    if (ready.softState && ready.softState.lead !== this.#leaderId) {
      this.#leaderId = ready.softState.lead;
      this.#deps.listener.leaderChanged(this.#leaderId);
    }
    if (ready.readStates.length > 0) this.#deps.listener.readStates(ready.readStates);

    const toPeers: Message[] = [];
    for (const message of ready.messages) {
      if (message.to === LOCAL_APPEND_THREAD) this.#append(ready, message);
      else if (message.to !== LOCAL_APPLY_THREAD) toPeers.push(message);
    }
    if (toPeers.length > 0) this.#send(toPeers);
    // etcd reaches this failpoint even with nothing to send, as on a single member.
    else if (this.isLeader) failpoint("raftBeforeLeaderSend");
    for (const message of ready.messages) {
      if (message.to === LOCAL_APPLY_THREAD) this.#apply(message);
    }
    failpoint("raftBeforeAdvance");
  }

  #append(ready: Ready, message: Message): void {
    const { disk } = this.#deps.raft;
    const { hardState, entries } = ready;
    const snapshot = ready.snapshot && ready.snapshot.metadata.index > 0 ? ready.snapshot : undefined;
    let saving: Promise<void>;
    if (snapshot || this.#snapshotSave) {
      saving = (this.#snapshotSave ?? Promise.resolve()).then(() =>
        snapshot ? disk.saveSnapshot(snapshot, hardState, entries) : disk.save(hardState, entries, false),
      );
      this.#snapshotSave = saving;
    } else {
      saving = disk.save(hardState, entries, isSmall(entries) && this.#deps.load.isIdle());
    }
    const failed = (error: unknown) => {
      this.#appends = [];
      this.#saved?.resolve();
      this.#finish(error);
    };
    if (entries.length === 0 && message.responses.length === 0 && !this.#snapshotSave) {
      // Only the commit index changed, so there are no responses to send.
      saving.catch(failed);
      return;
    }
    const append: Append = { entries, snapshot, responses: message.responses, isSaved: false };
    this.#appends.push(append);
    saving.then(() => {
      if (this.#snapshotSave === saving) this.#snapshotSave = undefined;
      append.isSaved = true;
      this.#finishAppends();
    }, failed);
  }

  #finishAppends(): void {
    let finished = 0;
    try {
      for (const append of this.#appends) {
        if (!append.isSaved) break;
        finished++;
        if (this.#state !== "running") continue;
        failpoint("raftAfterSave");
        if (append.snapshot) {
          failpoint("raftBeforeApplySnap");
          this.#deps.raft.storage.applySnapshot(append.snapshot);
          this.#deps.sink.install(append.snapshot);
          failpoint("raftAfterApplySnap");
        }
        this.#deps.raft.storage.append(append.entries);
        this.#respond(append.responses);
      }
    } catch (error) {
      this.#finish(error);
    }
    if (finished === 0) return;
    this.#appends.splice(0, finished);
    if (this.#appends.length === 0) this.#saved?.resolve();
    this.#pump();
  }

  #apply(message: Message): void {
    this.#deps.sink.apply(message.entries, () => {
      this.#diskBacklog = Math.min(this.#diskBacklog, this.#committedIndex - (message.entries.at(-1)?.index ?? 0));
      this.#respond(message.responses);
      // Does nothing within the pump, whose next round handles the responses.
      this.#pump();
    });
  }

  #respond(responses: readonly Message[]): void {
    const toPeers: Message[] = [];
    for (const response of responses) {
      if (response.to === this.#deps.memberId) this.#responses.push(response);
      else toPeers.push(response);
    }
    if (toPeers.length > 0) this.#send(toPeers);
  }

  #send(messages: readonly Message[]): void {
    if (this.isLeader) failpoint("raftBeforeLeaderSend");
    else failpoint("raftBeforeFollowerSend");
    this.#deps.transport.send(messages);
  }
}

/** Returns whether a save is small enough for blocking the main thread. */
function isSmall(entries: readonly Entry[]): boolean {
  let bytes = 0;
  for (const { data } of entries) bytes += data?.length ?? 0;
  return entries.length > 0 && bytes <= BLOCKING_SAVE_BYTES_MAX;
}

function proposesChange({ type, entries }: Message): boolean {
  return type === MessageType.MsgProp && entries[0]?.type === EntryType.EntryConfChange;
}

function bytesOf(proposal: Proposal): number {
  return proposal.kind === "entry" ? proposal.data.length : 0;
}

/** Empties the list and returns its former content. */
function take<T>(list: T[]): T[] {
  return list.length === 0 ? list : list.splice(0, list.length);
}
