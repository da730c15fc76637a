/**
 * A simulated node: raft's core, a disk, and a state machine that is a hash over all applied entries. It handles each
 * Ready as a server does, with or without asynchronous storage writes.
 */
import { asBuffer } from "../../lib/bytes.ts";
import { type Logger, silentLogger } from "../../lib/log.ts";
import { SeededRandom } from "../../lib/testing/seeded-random.ts";
import {
  type ConfChange,
  type ConfChangeV2,
  type ConfState,
  type Entry,
  type Message,
  MessageType,
  type Snapshot,
} from "../../pb/raftpb.ts";
import { ConfChangeError } from "../confchange/changer.ts";
import { decodeConfChange } from "../confchange/conf-change.ts";
import { describeReady } from "../testing/describe.ts";
import { Raft } from "../raft.ts";
import { RawNode } from "../raw-node.ts";
import { RepairingNode } from "../repairing-node.ts";
import { emptyConfState, type MemoryStorage, snapshotIndex } from "../storage.ts";
import type { NodeId, RaftConfig, Ready } from "../types.ts";
import { type DiskWrite, SimDisk } from "./disk.ts";
import { Violation } from "./oracle.ts";
import type { World } from "./world.ts";

const TICK_MS = 100;
const ELECTION_TICKS = 10;

/** Modifies a core before it is used; tests break rules this way. */
export type Sabotage = (core: Raft) => void;

/** Adds an entry to a hash over all applied entries (FNV-1a). */
function addToDigest(digest: number, entry: Entry): number {
  let hash = Math.imul(digest ^ entry.index, 16777619) ^ entry.type;
  for (const byte of entry.data ?? []) hash = Math.imul(hash ^ byte, 16777619);
  return hash >>> 0;
}

/** Encodes the state machine's hash as the data of a snapshot. */
export function encodeDigest(digest: number): Uint8Array {
  const data = new Uint8Array(4);
  new DataView(data.buffer).setUint32(0, digest);
  return data;
}

function traceLogger(trace: (line: string) => void): Logger {
  const log = (message: string): void => trace(`  log ${message}`);
  return { debug: log, info: log, warn: log, error: log, isDebugEnabled: true };
}

export class SimNode {
  readonly id: NodeId;
  readonly disk = new SimDisk();
  isAlive = false;
  isPaused = false;
  /** Takes effect at the next start, and ends when the node has received a snapshot. */
  isDamaged = false;
  core!: Raft;
  raw!: RawNode;
  appliedIndex = 0;
  digest = 0;
  confState: ConfState = emptyConfState();
  readonly #world: World;
  readonly #send: (m: Message) => void;
  readonly #sabotage: Sabotage | undefined;
  /** Duration of one tick of this node's clock. */
  readonly #tickMs: number;
  #storage!: MemoryStorage;
  /** Number of starts and crashes: callbacks scheduled before a crash must not run after it. */
  #incarnation = 0;
  /** Whether a Ready is being handled; used only without asynchronous writes. */
  #isBusy = false;
  /** With asynchronous writes: work of the local threads, in order. */
  #appendWork: { readonly m: Message; readonly write: DiskWrite; readonly written: number }[] = [];
  #applyWork: Message[] = [];
  #isAppending = false;
  #isApplying = false;

  constructor(id: NodeId, world: World, send: (m: Message) => void, sabotage: Sabotage | undefined) {
    this.id = id;
    this.#world = world;
    this.#send = send;
    this.#sabotage = sabotage;
    this.#tickMs = TICK_MS * (0.9 + 0.2 * world.random.fraction());
  }

  start(): void {
    const { plan, random, trace, oracle } = this.#world;
    this.#incarnation++;
    this.isAlive = true;
    this.isPaused = false;
    this.#isBusy = false;
    this.#appendWork = [];
    this.#applyWork = [];
    this.#isAppending = false;
    this.#isApplying = false;
    this.#storage = this.disk.load();
    const config: RaftConfig = {
      ...plan.raft,
      id: this.id,
      electionTicks: ELECTION_TICKS,
      heartbeatTicks: 1,
      storage: this.#storage,
      logger: trace ? traceLogger(trace) : silentLogger,
      random: new SeededRandom(random.below(2 ** 32)),
      newCore: (config) => {
        this.core = new Raft(config);
        this.#sabotage?.(this.core);
        return this.core;
      },
    };
    this.raw = this.isDamaged ? this.#repairingNode(config) : new RawNode(config);
    this.#restoreState(this.#storage.snapshot());
    oracle.started(this.id, this.core);
    trace?.(`${this.id} starts: ${this.core.log}, term ${this.core.term}`);
    this.later(random.fraction() * this.#tickMs, () => this.#tick());
  }

  #repairingNode(config: RaftConfig): RepairingNode {
    const world = this.#world;
    return new RepairingNode(
      { ...config, applied: snapshotIndex(this.#storage.snapshot()) },
      {
        mayAsk: () => world.isQuiet || world.chance(0.5),
        acceptsEntries: () => true,
        received: (state) => this.later(0, () => "snapshot" in state && this.#repairFrom(state.snapshot)),
        lacksEntriesFor: () => {},
      },
    );
  }

  /** Records the snapshot in the log, whose later entries stay if they continue it, and starts as a sound node. */
  #repairFrom(snapshot: Snapshot): void {
    const { disk } = this;
    const { index, term } = snapshot.metadata;
    const state = this.core.hardState();
    this.#flush(disk.write({ hardState: undefined, entries: [], snapshot: undefined }));
    const hardState = { ...(term > state.term ? { term, vote: 0n } : state), commit: Math.max(state.commit, index) };
    const record = disk.holds(index, term) ? { snapshot: undefined, ownSnapshot: snapshot } : { snapshot };
    this.#flush(disk.write({ hardState, entries: [], ...record }));
    this.#world.repairs++;
    this.isDamaged = false;
    this.crash();
    this.start();
  }

  crash(): void {
    if (!this.isAlive) return;
    this.#world.trace?.(`${this.id} crashes`);
    this.isAlive = false;
    this.#incarnation++;
    this.disk.crash(this.#world.random);
    this.#world.oracle.hardStateIsDurable(this.id, this.disk.hardState);
  }

  /** Schedules a callback, which is dropped if the node crashes first, and delayed while the node is paused. */
  later(delayMs: number, run: () => void): void {
    const { queue } = this.#world;
    const incarnation = this.#incarnation;
    const attempt = (): void => {
      if (this.#incarnation !== incarnation || !this.isAlive) return;
      if (this.isPaused) {
        queue.after(20, attempt);
        return;
      }
      run();
      this.settle();
    };
    queue.after(delayMs, attempt);
  }

  /** Must be called after each step: checks the invariants and handles the pending work. */
  settle(): void {
    if (!this.isAlive) return;
    this.#world.oracle.checkInvariants(this.id, this.core);
    if (this.#world.plan.raft.asyncStorageWrites) this.#pumpAsync();
    else this.#pump();
  }

  /** Returns whether the node is a member, according to its own configuration. */
  isMember(): boolean {
    const { voters, votersOutgoing, learners } = this.confState;
    return [voters, votersOutgoing, learners].some((ids) => ids.includes(this.id));
  }

  /** Returns a snapshot of the current state and configuration, which the server sends instead of raft's snapshot. */
  freshSnapshot(): Snapshot {
    if (this.raw instanceof RepairingNode) throw new Violation(`${this.id} sends its damaged state`);
    const { appliedIndex: index, confState } = this;
    return { data: encodeDigest(this.digest), metadata: { index, term: this.core.log.term(index), confState } };
  }

  #tick(): void {
    this.raw.tick();
    this.later(this.#tickMs, () => this.#tick());
  }

  #takeReady(): Ready {
    const { trace, oracle } = this.#world;
    const ready = this.raw.ready();
    if (trace) trace(`${this.id} ${describeReady(ready).trimEnd().replaceAll("\n", "\n            ")}`);
    oracle.appended(this.id, ready.entries, this.core);
    for (const { index, context } of ready.readStates) {
      oracle.readAnswered(this.id, asBuffer(context).toString("latin1"), index);
    }
    return ready;
  }

  // ------------------------------------------------------------------------------------------------------------------
  // Without asynchronous writes: one Ready at a time

  #pump(): void {
    while (this.isAlive && !this.#isBusy && this.raw.hasReady()) {
      const ready = this.#takeReady();
      for (const m of ready.messages) this.#send(m);
      const written = this.disk.write(ready);
      this.#isBusy = true;
      if (!ready.mustSync && !ready.snapshot) {
        this.#finishReady(ready);
      } else {
        this.later(this.#diskDelay(), () => {
          this.#flush(written);
          this.#finishReady(ready);
        });
      }
    }
  }

  #finishReady(ready: Ready): void {
    this.#store(ready);
    for (const m of ready.messagesAfterAppend) this.#send(m);
    this.#apply(ready.committedEntries);
    this.#isBusy = false;
    if (!this.isAlive) return;
    this.raw.advance(ready);
    this.#world.oracle.checkInvariants(this.id, this.core);
    this.#maybeSnapshot();
  }

  // ------------------------------------------------------------------------------------------------------------------
  // With asynchronous writes: local threads with their own queues

  #pumpAsync(): void {
    while (this.isAlive && this.raw.hasReady()) {
      const { messages } = this.#takeReady();
      for (const m of messages) {
        if (m.type === MessageType.MsgStorageAppend) this.#startAppend(m);
        else if (m.type === MessageType.MsgStorageApply) this.#startApply(m);
        else this.#send(m);
      }
    }
  }

  #startAppend(m: Message): void {
    const hasState = m.term !== 0 || m.vote !== 0n || m.commit !== 0;
    const write: DiskWrite = {
      hardState: hasState ? { term: m.term, vote: m.vote, commit: m.commit } : undefined,
      entries: m.entries,
      snapshot: m.snapshot,
    };
    this.#appendWork.push({ m, write, written: this.disk.write(write) });
    this.#appendThread();
  }

  /** Performs queued writes; several may share one sync. */
  #appendThread(): void {
    const work = this.#appendWork;
    if (this.#isAppending || work.length === 0) return;
    this.#isAppending = true;
    const batch = work.splice(0, this.#world.chance(0.7) ? work.length : 1 + this.#world.random.below(work.length));
    this.later(this.#diskDelay(), () => {
      this.#isAppending = false;
      for (const { m, write, written } of batch) {
        // If there are no responses, the write need not be durable yet.
        if (m.responses.length > 0) this.#flush(written);
        this.#store(write);
        this.#respond(m);
      }
      this.#appendThread();
    });
  }

  #startApply(m: Message): void {
    this.#applyWork.push(m);
    this.#applyThread();
  }

  #applyThread(): void {
    const m = this.#isApplying ? undefined : this.#applyWork.shift();
    if (!m) return;
    this.#isApplying = true;
    this.later(this.#world.randomDelay(2), () => {
      this.#isApplying = false;
      this.#apply(m.entries);
      if (!this.isAlive) return;
      this.#respond(m);
      this.#maybeSnapshot();
      this.#applyThread();
    });
  }

  #respond({ responses }: Message): void {
    for (const m of responses) {
      if (m.to === this.id) this.raw.step(m);
      else this.#send(m);
    }
  }

  // ------------------------------------------------------------------------------------------------------------------
  // Storage and state machine

  #diskDelay(): number {
    return this.#world.randomDelay(this.#world.isQuiet ? 2 : this.#world.plan.diskMs);
  }

  #flush(written: number): void {
    this.disk.flush(written);
    this.#world.oracle.hardStateIsDurable(this.id, this.disk.hardState);
  }

  #store({ hardState, entries, snapshot }: Pick<Ready, "hardState" | "entries" | "snapshot">): void {
    if (hardState) this.#storage.setHardState(hardState);
    if (snapshot) {
      this.#storage.applySnapshot(snapshot);
      this.#restoreState(snapshot);
    }
    this.#storage.append(entries);
  }

  #restoreState(snapshot: Snapshot): void {
    this.appliedIndex = snapshotIndex(snapshot);
    const data = snapshot.data ?? new Uint8Array(4);
    this.digest = new DataView(data.buffer, data.byteOffset).getUint32(0);
    this.confState = snapshot.metadata?.confState ?? emptyConfState();
    if (this.appliedIndex > 0) this.#world.oracle.restored(this.id, this.appliedIndex, this.digest);
  }

  #apply(entries: readonly Entry[]): void {
    for (const entry of entries) {
      // A snapshot may already include entries that were still to be applied.
      if (entry.index <= this.appliedIndex) continue;
      if (entry.index !== this.appliedIndex + 1) {
        throw new Violation(`${this.id} applies ${entry.index} after ${this.appliedIndex}`);
      }
      this.appliedIndex = entry.index;
      this.digest = addToDigest(this.digest, entry);
      this.#world.oracle.applied(this.id, entry, this.digest);
      const change = decodeConfChange(entry);
      if (change) this.#applyConfChange(change, entry.index);
    }
  }

  #applyConfChange(change: ConfChange | ConfChangeV2, index: number): void {
    try {
      this.confState = this.raw.applyConfChange(change);
    } catch (error) {
      // An invalid change is rejected by all members alike, since they have the same configuration before it.
      if (!(error instanceof ConfChangeError)) throw error;
    }
    this.#world.oracle.configured(this.id, index, this.confState);
    if (this.isMember() || this.#world.chance(0.5)) return;
    // Removed nodes stop, as members of etcd do, unless they were added again. Some keep running and interfere.
    this.later(1000, () => {
      if (!this.#world.isQuiet && !this.isMember()) this.crash();
    });
  }

  #maybeSnapshot(): void {
    if (this.isDamaged) return;
    const { snapshotEvery, keptEntries } = this.#world.plan;
    if (this.appliedIndex - snapshotIndex(this.#storage.snapshot()) < snapshotEvery) return;
    const snapshot = this.#storage.createSnapshot(this.appliedIndex, this.confState, encodeDigest(this.digest));
    this.disk.write({ hardState: undefined, entries: [], snapshot: undefined, ownSnapshot: snapshot });
    const compactTo = this.appliedIndex - keptEntries;
    if (compactTo >= this.#storage.firstIndex()) this.#storage.compact(compactTo);
  }
}
