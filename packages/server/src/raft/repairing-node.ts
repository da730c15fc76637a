/**
 * A node that has its log, but has lost its state machine. It votes, stores entries and counts for the quorum like any
 * other, and differs in two ways (docs/internals/invariants.md says why they are safe):
 *
 * It asks for the leader's state, with raft's own messages, so that the leader may be any etcd. It answers appends as
 * if its log were empty, until a snapshot begins to arrive. A leader that has never compacted its log sends the
 * entries from the first on instead. No leader goes back behind what it has seen acknowledged in its term, so the node
 * first makes it start a new term.
 *
 * If it wins an election, because its log is the longest, it only replicates that log, and hands over to the first
 * voter that has all of it.
 */
import { type Entry, type Message, MessageType, type Snapshot } from "../pb/raftpb.ts";
import { newMessage } from "./messages.ts";
import { RawNode } from "./raw-node.ts";
import { NONE, type NodeId, type RaftConfig, type RaftError, type Ready } from "./types.ts";

/** A snapshot whose database has been received, or the entries up to the node's own snapshot. */
export type LeaderState = { readonly snapshot: Snapshot } | { readonly entries: readonly Entry[] };

export interface RepairListener {
  /** Returns whether the state of this leader is wanted, and could be stored now. */
  mayAsk(leader: NodeId): boolean;
  /** The leader has no snapshot, and offers its log from the first entry on. Returns whether that will do. */
  acceptsEntries(): boolean;
  received(state: LeaderState): void;
  /** As the leader, the node lacks entries that this follower needs. */
  lacksEntriesFor(id: NodeId): void;
}

/** The pause between two requests doubles up to 2^8 election timeouts. */
const DOUBLINGS_MAX = 8;
const HELD_PROPOSALS_MAX = 1000;
/** Election timeouts for which a leader keeps a proposal for its successor. */
const HELD_TIMEOUTS = 3;

export class RepairingNode extends RawNode {
  readonly #id: NodeId;
  readonly #electionTicks: number;
  readonly #snapshotIndex: number;
  readonly #listener: RepairListener;
  #ticks = 0;
  /** Messages besides those of the core. None of them depends on durable state. */
  #outbox: Message[] = [];
  /** The last term whose leader may have seen the real log acknowledged. */
  #knownTerm: number;
  /** While asking: the tick at which the node gives up, unless more entries have arrived. */
  #asksUntil: number | undefined;
  #asksAgainAt = 0;
  #endsTermAt = 0;
  #doublings = 0;
  /** Each leader ends the pause only once, so that leaders that take turns do not defeat it. */
  readonly #seenLeaders = new Set<NodeId>();
  #transfers = 0;
  /** Until this tick, heartbeats get no answer, because the leader would reply with another snapshot. */
  #silentUntil = 0;
  #hasAsked = false;
  readonly #collected: Entry[] = [];
  #held: { readonly proposal: Message; readonly until: number }[] = [];
  #handovers = 0;

  /** `config.applied` is the index of the node's own snapshot: the log can continue no older state. */
  constructor(config: RaftConfig, listener: RepairListener) {
    super(config);
    this.#id = config.id;
    this.#electionTicks = config.electionTicks;
    this.#snapshotIndex = config.applied ?? 0;
    this.#listener = listener;
    this.#knownTerm = this.term;
  }

  get #isLeader(): boolean {
    return this.lead === this.#id;
  }

  get #pauseTicks(): number {
    return this.#electionTicks * 2 ** Math.min(this.#doublings, DOUBLINGS_MAX);
  }

  #wantsState(leader: NodeId): boolean {
    const isBusy = this.#asksUntil !== undefined || this.#transfers > 0;
    return !isBusy && this.#ticks >= this.#asksAgainAt && this.#listener.mayAsk(leader);
  }

  override tick(): void {
    this.#ticks++;
    super.tick();
    if (this.#ticks >= (this.#asksUntil ?? Number.POSITIVE_INFINITY)) this.#stopAsking();
    this.#held = this.#held.filter(({ until }) => this.#ticks < until);
    if (this.#isLeader) this.#handOver();
    if (this.#isLeader || this.lead === NONE) return;
    if (!this.#seenLeaders.has(this.lead)) {
      this.#seenLeaders.add(this.lead);
      this.#doublings = 0;
      this.#asksAgainAt = 0;
      this.#silentUntil = 0;
    }
    for (const { proposal } of this.#held.splice(0)) super.step(proposal);
    if (this.term > this.#knownTerm || this.#ticks < this.#endsTermAt || !this.#wantsState(this.lead)) return;
    this.#endsTermAt = this.#ticks + this.#electionTicks;
    // The later term makes the leader a follower, which then campaigns at once, with the longest log.
    this.#outbox.push({ ...newMessage(MessageType.MsgTimeoutNow, this.lead), from: this.#id, term: this.term + 1 });
  }

  override step(m: Message): RaftError | undefined {
    switch (m.type) {
      case MessageType.MsgTimeoutNow:
      case MessageType.MsgReadIndex:
        return undefined;
      case MessageType.MsgProp:
        if (!this.#isLeader) break;
        if (this.#held.length < HELD_PROPOSALS_MAX)
          this.#held.push({ proposal: m, until: this.#ticks + HELD_TIMEOUTS * this.#electionTicks });
        return undefined;
      case MessageType.MsgSnap:
        // Its state is committed, whatever the sender's term.
        if (m.snapshot && m.snapshot.metadata.index >= this.#snapshotIndex)
          this.#listener.received({ snapshot: m.snapshot });
        return undefined;
      case MessageType.MsgApp:
        if (m.term < this.term) break;
        if (m.term > this.#knownTerm && (this.#asksUntil !== undefined || this.#wantsState(m.from))) {
          this.#collect(m);
          return undefined;
        }
        this.#knownTerm = m.term;
    }
    return super.step(m);
  }

  override hasReady(): boolean {
    return this.#outbox.length > 0 || super.hasReady();
  }

  override ready(): Ready {
    const ready = super.ready();
    const messages = ready.messages.filter(({ type, to }) => {
      if (type === MessageType.MsgHeartbeatResp) return this.#ticks >= this.#silentUntil;
      if (type !== MessageType.MsgSnap) return true;
      // The core then probes that log from the snapshot's index again. After a failure, it would begin at entry 1.
      this.reportSnapshot(to, true);
      this.#listener.lacksEntriesFor(to);
      return false;
    });
    return { ...ready, messages: [...messages, ...this.#outbox.splice(0)] };
  }

  /** A snapshot has begun to arrive. The leader goes on with it even if the node acknowledges its real log now. */
  transferBegan(): void {
    this.#transfers++;
    if (this.#asksUntil !== undefined) this.#stopAsking();
  }

  /** Must follow each {@link transferBegan}. */
  transferEnded(isSaved: boolean): void {
    this.#transfers--;
    if (!isSaved) this.#doublings++;
    this.#asksAgainAt = this.#ticks + this.#pauseTicks;
    // A snapshot that was not asked for means that the leader no longer has the entries which follow this log.
    if (!isSaved && !this.#hasAsked) this.#silentUntil = this.#asksAgainAt;
    this.#hasAsked = false;
  }

  /** Collects the entries that the node's own snapshot covers. They are committed, so all leaders agree on them. */
  #collect({ from, term, index, entries }: Message): void {
    if (term > this.term || this.lead !== from)
      super.step({ ...newMessage(MessageType.MsgHeartbeat, this.#id), from, term });
    const collected = this.#collected;
    const before = collected.length;
    const isFirst = before === 0 && entries[0]?.index === 1;
    if (isFirst && !this.#listener.acceptsEntries()) {
      this.#doublings++;
      this.#stopAsking();
      return;
    }
    for (const entry of entries) {
      if (entry.index === collected.length + 1 && entry.index <= this.#snapshotIndex) collected.push(entry);
    }
    if (this.#asksUntil === undefined || collected.length > before) this.#asksUntil = this.#ticks + this.#pauseTicks;
    this.#hasAsked = true;
    const answer = index > before ? { index, reject: true, rejectHint: before } : { index: collected.length };
    this.#outbox.push({ ...newMessage(MessageType.MsgAppResp, from), from: this.#id, term, ...answer });
    if ((isFirst || collected.length > before) && collected.length === this.#snapshotIndex)
      this.#listener.received({ entries: collected });
  }

  #stopAsking(): void {
    this.#asksUntil = undefined;
    this.#doublings++;
    this.#asksAgainAt = this.#ticks + this.#pauseTicks;
    if (this.#isLeader || this.lead === NONE) return;
    // The core answers this with its commit index, after which the leader sends it entries again.
    this.step({ ...newMessage(MessageType.MsgApp, this.#id), from: this.lead, term: this.term });
  }

  /** Takes the voters in turn, because one that is under repair itself does not take over. */
  #handOver(): void {
    const { leadTransferee, progress } = this.status();
    const ready = [...progress].filter(
      ([id, { isLearner, match }]) => id !== this.#id && !isLearner && match === this.lastIndex,
    );
    const next = ready[this.#handovers % ready.length];
    if (leadTransferee !== NONE || !next) return;
    this.#handovers++;
    this.transferLeadership(next[0]);
  }
}
