/**
 * Range requests, processed in slices between which other work runs: reads the pairs of an interval in one consistent
 * state, then filters, sorts and limits them. The first slice is enough for most requests; between later ones, other
 * requests may write, compact and read. If the response is too large to be held in memory, only its length is computed,
 * and the data is read again while it is sent.
 */
import { type RangeRequest, RangeResponse, SortOrder, SortTarget } from "@etcd-ts/client/wire";
import type { Clock } from "../../lib/clock.ts";
import type { Slices } from "../../lib/scheduling/slices.ts";
import { type KeyRange, keyRange } from "../key-range.ts";
import { SENT_PART_BYTES, sliceBytesAfter } from "../limits.ts";
import type { RangeAnswer } from "../types.ts";
import { listBlocks } from "./blocks.ts";
import { PairBody } from "./body.ts";
import type { ReadView } from "./read-view.ts";
import {
  type Bounds,
  countKeys,
  isFiltered,
  type ListProgress,
  listLive,
  listOld,
  loadKeyValue,
  passesFilter,
  visitPairs,
  withoutValue,
} from "./pairs.ts";
import { sortListing, sortPairs } from "./sort.ts";

/** Memory accounting of a read. */
export interface Memory {
  /** Reserves response memory (releases it if negative). Returns false if the data must be read again when sending. */
  holdAnswer(bytes: number): boolean;
  /** Reserves working memory (releases it if negative). Throws TooManyRequests at the limit for all reads. */
  takeMemory(bytes: number): void;
}

export interface RangeResult {
  /** The limit excluded some pairs. */
  readonly more: boolean;
  /** Number of keys in the interval, before filters and limit. */
  readonly count: number;
}

/** Limits for reading and adding pairs in one slice. */
export interface PartBounds extends Bounds {
  /** Measures the pauses between the slices. Without it, they all have the same size. */
  readonly clock?: Clock;
  /** Keys scanned by the first slice. */
  readonly firstKeysMax: number;
  /** Bytes added, including those only referenced. */
  readonly addedBytesMax: number;
}

/** Pairs of a response in order. */
export interface Selection {
  /** Adds all pairs. May be called again. */
  addTo(body: PairBody, bounds: PartBounds): Slices<void>;
  /** Returns the result; call it after the pairs have been added. */
  result(): Slices<RangeResult>;
}

/** `view` must be used for this range only. */
export function* readRange(
  view: ReadView,
  request: RangeRequest,
  memory: Memory,
  bounds: PartBounds,
): Slices<Omit<RangeAnswer, "revision">> {
  const range = keyRange(request.key, request.rangeEnd);
  if (request.countOnly) {
    const count = view.count(range) ?? (yield* countKeys(view, range));
    return { pieces: [RangeResponse.encode({ count })], pairs: 0, more: false, count };
  }
  const isInKeyOrder = request.sortTarget === SortTarget.Key && request.sortOrder !== SortOrder.Descend;
  const sorted = isInKeyOrder ? undefined : sortListing(view, range, request, bounds);
  if (sorted && memory.holdAnswer(sorted.encoded.length)) {
    const { encoded, count } = sorted;
    return { pieces: [encoded, RangeResponse.encode({ count })], pairs: count, more: false, count };
  }
  const selection = isInKeyOrder
    ? new InKeyOrder(view, range, request)
    : yield* sortPairs(view, range, request, memory, bounds);
  const body = new PairBody(memory.holdAnswer);
  yield* selection.addTo(body, bounds);
  const result = yield* selection.result();
  const pairs = body.isHeld
    ? body.take()
    : [{ byteLength: body.byteLength, parts: () => readParts(selection, bounds.keysMax) }];
  return { pieces: [...pairs, RangeResponse.encode(result)], pairs: body.pairs, ...result };
}

function* readParts(selection: Selection, keysMax: number): Generator<readonly Uint8Array[]> {
  const body = new PairBody();
  const bounds = { firstKeysMax: keysMax, keysMax, bytesMax: SENT_PART_BYTES, addedBytesMax: SENT_PART_BYTES };
  for (const _slice of selection.addTo(body, bounds)) yield body.take();
  yield body.take();
}

class InKeyOrder implements Selection {
  readonly #view: ReadView;
  readonly #range: KeyRange;
  readonly #request: RangeRequest;
  readonly #limit: number;
  readonly #isFiltered: boolean;
  /** Number of keys scanned, and of pairs added. */
  #seen = 0;
  #added = 0;
  /** Start of the next slice. */
  #next: Uint8Array | undefined;
  /** A pair beyond the limit passes the filter. */
  #isTruncated = false;

  constructor(view: ReadView, range: KeyRange, request: RangeRequest) {
    this.#view = view;
    this.#range = range;
    this.#request = request;
    this.#limit = request.limit > 0 ? request.limit : Number.POSITIVE_INFINITY;
    this.#isFiltered = isFiltered(request);
  }

  *addTo(body: PairBody, bounds: PartBounds): Slices<void> {
    this.#seen = 0;
    this.#added = 0;
    this.#isTruncated = false;
    let range = this.#range;
    // Use the larger first slice only if the limit, or else the key count, shows that the read can finish in it.
    let keysMax =
      this.#limit <= bounds.firstKeysMax ? bounds.firstKeysMax : Math.min(bounds.firstKeysMax, bounds.keysMax);
    let { bytesMax } = bounds;
    const nowMs = (): number => bounds.clock?.monotonicMs() ?? 0;
    for (let isFirst = true; ; isFirst = false) {
      const slice = { ...bounds, keysMax, bytesMax };
      const isWhole = !this.#isFiltered && !this.#request.keysOnly;
      const { keys, next } = isWhole ? this.#list(range, slice, body) : this.#select(range, slice, body);
      this.#seen += keys;
      this.#next = next;
      if (!next || this.#isTruncated) return;
      const count = this.#view.count(this.#range) ?? Number.POSITIVE_INFINITY;
      const canFinish = isFirst && keys >= keysMax && count <= bounds.firstKeysMax;
      if (!canFinish) {
        const pausedAtMs = nowMs();
        yield;
        bytesMax = sliceBytesAfter(nowMs() - pausedAtMs, bounds);
      }
      keysMax = canFinish ? bounds.firstKeysMax : bounds.keysMax;
      range = { ...range, start: next };
    }
  }

  /** Adds complete pairs, restricted only by the limit. */
  #list(range: KeyRange, { keysMax, bytesMax, addedBytesMax }: PartBounds, body: PairBody): ListProgress {
    const left = this.#limit - this.#added;
    const view = this.#view;
    const blocks = range.isSingle ? undefined : view.blocks(left);
    const bounds = { keysMax: Math.min(left, keysMax), bytesMax };
    let step: ListProgress;
    if (blocks) {
      const blockBounds = { keysMax: left, read: { keysMax, bytesMax }, addedBytesMax };
      step = listBlocks(blocks, range, blockBounds, body);
    } else if (view.isNewest) step = listLive(view.reader, range, bounds, body);
    else step = listOld(view, range, bounds, body);
    this.#added += step.keys;
    this.#isTruncated = step.next !== undefined && this.#added === this.#limit;
    return step;
  }

  /** Adds pairs that pass the filter, or only their keys. */
  #select(range: KeyRange, { keysMax, bytesMax }: Bounds, body: PairBody): ListProgress {
    const endBytes = body.byteLength + bytesMax;
    return visitPairs(this.#view, range, keysMax, (userKey, row) => {
      if (!passesFilter(this.#request, row)) return true;
      this.#isTruncated = this.#added === this.#limit;
      if (this.#isTruncated || body.byteLength >= endBytes) return false;
      this.#added++;
      body.add(this.#request.keysOnly ? withoutValue(userKey, row) : loadKeyValue(this.#view.reader, row));
      return true;
    });
  }

  *result(): Slices<RangeResult> {
    let count = this.#seen;
    if (this.#next) {
      const counted = this.#view.count(this.#range);
      count = counted ?? count + (yield* countKeys(this.#view, { ...this.#range, start: this.#next }));
    }
    return { more: this.#isFiltered ? this.#isTruncated : count > this.#added, count };
  }
}
