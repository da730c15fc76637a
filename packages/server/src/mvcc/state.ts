/** Current state of the store, shared by reads and writes; only write transactions and the store change it. */
import type { Clock, Timer } from "../lib/clock.ts";
import type { Backend } from "../storage/index.ts";
import { Counts } from "./counts.ts";
import { IndexReader } from "./index-reader.ts";
import { readLive } from "./key-index.ts";
import type { KeyRange } from "./key-range.ts";
import { type MvccLimits, PAIR_CACHE_BYTES_MAX, PAIR_CACHE_IDLE_MS } from "./limits.ts";
import { LongKeys } from "./long-keys.ts";
import type { BlockSource } from "./range/blocks.ts";
import { PairCache } from "./range/pair-cache.ts";

/** Compact revision before the first compaction. Below every revision, so that a compaction at 0 is accepted once. */
export const NEVER_COMPACTED = -1;

export class StoreState {
  backend: Backend;
  reader: IndexReader;
  counts: Counts;
  /**
   * Main revision of the last finished write transaction; 1 in an empty store, so the first write gets 2. Invariant:
   * while no write is open, each revision in the key table is <= this, and compactRevision <= this.
   */
  currentRevision = 1;
  /** Reads below this revision fail. Raised before any row is removed. */
  compactRevision = NEVER_COMPACTED;
  /** Rows superseded at or before this revision may have been removed. */
  removedRevision = NEVER_COMPACTED;
  /** Incremented with each change of a row, including those of an open write transaction. */
  changes = 0;
  /** Incremented when a received snapshot replaces all rows. */
  generation = 0;
  /** Main revision of the last change; ahead of {@link currentRevision} within a write transaction. */
  changedRevision = 1;
  /** Set while reads must wait: for a write of several slices (long-write.ts), or for loading. Never rejects. */
  longWrite: Promise<void> | undefined;
  /** Set while the rows must be kept from clients. */
  withheld: PromiseWithResolvers<void> | undefined;
  /** Set while the index of a received snapshot is loaded. */
  isLoading = false;
  /** Set once reads must fail. */
  failure: Error | undefined;
  readonly limits: MvccLimits;
  readonly #clock: Clock;
  readonly #pairs = new PairCache(PAIR_CACHE_BYTES_MAX);
  #sweep: Timer | undefined;

  constructor(backend: Backend, clock: Clock, limits: MvccLimits) {
    this.backend = backend;
    this.reader = new IndexReader(backend, new LongKeys());
    this.limits = limits;
    this.#clock = clock;
    this.counts = this.#newCounts();
  }

  #newCounts(): Counts {
    return new Counts({ blockKeys: this.limits.countBlockKeys }, this.#pairs);
  }

  /** Returns the number of living keys in a range. */
  count(range: KeyRange): number {
    const { backend, counts, reader } = this;
    if (range.isSingle) return readLive(reader, range.start) ? 1 : 0;
    return counts.count(backend, range) + reader.longKeys.live.count(range);
  }

  /** Called before the rows are replaced: running reads must restart. */
  detach(): void {
    this.generation++;
    // Blocks that are no longer updated would give wrong counts; without them, ranges are scanned.
    this.counts = new Counts();
    this.#pairs.clear();
  }

  attach(backend: Backend): void {
    this.generation++;
    this.backend = backend;
    this.reader = new IndexReader(backend, new LongKeys());
    this.counts = this.#newCounts();
  }

  /**
   * Starts tracking changes for a listing of `keysMax` keys, which can then use the cached blocks. Returns `undefined`
   * for few keys, and while the keys are still being counted.
   */
  trackBlocks(keysMax: number): Omit<BlockSource, "revision" | "lookahead"> | undefined {
    if (keysMax < this.limits.countBlockKeys / 2 || !this.counts.track(this.changedRevision)) return undefined;
    this.#sweep ??= this.#clock.after(PAIR_CACHE_IDLE_MS, () => this.#sweepPairs(), { unref: true });
    return { reader: this.reader, counts: this.counts, nowMs: this.#clock.monotonicMs() };
  }

  #sweepPairs(): void {
    this.#sweep = undefined;
    this.#pairs.sweep(this.#clock.monotonicMs(), PAIR_CACHE_IDLE_MS);
    if (this.#pairs.isEmpty) this.counts.untrack();
    else this.#sweep = this.#clock.after(PAIR_CACHE_IDLE_MS, () => this.#sweepPairs(), { unref: true });
  }

  close(): void {
    this.#sweep?.cancel();
  }
}
