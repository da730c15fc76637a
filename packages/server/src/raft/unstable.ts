/**
 * The end of the log that may not be durable yet: entries, and possibly a snapshot that replaces everything before
 * them. Raft reads them from here until they are durable.
 *
 *   storage  ... 4 5 6 7 8            (7 and 8 will be overwritten)
 *   unstable         |7 8 9 10 11     offset = 7
 *                     being    ^
 *                     written  offsetInProgress = 10: 10 and 11 are still to be handed out
 *
 * Returned arrays are copies, as the internal ones may change.
 */
import { assert } from "../lib/assert.ts";
import type { Logger } from "../lib/log.ts";
import type { Entry, Snapshot } from "../pb/raftpb.ts";
import { limitSize } from "./entry-size.ts";
import { snapshotIndex, snapshotTerm } from "./storage.ts";

/** Term of an entry that the log does not have, because it was compacted or does not exist yet. */
export const UNKNOWN_TERM = -1;

export class UnstableLog {
  snapshot: Snapshot | undefined;
  isSnapshotInProgress = false;
  /**
   * entries[i] has index offset + i. The offset may be below the storage's last index: those entries will be replaced.
   */
  entries: Entry[] = [];
  offset: number;
  /** Entries before this index were handed out to be written. Invariant: offset <= offsetInProgress. */
  offsetInProgress: number;
  readonly #logger: Logger;

  constructor(offset: number, logger: Logger) {
    this.offset = offset;
    this.offsetInProgress = offset;
    this.#logger = logger;
  }

  /** Returns undefined if the storage must be asked instead. */
  lastIndex(): number | undefined {
    if (this.entries.length > 0) return this.offset + this.entries.length - 1;
    return this.snapshot ? snapshotIndex(this.snapshot) : undefined;
  }

  term(index: number): number {
    if (index >= this.offset) return this.entries[index - this.offset]?.term ?? UNKNOWN_TERM;
    return this.snapshot && snapshotIndex(this.snapshot) === index ? snapshotTerm(this.snapshot) : UNKNOWN_TERM;
  }

  get hasNextEntries(): boolean {
    return this.offset + this.entries.length > this.offsetInProgress;
  }

  /** Returns the entries that were not handed out yet. */
  nextEntries(): Entry[] {
    return this.hasNextEntries ? this.entries.slice(this.offsetInProgress - this.offset) : [];
  }

  nextSnapshot(): Snapshot | undefined {
    return this.isSnapshotInProgress ? undefined : this.snapshot;
  }

  /** Marks everything as handed out. */
  acceptInProgress(): void {
    if (this.entries.length > 0) this.offsetInProgress = this.offset + this.entries.length;
    if (this.snapshot) this.isSnapshotInProgress = true;
  }

  /**
   * Removes the entries up to `index`, which are now durable. Does nothing if the entry at `index` has another term: it
   * was replaced while the old one was being written.
   */
  stableTo(index: number, term: number): void {
    const ours = this.term(index);
    if (ours === UNKNOWN_TERM) {
      // With asynchronous writes, every batch acknowledges already stable entries, so log this only when debugging.
      if (this.#logger.isDebugEnabled) {
        this.#logger.info(`entry at index ${index} missing from unstable log; ignoring`);
      }
      return;
    }
    if (index < this.offset) {
      this.#logger.info(`entry at index ${index} matched unstable snapshot; ignoring`);
      return;
    }
    if (ours !== term) {
      this.#logger.info(
        `entry at (index,term)=(${index},${term}) mismatched with entry at (${index},${ours}) in unstable log; ignoring`,
      );
      return;
    }
    const count = index + 1 - this.offset;
    this.entries = count === this.entries.length ? [] : this.entries.slice(count);
    this.offset = index + 1;
    this.offsetInProgress = Math.max(this.offsetInProgress, this.offset);
  }

  stableSnapshotTo(index: number): void {
    if (this.snapshot && snapshotIndex(this.snapshot) === index) {
      this.snapshot = undefined;
      this.isSnapshotInProgress = false;
    }
  }

  /** Replaces the whole log by the snapshot. */
  restore(snapshot: Snapshot): void {
    this.offset = snapshotIndex(snapshot) + 1;
    this.offsetInProgress = this.offset;
    this.entries = [];
    this.snapshot = snapshot;
    this.isSnapshotInProgress = false;
  }

  /** Appends entries[from] and those after it. Existing entries from that index on are removed. */
  truncateAndAppend(entries: readonly Entry[], from: number): void {
    const at = (entries[from] as Entry).index;
    if (at <= this.offset && !(at === this.offset && this.entries.length === 0)) {
      this.#logger.info(`replace the unstable entries from index ${at}`);
      this.entries = [];
      this.offset = at;
      this.offsetInProgress = at;
    } else if (at < this.offset + this.entries.length) {
      this.#logger.info(`truncate the unstable entries before index ${at}`);
      this.entries.length = at - this.offset;
      this.offsetInProgress = Math.min(this.offsetInProgress, at);
    } else {
      assert(at === this.offset + this.entries.length, () => `unstable log lacks the entries before ${at}`);
    }
    for (let i = from; i < entries.length; i++) this.entries.push(entries[i] as Entry);
  }

  /** Returns entries [lo, hi) up to `bytesMax`, but at least one. */
  slice(lo: number, hi: number, bytesMax: number): Entry[] {
    assert(lo <= hi, () => `invalid unstable.slice ${lo} > ${hi}`);
    const upper = this.offset + this.entries.length;
    assert(
      lo >= this.offset && hi <= upper,
      () => `unstable.slice[${lo},${hi}) out of bound [${this.offset},${upper}]`,
    );
    const from = lo - this.offset;
    return this.entries.slice(from, limitSize(this.entries, from, hi - this.offset, bytesMax));
  }
}
