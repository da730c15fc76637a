/**
 * Counts the living keys of an interval in O(log n + one block). Every range request with a limit returns this count,
 * and etcd spends much of its time on scanning all keys for it.
 *
 * Boundary keys ("fences") divide the rows of `live` into blocks of adjacent keys. Each block stores its row count:
 *
 *   fences   ""        "b3"       "k"              "t41"
 *   blocks   [ 301 keys )[ 256 keys )[ 412 keys     )[ 87 keys ...
 *   count of [c, u):      scan c.."k" + 412 + scan "t41"..u
 *
 * Groups of blocks have a sum, so a count adds a few numbers and scans at most the two blocks at its ends. Memory: one
 * fence per few hundred keys. Long keys are not counted here: their index rows are in memory (long-keys.ts).
 *
 * For listings, a block may also have cached key-value pairs (pair-cache.ts). They are valid for a span of revisions
 * and list the keys changed since. Once `track` is called, each block also records the revision of its last change.
 *
 * Nothing is written to disk: after a start, the blocks are built by a scan in native code, in slices, which takes a
 * second per ten million keys. Until then, counts scan the range. Writes update the blocks.
 */
import { assert, verifyAll } from "../lib/assert.ts";
import { type KeyString, keyBytes, keyString } from "../lib/bytes.ts";
import { lowerBound } from "../lib/sort.ts";
import { yieldToEventLoop } from "../lib/wait.ts";
import type { BackendReader } from "../storage/index.ts";
import { storedBounds } from "./index-reader.ts";
import { isEmptyRange, type KeyRange } from "./key-range.ts";
import { COUNT_BLOCK_KEYS } from "./limits.ts";
import type { BlockPairs, PairCache } from "./range/pair-cache.ts";

/**
 * A block is split at these multiples of its normal size. A split scans the block, which sorts all buffered rows, so
 * writes leave it to the reads that gain from it for as long as a read can do it in a few milliseconds.
 */
const SPLIT_AT_BLOCKS = { listing: 2, count: 4, write: 32 };

/** Blocks per group; a group is split at twice as many. */
const COUNT_GROUP_BLOCKS = 512;

/** Blocks built per slice of the initial scan. */
const SCAN_SLICE_BLOCKS = 8;

interface StoredBlock {
  /** The block contains the row keys from here to the next block's `start`. */
  readonly start: KeyString;
  keys: number;
  /** Revision of the last change since tracking began; 0: none. */
  changedAt: number;
  /** Cached pairs, valid for certain revisions: see {@link BlockPairs}. */
  pairs: BlockPairs | undefined;
}

/** Block as seen by a listing; valid until the next write. It has not changed after `changedAt`. */
export interface Block extends Readonly<StoredBlock> {
  /** First row key of the next block; `undefined` for the last one. */
  readonly end: KeyString | undefined;
}

interface Group {
  /** Ascending; never empty. */
  readonly blocks: StoredBlock[];
  sum: number;
}

interface Position {
  readonly group: Group;
  readonly groupIndex: number;
  readonly block: StoredBlock;
  readonly index: number;
}

const FIRST = "" as KeyString;

const countLive = (reader: BackendReader, range: KeyRange): number => reader.count("live", range);

const startOf = ({ blocks }: Group): KeyString => (blocks[0] as StoredBlock).start;

function newBlock(start: KeyString, keys: number, changedAt = 0): StoredBlock {
  return { start, keys, changedAt, pairs: undefined };
}

function newGroup(blocks: StoredBlock[]): Group {
  return { blocks, sum: blocks.reduce((sum, { keys }) => sum + keys, 0) };
}

export class Counts {
  /** Invariant: the counts of the blocks before {@link #scannedTo} match the rows of `live`. */
  readonly #groups = [newGroup([newBlock(FIRST, 0)])];
  /** Row keys from here on are not counted yet; `undefined` when all are. */
  #scannedTo: KeyString | undefined = FIRST;
  #building: Promise<void> = Promise.resolve();
  readonly #blockKeys: number;
  readonly #groupBlocks: number;
  readonly #cache: PairCache | undefined;
  /** Changes after this revision are recorded; `undefined`: none are. */
  #trackedFrom: number | undefined;

  constructor(size: { readonly blockKeys?: number; readonly groupBlocks?: number } = {}, cache?: PairCache) {
    this.#blockKeys = size.blockKeys ?? COUNT_BLOCK_KEYS;
    this.#groupBlocks = size.groupBlocks ?? COUNT_GROUP_BLOCKS;
    this.#cache = cache;
  }

  /**
   * Starts recording changes for listings; `revision` is the current one. Returns false while the blocks are still
   * being counted, or without a cache.
   */
  track(revision: number): boolean {
    if (!this.#cache || this.#scannedTo !== undefined) return false;
    this.#trackedFrom ??= revision;
    return true;
  }

  /** Stops recording changes. The cache must be empty. */
  untrack(): void {
    assert(!this.#cache || this.#cache.isEmpty, "pairs are cached although changes are no longer tracked");
    if (this.#trackedFrom === undefined) return;
    this.#trackedFrom = undefined;
    for (const block of this.#groups.flatMap(({ blocks }) => blocks)) {
      block.pairs = undefined;
      block.changedAt = 0;
    }
  }

  /** Returns the block of a key; `undefined` unless changes are being tracked. */
  blockOf(key: KeyString): Block | undefined {
    const trackedFrom = this.#trackedFrom;
    if (trackedFrom === undefined || this.#scannedTo !== undefined) return undefined;
    const at = this.#find(key);
    const { start, keys, changedAt, pairs } = at.block;
    return {
      start,
      end: this.#fenceAfter(at),
      keys,
      changedAt: Math.max(trackedFrom, changedAt),
      pairs: pairs?.isDropped ? undefined : pairs,
    };
  }

  /** Returns the first key in `range` whose block may have changed after `revision`; `undefined` if there is none. */
  firstChangedAfter(revision: number, range: KeyRange): Uint8Array | undefined {
    if (this.#trackedFrom === undefined || this.#trackedFrom > revision) return range.start;
    const start = keyString(range.start);
    const end = range.end && keyString(range.end);
    for (let { groupIndex, index } = this.#find(start); groupIndex < this.#groups.length; groupIndex++, index = 0) {
      const { blocks } = this.#groups[groupIndex] as Group;
      for (; index < blocks.length; index++) {
        const { start: fence, changedAt } = blocks[index] as StoredBlock;
        if (end !== undefined && fence >= end) return undefined;
        if (changedAt > revision) return fence > start ? keyBytes(fence) : range.start;
      }
    }
    return undefined;
  }

  /** Splits the block that begins at `start` at the key `fence`; `keys` is the number of its rows before `fence`. */
  splitAt(start: KeyString, fence: Uint8Array, keys: number): void {
    const at = this.#find(start);
    this.#insertFences(at, [keyString(fence)], [keys, at.block.keys - keys]);
  }

  /** Splits the block of a key if it has grown, to limit what a listing reads and caches at a time. */
  splitIfLarge(reader: BackendReader, key: KeyString, blocks = SPLIT_AT_BLOCKS.listing): boolean {
    const at = this.#find(key);
    if (at.block.keys < blocks * this.#blockKeys) return false;
    this.#split(reader, at);
    return true;
  }

  /** Caches the current pairs of the block at `start`, replacing older ones, if the cache has space. */
  cachePairs(start: KeyString, pairs: BlockPairs, nowMs: number): void {
    const { block } = this.#find(start);
    assert(block.start === start && block.keys === pairs.keys, "the pairs to cache do not match their block");
    this.#dropPairs(block);
    if (this.#cache?.offer(pairs, nowMs)) block.pairs = pairs;
  }

  #dropPairs(block: StoredBlock): void {
    if (block.pairs) this.#cache?.drop(block.pairs);
    block.pairs = undefined;
  }

  /** Records that a key of a block was changed at a revision. Without `key`, drops the block's cached pairs. */
  #recordChange(block: StoredBlock, revision: number, key?: KeyString): void {
    if (this.#trackedFrom === undefined) return;
    block.changedAt = revision;
    const { pairs } = block;
    if (!pairs) return;
    const isRecorded = key !== undefined && pairs.recordChange(key, revision);
    if (!isRecorded || pairs.isDropped) this.#dropPairs(block);
  }

  /** Records a change to the row of an existing key. */
  changed(rowKey: Uint8Array, revision: number): void {
    if (this.#trackedFrom === undefined) return;
    const key = keyString(rowKey);
    this.#recordChange(this.#find(key).block, revision, key);
  }

  /** Records the put or deletion of a long key. A block that has such keys is never cached. */
  changedLongKey(key: Uint8Array, revision: number): void {
    if (this.#trackedFrom === undefined) return;
    this.#recordChange(this.#find(keyString(key)).block, revision);
  }

  /** Starts counting the existing keys in the background. Writes may continue; ranges not counted yet are scanned. */
  start(reader: BackendReader, signal: AbortSignal): void {
    this.#building = this.#build(reader, signal);
  }

  /** Resolves when the background scan has completed or was aborted. Rejects if it failed. */
  stopped(): Promise<void> {
    return this.#building;
  }

  /** Returns whether the blocks of the range are counted, so that {@link count} does not scan all of it. */
  isCounted(range: KeyRange): boolean {
    if (this.#scannedTo === undefined || range.isSingle) return true;
    return range.end !== undefined && keyString(range.end) <= this.#scannedTo;
  }

  /** Returns the number of all living keys; `undefined` while they are still being counted. */
  get total(): number | undefined {
    return this.#scannedTo === undefined ? this.#groups.reduce((sum, group) => sum + group.sum, 0) : undefined;
  }

  async #build(reader: BackendReader, signal: AbortSignal): Promise<void> {
    await yieldToEventLoop();
    while (this.#scannedTo !== undefined && !signal.aborted) {
      for (let i = 0; i < SCAN_SLICE_BLOCKS && this.#scannedTo !== undefined; i++)
        this.#append(reader, this.#scannedTo);
      await yieldToEventLoop();
    }
  }

  /** Adds the next block of the initial scan. */
  #append(reader: BackendReader, from: KeyString): void {
    const start = keyBytes(from);
    let { key: end, count } = reader.ahead("live", start, this.#blockKeys);
    if (count > 2 * this.#blockKeys) {
      // Many rows are not in the file yet: search for a key to split at.
      count = 0;
      reader.scan("live", { start, end, keysOnly: true }, (rowKey) => {
        if (count >= this.#blockKeys) {
          end = rowKey;
          return false;
        }
        count++;
        return true;
      });
    }
    const block = newBlock(from, count);
    const last = this.#groups.at(-1) as Group;
    if (from === FIRST) this.#groups[0] = newGroup([block]);
    else if (last.blocks.length >= this.#groupBlocks) this.#groups.push(newGroup([block]));
    else {
      last.blocks.push(block);
      last.sum += count;
    }
    this.#scannedTo = end && keyString(end);
  }

  /** Returns the last block that starts at or before `key`. */
  #find(key: KeyString): Position {
    const groups = this.#groups;
    const groupIndex = lowerBound(1, groups.length, (at) => startOf(groups[at] as Group) <= key) - 1;
    const group = groups[groupIndex] as Group;
    const { blocks } = group;
    const index = lowerBound(1, blocks.length, (at) => (blocks[at] as StoredBlock).start <= key) - 1;
    return { group, groupIndex, block: blocks[index] as StoredBlock, index };
  }

  /** Records a row added to `live` at a revision; `reader` must include it. */
  added(reader: BackendReader, rowKey: Uint8Array, revision: number): void {
    const key = keyString(rowKey);
    if (this.#scannedTo !== undefined && key >= this.#scannedTo) return;
    const at = this.#find(key);
    const count = ++at.block.keys;
    at.group.sum++;
    this.#recordChange(at.block, revision, key);
    if (count >= SPLIT_AT_BLOCKS.write * this.#blockKeys && count % this.#blockKeys === 0) this.#split(reader, at);
  }

  /** Records a row removed from `live` at a revision. */
  removed(rowKey: Uint8Array, revision: number): void {
    const key = keyString(rowKey);
    if (this.#scannedTo !== undefined && key >= this.#scannedTo) return;
    const { group, groupIndex, block, index } = this.#find(key);
    assert(block.keys > 0, "the key count of a block is negative");
    const count = --block.keys;
    group.sum--;
    this.#recordChange(block, revision, key);
    // Merge a small block with the previous one if both fit.
    if (count >= this.#blockKeys / 4) return;
    if (index > 0) {
      const before = group.blocks[index - 1] as StoredBlock;
      if (before.keys + count > this.#blockKeys) return;
      before.keys += count;
      this.#recordChange(before, revision);
    } else if (count > 0 || groupIndex === 0) {
      return;
    } else {
      // The block is empty; its key range moves to the last block of the previous group.
      this.#recordChange(this.#groups[groupIndex - 1]?.blocks.at(-1) as StoredBlock, revision);
    }
    this.#dropPairs(block);
    group.blocks.splice(index, 1);
    if (group.blocks.length === 0) this.#groups.splice(groupIndex, 1);
  }

  /** Splits a block into blocks of normal size. */
  #split(reader: BackendReader, at: Position): void {
    const end = this.#fenceAfter(at);
    const fences: KeyString[] = [];
    const counts: number[] = [];
    let left = at.block.keys;
    let inBlock = 0;
    const start = keyBytes(at.block.start);
    reader.scan("live", { start, end: end === undefined ? undefined : keyBytes(end), keysOnly: true }, (rowKey) => {
      if (inBlock >= this.#blockKeys) {
        fences.push(keyString(rowKey));
        counts.push(inBlock);
        left -= inBlock;
        inBlock = 0;
        if (left <= this.#blockKeys) return false;
      }
      inBlock++;
      return true;
    });
    this.#insertFences(at, fences, [...counts, left]);
  }

  /** Inserts fences into a block; `counts` are the key counts of the resulting blocks. */
  #insertFences(at: Position, fences: readonly KeyString[], counts: readonly number[]): void {
    assert((counts.at(-1) as number) > 0, "a block of keys has more rows than were counted");
    const { group, groupIndex, block, index } = at;
    this.#dropPairs(block);
    const parts = [block.start, ...fences].map((start, i) => newBlock(start, counts[i] as number, block.changedAt));
    group.blocks.splice(index, 1, ...parts);
    if (group.blocks.length < 2 * this.#groupBlocks) return;
    const second = newGroup(group.blocks.splice(this.#groupBlocks));
    group.sum -= second.sum;
    this.#groups.splice(groupIndex + 1, 0, second);
  }

  /** Returns the end of a block. For the last one: how far the initial scan has got, or `undefined` once it is done. */
  #fenceAfter({ group, groupIndex, index }: Position): KeyString | undefined {
    return (group.blocks[index + 1] ?? this.#groups[groupIndex + 1]?.blocks[0])?.start ?? this.#scannedTo;
  }

  /** Returns the number of short living keys in an interval; `reader` must match the changes recorded so far. */
  count(reader: BackendReader, interval: KeyRange): number {
    const range = storedBounds(interval);
    if (isEmptyRange(range)) return 0;
    const count = this.#count(reader, range);
    if (verifyAll)
      assert(count === countLive(reader, range), "the key counts of the blocks do not match the stored rows");
    return count;
  }

  #count(reader: BackendReader, range: KeyRange): number {
    const start = keyString(range.start);
    const end = range.end && keyString(range.end);
    if (this.#scannedTo !== undefined && (end === undefined || end > this.#scannedTo)) return countLive(reader, range);
    for (const key of [start, end]) if (key !== undefined) this.splitIfLarge(reader, key, SPLIT_AT_BLOCKS.count);
    const from = this.#find(start);
    const to = end === undefined ? undefined : this.#find(end);
    if (from.block === to?.block) return countLive(reader, range);
    let count = 0;
    let { groupIndex, index } = from;
    if (!this.#isWholeFrom(reader, from, start)) {
      const fence = this.#fenceAfter(from);
      count += countLive(reader, { ...range, end: fence && keyBytes(fence) });
      index++;
    }
    for (; groupIndex < (to?.groupIndex ?? this.#groups.length); groupIndex++, index = 0) {
      const { blocks, sum } = this.#groups[groupIndex] as Group;
      if (index === 0) count += sum;
      else for (; index < blocks.length; index++) count += (blocks[index] as StoredBlock).keys;
    }
    if (!to || end === undefined) return count;
    for (; index < to.index; index++) count += (to.group.blocks[index] as StoredBlock).keys;
    const fence = to.block.start;
    if (fence === end) return count;
    if (this.#isWholeTo(reader, to, end)) return count + to.block.keys;
    return count + countLive(reader, { ...range, start: keyBytes(fence) });
  }

  /** Returns whether a block has no row before `start`, which is inside it. One lookup, to avoid a scan. */
  #isWholeFrom(reader: BackendReader, at: Position, start: KeyString): boolean {
    const fence = at.block.start;
    if (fence === start) return true;
    return !reader.first("live", { start: keyBytes(fence), end: keyBytes(start), keysOnly: true });
  }

  /** Returns whether a block has no row at or after `end`, which is inside it. */
  #isWholeTo(reader: BackendReader, at: Position, end: KeyString): boolean {
    const fence = this.#fenceAfter(at);
    return !reader.first("live", { start: keyBytes(end), end: fence && keyBytes(fence), keysOnly: true });
  }
}
