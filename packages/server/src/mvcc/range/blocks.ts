/**
 * Listings by blocks: reads the complete pairs of an interval in key order, as of one revision, a limited part at a
 * time while other requests write.
 *
 * The interval is read block by block (counts.ts). Cached pairs that are valid for the revision are referenced. If some
 * keys have changed since they were cached, the block is copied and only these keys are read again. A block without
 * cached pairs that has not changed since the revision is read from `live` and cached. Only the remaining blocks are
 * read pair by pair as of that revision. So concurrent writes cost a listing one read per changed key.
 */
import { assert, verifyAll } from "../../lib/assert.ts";
import { compareBytes, equalBytes, keyBytes, keyString } from "../../lib/bytes.ts";
import type { Block, Counts } from "../counts.ts";
import type { IndexReader } from "../index-reader.ts";
import { type KeyRange, keyAfter } from "../key-range.ts";
import { PAIR_CACHE_BLOCK_BYTES_MAX } from "../limits.ts";
import type { PairBody } from "./body.ts";
import type { Lookahead } from "./lookahead.ts";
import { type BlockPairs, PairWriter, patchPairs } from "./pair-cache.ts";
import { type Bounds, type ListProgress, listLive, listOld, loadAt, peekStored } from "./pairs.ts";

/** Copying this many pairs from a cached block costs as much as one read. */
const COPIED_PAIRS_PER_READ = 16;

/** Scanning this many index rows costs as much as one read. */
const SCANNED_ROWS_PER_READ = 4;

export interface BlockSource {
  /** Current state of the store. */
  readonly reader: IndexReader;
  /** Must be tracking changes: see {@link Counts.track}. */
  readonly counts: Counts;
  /** Revision to read; must not be compacted. */
  readonly revision: number;
  readonly nowMs: number;
  readonly lookahead: Lookahead;
}

export interface BlockBounds {
  /** Maximum number of pairs in the response. */
  readonly keysMax: number;
  /** The interval is known to have that many pairs. */
  readonly isCounted?: boolean;
  /** Limits for pairs that are read; cached ones are free. The block that exceeds a limit is still completed. */
  readonly read: Bounds;
  /** Bytes to add, including cached ones; the last block may exceed the limit. */
  readonly addedBytesMax: number;
}

/** Adds the first part of an interval, within the limits. `range` must not be a single key. */
export function listBlocks(source: BlockSource, range: KeyRange, bounds: BlockBounds, body: PairBody): ListProgress {
  const addedEnd = body.byteLength + bounds.addedBytesMax;
  const { reader, revision, lookahead } = source;
  const old = { reader, revision, lookahead, subEnd: Number.POSITIVE_INFINITY };
  let start = range.start;
  let keys = 0;
  let readKeys = 0;
  let readBytes = 0;
  for (;;) {
    if (range.end && compareBytes(start, range.end) >= 0) return { keys, next: undefined };
    if (keys >= bounds.keysMax || body.byteLength >= addedEnd) return { keys, next: start };
    const key = keyString(start);
    let block = source.counts.blockOf(key);
    if (block && !block.pairs && source.counts.splitIfLarge(source.reader.backend, key))
      block = source.counts.blockOf(key);
    assert(block, "listing by blocks requires change tracking");
    const cached = block.pairs && block.pairs.since <= source.revision ? block.pairs : undefined;
    const isCacheValid = cached !== undefined && source.revision < cached.changedAt;
    if (!isCacheValid && (readKeys >= bounds.read.keysMax || readBytes >= bounds.read.bytesMax))
      return { keys, next: start };

    const end = block.end === undefined ? undefined : keyBytes(block.end);
    const isLast = end === undefined || (range.end !== undefined && compareBytes(range.end, end) <= 0);
    const part: KeyRange = { start, end: isLast ? range.end : end, isSingle: false };
    const keysMax = bounds.keysMax - keys;
    const isInside = body.pairs === 0 && isLast && key !== block.start;
    const shouldCache = isCacheValid || isWorthCaching(block, isInside && !bounds.isCounted, keysMax);
    let pairs = isCacheValid ? cached : undefined;
    if (cached && !isCacheValid && shouldCache) {
      pairs = patchBlock(source, block, cached);
      readKeys += cached.changes + Math.ceil(pairs.keys / COPIED_PAIRS_PER_READ);
      readBytes += pairs.bytes.length / COPIED_PAIRS_PER_READ;
    } else if (shouldCache && !isCacheValid && block.changedAt <= source.revision && !hasLongKeys(source, block)) {
      const found = readBlock(source, block);
      readKeys += found.pairs.keys;
      readBytes += found.pairs.bytes.length;
      // The block was too large and has been split: look it up again.
      if (found.isSplit) continue;
      pairs = found.pairs;
    }

    let step: ListProgress;
    if (pairs) step = addPairs(source, pairs, part, keysMax, body);
    else {
      const before = body.byteLength;
      const readKeysLeft = Math.max(1, bounds.read.keysMax - readKeys);
      const bytesMax = Math.min(PAIR_CACHE_BLOCK_BYTES_MAX, bounds.read.bytesMax - readBytes);
      const max = { keysMax: Math.min(keysMax, readKeysLeft), bytesMax };
      step =
        block.changedAt <= source.revision ? listLive(source.reader, part, max, body) : listOld(old, part, max, body);
      readKeys += Math.max(1, step.keys, Math.floor((step.rows ?? 0) / SCANNED_ROWS_PER_READ));
      readBytes += body.byteLength - before;
    }
    keys += step.keys;
    if (step.next) start = step.next;
    else if (isLast) return { keys, next: undefined };
    else start = end as Uint8Array;
  }
}

/** Returns false if `keysMax` is less than half the block's keys, or if the whole read may be a small part of the block. */
function isWorthCaching(block: Block, mayBeSmall: boolean, keysMax: number): boolean {
  return keysMax * 2 >= block.keys && !mayBeSmall;
}

/** Adds those of a block's pairs that are in `part`, up to `keysMax`. */
function addPairs(
  source: BlockSource,
  pairs: BlockPairs,
  part: KeyRange,
  keysMax: number,
  body: PairBody,
): ListProgress {
  pairs.usedMs = source.nowMs;
  const from = pairs.indexOf(part.start);
  const end = part.end ? pairs.indexOf(part.end, from) : pairs.keys;
  const keys = Math.min(end - from, keysMax);
  const to = from + keys;
  body.addEncoded(pairs.bytes.subarray(pairs.offset(from), pairs.offset(to)), keys);
  return { keys, next: to < end && keys > 0 ? keyAfter(pairs.key(to - 1)) : undefined };
}

/** Shared by all calls, because a block is built without any await. */
const writer = new PairWriter();

const rangeOf = (block: Block): KeyRange => ({
  start: keyBytes(block.start),
  end: block.end === undefined ? undefined : keyBytes(block.end),
  isSingle: false,
});

const hasLongKeys = ({ reader }: BlockSource, block: Block): boolean => reader.longKeys.live.count(rangeOf(block)) > 0;

/** Reads the current pairs of a block and caches them. If the block is too large, splits off the unread rest. */
function readBlock({ reader, counts, nowMs }: BlockSource, block: Block): { isSplit: boolean; pairs: BlockPairs } {
  writer.reset();
  const bounds = { keysMax: Number.POSITIVE_INFINITY, bytesMax: PAIR_CACHE_BLOCK_BYTES_MAX };
  const { next } = listLive(reader, rangeOf(block), bounds, writer);
  const pairs = writer.finish(block.changedAt);
  if (next) counts.splitAt(block.start, next, pairs.keys);
  else assert(pairs.keys === block.keys, "the key counts of the blocks do not match the stored rows");
  counts.cachePairs(block.start, pairs, nowMs);
  return { isSplit: next !== undefined, pairs };
}

/** Returns a block's pairs at the revision: `cached` with the changed keys read again. Caches the result if current. */
function patchBlock({ reader, counts, revision, nowMs }: BlockSource, block: Block, cached: BlockPairs): BlockPairs {
  if (block.changedAt > revision) {
    const point = { revision, subEnd: Number.POSITIVE_INFINITY };
    return patchPairs(cached, writer, revision, (key) => loadAt(reader, key, point));
  }
  const pairs = patchPairs(cached, writer, block.changedAt, (key) => peekStored(reader, key));
  if (verifyAll) {
    writer.reset();
    listLive(reader, rangeOf(block), { keysMax: Number.POSITIVE_INFINITY, bytesMax: Number.POSITIVE_INFINITY }, writer);
    const read = writer.finish(block.changedAt);
    assert(equalBytes(read.bytes, pairs.bytes), "a patched block differs from the stored rows");
  }
  assert(pairs.keys === block.keys, "the key counts of the blocks do not match the stored rows");
  counts.cachePairs(block.start, pairs, nowMs);
  return pairs;
}
