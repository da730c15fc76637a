/**
 * Gets the leader's state for a member that has its log but no usable database. Uses only raft's messages, so that the
 * leader may be any etcd.
 *
 * The member answers appends as if its log were empty. The leader then sends a snapshot or, if it has never compacted
 * its log, the entries from the first on. A leader does not go back behind what it has seen acknowledged in its term,
 * so the member first asks it to hand over to another voter, and ends the term itself if that does not happen.
 *
 * Raft's promises hold throughout: the real log stays on disk, votes are decided by it and saved in it, and nothing is
 * acknowledged that it lacks. The member never campaigns.
 */
import { hexId } from "../../lib/bytes.ts";
import type { Random } from "../../lib/random.ts";
import { electionTimeoutMs } from "../../config/index.ts";
import { type Entry, type HardState, Message, MessageType, type Snapshot } from "../../pb/raftpb.ts";
import { type MemoryStorage, RawNode } from "../../raft/index.ts";
import { RAFT_INFLIGHT_MAX, RAFT_MESSAGE_BYTES_MAX, TERMS_AHEAD_MAX } from "../limits.ts";
import type { MemberDisk } from "../consensus/member-disk.ts";
import type { Environment } from "../environment.ts";

/** A snapshot whose database has been received, or the entries up to the member's own snapshot. */
export type LeaderState = { readonly snapshot: Snapshot } | { readonly entries: readonly Entry[] };

export interface StateRequestDeps {
  readonly env: Pick<Environment, "clock" | "config" | "logger">;
  readonly random: Random;
  readonly memberId: bigint;
  /** The member's real log. */
  readonly storage: MemoryStorage;
  readonly disk: Pick<MemberDisk, "save">;
  send(messages: readonly Message[]): void;
  /** Returns the other voters that are connected. */
  activeVoters(): readonly bigint[];
}

/** Election timeouts that the leader gets for handing over. */
const HANDOVER_TIMEOUTS = 2;

export class StateRequest {
  readonly #deps: StateRequestDeps;
  /** Decides on terms and votes. It gets no ticks and no entries. */
  readonly #node: RawNode;
  readonly #snapshotIndex: number;
  readonly #entries: Entry[] = [];
  #handover: { readonly term: number; readonly askedAtMs: number } | undefined;
  /** As saved in the log. */
  hardState: HardState;

  constructor(deps: StateRequestDeps) {
    const { env, memberId, random, storage } = deps;
    this.#deps = deps;
    this.hardState = storage.initialState().hardState;
    this.#snapshotIndex = storage.snapshot().metadata.index;
    this.#node = new RawNode({
      id: memberId,
      electionTicks: env.config.electionTicks,
      heartbeatTicks: 1,
      storage,
      applied: this.hardState.commit,
      messageBytesMax: RAFT_MESSAGE_BYTES_MAX,
      inflightMessagesMax: RAFT_INFLIGHT_MAX,
      preVote: true,
      logger: env.logger.named?.("raft") ?? env.logger,
      random,
    });
  }

  /** Handles a message of another member, and resolves with the state once it is complete. Calls must not overlap. */
  async handle(message: Message): Promise<LeaderState | undefined> {
    const { type, term } = message;
    if (term > this.hardState.term + TERMS_AHEAD_MAX) return undefined;
    if (type === MessageType.MsgVote || type === MessageType.MsgPreVote) await this.#step(message);
    if (type !== MessageType.MsgHeartbeat && type !== MessageType.MsgApp && type !== MessageType.MsgSnap) {
      return undefined;
    }
    const isHeartbeat = type === MessageType.MsgHeartbeat;
    if (isHeartbeat || term !== this.hardState.term) {
      await this.#step({
        ...this.#heartbeatOf(message.from, term),
        context: isHeartbeat ? message.context : undefined,
      });
    }
    if (term !== this.hardState.term) return undefined;
    if (type === MessageType.MsgApp) return this.#append(message);
    // A heartbeat's commit index is at most what the leader has seen acknowledged.
    if (isHeartbeat && message.commit > this.#entries.length) await this.#endTerm(message);
    const { snapshot } = message;
    // The log begins at the member's own snapshot, so it cannot continue an older one.
    return snapshot && type === MessageType.MsgSnap && snapshot.metadata.index >= this.#snapshotIndex
      ? { snapshot }
      : undefined;
  }

  #heartbeatOf(from: bigint, term: number): Message {
    return { ...Message.create(), type: MessageType.MsgHeartbeat, from, to: this.#deps.memberId, term };
  }

  /** Sends the responses once the term and the vote are durable. */
  async #step(message: Message): Promise<void> {
    this.#node.step(message);
    while (this.#node.hasReady()) {
      const ready = this.#node.ready();
      const { hardState, messages, messagesAfterAppend } = ready;
      if (hardState) await this.#deps.disk.save(hardState, [], false);
      this.hardState = hardState ?? this.hardState;
      this.#deps.send([...messages, ...messagesAfterAppend]);
      this.#node.advance(ready);
    }
  }

  /** Collects the entries that the member's own snapshot covers. They are committed, so all leaders agree on them. */
  #append({ from, term, index, entries }: Message): LeaderState | undefined {
    const collected = this.#entries;
    const response = { ...Message.create(), type: MessageType.MsgAppResp, from: this.#deps.memberId, to: from, term };
    if (index > collected.length) {
      this.#deps.send([{ ...response, index, reject: true, rejectHint: collected.length }]);
      return undefined;
    }
    for (const entry of entries) {
      if (entry.index === collected.length + 1 && entry.index <= this.#snapshotIndex) collected.push(entry);
    }
    this.#deps.send([{ ...response, index: collected.length }]);
    return collected.length === this.#snapshotIndex ? { entries: collected } : undefined;
  }

  async #endTerm({ from: leader, term }: Message): Promise<void> {
    const { clock, config, logger } = this.#deps.env;
    const nowMs = clock.monotonicMs();
    if (this.#handover?.term !== term) this.#handover = { term, askedAtMs: nowMs };
    if (nowMs - this.#handover.askedAtMs >= HANDOVER_TIMEOUTS * electionTimeoutMs(config)) {
      logger.info("ending the term to get the state of the next leader", { "leader-id": hexId(leader), term });
      await this.#step(this.#heartbeatOf(leader, term + 1));
      return;
    }
    // Raft takes the sender of this message for the new leader.
    const from = this.#deps.activeVoters().find((id) => id !== leader);
    if (from === undefined) return;
    this.#deps.send([{ ...Message.create(), type: MessageType.MsgTransferLeader, from, to: leader, term }]);
  }
}
