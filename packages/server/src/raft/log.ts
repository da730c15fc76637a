/**
 * The log as raft uses it: the durable entries in the storage, followed by the unstable ones.
 *
 *   first        applied   applying   committed          last
 *     |-------------|----------|----------|----------------|
 *     |  storage ...........................|  unstable ....|
 *
 * Invariants: applied <= applying <= committed <= last. Committed entries are never replaced.
 */
import { assert, InvariantError } from "../lib/assert.ts";
import type { Logger } from "../lib/log.ts";
import type { Entry, Snapshot } from "../pb/raftpb.ts";
import { entriesSize } from "./entry-size.ts";
import { type MemoryStorage, RaftStorageError, snapshotIndex, snapshotTerm } from "./storage.ts";
import { UNKNOWN_TERM, UnstableLog } from "./unstable.ts";

export interface EntryId {
  readonly term: number;
  readonly index: number;
}

export class RaftLog {
  readonly storage: MemoryStorage;
  readonly unstable: UnstableLog;
  /** Highest index known to be durable on a quorum. */
  committed: number;
  /** Highest index handed to the application for applying. */
  applying: number;
  /** Highest index that the application has applied. */
  applied: number;
  /** Limit for the encoded size of the entries between `applied` and `applying`; a single entry may exceed it. */
  readonly applyingBytesMax: number;
  #applyingBytes = 0;
  /** True if no further entries are handed out until the application has applied some. */
  #isApplyingPaused = false;
  readonly #logger: Logger;

  constructor(storage: MemoryStorage, logger: Logger, applyingBytesMax: number) {
    this.storage = storage;
    this.#logger = logger;
    this.applyingBytesMax = applyingBytesMax;
    this.unstable = new UnstableLog(storage.lastIndex() + 1, logger);
    // All entries before the first one have been compacted, so they were applied.
    this.committed = storage.firstIndex() - 1;
    this.applying = this.committed;
    this.applied = this.committed;
  }

  toString(): string {
    const { offset, offsetInProgress, entries } = this.unstable;
    return (
      `committed=${this.committed}, applied=${this.applied}, applying=${this.applying}, ` +
      `unstable.offset=${offset}, unstable.offsetInProgress=${offsetInProgress}, len(unstable.Entries)=${entries.length}`
    );
  }

  firstIndex(): number {
    return this.unstable.snapshot ? snapshotIndex(this.unstable.snapshot) + 1 : this.storage.firstIndex();
  }

  lastIndex(): number {
    return this.unstable.lastIndex() ?? this.storage.lastIndex();
  }

  /**
   * Returns the term of an entry from firstIndex() - 1 to lastIndex(), or {@link UNKNOWN_TERM} outside of this range.
   */
  term(index: number): number {
    const unstable = this.unstable.term(index);
    if (unstable !== UNKNOWN_TERM) return unstable;
    if (index + 1 < this.firstIndex() || index > this.lastIndex()) return UNKNOWN_TERM;
    try {
      return this.storage.term(index);
    } catch (error) {
      if (error instanceof RaftStorageError && (error.kind === "compacted" || error.kind === "unavailable")) {
        return UNKNOWN_TERM;
      }
      throw error;
    }
  }

  lastEntryId(): EntryId {
    const index = this.lastIndex();
    const term = this.term(index);
    assert(term !== UNKNOWN_TERM, () => `unexpected error when getting the last term at ${index}`);
    return { term, index };
  }

  matchesTerm(index: number, term: number): boolean {
    return this.term(index) === term;
  }

  /** Returns whether a log that ends with entry `their` is at least as up to date as this one (thesis 3.6.1). */
  isUpToDate(their: EntryId): boolean {
    const our = this.lastEntryId();
    return their.term > our.term || (their.term === our.term && their.index >= our.index);
  }

  /**
   * Appends a leader's entries that follow `previous`. Returns the index of the last one, or undefined if this log does
   * not contain `previous`. Advances the commit index to the leader's (`committed`), at most to the returned index.
   */
  maybeAppend(previous: EntryId, entries: readonly Entry[], committed: number): number | undefined {
    if (!this.matchesTerm(previous.index, previous.term)) return undefined;
    const last = previous.index + entries.length;
    const conflict = this.findConflict(entries);
    if (conflict !== 0) {
      if (conflict <= this.committed) {
        throw new InvariantError(`entry ${conflict} conflict with committed entry [committed(${this.committed})]`);
      }
      this.append(entries, conflict - previous.index - 1);
    }
    this.commitTo(Math.min(committed, last));
    return last;
  }

  /** Appends entries[from] and all after it. Returns the new last index. */
  append(entries: readonly Entry[], from = 0): number {
    const first = entries[from];
    if (!first) return this.lastIndex();
    assert(
      first.index - 1 >= this.committed,
      () => `after(${first.index - 1}) is out of range [committed(${this.committed})]`,
    );
    this.unstable.truncateAndAppend(entries, from);
    return this.lastIndex();
  }

  /**
   * Returns the index of the first entry that is missing here or has a different term, or 0 if this log contains them
   * all.
   */
  findConflict(entries: readonly Entry[]): number {
    for (const { index, term } of entries) {
      const ours = this.term(index);
      if (ours === term) continue;
      if (index <= this.lastIndex()) {
        this.#logger.info(
          `found conflict at index ${index} [existing term: ${Math.max(ours, 0)}, conflicting term: ${term}]`,
        );
      }
      return index;
    }
    return 0;
  }

  /**
   * Given one entry of another log, finds the last entry at which both logs may agree. Returns the highest index up to
   * `index` whose term is at most `term`, and the term at that index (0 if it was compacted).
   */
  findConflictByTerm(index: number, term: number): EntryId {
    for (let at = index; at > 0; at--) {
      const ours = this.term(at);
      if (ours === UNKNOWN_TERM) return { index: at, term: 0 };
      if (ours <= term) return { index: at, term: ours };
    }
    return { index: 0, term: 0 };
  }

  /**
   * Commits up to `at` if its term matches. Returns whether the commit index advanced. A leader passes its own term, as
   * it only commits entries of its term by counting replicas (thesis 3.6.2).
   */
  maybeCommit(at: EntryId): boolean {
    if (at.term === 0 || at.index <= this.committed || !this.matchesTerm(at.index, at.term)) return false;
    this.commitTo(at.index);
    return true;
  }

  commitTo(index: number): void {
    if (index <= this.committed) return;
    const last = this.lastIndex();
    if (last < index) {
      throw new InvariantError(
        `tocommit(${index}) is out of range [lastIndex(${last})]. Was the raft log corrupted, truncated, or lost?`,
      );
    }
    this.committed = index;
  }

  /** Returns entries [lo, hi) up to `bytesMax`, but at least one; undefined if `lo` was compacted. */
  slice(lo: number, hi: number, bytesMax: number): Entry[] | undefined {
    assert(lo <= hi, () => `invalid slice ${lo} > ${hi}`);
    const first = this.firstIndex();
    if (lo < first) return undefined;
    const last = this.lastIndex();
    assert(hi <= last + 1, () => `slice[${lo},${hi}) out of bound [${first},${last}]`);
    if (lo === hi) return [];
    const { offset } = this.unstable;
    if (lo >= offset) return this.unstable.slice(lo, hi, bytesMax);

    const cut = Math.min(hi, offset);
    const entries = this.#storedEntries(lo, cut, bytesMax);
    if (!entries || hi <= offset || entries.length < cut - lo) return entries;
    if (bytesMax === Number.POSITIVE_INFINITY) return entries.concat(this.unstable.slice(offset, hi, bytesMax));

    const size = entriesSize(entries);
    if (size >= bytesMax) return entries;
    const rest = this.unstable.slice(offset, hi, bytesMax - size);
    if (rest.length === 1 && size + entriesSize(rest) > bytesMax) return entries;
    return entries.concat(rest);
  }

  #storedEntries(lo: number, hi: number, bytesMax: number): Entry[] | undefined {
    try {
      return this.storage.entries(lo, hi, bytesMax);
    } catch (error) {
      if (error instanceof RaftStorageError) {
        if (error.kind === "compacted") return undefined;
        if (error.kind === "unavailable") {
          throw new InvariantError(`entries[${lo}:${hi}) is unavailable from storage`);
        }
      }
      throw error;
    }
  }

  /** Returns the entries from `index` on: none after the end of the log, undefined if they were compacted. */
  entriesFrom(index: number, bytesMax: number): Entry[] | undefined {
    const last = this.lastIndex();
    return index > last ? [] : this.slice(index, last + 1, bytesMax);
  }

  /** Returns whether any entry in [lo, hi) satisfies `test`. Reads pages of `pageBytes`. */
  some(lo: number, hi: number, pageBytes: number, test: (entry: Entry) => boolean): boolean {
    for (let at = lo; at < hi;) {
      const page = this.slice(at, hi, pageBytes);
      if (!page || page.length === 0) {
        throw new InvariantError(`error scanning unapplied entries [${lo}, ${hi}): got 0 entries in [${at}, ${hi})`);
      }
      if (page.some(test)) return true;
      at += page.length;
    }
    return false;
  }

  // Work for the storage.

  get hasNextOrInProgressSnapshot(): boolean {
    return this.unstable.snapshot !== undefined;
  }

  get hasNextOrInProgressEntries(): boolean {
    return this.unstable.entries.length > 0;
  }

  snapshot(): Snapshot {
    return this.unstable.snapshot ?? this.storage.snapshot();
  }

  restore(snapshot: Snapshot): void {
    const index = snapshotIndex(snapshot);
    this.#logger.info(
      `log [${this.toString()}] starts to restore snapshot [index: ${index}, term: ${snapshotTerm(snapshot)}]`,
    );
    this.committed = index;
    this.unstable.restore(snapshot);
  }

  // Work for the state machine.

  /**
   * Returns the highest index that may be applied. With `allowUnstable`, entries committed by a quorum may be applied
   * before they are durable on this node.
   */
  #maxAppliable(allowUnstable: boolean): number {
    return allowUnstable ? this.committed : Math.min(this.committed, this.unstable.offset - 1);
  }

  /** Returns whether there are entries to apply. A pending snapshot must be applied first. */
  hasNextCommitted(allowUnstable: boolean): boolean {
    if (this.#isApplyingPaused || this.hasNextOrInProgressSnapshot) return false;
    return this.applying < this.#maxAppliable(allowUnstable);
  }

  nextCommitted(allowUnstable: boolean): Entry[] {
    if (!this.hasNextCommitted(allowUnstable)) return [];
    const bytesLeft = this.applyingBytesMax - this.#applyingBytes;
    assert(
      bytesLeft > 0,
      () => `applying entry size (${this.applyingBytesMax}-${this.#applyingBytes})=${bytesLeft} not positive`,
    );
    const entries = this.slice(this.applying + 1, this.#maxAppliable(allowUnstable) + 1, bytesLeft);
    assert(entries, "unexpected error when getting unapplied entries (compacted)");
    return entries;
  }

  /** Records that entries up to `index`, with an encoded size of `bytes`, were handed out. */
  acceptApplying(index: number, bytes: number, allowUnstable: boolean): void {
    assert(
      index <= this.committed,
      () => `applying(${index}) is out of range [prevApplying(${this.applying}), committed(${this.committed})]`,
    );
    this.applying = index;
    this.#applyingBytes += bytes;
    // If fewer entries were handed out than could be applied, the size limit was reached.
    this.#isApplyingPaused = this.#applyingBytes >= this.applyingBytesMax || index < this.#maxAppliable(allowUnstable);
  }

  appliedTo(index: number, bytes: number): void {
    assert(
      index <= this.committed && index >= this.applied,
      () => `applied(${index}) is out of range [prevApplied(${this.applied}), committed(${this.committed})]`,
    );
    this.applied = index;
    this.applying = Math.max(this.applying, index);
    this.#applyingBytes = Math.max(0, this.#applyingBytes - bytes);
    this.#isApplyingPaused = this.#applyingBytes >= this.applyingBytesMax;
  }
}
