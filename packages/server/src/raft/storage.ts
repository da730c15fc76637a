/**
 * The durable log as raft reads it, kept in memory.
 *
 * The application writes the contents of each Ready to the storage; raft only reads, synchronously. Besides its
 * entries, a storage keeps the term of the entry just before the first one, for log matching.
 */
import { assert } from "../lib/assert.ts";
import { entrySize } from "../pb/entry-writer.ts";
import { limitSize } from "./entry-size.ts";
import { PackedEntries } from "./packed-entries.ts";
import type { ConfState, Entry, HardState, Snapshot } from "../pb/raftpb.ts";

export type RaftStorageErrorKind = "compacted" | "unavailable" | "snapshotOutOfDate";

const TEXTS: Readonly<Record<RaftStorageErrorKind, string>> = {
  compacted: "requested index is unavailable due to compaction",
  unavailable: "requested entry at index is unavailable",
  snapshotOutOfDate: "requested index is older than the existing snapshot",
};

export class RaftStorageError extends Error {
  override readonly name = "RaftStorageError";
  readonly kind: RaftStorageErrorKind;

  constructor(kind: RaftStorageErrorKind) {
    super(TEXTS[kind]);
    this.kind = kind;
  }
}

export const emptyHardState: HardState = Object.freeze({ term: 0, vote: 0n, commit: 0 });

export function emptyConfState(): ConfState {
  return { voters: [], learners: [], votersOutgoing: [], learnersNext: [], autoLeave: false };
}

/** Returns the index of a snapshot; 0 means that there is none. */
export function snapshotIndex(snapshot: Snapshot | undefined): number {
  return snapshot?.metadata?.index ?? 0;
}

export function snapshotTerm(snapshot: Snapshot | undefined): number {
  return snapshot?.metadata?.term ?? 0;
}

/** Entries per packed run. The newest entries (one to two runs' worth) stay unpacked. */
const RUN_ENTRIES = 1024;

/**
 * In-memory storage, for tests and as the read side of a WAL: the server appends the entries that it has saved.
 *
 * ```
 *   #offset         last compacted index; it may be within the first run or within #entries
 *   #runs           packed entries, with the same number in each run
 *   #entries        the newest entries, starting at #entriesFirst
 * ```
 *
 * Invariant: the runs and `#entries` are consecutive, and extend from `#offset + 1` or earlier to the end of the log.
 */
export class MemoryStorage {
  #hardState: HardState = emptyHardState;
  #snapshot: Snapshot = { data: undefined, metadata: { confState: emptyConfState(), index: 0, term: 0 } };
  /** Index and term of the entry before the first one. */
  #offset = 0;
  #offsetTerm = 0;
  #runs: PackedEntries[] = [];
  #entries: Entry[] = [];
  #entriesFirst = 1;
  readonly #runEntries: number;

  constructor(runEntries = RUN_ENTRIES) {
    this.#runEntries = runEntries;
  }

  /** Returns the last saved state, or zeros and an empty configuration for an empty storage. */
  initialState(): { hardState: HardState; confState: ConfState } {
    return { hardState: this.#hardState, confState: this.#snapshot.metadata?.confState ?? emptyConfState() };
  }

  setHardState(hardState: HardState): void {
    this.#hardState = hardState;
  }

  /**
   * Returns entries [lo, hi), limited to an encoded size of `bytesMax`, but at least one. The caller owns the array;
   * the entries are shared and immutable. Throws `compacted` if `lo` was compacted.
   */
  entries(lo: number, hi: number, bytesMax: number): Entry[] {
    if (lo <= this.#offset) throw new RaftStorageError("compacted");
    assert(hi <= this.lastIndex() + 1, () => `entries' hi(${hi}) is out of bound lastindex(${this.lastIndex()})`);
    if (this.lastIndex() === this.#offset) throw new RaftStorageError("unavailable");
    const first = this.#entriesFirst;
    if (lo >= first) {
      return this.#entries.slice(lo - first, limitSize(this.#entries, lo - first, hi - first, bytesMax));
    }
    const found: Entry[] = [];
    let bytes = 0;
    for (let index = lo; index < hi; index++) {
      const entry = index < first ? this.#run(index).entry(index) : (this.#entries[index - first] as Entry);
      bytes += entrySize(entry);
      if (bytes > bytesMax && index > lo) break;
      found.push(entry);
    }
    return found;
  }

  /** Returns the run that contains an entry before {@link #entriesFirst}. */
  #run(index: number): PackedEntries {
    const run = this.#runs[this.#runNumber(index)];
    assert(run, () => `entry ${index} is not in any run`);
    return run;
  }

  #runNumber(index: number): number {
    const first = this.#runs[0];
    return first ? Math.floor((index - first.firstIndex) / this.#runEntries) : 0;
  }

  /** Returns the term for firstIndex() - 1 <= index <= lastIndex(). Otherwise throws `compacted` or `unavailable`. */
  term(index: number): number {
    if (index < this.#offset) throw new RaftStorageError("compacted");
    if (index === this.#offset) return this.#offsetTerm;
    if (index < this.#entriesFirst) return this.#run(index).term(index);
    const entry = this.#entries[index - this.#entriesFirst];
    if (!entry) throw new RaftStorageError("unavailable");
    return entry.term;
  }

  lastIndex(): number {
    return this.#entriesFirst + this.#entries.length - 1;
  }

  /** Returns the first index available from `entries`, or lastIndex() + 1 if there is none. */
  firstIndex(): number {
    return this.#offset + 1;
  }

  snapshot(): Snapshot {
    return this.#snapshot;
  }

  /** Replaces everything by a received snapshot. Throws `snapshotOutOfDate` unless it is newer than the stored one. */
  applySnapshot(snapshot: Snapshot): void {
    if (snapshotIndex(this.#snapshot) >= snapshotIndex(snapshot)) throw new RaftStorageError("snapshotOutOfDate");
    this.#snapshot = snapshot;
    this.#startAfter(snapshotIndex(snapshot), snapshotTerm(snapshot));
  }

  #startAfter(index: number, term: number): void {
    this.#offset = index;
    this.#offsetTerm = term;
    this.#runs = [];
    this.#entries = [];
    this.#entriesFirst = this.#offset + 1;
  }

  /**
   * Creates the snapshot that {@link snapshot} returns from now on. `confState` is the configuration after the last
   * applied change; if omitted, that of the previous snapshot is kept. Throws `snapshotOutOfDate` unless `index` is
   * higher than that of the stored one.
   */
  createSnapshot(index: number, confState: ConfState | undefined, data: Uint8Array | undefined): Snapshot {
    if (index <= snapshotIndex(this.#snapshot)) throw new RaftStorageError("snapshotOutOfDate");
    assert(index <= this.lastIndex(), () => `snapshot ${index} is out of bound lastindex(${this.lastIndex()})`);
    this.#snapshot = {
      data,
      metadata: {
        index,
        term: this.term(index),
        confState: confState ?? this.#snapshot.metadata?.confState ?? emptyConfState(),
      },
    };
    return this.#snapshot;
  }

  /**
   * Discards the entries up to and including `index`, which must be applied. Throws `compacted` if they were discarded
   * before.
   */
  compact(index: number): void {
    if (index <= this.#offset) throw new RaftStorageError("compacted");
    assert(index <= this.lastIndex(), () => `compact ${index} is out of bound lastindex(${this.lastIndex()})`);
    this.#offsetTerm = this.term(index);
    this.#offset = index;
    const firstKept = this.#runs.findIndex(({ endIndex }) => endIndex > index + 1);
    this.#runs.splice(0, firstKept < 0 ? this.#runs.length : firstKept);
    if (index < this.#entriesFirst) return;
    this.#entries = this.#entries.slice(index + 1 - this.#entriesFirst);
    this.#entriesFirst = index + 1;
  }

  /** Undoes a compaction. `entries` follow `base`, and end with the last one that was discarded. */
  prepend(base: { readonly index: number; readonly term: number }, entries: readonly Entry[]): void {
    const { index, term } = entries.at(-1) ?? base;
    assert(index === this.#offset && term === this.#offsetTerm, () => `entry ${index} does not precede the log`);
    const last = this.lastIndex();
    const later = last > index ? this.entries(index + 1, last + 1, Number.POSITIVE_INFINITY) : [];
    this.#startAfter(base.index, base.term);
    this.append(entries);
    this.append(later);
  }

  /** Appends consecutive entries, replacing existing ones from the first index on. */
  append(entries: readonly Entry[]): void {
    const first = entries[0];
    if (!first) return;
    const skip = Math.max(0, this.firstIndex() - first.index);
    if (skip >= entries.length) return;
    const at = first.index + skip;
    assert(at <= this.lastIndex() + 1, () => `missing log entry [last: ${this.lastIndex()}, append at: ${at}]`);
    if (at < this.#entriesFirst) this.#unpack(at);
    this.#entries.length = at - this.#entriesFirst;
    for (let i = skip; i < entries.length; i++) this.#entries.push(entries[i] as Entry);
    if (this.#entries.length >= 2 * this.#runEntries) this.#pack();
  }

  #pack(): void {
    const size = this.#runEntries;
    let packed = 0;
    for (; this.#entries.length - packed >= 2 * size; packed += size) {
      this.#runs.push(new PackedEntries(this.#entries, packed, packed + size));
    }
    this.#entries = this.#entries.slice(packed);
    this.#entriesFirst += packed;
  }

  /** Unpacks the run that contains `index`, and discards all entries from `index` on. */
  #unpack(index: number): void {
    const number = this.#runNumber(index);
    const run = this.#run(index);
    this.#runs.length = number;
    this.#entries = [];
    this.#entriesFirst = run.firstIndex;
    for (let i = run.firstIndex; i < index; i++) this.#entries.push(run.entry(i));
  }
}
