/**
 * Consistent state of the store for one read, whatever is written in the meantime. Until the next write, the view
 * reads the newest rows directly, which is faster; afterwards, it looks them up as of its revision.
 */
import { EtcdError } from "@etcd-ts/client/wire";
import type { IndexReader } from "../index-reader.ts";
import type { PointInTime } from "../key-index.ts";
import type { KeyRange } from "../key-range.ts";
import type { StoreState } from "../state.ts";
import type { BlockSource } from "./blocks.ts";
import { Lookahead } from "./lookahead.ts";

/** Throws Compacted or FutureRevision if a revision cannot be read. */
export function checkRevision({ currentRevision, compactRevision }: StoreState, revision: number): void {
  if (revision > currentRevision) throw new EtcdError("FutureRevision");
  if (revision < compactRevision) throw new EtcdError("Compacted");
}

export class ReadView implements PointInTime {
  readonly revision: number;
  readonly subEnd: number;
  readonly lookahead = new Lookahead();
  readonly #state: StoreState;
  readonly #generation: number;
  /** {@link StoreState.changes} when this was the newest state; `undefined` for an older revision. */
  readonly #changes: number | undefined;
  #count: number | undefined;

  /** Returns the current state, or that of an older revision. Throws Compacted or FutureRevision. */
  static at(state: StoreState, revision: number): ReadView {
    if (revision <= 0) return new ReadView(state, state.currentRevision);
    checkRevision(state, revision);
    return new ReadView(state, revision, { isNewest: revision === state.currentRevision });
  }

  constructor(
    state: StoreState,
    revision: number,
    options: { readonly subEnd?: number; readonly isNewest?: boolean } = {},
  ) {
    const { subEnd = Number.POSITIVE_INFINITY, isNewest = true } = options;
    this.#state = state;
    this.revision = revision;
    this.subEnd = subEnd;
    this.#generation = state.generation;
    this.#changes = isNewest ? state.changes : undefined;
  }

  get reader(): IndexReader {
    return this.#state.reader;
  }

  /** Whether nothing has been written since this view was created. Throws like {@link check}. */
  get isNewest(): boolean {
    this.check();
    return this.#state.changes === this.#changes;
  }

  /** Throws Compacted if rows of this state may have been removed. */
  check(): void {
    const { failure, generation, removedRevision } = this.#state;
    if (failure) throw failure;
    if (generation !== this.#generation || this.revision < removedRevision) throw new EtcdError("Compacted");
  }

  /**
   * Returns the number of keys in the range being read, if known without a scan. The result is cached, so callers that
   * need it later should call this before other writes can run.
   */
  count(range: KeyRange): number | undefined {
    const { counts } = this.#state;
    if (this.#count === undefined && this.isNewest && counts.isCounted(range)) this.#count = this.#state.count(range);
    return this.#count;
  }

  /** Counts the keys of a range without a scan, up to `next`: the first block that may be newer than this view. */
  countUnchanged(range: KeyRange): { readonly keys: number; readonly next: Uint8Array | undefined } {
    const { counts } = this.#state;
    if (this.isNewest && counts.isCounted(range)) return { keys: this.#state.count(range), next: undefined };
    if (range.isSingle || this.subEnd !== Number.POSITIVE_INFINITY) return { keys: 0, next: range.start };
    const next = counts.firstChangedAfter(this.revision, range);
    return { keys: this.#state.count({ ...range, end: next ?? range.end }), next };
  }

  /** Returns the cached blocks for a listing of `keysMax` keys; none for a point within a revision. */
  blocks(keysMax: number): BlockSource | undefined {
    this.check();
    if (this.subEnd !== Number.POSITIVE_INFINITY) return undefined;
    const blocks = this.#state.trackBlocks(keysMax);
    return blocks && { ...blocks, revision: this.revision, lookahead: this.lookahead };
  }
}
