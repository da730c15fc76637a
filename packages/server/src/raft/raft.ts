/**
 * The rules of Raft as in etcd/raft 3.6 (thesis: Ongaro 2014): the state of one node, changed by messages and ticks.
 *
 *              election timeout,          (preVote) quorum        quorum
 *              MsgHup, MsgTimeoutNow      would vote              votes
 *   follower ------------------> preCandidate ---> candidate ----------> leader
 *      ^                              |                |                   |
 *      +------------------------------+----------------+-------------------+
 *        higher term; a leader of this term; lost vote; (leader) CheckQuorum, removal
 *
 * Outgoing messages go to `messages` and may be sent at once, except responses to appends and votes. Those go to
 * `messagesAfterAppend` and are sent once all currently unstable state is durable (thesis 3.8). A leader
 * acknowledges its own entries, and a candidate its own vote, by sending such a message to itself.
 *
 * Internal class; use RawNode. Each rule that safety depends on is a separate method, so that the simulator's tests can
 * break it and verify that the violation is detected.
 */
import { assert, assertNever, InvariantError } from "../lib/assert.ts";
import { EMPTY_BYTES, equalBytes, hexId, utf8Bytes } from "../lib/bytes.ts";
import type { Logger } from "../lib/log.ts";
import {
  type ConfState,
  type Entry,
  EntryType,
  type HardState,
  type Message,
  MessageType,
  type Snapshot,
} from "../pb/raftpb.ts";
import { enterJoint, leaveJoint, type Membership, simpleChange } from "./confchange/changer.ts";
import {
  type AnyConfChange,
  asV2,
  confChangeEntry,
  confChangeGoText,
  decodeConfChange,
  wantsToEnterJoint,
  wantsToLeaveJoint,
} from "./confchange/conf-change.ts";
import { restore as restoreMembership } from "./confchange/restore.ts";
import { entriesSize, payloadsSize } from "./entry-size.ts";
import { type EntryId, RaftLog } from "./log.ts";
import { messageTypeName, newMessage } from "./messages.ts";
import { Progress } from "./progress.ts";
import { isJointVoter, jointVoteResult } from "./quorum/joint.ts";
import type { VoteResult } from "./quorum/majority.ts";
import { ReadOnlyQueue, readContext } from "./read-only.ts";
import { emptyConfState, snapshotIndex, snapshotTerm } from "./storage.ts";
import { confStateOf, configurationText, ProgressTracker } from "./tracker.ts";
import {
  isLocalThread,
  NONE,
  type NodeId,
  type RaftConfig,
  RaftError,
  type RaftState,
  type ReadState,
  STATE_NAMES,
} from "./types.ts";
import { UNKNOWN_TERM } from "./unstable.ts";

/** Reason for an election. A transfer is marked in the vote request, as it overrides the lease of a live leader. */
type CampaignKind = "preElection" | "election" | "transfer";

const TRANSFER_CONTEXT = utf8Bytes("CampaignTransfer");

/** Shared instance: many dropped proposals must not cause as many stack traces. */
const PROPOSAL_DROPPED = new RaftError("proposalDropped");

function voteResponseType(type: MessageType): MessageType {
  return type === MessageType.MsgVote ? MessageType.MsgVoteResp : MessageType.MsgPreVoteResp;
}

function checkConfig(config: RaftConfig): void {
  const check = (holds: boolean, text: string): void => {
    if (!holds) throw new Error(text);
  };
  check(config.id !== NONE, "cannot use none as id");
  check(!isLocalThread(config.id), "cannot use local target as id");
  check(config.heartbeatTicks > 0, "heartbeat tick must be greater than 0");
  check(config.electionTicks > config.heartbeatTicks, "election tick must be greater than heartbeat tick");
  check(config.inflightMessagesMax > 0, "max inflight messages must be greater than 0");
  check(
    config.readOnlyOption !== "leaseBased" || config.checkQuorum === true,
    "CheckQuorum must be enabled when ReadOnlyOption is ReadOnlyLeaseBased",
  );
}

function hasSameMembers(a: ConfState, b: ConfState): boolean {
  const same = (left: readonly NodeId[], right: readonly NodeId[]): boolean => {
    const set = new Set(left);
    return set.size === new Set(right).size && right.every((id) => set.has(id));
  };
  return (
    same(a.voters, b.voters) &&
    same(a.learners, b.learners) &&
    same(a.votersOutgoing, b.votersOutgoing) &&
    same(a.learnersNext, b.learnersNext) &&
    a.autoLeave === b.autoLeave
  );
}

export class Raft {
  readonly id: NodeId;
  /** Never decreases. Made durable together with `vote` before any message is sent that depends on it. */
  term = 0;
  /** The node voted for in `term`, at most one per term. */
  vote: NodeId = NONE;
  state: RaftState = "follower";
  lead: NodeId = NONE;
  readonly log: RaftLog;
  readonly tracker: ProgressTracker;

  /** Messages that may be sent at once. */
  messages: Message[] = [];
  /** Messages held until all currently unstable state is durable; then sent, or stepped if addressed to this node. */
  messagesAfterAppend: Message[] = [];
  readStates: ReadState[] = [];

  leadTransferee: NodeId = NONE;
  /**
   * Upper bound on the index of any configuration change that is still unapplied. A leader accepts a new change only
   * after it has applied entries up to this index.
   */
  pendingConfIndex = 0;
  /** Payload bytes that this leader has appended but not applied yet; may be an underestimate. */
  uncommittedBytes = 0;
  readOnly = new ReadOnlyQueue();
  /** Reads received before this leader has committed an entry of its term. */
  pendingReadIndexMessages: Message[] = [];

  /** MsgSnap received while entries were being applied. */
  #deferredSnapshot: Message | undefined;

  /** The last append that this node has accepted and answered: its own term then, and the index in the answer. */
  #acked = { term: 0, index: 0 };

  /** Ticks since this object was created. */
  #ticks = 0;
  /** Ticks since the last message from the leader; for a leader or candidate, since the last election timeout. */
  electionElapsed = 0;
  heartbeatElapsed = 0;
  randomizedElectionTicks = 0;

  readonly config: RaftConfig;
  readonly #logger: Logger;
  readonly #hex: string;

  constructor(config: RaftConfig) {
    checkConfig(config);
    this.id = config.id;
    this.#hex = hexId(config.id);
    this.#logger = config.logger;
    this.config = config;
    const applyingBytesMax = config.committedBytesPerReadyMax || config.messageBytesMax;
    this.log = new RaftLog(config.storage, config.logger, Math.max(1, applyingBytesMax));
    this.tracker = new ProgressTracker(config.inflightMessagesMax);

    const { hardState, confState } = config.storage.initialState();
    const last = this.log.lastEntryId();
    this.#restoreMembership(confState, last.index);
    if (hardState.term !== 0 || hardState.vote !== NONE || hardState.commit !== 0) this.#loadHardState(hardState);
    if (config.applied) this.log.appliedTo(config.applied, 0);
    this.becomeFollower(this.term, NONE);
    this.#logger.info(
      `newRaft ${this.#hex} [peers: [${this.tracker.voterIds().map(hexId).join(",")}], term: ${this.term}, ` +
        `commit: ${this.log.committed}, applied: ${this.log.applied}, lastindex: ${last.index}, lastterm: ${last.term}]`,
    );
  }

  /** Undefined unless debugging, so that `?.` also skips building the message. */
  get #debugLogger(): Logger | undefined {
    return this.#logger.isDebugEnabled ? this.#logger : undefined;
  }

  #loadHardState(state: HardState): void {
    const { committed } = this.log;
    const last = this.log.lastIndex();
    assert(
      state.commit >= committed && state.commit <= last,
      () => `${this.#hex} state.commit ${state.commit} is out of range [${committed}, ${last}]`,
    );
    this.log.committed = state.commit;
    this.term = state.term;
    this.vote = state.vote;
  }

  hardState(): HardState {
    return { term: this.term, vote: this.vote, commit: this.log.committed };
  }

  // ------------------------------------------------------------------------------------------------------------------
  // Sending

  /** Returns whether the message must wait for durability: responses to votes and appends refer to durable state. */
  mustFollowAppend(type: MessageType): boolean {
    return type === MessageType.MsgAppResp || type === MessageType.MsgVoteResp || type === MessageType.MsgPreVoteResp;
  }

  send(m: Message): void {
    if (m.from === NONE) m.from = this.id;
    const { type } = m;
    switch (type) {
      case MessageType.MsgVote:
      case MessageType.MsgVoteResp:
      case MessageType.MsgPreVote:
      case MessageType.MsgPreVoteResp:
        // These contain the term of the election, which may differ from the current one.
        if (m.term === 0) throw new InvariantError(`term should be set when sending ${messageTypeName(type)}`);
        break;
      default:
        if (m.term !== 0) {
          throw new InvariantError(`term should not be set when sending ${messageTypeName(type)} (was ${m.term})`);
        }
        // Forwarded requests have no term, so that the leader handles them as local ones.
        if (type !== MessageType.MsgProp && type !== MessageType.MsgReadIndex) m.term = this.term;
    }
    if (this.mustFollowAppend(type)) {
      this.messagesAfterAppend.push(m);
    } else if (m.to === this.id) {
      throw new InvariantError(`message should not be self-addressed when sending ${messageTypeName(type)}`);
    } else {
      this.messages.push(m);
    }
  }

  #sendAppend(to: NodeId, progress: Progress): void {
    this.maybeSendAppend(to, progress, true);
  }

  /**
   * Sends the next entries and the commit index to one member. An empty append is sent only with `evenIfEmpty`. If the
   * entries were compacted, sends a snapshot instead. Returns whether anything was sent.
   */
  maybeSendAppend(to: NodeId, progress: Progress, evenIfEmpty: boolean): boolean {
    return !progress.isPaused && this.#sendNext(to, progress, evenIfEmpty);
  }

  #sendNext(to: NodeId, progress: Progress, evenIfEmpty: boolean): boolean {
    const previous = progress.next - 1;
    const previousTerm = this.log.term(previous);
    if (previousTerm === UNKNOWN_TERM) return this.#maybeSendSnapshot(to, progress);

    // With a full window or an unanswered probe, send only empty appends: if those messages were lost, the answer to an
    // empty one is the only way to find out.
    const isWaiting = progress.isAppendPaused || (progress.state === "replicate" && progress.inflights.isFull);
    const entries = isWaiting ? [] : this.log.entriesFrom(progress.next, this.config.messageBytesMax);
    if (entries?.length === 0 && !evenIfEmpty) return false;
    if (entries === undefined) return evenIfEmpty ? this.#maybeSendSnapshot(to, progress) : false;

    const m = newMessage(MessageType.MsgApp, to);
    m.index = previous;
    m.logTerm = previousTerm;
    m.entries = entries;
    m.commit = this.log.committed;
    this.send(m);
    progress.sentEntries(entries.length);
    progress.sentCommit = this.log.committed;
    return true;
  }

  #maybeSendSnapshot(to: NodeId, progress: Progress): boolean {
    if (!progress.isRecentlyActive) {
      this.#debugLogger?.debug(`ignore sending snapshot to ${hexId(to)} since it is not recently active`);
      return false;
    }
    const snapshot = this.log.snapshot();
    const index = snapshotIndex(snapshot);
    assert(index !== 0, "need non-empty snapshot");
    this.#debugLogger?.debug(
      `${this.#hex} [firstindex: ${this.log.firstIndex()}, commit: ${this.log.committed}] sent snapshot[index: ` +
        `${index}, term: ${snapshotTerm(snapshot)}] to ${hexId(to)} [${progress}]`,
    );
    progress.becomeSnapshot(index);
    this.#debugLogger?.debug(`${this.#hex} paused sending replication messages to ${hexId(to)} [${progress}]`);
    const m = newMessage(MessageType.MsgSnap, to);
    m.snapshot = snapshot;
    this.send(m);
    return true;
  }

  /** Returns the commit index for a heartbeat, limited to the entries that the follower is known to have. */
  heartbeatCommit(progress: Progress): number {
    return Math.min(progress.match, this.log.committed);
  }

  #broadcastAppend(): void {
    for (const [id, progress] of this.tracker.progress) if (id !== this.id) this.#sendAppend(id, progress);
  }

  #broadcastHeartbeat(context: Uint8Array | undefined): void {
    for (const [id, progress] of this.tracker.progress) {
      if (id === this.id) continue;
      const m = newMessage(MessageType.MsgHeartbeat, id);
      m.commit = this.heartbeatCommit(progress);
      m.context = context?.length ? context : undefined;
      this.send(m);
      progress.sentCommit = m.commit;
    }
  }

  #sendTimeoutNow(to: NodeId): void {
    this.send(newMessage(MessageType.MsgTimeoutNow, to));
  }

  // ------------------------------------------------------------------------------------------------------------------
  // Log: append, commit, apply

  /**
   * Appends proposals as entries of this term. They are copied, as a message may be delivered twice. Returns false
   * without appending anything if the uncommitted entries would exceed their size limit.
   */
  appendProposals(proposals: readonly Entry[]): boolean {
    if (!this.#increaseUncommitted(proposals)) {
      this.#logger.warn(
        `${this.#hex} appending new entries to log would exceed uncommitted entry size limit; dropping proposal`,
      );
      return false;
    }
    const last = this.log.lastIndex();
    const { term } = this;
    const entries = proposals.map(({ type, data }, i): Entry => ({ term, index: last + 1 + i, type, data }));
    this.#acknowledgeOwn(this.log.append(entries));
    return true;
  }

  /** Acknowledges the leader's own entries by a message to itself, so that they count only once they are durable. */
  #acknowledgeOwn(index: number): void {
    // Without asynchronous writes, a single message acknowledges all appends of a Ready.
    if (!this.config.asyncStorageWrites) {
      const newest = this.messagesAfterAppend.at(-1);
      if (newest?.type === MessageType.MsgAppResp && newest.to === this.id && newest.term === this.term) {
        newest.index = index;
        return;
      }
    }
    const ack = newMessage(MessageType.MsgAppResp, this.id);
    ack.index = index;
    this.send(ack);
  }

  /**
   * Adds to the size of uncommitted entries unless that would exceed the limit. Any proposal is accepted while the size
   * is 0. Empty payloads are always accepted: a new leader's first entry, and leaving a joint configuration.
   */
  #increaseUncommitted(entries: readonly Entry[]): boolean {
    const bytes = payloadsSize(entries);
    const bytesMax = this.config.uncommittedBytesMax || Number.POSITIVE_INFINITY;
    if (this.uncommittedBytes > 0 && bytes > 0 && this.uncommittedBytes + bytes > bytesMax) return false;
    this.uncommittedBytes += bytes;
    return true;
  }

  /** Advances the commit index of a leader. Returns whether it changed. */
  maybeCommit(): boolean {
    return this.log.maybeCommit({ term: this.term, index: this.tracker.committed() });
  }

  /** Records that entries up to `index` were applied, with their encoded and payload sizes. */
  appliedEntries(index: number, bytes: number, payloadBytes: number): void {
    this.#appliedTo(index, bytes);
    this.uncommittedBytes = Math.max(0, this.uncommittedBytes - payloadBytes);
    const snapshot = this.#deferredSnapshot;
    if (snapshot && this.log.applied === this.log.applying) {
      this.#deferredSnapshot = undefined;
      this.step(snapshot);
    }
  }

  #appliedTo(index: number, bytes: number): void {
    const applied = Math.max(index, this.log.applied);
    this.log.appliedTo(applied, bytes);
    if (!this.tracker.config.autoLeave || applied < this.pendingConfIndex || this.state !== "leader") return;
    // Retried after every apply, because a leadership transfer may block it.
    const refusal = this.step(this.newConfChangeProposal(undefined));
    const text = `transition out of joint configuration ${configurationText(this.tracker.config)}`;
    if (refusal) this.#debugLogger?.debug(`not initiating automatic ${text}: ${refusal.message}`);
    else this.#logger.info(`initiating automatic ${text}`);
  }

  newConfChangeProposal(change: AnyConfChange | undefined): Message {
    const m = newMessage(MessageType.MsgProp, NONE);
    m.entries = [{ term: 0, index: 0, ...confChangeEntry(change) }];
    return m;
  }

  #appliedSnapshot(snapshot: Snapshot): void {
    const index = snapshotIndex(snapshot);
    this.log.unstable.stableSnapshotTo(index);
    this.#appliedTo(index, 0);
  }

  // ------------------------------------------------------------------------------------------------------------------
  // Roles

  #reset(term: number): void {
    if (this.term !== term) {
      this.term = term;
      this.vote = NONE;
    }
    this.lead = NONE;
    this.electionElapsed = 0;
    this.heartbeatElapsed = 0;
    this.randomizedElectionTicks = this.config.electionTicks + this.config.random.below(this.config.electionTicks);
    this.leadTransferee = NONE;
    this.tracker.resetVotes();

    const last = this.log.lastIndex();
    const progress = new Map<NodeId, Progress>();
    for (const [id, { isLearner }] of this.tracker.progress) {
      const match = id === this.id ? last : 0;
      const inflights = this.tracker.newInflights();
      progress.set(id, new Progress({ match, next: last + 1, inflights, isLearner, isRecentlyActive: false }));
    }
    this.tracker.progress = progress;
    this.pendingConfIndex = 0;
    this.uncommittedBytes = 0;
    // Pending reads are dropped, as any request may be; callers retry.
    this.readOnly = new ReadOnlyQueue();
    this.pendingReadIndexMessages = [];
  }

  becomeFollower(term: number, lead: NodeId): void {
    this.#reset(term);
    this.lead = lead;
    this.state = "follower";
    this.#logger.info(`${this.#hex} became follower at term ${this.term}`);
  }

  #becomeCandidate(): void {
    assert(this.state !== "leader", "invalid transition [leader -> candidate]");
    this.#reset(this.term + 1);
    this.vote = this.id;
    this.state = "candidate";
    this.#logger.info(`${this.#hex} became candidate at term ${this.term}`);
  }

  /** Changes neither term nor vote, as a pre-vote only asks the others. */
  #becomePreCandidate(): void {
    assert(this.state !== "leader", "invalid transition [leader -> pre-candidate]");
    this.tracker.resetVotes();
    this.lead = NONE;
    this.state = "preCandidate";
    this.#logger.info(`${this.#hex} became pre-candidate at term ${this.term}`);
  }

  becomeLeader(): void {
    assert(this.state !== "follower", "invalid transition [follower -> leader]");
    this.#reset(this.term);
    this.lead = this.id;
    this.state = "leader";
    const own = this.tracker.progress.get(this.id);
    assert(own, "the leader is not in its own configuration");
    own.becomeReplicate();
    own.isRecentlyActive = true;
    // The log may end with an unapplied configuration change. Searching for it could take long, so assume that there is
    // one.
    this.pendingConfIndex = this.log.lastIndex();
    this.appendProposals([{ term: 0, index: 0, type: EntryType.EntryNormal, data: undefined }]);
    this.#logger.info(`${this.#hex} became leader at term ${this.term}`);
  }

  // ------------------------------------------------------------------------------------------------------------------
  // Time

  tick(): void {
    this.#ticks++;
    if (this.state === "leader") this.#tickHeartbeat();
    else this.#tickElection();
  }

  #tickElection(): void {
    this.electionElapsed++;
    if (this.isPromotable() && this.electionElapsed >= this.randomizedElectionTicks) {
      this.electionElapsed = 0;
      this.step(newMessage(MessageType.MsgHup, NONE));
    }
  }

  #tickHeartbeat(): void {
    const { electionTicks, heartbeatTicks, checkQuorum, checkQuorumEachTick } = this.config;
    this.heartbeatElapsed++;
    this.electionElapsed++;
    if (this.electionElapsed >= electionTicks) {
      this.electionElapsed = 0;
      if (checkQuorum) this.#checkQuorum();
      // Abort a leadership transfer that takes longer than an election timeout.
      if (this.state === "leader") this.leadTransferee = NONE;
    }
    if (this.state === "leader" && checkQuorum && checkQuorumEachTick) this.#checkQuorumOnTick();
    if (this.state === "leader" && this.heartbeatElapsed >= heartbeatTicks) {
      this.heartbeatElapsed = 0;
      this.#broadcastHeartbeat(this.readOnly.lastContext);
    }
  }

  /** Steps down if there was no contact to a quorum (thesis 6.2). */
  #checkQuorum(): void {
    if (!this.tracker.isQuorumActive()) this.#stepDownWithoutQuorum();
    for (const [id, progress] of this.tracker.progress) if (id !== this.id) progress.isRecentlyActive = false;
  }

  #checkQuorumOnTick(): void {
    if (!this.tracker.isQuorumHeard(this.id, this.#ticks, this.config.electionTicks)) this.#stepDownWithoutQuorum();
  }

  #stepDownWithoutQuorum(): void {
    this.#logger.warn(`${this.#hex} stepped down to follower since quorum is not active`);
    this.becomeFollower(this.term, NONE);
  }

  #markActive(progress: Progress): void {
    progress.isRecentlyActive = true;
    progress.heardAtTick = this.#ticks;
  }

  // ------------------------------------------------------------------------------------------------------------------
  // Elections

  /** Returns whether this node may campaign: it is a voter and has no snapshot to apply. */
  isPromotable(): boolean {
    const own = this.tracker.progress.get(this.id);
    return own !== undefined && !own.isLearner && !this.log.hasNextOrInProgressSnapshot;
  }

  #hup(kind: CampaignKind): void {
    if (this.state === "leader") {
      this.#debugLogger?.debug(`${this.#hex} ignoring MsgHup because already leader`);
      return;
    }
    if (!this.isPromotable()) {
      this.#logger.warn(`${this.#hex} is unpromotable and can not campaign`);
      return;
    }
    if (this.hasUnappliedConfChanges()) {
      this.#logger.warn(
        `${this.#hex} cannot campaign at term ${this.term} since there are still pending configuration changes to apply`,
      );
      return;
    }
    this.#logger.info(`${this.#hex} is starting a new election at term ${this.term}`);
    this.#campaign(kind);
  }

  /**
   * Returns whether committed configuration changes are not applied yet. Until then this node would count votes by an
   * old configuration.
   */
  hasUnappliedConfChanges(): boolean {
    const { applied, committed, applyingBytesMax } = this.log;
    if (applied >= committed) return false;
    return this.log.some(applied + 1, committed + 1, applyingBytesMax, (entry) => entry.type !== EntryType.EntryNormal);
  }

  #campaign(kind: CampaignKind): void {
    const isPreVote = kind === "preElection";
    if (isPreVote) this.#becomePreCandidate();
    else this.#becomeCandidate();
    const type = isPreVote ? MessageType.MsgPreVote : MessageType.MsgVote;
    const term = isPreVote ? this.term + 1 : this.term;
    const last = this.log.lastEntryId();
    for (const id of this.tracker.voterIds()) {
      if (id === this.id) {
        // This node's own vote counts once it is durable.
        const own = newMessage(voteResponseType(type), id);
        own.term = term;
        this.send(own);
        continue;
      }
      this.#logger.info(
        `${this.#hex} [logterm: ${last.term}, index: ${last.index}] sent ${messageTypeName(type)} request to ` +
          `${hexId(id)} at term ${this.term}`,
      );
      const m = newMessage(type, id);
      m.term = term;
      m.index = last.index;
      m.logTerm = last.term;
      if (kind === "transfer") m.context = TRANSFER_CONTEXT;
      this.send(m);
    }
  }

  #poll(m: Message): VoteResult {
    const type = messageTypeName(m.type);
    this.#logger.info(
      `${this.#hex} received ${type}${m.reject ? " rejection" : ""} from ${hexId(m.from)} at term ${this.term}`,
    );
    this.tracker.recordVote(m.from, !m.reject);
    const { granted, rejected, result } = this.tracker.tallyVotes();
    this.#logger.info(`${this.#hex} has received ${granted} ${type} votes and ${rejected} vote rejections`);
    return result;
  }

  /**
   * Returns whether to ignore a vote request because the leader is alive (thesis 4.2.3). Leadership transfers are
   * exempt.
   */
  isInLease(m: Message): boolean {
    const isForced = m.context !== undefined && equalBytes(m.context, TRANSFER_CONTEXT);
    const { checkQuorum = false, electionTicks } = this.config;
    return !isForced && checkQuorum && this.lead !== NONE && this.electionElapsed < electionTicks;
  }

  /**
   * Returns whether this node may vote for the sender: it already has, or it has neither voted nor seen a leader in
   * this term, or this is a pre-vote for a later term.
   */
  canVote(m: Message): boolean {
    return (
      this.vote === m.from ||
      (this.vote === NONE && this.lead === NONE) ||
      (m.type === MessageType.MsgPreVote && m.term > this.term)
    );
  }

  /** Returns whether the candidate's log contains every entry that may be committed (thesis 3.6.1). */
  isCandidateUpToDate(m: Message): boolean {
    return this.log.isUpToDate({ term: m.logTerm, index: m.index });
  }

  /** Logs this node's state, its decision (`verb`) and the request: `6e [logterm: 1, index: 4, vote: 0] ...`. */
  #logVote(verb: string, preposition: "from" | "for", m: Message, tail = ""): void {
    const last = this.log.lastEntryId();
    this.#logger.info(
      `${this.#hex} [logterm: ${last.term}, index: ${last.index}, vote: ${hexId(this.vote)}] ${verb} ` +
        `${messageTypeName(m.type)} ${preposition} ${hexId(m.from)} [logterm: ${m.logTerm}, index: ${m.index}] ` +
        `at term ${this.term}${tail}`,
    );
  }

  /**
   * Handles a vote request. Learners vote as well: they may have been promoted without knowing it, and their vote may
   * be needed to commit that promotion.
   */
  #handleVote(m: Message): void {
    if (!this.canVote(m) || !this.isCandidateUpToDate(m)) {
      this.#rejectVote(m);
      return;
    }
    this.#logVote("cast", "for", m);
    const response = newMessage(voteResponseType(m.type), m.from);
    // Respond with the candidate's term, which is later than ours for a pre-vote. The candidate ignores responses
    // with a lower term.
    response.term = m.term;
    this.send(response);
    if (m.type === MessageType.MsgVote) {
      this.electionElapsed = 0;
      this.vote = m.from;
    }
  }

  #rejectVote(m: Message): void {
    this.#logVote("rejected", "from", m);
    const response = newMessage(voteResponseType(m.type), m.from);
    response.term = this.term;
    response.reject = true;
    this.send(response);
  }

  // ------------------------------------------------------------------------------------------------------------------
  // Incoming messages

  /** Handles a message. Returns the reason if a proposal was dropped. */
  step(m: Message): RaftError | undefined {
    // Term 0 marks messages that are local, or forwarded as if they were.
    if (m.term > this.term) {
      if (!this.stepHigherTerm(m)) return undefined;
    } else if (m.term !== 0 && m.term < this.term) {
      this.stepLowerTerm(m);
      return undefined;
    }

    switch (m.type) {
      case MessageType.MsgProp:
        if (this.state === "leader") return this.#handleProposal(m);
        // A candidate has no leader, so it drops the proposal.
        return this.#forward(m, "proposal") ? undefined : PROPOSAL_DROPPED;
      case MessageType.MsgHup:
        this.#hup(this.config.preVote ? "preElection" : "election");
        break;
      case MessageType.MsgStorageAppendResp:
        if (m.index !== 0) this.log.unstable.stableTo(m.index, m.logTerm);
        if (m.snapshot) this.#appliedSnapshot(m.snapshot);
        break;
      case MessageType.MsgStorageApplyResp: {
        const last = m.entries.at(-1);
        if (last) this.appliedEntries(last.index, entriesSize(m.entries), payloadsSize(m.entries));
        break;
      }
      case MessageType.MsgVote:
      case MessageType.MsgPreVote:
        this.#handleVote(m);
        break;
      default:
        if (this.state === "leader") this.#stepLeader(m);
        else if (this.state === "follower") this.#stepFollower(m);
        else this.#stepCandidate(m);
    }
    return undefined;
  }

  /** Handles a message of a later term. Returns false if it must not be processed further. */
  stepHigherTerm(m: Message): boolean {
    if ((m.type === MessageType.MsgVote || m.type === MessageType.MsgPreVote) && this.isInLease(m)) {
      const ticks = this.config.electionTicks - this.electionElapsed;
      this.#logVote("ignored", "from", m, `: lease is not expired (remaining ticks: ${ticks})`);
      return false;
    }
    // A pre-vote and its granted responses refer to a future term that this node does not enter yet.
    if (m.type === MessageType.MsgPreVote || (m.type === MessageType.MsgPreVoteResp && !m.reject)) return true;
    this.#logger.info(
      `${this.#hex} [term: ${this.term}] received a ${messageTypeName(m.type)} message with higher term from ` +
        `${hexId(m.from)} [term: ${m.term}]`,
    );
    const isFromLeader =
      m.type === MessageType.MsgApp || m.type === MessageType.MsgHeartbeat || m.type === MessageType.MsgSnap;
    this.becomeFollower(m.term, isFromLeader ? m.from : NONE);
    return true;
  }

  stepLowerTerm(m: Message): void {
    const { checkQuorum, preVote } = this.config;
    if ((checkQuorum || preVote) && (m.type === MessageType.MsgHeartbeat || m.type === MessageType.MsgApp)) {
      // With pre-vote or CheckQuorum, vote requests no longer raise the terms of others. Only this response tells a
      // leader with an older term about ours. Without it, a node whose term increased while it was isolated could never
      // rejoin.
      this.send(newMessage(MessageType.MsgAppResp, m.from));
    } else if (m.type === MessageType.MsgPreVote) {
      // Without a response, a candidate with an old term and a newer log would wait forever.
      this.#rejectVote(m);
    } else if (m.type === MessageType.MsgStorageAppendResp) {
      if (m.index !== 0) {
        // A write of a later term may be about to overwrite these entries, so keep them unstable.
        this.#logger.info(
          `${this.#hex} [term: ${this.term}] ignored entry appends from a ${messageTypeName(m.type)} message with ` +
            `lower term [term: ${m.term}]`,
        );
      }
      // A snapshot contains only committed state, which remains valid in any term.
      if (m.snapshot) this.#appliedSnapshot(m.snapshot);
    } else {
      this.#logger.info(
        `${this.#hex} [term: ${this.term}] ignored a ${messageTypeName(m.type)} message with lower term from ` +
          `${hexId(m.from)} [term: ${m.term}]`,
      );
    }
  }

  // ------------------------------------------------------------------------------------------------------------------
  // Leader

  #stepLeader(m: Message): void {
    switch (m.type) {
      case MessageType.MsgBeat:
        this.#broadcastHeartbeat(this.readOnly.lastContext);
        return;
      case MessageType.MsgCheckQuorum:
        this.#checkQuorum();
        return;
      case MessageType.MsgReadIndex:
        this.#handleReadIndex(m);
        return;
      case MessageType.MsgForgetLeader:
        return;
      default:
    }

    const progress = this.tracker.progress.get(m.from);
    if (!progress) {
      this.#debugLogger?.debug(`${this.#hex} no progress available for ${hexId(m.from)}`);
      return;
    }
    switch (m.type) {
      case MessageType.MsgAppResp:
        this.#markActive(progress);
        if (m.reject) this.#handleAppendRejection(m, progress);
        else this.#handleAppendAck(m, progress);
        return;
      case MessageType.MsgHeartbeatResp:
        this.#handleHeartbeatResponse(m, progress);
        return;
      case MessageType.MsgSnapStatus:
        this.#handleSnapshotStatus(m, progress);
        return;
      case MessageType.MsgUnreachable:
        // The entries sent ahead are probably lost.
        if (progress.state === "replicate") progress.becomeProbe();
        this.#debugLogger?.debug(
          `${this.#hex} failed to send message to ${hexId(m.from)} because it is unreachable [${progress}]`,
        );
        return;
      case MessageType.MsgTransferLeader:
        this.#handleTransfer(m, progress);
    }
  }

  #handleProposal(m: Message): RaftError | undefined {
    assert(m.entries.length > 0, () => `${this.#hex} stepped empty MsgProp`);
    // This leader was removed from the configuration.
    if (!this.tracker.progress.has(this.id)) return PROPOSAL_DROPPED;
    if (this.leadTransferee !== NONE) {
      this.#debugLogger?.debug(
        `${this.#hex} [term ${this.term}] transfer leadership to ${hexId(this.leadTransferee)} is in progress; ` +
          "dropping proposal",
      );
      return PROPOSAL_DROPPED;
    }
    let proposals: readonly Entry[] = m.entries;
    for (let i = 0; i < proposals.length; i++) {
      const entry = proposals[i] as Entry;
      if (entry.type === EntryType.EntryNormal) continue;
      const checked = this.#checkConfChange(entry, this.log.lastIndex() + 1 + i);
      if (!checked) return PROPOSAL_DROPPED;
      if (checked !== entry) proposals = proposals.with(i, checked);
    }
    if (!this.appendProposals(proposals)) return PROPOSAL_DROPPED;
    this.#broadcastAppend();
    return undefined;
  }

  /** Returns the entry itself, an empty one if the change is not allowed now, or undefined if it is malformed. */
  #checkConfChange(entry: Entry, index: number): Entry | undefined {
    let change: AnyConfChange | undefined;
    try {
      change = decodeConfChange(entry);
    } catch (error) {
      this.#logger.error(`${this.#hex} dropping malformed conf change proposal: ${String(error)}`);
      return undefined;
    }
    if (!change) return entry;
    const isJoint = this.tracker.config.outgoing.size > 0;
    const leaves = asV2(change).changes.length === 0;
    let problem: string | undefined;
    if (this.hasPendingConfChange()) {
      problem = `possible unapplied conf change at index ${this.pendingConfIndex} (applied to ${this.log.applied})`;
    } else if (isJoint && !leaves) {
      problem = "must transition out of joint config first";
    } else if (!isJoint && leaves) {
      problem = "not in joint state; refusing empty conf change";
    }
    if (problem !== undefined && !this.config.disableConfChangeValidation) {
      this.#logger.info(
        `${this.#hex} ignoring conf change ${confChangeGoText(change)} at config ` +
          `${configurationText(this.tracker.config)}: ${problem}`,
      );
      return { term: 0, index: 0, type: EntryType.EntryNormal, data: undefined };
    }
    this.pendingConfIndex = index;
    return entry;
  }

  /**
   * Returns whether a configuration change may be in progress. Only one is allowed at a time, because configurations
   * that are two changes apart can have disjoint majorities.
   */
  hasPendingConfChange(): boolean {
    return this.pendingConfIndex > this.log.applied;
  }

  #handleAppendRejection(m: Message, progress: Progress): void {
    this.#debugLogger?.debug(
      `${this.#hex} received MsgAppResp(rejected, hint: (index ${m.rejectHint}, term ${m.logTerm})) from ` +
        `${hexId(m.from)} for index ${m.index}`,
    );
    // The follower's log contains no later term than m.logTerm up to the hint. Skip all our entries of later terms, so
    // that one probe per term is enough instead of one per entry.
    const hint = m.logTerm > 0 ? this.log.findConflictByTerm(m.rejectHint, m.logTerm).index : m.rejectHint;
    if (!progress.maybeDecreaseTo(m.index, hint)) return;
    this.#debugLogger?.debug(`${this.#hex} decreased progress of ${hexId(m.from)} to [${progress}]`);
    if (progress.state === "replicate") progress.becomeProbe();
    this.#sendAppend(m.from, progress);
  }

  #handleAppendAck(m: Message, progress: Progress): void {
    // An index that was acknowledged before still ends probing: the logs agree at least up to match.
    const isUpdated = progress.maybeUpdate(m.index);
    if (!isUpdated && !(progress.match === m.index && progress.state === "probe")) return;
    switch (progress.state) {
      case "probe":
        progress.becomeReplicate();
        break;
      case "snapshot":
        // It does not matter which snapshot the follower received, as long as our log has all entries after it.
        if (progress.match + 1 >= this.log.firstIndex()) {
          this.#debugLogger?.debug(
            `${this.#hex} recovered from needing snapshot, resumed sending replication messages to ` +
              `${hexId(m.from)} [${progress}]`,
          );
          progress.becomeProbe();
          progress.becomeReplicate();
        }
        break;
      case "replicate":
        progress.inflights.freeUpTo(m.index);
        break;
      default:
        assertNever(progress.state);
    }

    if (this.maybeCommit()) {
      this.#releasePendingReads();
      this.#broadcastAppend();
    } else if (m.from !== this.id && progress.canBumpCommit(this.log.committed)) {
      // Send the commit index now. This is optional: the next heartbeat would carry it too.
      this.#sendAppend(m.from, progress);
    }
    if (m.from !== this.id) {
      // The acknowledgement may have made space for several messages.
      while (this.maybeSendAppend(m.from, progress, false));
    }
    if (m.from === this.leadTransferee && progress.match === this.log.lastIndex()) {
      this.#logger.info(`${this.#hex} sent MsgTimeoutNow to ${hexId(m.from)} after received MsgAppResp`);
      this.#sendTimeoutNow(m.from);
    }
  }

  #handleHeartbeatResponse(m: Message, progress: Progress): void {
    this.#markActive(progress);
    const isProbing = progress.state === "probe";
    if (!(isProbing && this.config.repeatProbesEmpty)) progress.isAppendPaused = false;
    // Even an empty append lets the follower acknowledge.
    if (isProbing) this.#sendNext(m.from, progress, true);
    else if (progress.match < this.log.lastIndex()) this.#sendAppend(m.from, progress);

    if (this.config.readOnlyOption === "leaseBased" || !m.context?.length) return;
    const acks = this.readOnly.acknowledge(m.from, m.context);
    if (!acks || !this.isLeadershipConfirmed(acks)) return;
    for (const { request, index } of this.readOnly.release(m.context)) this.#answerRead(request, index);
  }

  isLeadershipConfirmed(acks: ReadonlyMap<NodeId, boolean>): boolean {
    return jointVoteResult(this.tracker.config, acks) === "won";
  }

  #handleSnapshotStatus(m: Message, progress: Progress): void {
    if (progress.state !== "snapshot") return;
    // After a failure, do not start probing at the snapshot's index.
    if (m.reject) progress.pendingSnapshot = 0;
    progress.becomeProbe();
    this.#debugLogger?.debug(
      `${this.#hex} snapshot ${m.reject ? "failed" : "succeeded"}, resumed sending replication messages to ` +
        `${hexId(m.from)} [${progress}]`,
    );
    // Wait for the follower's acknowledgement or the next heartbeat response.
    progress.isAppendPaused = true;
  }

  #handleTransfer(m: Message, progress: Progress): void {
    const to = m.from;
    const toHex = hexId(to);
    if (progress.isLearner) {
      this.#debugLogger?.debug(`${this.#hex} is learner. Ignored transferring leadership`);
      return;
    }
    const before = this.leadTransferee;
    if (before !== NONE) {
      if (before === to) {
        this.#logger.info(
          `${this.#hex} [term ${this.term}] transfer leadership to ${toHex} is in progress, ignores request to same ` +
            `node ${toHex}`,
        );
        return;
      }
      this.leadTransferee = NONE;
      this.#logger.info(`${this.#hex} [term ${this.term}] abort previous transferring leadership to ${hexId(before)}`);
    }
    if (to === this.id) {
      this.#debugLogger?.debug(`${this.#hex} is already leader. Ignored transferring leadership to self`);
      return;
    }
    this.#logger.info(`${this.#hex} [term ${this.term}] starts to transfer leadership to ${toHex}`);
    this.electionElapsed = 0;
    this.leadTransferee = to;
    if (progress.match === this.log.lastIndex()) {
      this.#sendTimeoutNow(to);
      this.#logger.info(
        `${this.#hex} sends MsgTimeoutNow to ${toHex} immediately as ${toHex} already has up-to-date log`,
      );
    } else {
      this.#sendAppend(to, progress);
    }
  }

  // ------------------------------------------------------------------------------------------------------------------
  // Linearizable reads

  /**
   * Handles a read request. Unlike in etcd/raft, a single voter also waits for its first commit in this term: after a
   * restart, the durable commit index may be lower than a commit index that it used for earlier reads.
   */
  #handleReadIndex(m: Message): void {
    if (this.hasCommittedInTerm()) this.#startRead(m);
    else this.pendingReadIndexMessages.push(m);
  }

  /**
   * Returns whether this leader has committed an entry of its term. Before that, it may not know everything that its
   * predecessor committed.
   */
  hasCommittedInTerm(): boolean {
    return this.log.matchesTerm(this.log.committed, this.term);
  }

  #startRead(m: Message): void {
    // The only voter needs no confirmation. A leader that removed itself must ask even a single remaining voter.
    if (this.tracker.isQuorum(this.id) || this.config.readOnlyOption === "leaseBased") {
      this.#answerRead(m, this.log.committed);
      return;
    }
    const context = this.readOnly.add(this.log.committed, m);
    this.readOnly.acknowledge(this.id, context);
    this.#broadcastHeartbeat(context);
  }

  #answerRead(request: Message, index: number): void {
    if (request.from === NONE || request.from === this.id) {
      this.readStates.push({ index, context: readContext(request) });
      return;
    }
    const m = newMessage(MessageType.MsgReadIndexResp, request.from);
    m.index = index;
    m.entries = request.entries;
    this.send(m);
  }

  #releasePendingReads(): void {
    if (this.pendingReadIndexMessages.length === 0) return;
    if (!this.hasCommittedInTerm()) {
      this.#logger.error("pending MsgReadIndex should be released only after first commit in current term");
      return;
    }
    const waiting = this.pendingReadIndexMessages;
    this.pendingReadIndexMessages = [];
    for (const m of waiting) this.#startRead(m);
  }

  // ------------------------------------------------------------------------------------------------------------------
  // Candidate and follower

  #stepCandidate(m: Message): void {
    switch (m.type) {
      case MessageType.MsgApp:
      case MessageType.MsgHeartbeat:
      case MessageType.MsgSnap:
        this.becomeFollower(m.term, m.from);
        this.#stepFollower(m);
        return;
      case MessageType.MsgVoteResp:
      case MessageType.MsgPreVoteResp:
        if (this.isVoteOfThisCampaign(m)) this.#countVote(m);
        return;
      case MessageType.MsgTimeoutNow:
        this.#debugLogger?.debug(
          `${this.#hex} [term ${this.term} state ${STATE_NAMES[this.state]}] ignored MsgTimeoutNow from ${hexId(m.from)}`,
        );
    }
  }

  /**
   * Returns whether a response belongs to the current phase: pre-vote responses of the same term may still arrive
   * during the vote.
   */
  isVoteOfThisCampaign(m: Message): boolean {
    return (m.type === MessageType.MsgPreVoteResp) === (this.state === "preCandidate");
  }

  #countVote(m: Message): void {
    const result = this.#poll(m);
    if (result === "pending") return;
    // A response to a pre-vote contains the next term, so use our own.
    if (result === "lost") this.becomeFollower(this.term, NONE);
    else if (this.state === "preCandidate") this.#campaign("election");
    else {
      this.becomeLeader();
      this.#broadcastAppend();
    }
  }

  #stepFollower(m: Message): void {
    switch (m.type) {
      case MessageType.MsgApp:
        this.#recordLeaderContact(m);
        this.handleAppend(m);
        return;
      case MessageType.MsgHeartbeat:
        this.#recordLeaderContact(m);
        this.#handleHeartbeat(m);
        return;
      case MessageType.MsgSnap:
        this.#recordLeaderContact(m);
        this.#handleSnapshot(m);
        return;
      case MessageType.MsgTransferLeader:
        this.#forward(m, "leader transfer msg");
        return;
      case MessageType.MsgForgetLeader:
        this.#forgetLeader();
        return;
      case MessageType.MsgTimeoutNow:
        this.#logger.info(
          `${this.#hex} [term ${this.term}] received MsgTimeoutNow from ${hexId(m.from)} and starts an election to get ` +
            "leadership.",
        );
        // Skip the pre-vote, as the leader requested this election.
        this.#hup("transfer");
        return;
      case MessageType.MsgReadIndex:
        this.#forward(m, "index reading msg");
        return;
      case MessageType.MsgReadIndexResp:
        if (m.entries.length !== 1) {
          this.#logger.error(
            `${this.#hex} invalid format of MsgReadIndexResp from ${hexId(m.from)}, entries count: ${m.entries.length}`,
          );
        } else {
          this.readStates.push({ index: m.index, context: m.entries[0]?.data ?? EMPTY_BYTES });
        }
    }
  }

  /**
   * Forwards a copy, because the message may be shared or delivered twice. It keeps `from`, so that the response
   * reaches the sender. Without a leader, logs that `what` is dropped and returns false.
   */
  #forward(m: Message, what: string): boolean {
    if (this.lead === NONE) {
      this.#logger.info(`${this.#hex} no leader at term ${this.term}; dropping ${what}`);
      return false;
    }
    this.send({ ...m, term: 0, to: this.lead });
    return true;
  }

  #recordLeaderContact(m: Message): void {
    this.electionElapsed = 0;
    this.lead = m.from;
  }

  #forgetLeader(): void {
    if (this.config.readOnlyOption === "leaseBased") {
      // Lease-based reads are safe only if followers do not forget their leader.
      this.#logger.error("ignoring MsgForgetLeader due to ReadOnlyLeaseBased");
      return;
    }
    if (this.lead === NONE) return;
    this.#logger.info(`${this.#hex} forgetting leader ${hexId(this.lead)} at term ${this.term}`);
    this.lead = NONE;
  }

  handleAppend(m: Message): void {
    const response = newMessage(MessageType.MsgAppResp, m.from);
    const { committed } = this.log;
    if (m.index < committed) {
      response.index = committed;
      this.send(response);
      return;
    }
    const last = this.log.maybeAppend({ term: m.logTerm, index: m.index }, m.entries, m.commit);
    if (last !== undefined) {
      const isRepeated = this.#acked.index === last && this.#acked.term === this.term;
      if (isRepeated && this.log.committed > committed && this.config.skipRepeatedAcks) return;
      this.#acked = { term: this.term, index: last };
      response.index = last;
      this.send(response);
      return;
    }
    this.#debugLogger?.debug(
      `${this.#hex} [logterm: ${Math.max(0, this.log.term(m.index))}, index: ${m.index}] rejected MsgApp [logterm: ` +
        `${m.logTerm}, index: ${m.index}] from ${hexId(m.from)}`,
    );
    // The leader's terms up to this index are at most m.logTerm, so skip our entries with later terms.
    const hint: EntryId = this.log.findConflictByTerm(Math.min(m.index, this.log.lastIndex()), m.logTerm);
    response.index = m.index;
    response.reject = true;
    response.rejectHint = hint.index;
    response.logTerm = hint.term;
    this.send(response);
  }

  #handleHeartbeat(m: Message): void {
    this.log.commitTo(m.commit);
    const response = newMessage(MessageType.MsgHeartbeatResp, m.from);
    response.context = m.context;
    this.send(response);
  }

  /**
   * Handles a snapshot, which replaces the configuration at once. If entries are still being applied, the snapshot is
   * deferred, because there may be configuration changes among them. (etcd/raft does not enforce this order.)
   */
  #handleSnapshot(m: Message): void {
    if (this.log.applying > this.log.applied) {
      this.#deferredSnapshot = m;
      return;
    }
    const index = snapshotIndex(m.snapshot);
    const term = snapshotTerm(m.snapshot);
    const isRestored = m.snapshot !== undefined && this.restore(m.snapshot);
    this.#logger.info(
      `${this.#hex} [commit: ${this.log.committed}] ${isRestored ? "restored" : "ignored"} snapshot ` +
        `[index: ${index}, term: ${term}]`,
    );
    const response = newMessage(MessageType.MsgAppResp, m.from);
    response.index = isRestored ? this.log.lastIndex() : this.log.committed;
    this.send(response);
  }

  /** Replaces the log by the snapshot. Returns false if the snapshot was not needed. */
  restore(snapshot: Snapshot): boolean {
    const index = snapshotIndex(snapshot);
    const term = snapshotTerm(snapshot);
    if (index <= this.log.committed) return false;
    if (this.state !== "follower") {
      this.#logger.warn(`${this.#hex} attempted to restore snapshot as leader; should never happen`);
      this.becomeFollower(this.term + 1, NONE);
      return false;
    }
    const confState = snapshot.metadata?.confState ?? emptyConfState();
    const { voters, learners, votersOutgoing } = confState;
    if (![voters, learners, votersOutgoing].some((ids) => ids.includes(this.id))) {
      this.#logger.warn(
        `${this.#hex} attempted to restore snapshot but it is not in the ConfState ${confStateGoText(confState)}; ` +
          "should never happen",
      );
      return false;
    }
    const logPrefix = (): string => {
      const last = this.log.lastEntryId();
      return `${this.#hex} [commit: ${this.log.committed}, lastindex: ${last.index}, lastterm: ${last.term}]`;
    };
    if (this.log.matchesTerm(index, term)) {
      // The log already contains the snapshot's entry, so only advance the commit index.
      this.#logger.info(`${logPrefix()} fast-forwarded commit to snapshot [index: ${index}, term: ${term}]`);
      this.log.commitTo(index);
      return false;
    }
    this.log.restore(snapshot);
    this.tracker.resetVotes();
    this.#restoreMembership(confState, this.log.lastIndex());
    this.#logger.info(`${logPrefix()} restored snapshot [index: ${index}, term: ${term}]`);
    return true;
  }

  // ------------------------------------------------------------------------------------------------------------------
  // Configuration

  #restoreMembership(confState: ConfState, lastIndex: number): void {
    const membership = restoreMembership(confState, { lastIndex, newInflights: () => this.tracker.newInflights() });
    const restored = this.#switchTo(membership);
    if (!hasSameMembers(confState, restored)) {
      throw new InvariantError(
        `ConfStates not equivalent after sorting:\n${confStateGoText(confState)}\n${confStateGoText(restored)}`,
      );
    }
  }

  /** Applies a committed change. Throws ConfChangeError if it is invalid; skipping it would make members diverge. */
  applyConfChange(change: AnyConfChange): ConfState {
    const v2 = asV2(change);
    const from: Membership = this.tracker;
    const context = { lastIndex: this.log.lastIndex(), newInflights: () => this.tracker.newInflights() };
    const joint = wantsToEnterJoint(v2);
    if (wantsToLeaveJoint(v2)) return this.#switchTo(leaveJoint(from));
    if (joint) return this.#switchTo(enterJoint(from, joint.autoLeave, v2.changes, context));
    return this.#switchTo(simpleChange(from, v2.changes, context));
  }

  #switchTo({ config, progress }: Membership): ConfState {
    this.tracker.config = config;
    this.tracker.progress = progress;
    this.#logger.info(`${this.#hex} switched to configuration ${configurationText(config)}`);
    const confState = confStateOf(config);
    if (this.state !== "leader") return confState;

    const own = progress.get(this.id);
    if (!own || own.isLearner) {
      // This node was removed or demoted. It may continue to lead until another leader is elected, without counting
      // itself.
      if (this.config.stepDownOnRemoval) this.becomeFollower(this.term, NONE);
      return confState;
    }
    if (confState.voters.length === 0) return confState;
    if (this.maybeCommit()) {
      // The new quorum may be smaller and commit more entries.
      this.#broadcastAppend();
    } else {
      for (const [id, one] of progress) if (id !== this.id) this.maybeSendAppend(id, one, false);
    }
    if (this.leadTransferee !== NONE && !isJointVoter(config, this.leadTransferee)) this.leadTransferee = NONE;
    return confState;
  }
}

/** Formats a ConfState as Go prints the struct. */
function confStateGoText(state: ConfState): string {
  const ids = (list: readonly NodeId[]) => `[${list.join(" ")}]`;
  return (
    `{${ids(state.voters)} ${ids(state.learners)} ${ids(state.votersOutgoing)} ${ids(state.learnersNext)} ` +
    `${state.autoLeave}}`
  );
}
