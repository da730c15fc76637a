/** Input and output types of raft: configuration, Ready, status and errors. The rules are in raft.ts. */
import type { Logger } from "../lib/log.ts";
import type { Random } from "../lib/random.ts";
import type { ConfState, Entry, HardState, Message, Snapshot } from "../pb/raftpb.ts";
import type { ProgressStatus } from "./progress.ts";
import type { Raft } from "./raft.ts";
import type { MemoryStorage } from "./storage.ts";

export type NodeId = bigint;

/** No node: no leader, no vote. */
export const NONE: NodeId = 0n;

/** Local thread that makes entries, votes and snapshots durable; recipient of MsgStorageAppend. */
export const LOCAL_APPEND_THREAD: NodeId = 0xffff_ffff_ffff_ffffn;

/** Local thread that applies committed entries; recipient of MsgStorageApply. */
export const LOCAL_APPLY_THREAD: NodeId = 0xffff_ffff_ffff_fffen;

export function isLocalThread(id: NodeId): boolean {
  return id === LOCAL_APPEND_THREAD || id === LOCAL_APPLY_THREAD;
}

export type RaftState = "follower" | "preCandidate" | "candidate" | "leader";

/** Names of the states in the Go library's logs. */
export const STATE_NAMES: Readonly<Record<RaftState, string>> = {
  follower: "StateFollower",
  preCandidate: "StatePreCandidate",
  candidate: "StateCandidate",
  leader: "StateLeader",
};

/**
 * How a linearizable read is confirmed: `safe` by a round of heartbeats to a quorum; `leaseBased` by the leader's
 * lease, which clock drift can break (requires checkQuorum).
 */
export type ReadOnlyOption = "safe" | "leaseBased";

export interface RaftConfig {
  /** Neither {@link NONE} nor a local thread. */
  readonly id: NodeId;
  /**
   * Ticks without a leader before an election. The actual timeout is drawn from [n, 2n - 1] at each change of state.
   */
  readonly electionTicks: number;
  /** Ticks between a leader's heartbeats; less than `electionTicks`. */
  readonly heartbeatTicks: number;
  readonly storage: MemoryStorage;
  /** Index up to which the application has applied entries; those are not handed out again. Default 0. */
  readonly applied?: number | undefined;
  /**
   * If true, Ready contains MsgStorageAppend and MsgStorageApply, whose responses must be delivered when the work is
   * done, and `advance` is not used. Several appends may be in progress at once. Default false.
   */
  readonly asyncStorageWrites?: boolean | undefined;
  /** Maximum encoded size of the entries in one MsgApp; a single entry may exceed it. Infinity means no limit. */
  readonly messageBytesMax: number;
  /** Maximum encoded size of the entries being applied at once. Default `messageBytesMax`. */
  readonly committedBytesPerReadyMax?: number | undefined;
  /** Payload bytes of uncommitted entries above which a leader drops proposals. Default: no limit. */
  readonly uncommittedBytesMax?: number | undefined;
  /** Maximum number of MsgApp in flight to one follower. */
  readonly inflightMessagesMax: number;
  /** Makes a leader without contact to a quorum step down after an election timeout. */
  readonly checkQuorum?: boolean | undefined;
  /**
   * With `checkQuorum`: step down at the tick at which the timeout expires (thesis 6.2). Otherwise a leader checks once
   * per timeout whether it has heard from a quorum since the last check, as in the Go library, and steps down after one
   * to two timeouts.
   */
  readonly checkQuorumEachTick?: boolean | undefined;
  /**
   * Do not answer an append that only advances the commit index, if its position is acknowledged already. This saves a
   * quarter of the messages of a single write. To the leader it looks like a lost message: if it needs the answer, it
   * asks again after the next heartbeat, and that append advances nothing.
   */
  readonly skipRepeatedAcks?: boolean | undefined;
  /**
   * Repeat an unanswered probe without its entries. The Go library sends them again for each heartbeat response. Dozens
   * of those arrive at once after a link was interrupted, and each would queue a copy of up to `messageBytesMax`.
   */
  readonly repeatProbesEmpty?: boolean | undefined;
  /** Ask whether an election could be won before starting it (thesis 9.6). */
  readonly preVote?: boolean | undefined;
  /** Default `safe`. */
  readonly readOnlyOption?: ReadOnlyOption | undefined;
  /** Leave the validation of proposed configuration changes to the application. */
  readonly disableConfChangeValidation?: boolean | undefined;
  /** Make a leader step down when its own removal or demotion is applied. */
  readonly stepDownOnRemoval?: boolean | undefined;
  readonly logger: Logger;
  /** For election timeouts. */
  readonly random: Random;
  /** Replaces the core in tests, for example by one with a deliberately broken rule. */
  readonly newCore?: ((config: RaftConfig) => Raft) | undefined;
}

/** Volatile state, used for logging and to notify the server of leader changes. */
export interface SoftState {
  readonly lead: NodeId;
  readonly state: RaftState;
}

/** Result of a readIndex call: the read may be served once applied >= index. */
export interface ReadState {
  readonly index: number;
  readonly context: Uint8Array;
}

/**
 * Work that raft hands out. Read-only; the receiver owns the arrays, while entries and messages are shared.
 *
 * Without asyncStorageWrites, in this order:
 *  1. `messages` may be sent at once, before anything is durable (a leader writes in parallel with its followers);
 *  2. save `snapshot`, `hardState`, `entries`; durably if `mustSync`;
 *  3. then send `messagesAfterAppend` (votes and acknowledgements, which refer to durable state);
 *  4. apply `snapshot`, then `committedEntries` (applyConfChange for configuration changes);
 *  5. `advance(ready)`.
 * Between `ready()` and `advance()` the node accepts messages, ticks and proposals, but no other call of `ready()`.
 *
 * With asyncStorageWrites, `messages` contains everything, `messagesAfterAppend` is empty, and the other fields only
 * repeat the content of the messages to the local threads.
 */
export interface Ready {
  /** Undefined if unchanged. */
  readonly softState: SoftState | undefined;
  /** Undefined if unchanged. */
  readonly hardState: HardState | undefined;
  readonly readStates: readonly ReadState[];
  readonly entries: readonly Entry[];
  readonly snapshot: Snapshot | undefined;
  readonly committedEntries: readonly Entry[];
  readonly messages: readonly Message[];
  readonly messagesAfterAppend: readonly Message[];
  /** Whether `hardState` and `entries` must be durable before `messagesAfterAppend` are sent. */
  readonly mustSync: boolean;
}

export interface BasicStatus {
  readonly id: NodeId;
  readonly term: number;
  readonly vote: NodeId;
  readonly commit: number;
  readonly lead: NodeId;
  readonly state: RaftState;
  readonly applied: number;
  /** {@link NONE} unless a transfer is in progress. */
  readonly leadTransferee: NodeId;
}

export interface Status extends BasicStatus {
  readonly confState: ConfState;
  /** By ascending ID; empty unless this node is the leader. */
  readonly progress: ReadonlyMap<NodeId, ProgressStatus>;
}

export type RaftErrorKind = "proposalDropped" | "stepLocalMessage" | "stepPeerNotFound";

const RAFT_ERROR_TEXTS: Readonly<Record<RaftErrorKind, string>> = {
  proposalDropped: "raft proposal dropped",
  stepLocalMessage: "raft: cannot step raft local message",
  stepPeerNotFound: "raft: cannot step as peer not found",
};

/** Expected errors. {@link RawNode} returns them instead of throwing, as dropped proposals are not exceptional. */
export class RaftError extends Error {
  override readonly name = "RaftError";
  readonly kind: RaftErrorKind;

  constructor(kind: RaftErrorKind) {
    super(RAFT_ERROR_TEXTS[kind]);
    this.kind = kind;
  }
}
