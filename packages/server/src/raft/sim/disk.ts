/**
 * Simulated disk with the state of a raft log: hard state, snapshot and subsequent entries. Writes are buffered in
 * order; a crash loses all unsynced writes, except for a random prefix.
 */
import type { Random } from "../../lib/random.ts";
import type { Entry, HardState, Snapshot } from "../../pb/raftpb.ts";
import { emptyHardState, MemoryStorage, snapshotIndex, snapshotTerm } from "../storage.ts";

export interface DiskWrite {
  readonly hardState: HardState | undefined;
  readonly entries: readonly Entry[];
  /** Received from a leader; replaces the log. */
  readonly snapshot: Snapshot | undefined;
  /** Created by this node; the log up to its index is no longer needed. */
  readonly ownSnapshot?: Snapshot;
}

export class SimDisk {
  hardState: HardState = emptyHardState;
  snapshot: Snapshot | undefined;
  /** entries[i] has index snapshotIndex + 1 + i. */
  entries: Entry[] = [];
  #buffered: DiskWrite[] = [];
  #flushed = 0;

  /** Buffers a write and returns its number for {@link flush}. */
  write(write: DiskWrite): number {
    this.#buffered.push(write);
    return this.#flushed + this.#buffered.length;
  }

  /** Makes all writes up to `number` durable. */
  flush(number: number): void {
    while (this.#flushed < number) {
      this.#flushed++;
      this.#perform(this.#buffered.shift() as DiskWrite);
    }
  }

  /**
   * Simulates a power failure: a random prefix of the unsynced writes survives, plus some entries of the next write.
   * As in a WAL, a write's hard state comes after its entries, so the torn write loses its hard state.
   */
  crash(random: Random): void {
    const kept = random.below(this.#buffered.length + 1);
    this.flush(this.#flushed + kept);
    const torn = this.#buffered[0];
    if (torn && !torn.snapshot) {
      const entries = torn.entries.slice(0, random.below(torn.entries.length + 1));
      this.#perform({ hardState: undefined, entries, snapshot: undefined });
    }
    this.#flushed += this.#buffered.length;
    this.#buffered = [];
  }

  get #offset(): number {
    return snapshotIndex(this.snapshot);
  }

  #perform({ hardState, entries, snapshot, ownSnapshot }: DiskWrite): void {
    if (hardState) this.hardState = hardState;
    if (snapshot) {
      this.snapshot = snapshot;
      this.entries = [];
    }
    if (ownSnapshot && snapshotIndex(ownSnapshot) > this.#offset) {
      this.entries = this.entries.slice(snapshotIndex(ownSnapshot) - this.#offset);
      this.snapshot = ownSnapshot;
    }
    const first = entries[0];
    if (!first) return;
    const skip = Math.max(0, this.#offset + 1 - first.index);
    if (skip >= entries.length) return;
    const at = first.index + skip - this.#offset - 1;
    if (at > this.entries.length) throw new Error(`disk: gap before ${first.index}`);
    this.entries.length = at;
    for (let i = skip; i < entries.length; i++) this.entries.push(entries[i] as Entry);
  }

  lastIndex(): number {
    return this.#offset + this.entries.length;
  }

  /** Returns whether the entry is durable, by itself or as part of a durable snapshot. */
  holds(index: number, term: number): boolean {
    return index <= this.#offset || this.entries[index - this.#offset - 1]?.term === term;
  }

  /** Returns the storage for a restarted node. */
  load(): MemoryStorage {
    const storage = new MemoryStorage();
    if (this.snapshot) storage.applySnapshot(this.snapshot);
    storage.append(this.entries);
    storage.setHardState(this.hardState);
    return storage;
  }

  /** Sets the initial, durable content of a member. */
  initialize(snapshot: Snapshot): void {
    this.snapshot = snapshot;
    this.hardState = { term: snapshotTerm(snapshot), vote: 0n, commit: snapshotIndex(snapshot) };
  }
}
