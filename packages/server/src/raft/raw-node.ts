/**
 * Public interface of one raft node. The caller passes in messages, proposals and ticks, and handles the resulting
 * work, which {@link RawNode.ready} returns.
 *
 * All methods are synchronous, and nothing happens between calls. See {@link Ready} for the order in which its parts
 * must be handled. Methods that may refuse return a {@link RaftError} instead of throwing. A violated invariant throws
 * InvariantError; the node must not be used afterwards.
 */
import { assert } from "../lib/assert.ts";
import {
  ConfChange,
  ConfChangeType,
  type ConfState,
  type Entry,
  EntryType,
  type HardState,
  type Message,
  MessageType,
  type Snapshot,
} from "../pb/raftpb.ts";
import type { AnyConfChange } from "./confchange/conf-change.ts";
import { entriesSize, payloadsSize } from "./entry-size.ts";
import { isLocalMessage, isResponseMessage, newMessage } from "./messages.ts";
import { Raft } from "./raft.ts";
import { emptyHardState } from "./storage.ts";
import { confStateOf } from "./tracker.ts";
import {
  type BasicStatus,
  isLocalThread,
  LOCAL_APPEND_THREAD,
  LOCAL_APPLY_THREAD,
  NONE,
  type NodeId,
  type RaftConfig,
  RaftError,
  type Ready,
  type SoftState,
  type Status,
} from "./types.ts";

const STEP_LOCAL_MESSAGE = new RaftError("stepLocalMessage");
const STEP_PEER_NOT_FOUND = new RaftError("stepPeerNotFound");

/** An initial member, and application data for its configuration change. */
export interface BootstrapPeer {
  readonly id: NodeId;
  readonly context: Uint8Array | undefined;
}

/** Work for `advance` after the last Ready was handled. */
interface Pending {
  /** This node's self-addressed responses, then the MsgStorageAppendResp for written entries or a snapshot. */
  readonly steps: readonly Message[];
  readonly appliedIndex: number;
  readonly appliedBytes: number;
  readonly appliedPayloadBytes: number;
}

function sameHardState(a: HardState, b: HardState): boolean {
  return a.term === b.term && a.vote === b.vote && a.commit === b.commit;
}

export class RawNode {
  readonly #raft: Raft;
  readonly #isAsync: boolean;
  #previousSoftState: SoftState;
  #previousHardState: HardState;
  #pending: Pending | undefined;

  /** Reads the storage and starts as a follower. Throws if the configuration is invalid. */
  constructor(config: RaftConfig) {
    this.#raft = config.newCore?.(config) ?? new Raft(config);
    this.#isAsync = config.asyncStorageWrites ?? false;
    this.#previousSoftState = { lead: this.#raft.lead, state: this.#raft.state };
    this.#previousHardState = this.#raft.hardState();
  }

  /**
   * Starts the log of a new cluster with one committed configuration change per initial member, in term 1. The caller
   * applies these entries like any others.
   */
  bootstrap(peers: readonly BootstrapPeer[]): void {
    const raft = this.#raft;
    if (peers.length === 0) throw new Error("must provide at least one peer to Bootstrap");
    if (raft.log.storage.lastIndex() !== 0) throw new Error("can't bootstrap a nonempty Storage");
    this.#previousHardState = emptyHardState;
    raft.becomeFollower(1, NONE);
    const changes = peers.map(({ id, context }): ConfChange => {
      return { type: ConfChangeType.ConfChangeAddNode, nodeId: id, context, id: 0n };
    });
    const entries = changes.map((change, i): Entry => {
      return { term: 1, index: i + 1, type: EntryType.EntryConfChange, data: ConfChange.encode(change) };
    });
    raft.log.append(entries);
    raft.log.committed = entries.length;
    // Also apply them now, so that this node can start an election immediately.
    for (const change of changes) raft.applyConfChange(change);
  }

  /** Advances the clock by one tick, the unit of electionTicks and heartbeatTicks. */
  tick(): void {
    this.#raft.tick();
  }

  /** Starts an election without waiting for the timeout. */
  campaign(): void {
    this.#raft.step(newMessage(MessageType.MsgHup, NONE));
  }

  /** Appends data to the log or forwards it to the leader. The caller must not change the bytes afterwards. */
  propose(data: Uint8Array): RaftError | undefined {
    return this.proposeBatch([data]);
  }

  /** Proposes several entries with a single append and one message per follower. Accepts all or none. */
  proposeBatch(data: readonly Uint8Array[]): RaftError | undefined {
    if (data.length === 0) return undefined;
    const m = newMessage(MessageType.MsgProp, NONE);
    m.from = this.#raft.id;
    m.entries = data.map((one): Entry => ({ term: 0, index: 0, type: EntryType.EntryNormal, data: one }));
    return this.#raft.step(m);
  }

  /** Proposes a configuration change. Pass undefined to leave a joint configuration. */
  proposeConfChange(change: AnyConfChange | undefined): RaftError | undefined {
    return this.#raft.step(this.#raft.newConfChangeProposal(change));
  }

  /**
   * Must be called for every committed configuration change when it is applied, with a nodeId of 0 if the application
   * rejects it. Returns the new configuration.
   */
  applyConfChange(change: AnyConfChange): ConfState {
    return this.#raft.applyConfChange(change);
  }

  /** Handles a message from another node, or a response from a local thread. */
  step(m: Message): RaftError | undefined {
    if (!isLocalThread(m.from)) {
      if (isLocalMessage(m.type)) return STEP_LOCAL_MESSAGE;
      if (isResponseMessage(m.type) && !this.#raft.tracker.progress.has(m.from)) return STEP_PEER_NOT_FOUND;
    }
    return this.#raft.step(m);
  }

  /** Requests a ReadState with this `context`. The request may be lost, so retry after a while with a new context. */
  readIndex(context: Uint8Array): void {
    const m = newMessage(MessageType.MsgReadIndex, NONE);
    m.entries = [{ term: 0, index: 0, type: EntryType.EntryNormal, data: context }];
    this.#raft.step(m);
  }

  hasReady(): boolean {
    const raft = this.#raft;
    const { log } = raft;
    return (
      raft.messages.length > 0 ||
      raft.messagesAfterAppend.length > 0 ||
      log.unstable.hasNextEntries ||
      log.hasNextCommitted(!this.#isAsync) ||
      raft.readStates.length > 0 ||
      log.unstable.nextSnapshot() !== undefined ||
      this.#changedSoftState() !== undefined ||
      this.#changedHardState() !== undefined
    );
  }

  #changedSoftState(): SoftState | undefined {
    const { lead, state } = this.#raft;
    const before = this.#previousSoftState;
    return lead === before.lead && state === before.state ? undefined : { lead, state };
  }

  #changedHardState(): HardState | undefined {
    const now = this.#raft.hardState();
    return sameHardState(now, this.#previousHardState) || sameHardState(now, emptyHardState) ? undefined : now;
  }

  /** Returns all pending work, which the caller must handle completely. */
  ready(): Ready {
    assert(!this.#pending, "two accepted Ready structs without call to Advance");
    const raft = this.#raft;
    const { log } = raft;
    const softState = this.#changedSoftState();
    const hardState = this.#changedHardState();
    const entries = log.unstable.nextEntries();
    const snapshot = log.unstable.nextSnapshot();
    const committedEntries = log.nextCommitted(!this.#isAsync);
    const mustSync =
      entries.length > 0 ||
      (hardState !== undefined &&
        (hardState.term !== this.#previousHardState.term || hardState.vote !== this.#previousHardState.vote));
    const { messages, readStates } = raft;
    let { messagesAfterAppend } = raft;

    const hasWritten = log.hasNextOrInProgressEntries || snapshot !== undefined;
    const lastCommitted = committedEntries.at(-1);
    const committedBytes = entriesSize(committedEntries);
    if (this.#isAsync) {
      if (entries.length > 0 || hardState || snapshot || messagesAfterAppend.length > 0) {
        if (hasWritten) messagesAfterAppend.push(this.#storageAppendResponse(snapshot));
        messages.push(this.#storageAppend(hardState, entries, snapshot, messagesAfterAppend));
      }
      if (lastCommitted) messages.push(this.#storageApply(committedEntries));
      messagesAfterAppend = [];
    } else {
      const steps: Message[] = [];
      const others: Message[] = [];
      for (const m of messagesAfterAppend) (m.to === raft.id ? steps : others).push(m);
      messagesAfterAppend = others;
      if (hasWritten) steps.push(this.#storageAppendResponse(snapshot));
      this.#pending = {
        steps,
        appliedIndex: lastCommitted?.index ?? 0,
        appliedBytes: committedBytes,
        appliedPayloadBytes: payloadsSize(committedEntries),
      };
    }

    // The next Ready must not contain this work again.
    if (softState) this.#previousSoftState = softState;
    if (hardState) this.#previousHardState = hardState;
    raft.messages = [];
    raft.messagesAfterAppend = [];
    raft.readStates = [];
    log.unstable.acceptInProgress();
    if (lastCommitted) log.acceptApplying(lastCommitted.index, committedBytes, !this.#isAsync);
    return {
      softState,
      hardState,
      readStates,
      entries,
      snapshot,
      committedEntries,
      messages,
      messagesAfterAppend,
      mustSync,
    };
  }

  /** Creates the message with everything that must be made durable, and the responses to deliver afterwards. */
  #storageAppend(
    hardState: HardState | undefined,
    entries: Entry[],
    snapshot: Snapshot | undefined,
    responses: Message[],
  ): Message {
    const m = newMessage(MessageType.MsgStorageAppend, LOCAL_APPEND_THREAD);
    m.from = this.#raft.id;
    m.entries = entries;
    if (hardState) {
      m.term = hardState.term;
      m.vote = hardState.vote;
      m.commit = hardState.commit;
    }
    m.snapshot = snapshot;
    m.responses = responses;
    return m;
  }

  /**
   * Creates the response that reports the whole log as durable, not only the entries of this Ready. The node ignores
   * responses of earlier terms, because another leader may have replaced their entries. So this response must also
   * cover the entries that the ignored responses reported.
   */
  #storageAppendResponse(snapshot: Snapshot | undefined): Message {
    const { log, id, term } = this.#raft;
    const m = newMessage(MessageType.MsgStorageAppendResp, id);
    m.from = LOCAL_APPEND_THREAD;
    m.term = term;
    if (log.hasNextOrInProgressEntries) {
      const last = log.lastEntryId();
      m.index = last.index;
      m.logTerm = last.term;
    }
    m.snapshot = snapshot;
    return m;
  }

  #storageApply(entries: Entry[]): Message {
    const response = newMessage(MessageType.MsgStorageApplyResp, this.#raft.id);
    response.from = LOCAL_APPLY_THREAD;
    response.entries = entries;
    const m = newMessage(MessageType.MsgStorageApply, LOCAL_APPLY_THREAD);
    m.from = this.#raft.id;
    m.entries = entries;
    m.responses = [response];
    return m;
  }

  /** Must be called after a Ready was handled, except with asyncStorageWrites. */
  advance(_ready: Ready): void {
    assert(!this.#isAsync, "Advance must not be called when using AsyncStorageWrites");
    const pending = this.#pending;
    if (!pending) return;
    this.#pending = undefined;
    for (const m of pending.steps) this.#raft.step(m);
    if (pending.appliedIndex > 0) {
      this.#raft.appliedEntries(pending.appliedIndex, pending.appliedBytes, pending.appliedPayloadBytes);
    }
  }

  /** The current leader as known to this node, or 0. The next Ready reports changes. */
  get lead(): NodeId {
    return this.#raft.lead;
  }

  /** Whether this leader is transferring its leadership, and so drops proposals. */
  get isTransferring(): boolean {
    return this.#raft.leadTransferee !== NONE;
  }

  /** Whether this leader would ignore a configuration change only because it has not yet applied a committed one. */
  get isApplyingConfChange(): boolean {
    const raft = this.#raft;
    return raft.hasPendingConfChange() && raft.pendingConfIndex <= raft.log.committed;
  }

  get term(): number {
    return this.#raft.term;
  }

  /** Index of the last entry in the log, whether durable or not. */
  get lastIndex(): number {
    return this.#raft.log.lastIndex();
  }

  /** Returns the committed entries from `index` on, whether durable or not. Skips those that were compacted. */
  committedEntries(index: number): Entry[] {
    const { log } = this.#raft;
    const first = Math.max(index, log.firstIndex());
    return first > log.committed ? [] : (log.slice(first, log.committed + 1, Number.POSITIVE_INFINITY) ?? []);
  }

  status(): Status {
    const { tracker, state } = this.#raft;
    const progress = state === "leader" ? [...tracker.progress].map(([id, one]) => [id, one.status()] as const) : [];
    return { ...this.basicStatus(), confState: confStateOf(tracker.config), progress: new Map(progress) };
  }

  basicStatus(): BasicStatus {
    const { id, term, vote, log, lead, state, leadTransferee } = this.#raft;
    return { id, term, vote, commit: log.committed, lead, state, applied: log.applied, leadTransferee };
  }

  /** Reports that the last message to `id` was not delivered. */
  reportUnreachable(id: NodeId): void {
    const m = newMessage(MessageType.MsgUnreachable, NONE);
    m.from = id;
    this.#raft.step(m);
  }

  /** Reports whether the snapshot sent to `id` has arrived. Must be called for each MsgSnap. */
  reportSnapshot(id: NodeId, ok: boolean): void {
    const m = newMessage(MessageType.MsgSnapStatus, NONE);
    m.from = id;
    m.reject = !ok;
    this.#raft.step(m);
  }

  transferLeadership(to: NodeId): void {
    const m = newMessage(MessageType.MsgTransferLeader, NONE);
    m.from = to;
    this.#raft.step(m);
  }

  /** Makes a follower forget its leader, so that it may vote for others before the leader's lease expires. */
  forgetLeader(): void {
    this.#raft.step(newMessage(MessageType.MsgForgetLeader, NONE));
  }
}
