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
import { yieldToEventLoop } from "../lib/wait.ts";
import type { BackendReader } from "../storage/index.ts";
import { storedBounds } from "./index-reader.ts";
import { isEmptyRange, type KeyRange } from "./key-range.ts";
import { COUNT_BLOCK_KEYS } from "./limits.ts";
import type { BlockPairs, PairCache } from "./range/pair-cache.ts";

/**
 * A block is split at this multiple of its normal size. A lower limit would cause more splits, and each one scans
 * the block, which sorts its buffered rows.
 */
const SPLIT_AT_BLOCKS = 4;

/** Blocks per group; a group is split at twice as many. */
const COUNT_GROUP_BLOCKS = 512;

/** Blocks built per slice of the initial scan. */
const SCAN_SLICE_BLOCKS = 8;

interface Group {
  /** Ascending; block i contains the row keys from `fences[i]` to the next fence. Never empty. */
  readonly fences: KeyString[];
  readonly counts: number[];
  /** Cached pairs of each block, for listings. */
  readonly pairs: (BlockPairs | undefined)[];
  /** Revision of each block's last change since tracking began; 0: none. */
  readonly changedAt: number[];
  sum: number;
}

/** Block as seen by a listing; valid until the next write. */
export interface Block {
  /** First row key of the block, and of the next block; `undefined` for the last one. */
  readonly start: KeyString;
  readonly end: KeyString | undefined;
  readonly keys: number;
  /** The block has not changed after this revision. */
  readonly changedAt: number;
  /** Cached pairs, valid for certain revisions: see {@link BlockPairs}. */
  readonly pairs: BlockPairs | undefined;
}

interface Position {
  readonly group: number;
  readonly block: number;
}

const FIRST = "" as KeyString;

const countLive = (reader: BackendReader, range: KeyRange): number => reader.count("live", range);

function newGroup(
  fences: KeyString[],
  counts: number[],
  changedAt = counts.map(() => 0),
  pairs: Group["pairs"] = counts.map(() => undefined),
): Group {
  const sum = counts.reduce((all, count) => all + count, 0);
  return { fences, counts, pairs, changedAt, sum };
}

/** Returns the last index whose entry is at most `key`. Assumes that the first entry is at most `key`. */
function lastAtMost(length: number, at: (index: number) => KeyString, key: KeyString): number {
  let low = 0;
  let high = length - 1;
  while (low < high) {
    const middle = (low + high + 1) >>> 1;
    if (at(middle) <= key) low = middle;
    else high = middle - 1;
  }
  return low;
}

export class Counts {
  /** Invariant: the counts of the blocks before {@link #scannedTo} match the rows of `live`. */
  #groups: Group[] = [newGroup([FIRST], [0])];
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
    for (const group of this.#groups) {
      group.pairs.fill(undefined);
      group.changedAt.fill(0);
    }
  }

  /** Returns the block of a key; `undefined` unless changes are being tracked. */
  blockOf(key: KeyString): Block | undefined {
    const trackedFrom = this.#trackedFrom;
    if (trackedFrom === undefined || this.#scannedTo !== undefined) return undefined;
    const at = this.#find(key);
    const group = this.#groups[at.group] as Group;
    const pairs = group.pairs[at.block];
    return {
      start: group.fences[at.block] as KeyString,
      end: this.#fenceAfter(at),
      keys: group.counts[at.block] as number,
      changedAt: Math.max(trackedFrom, group.changedAt[at.block] as number),
      pairs: pairs?.isDropped ? undefined : pairs,
    };
  }

  /** Returns the first key in `range` whose block may have changed after `revision`; `undefined` if there is none. */
  firstChangedAfter(revision: number, range: KeyRange): Uint8Array | undefined {
    if (this.#trackedFrom === undefined || this.#trackedFrom > revision) return range.start;
    const start = keyString(range.start);
    const end = range.end && keyString(range.end);
    for (let { group, block } = this.#find(start); group < this.#groups.length; group++, block = 0) {
      const { fences, changedAt } = this.#groups[group] as Group;
      for (; block < fences.length; block++) {
        const fence = fences[block] as KeyString;
        if (end !== undefined && fence >= end) return undefined;
        if ((changedAt[block] as number) > revision) return fence > start ? keyBytes(fence) : range.start;
      }
    }
    return undefined;
  }

  /** Splits the block that begins at `start` at the key `fence`; `keys` is the number of its rows before `fence`. */
  splitAt(start: KeyString, fence: Uint8Array, keys: number): void {
    const at = this.#find(start);
    const left = (this.#groups[at.group] as Group).counts[at.block] as number;
    this.#insertFences(at, [keyString(fence)], [keys, left - keys]);
  }

  /** Splits the block of a key if it has grown, to limit what a listing reads and caches at a time. */
  splitIfLarge(reader: BackendReader, key: KeyString): boolean {
    const at = this.#find(key);
    const count = (this.#groups[at.group] as Group).counts[at.block] as number;
    if (count < 2 * this.#blockKeys) return false;
    this.#split(reader, at);
    return true;
  }

  /** Caches the current pairs of the block at `start`, replacing older ones, if the cache has space. */
  cachePairs(start: KeyString, pairs: BlockPairs, nowMs: number): void {
    const { group: index, block } = this.#find(start);
    const group = this.#groups[index] as Group;
    assert(
      group.fences[block] === start && group.counts[block] === pairs.keys,
      "the pairs to cache do not match their block",
    );
    this.#dropPairs(group, block);
    if (this.#cache?.offer(pairs, nowMs)) group.pairs[block] = pairs;
  }

  #dropPairs(group: Group, block: number): void {
    const pairs = group.pairs[block];
    if (!pairs) return;
    group.pairs[block] = undefined;
    this.#cache?.drop(pairs);
  }

  /** Records that a key of a block was changed at a revision. Without `key`, drops the block's cached pairs. */
  #recordChange(group: Group, block: number, revision: number, key?: KeyString): void {
    if (this.#trackedFrom === undefined) return;
    group.changedAt[block] = revision;
    const pairs = group.pairs[block];
    if (!pairs) return;
    const isRecorded = key !== undefined && pairs.recordChange(key, revision);
    if (!isRecorded || pairs.isDropped) this.#dropPairs(group, block);
  }

  /** Records a change to the row of an existing key. */
  changed(rowKey: Uint8Array, revision: number): void {
    if (this.#trackedFrom === undefined) return;
    const key = keyString(rowKey);
    const { group, block } = this.#find(key);
    this.#recordChange(this.#groups[group] as Group, block, revision, key);
  }

  /** Records the put or deletion of a long key. A block that has such keys is never cached. */
  changedLongKey(key: Uint8Array, revision: number): void {
    if (this.#trackedFrom === undefined) return;
    const { group, block } = this.#find(keyString(key));
    this.#recordChange(this.#groups[group] as Group, block, revision);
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
    let group = this.#groups.at(-1) as Group;
    if (from === FIRST) {
      group.counts[0] = count;
      group.sum = count;
    } else {
      if (group.counts.length >= this.#groupBlocks) {
        group = newGroup([], []);
        this.#groups.push(group);
      }
      group.fences.push(from);
      group.counts.push(count);
      group.pairs.push(undefined);
      group.changedAt.push(0);
      group.sum += count;
    }
    this.#scannedTo = end && keyString(end);
  }

  #find(key: KeyString): Position {
    const groups = this.#groups;
    const group = lastAtMost(groups.length, (index) => (groups[index] as Group).fences[0] as KeyString, key);
    const { fences } = groups[group] as Group;
    return { group, block: lastAtMost(fences.length, (index) => fences[index] as KeyString, key) };
  }

  /** Records a row added to `live` at a revision; `reader` must include it. */
  added(reader: BackendReader, rowKey: Uint8Array, revision: number): void {
    const key = keyString(rowKey);
    if (this.#scannedTo !== undefined && key >= this.#scannedTo) return;
    const at = this.#find(key);
    const group = this.#groups[at.group] as Group;
    const count = (group.counts[at.block] as number) + 1;
    group.counts[at.block] = count;
    group.sum++;
    this.#recordChange(group, at.block, revision, key);
    if (count >= SPLIT_AT_BLOCKS * this.#blockKeys && count % this.#blockKeys === 0) this.#split(reader, at);
  }

  /** Records a row removed from `live` at a revision. */
  removed(rowKey: Uint8Array, revision: number): void {
    const key = keyString(rowKey);
    if (this.#scannedTo !== undefined && key >= this.#scannedTo) return;
    const { group: index, block } = this.#find(key);
    const group = this.#groups[index] as Group;
    const count = (group.counts[block] as number) - 1;
    assert(count >= 0, "the key count of a block is negative");
    group.counts[block] = count;
    group.sum--;
    this.#recordChange(group, block, revision, key);
    // Merge a small block with the previous one if both fit.
    if (count >= this.#blockKeys / 4) return;
    if (block > 0) {
      const before = group.counts[block - 1] as number;
      if (before + count > this.#blockKeys) return;
      group.counts[block - 1] = before + count;
      this.#recordChange(group, block - 1, revision);
    } else if (count > 0 || index === 0) {
      return;
    } else {
      // The block is empty; its key range moves to the last block of the previous group.
      const previous = this.#groups[index - 1] as Group;
      this.#recordChange(previous, previous.counts.length - 1, revision);
    }
    this.#dropPairs(group, block);
    group.fences.splice(block, 1);
    group.counts.splice(block, 1);
    group.pairs.splice(block, 1);
    group.changedAt.splice(block, 1);
    if (group.fences.length === 0) this.#groups.splice(index, 1);
  }

  /** Splits a block into blocks of normal size. */
  #split(reader: BackendReader, { group: index, block }: Position): void {
    const group = this.#groups[index] as Group;
    const end = this.#fenceAfter({ group: index, block });
    const fences: KeyString[] = [];
    const counts: number[] = [];
    let left = group.counts[block] as number;
    let inBlock = 0;
    const start = keyBytes(group.fences[block] as KeyString);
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
    this.#insertFences({ group: index, block }, fences, [...counts, left]);
  }

  /** Inserts fences into a block; `counts` are the key counts of the resulting blocks. */
  #insertFences({ group: index, block }: Position, fences: readonly KeyString[], counts: readonly number[]): void {
    assert((counts.at(-1) as number) > 0, "a block of keys has more rows than were counted");
    const group = this.#groups[index] as Group;
    this.#dropPairs(group, block);
    const changedAt = group.changedAt[block] as number;
    group.fences.splice(block + 1, 0, ...fences);
    group.counts.splice(block, 1, ...counts);
    group.pairs.splice(block + 1, 0, ...fences.map(() => undefined));
    group.changedAt.splice(block + 1, 0, ...fences.map(() => changedAt));
    if (group.fences.length < 2 * this.#groupBlocks) return;
    const second = newGroup(
      group.fences.splice(this.#groupBlocks),
      group.counts.splice(this.#groupBlocks),
      group.changedAt.splice(this.#groupBlocks),
      group.pairs.splice(this.#groupBlocks),
    );
    group.sum -= second.sum;
    this.#groups.splice(index + 1, 0, second);
  }

  /** Returns the end of a block. For the last one: how far the initial scan has got, or `undefined` once it is done. */
  #fenceAfter({ group, block }: Position): KeyString | undefined {
    const fences = (this.#groups[group] as Group).fences;
    return fences[block + 1] ?? this.#groups[group + 1]?.fences[0] ?? this.#scannedTo;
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
    const from = this.#find(start);
    const to = end === undefined ? { group: this.#groups.length, block: 0 } : this.#find(end);
    if (from.group === to.group && from.block === to.block) return countLive(reader, range);
    let count = 0;
    let { group, block } = from;
    if (!this.#isWholeFrom(reader, from, start)) {
      const fence = this.#fenceAfter(from);
      count += countLive(reader, { ...range, end: fence && keyBytes(fence) });
      block++;
    }
    for (; group < to.group; group++, block = 0) {
      const { counts, sum } = this.#groups[group] as Group;
      if (block === 0) count += sum;
      else for (; block < counts.length; block++) count += counts[block] as number;
    }
    const last = this.#groups[to.group];
    if (!last || end === undefined) return count;
    for (; block < to.block; block++) count += last.counts[block] as number;
    const fence = last.fences[to.block] as KeyString;
    if (fence === end) return count;
    if (this.#isWholeTo(reader, to, end)) return count + (last.counts[to.block] as number);
    return count + countLive(reader, { ...range, start: keyBytes(fence) });
  }

  /** Returns whether a block has no row before `start`, which is inside it. One lookup, to avoid a scan. */
  #isWholeFrom(reader: BackendReader, at: Position, start: KeyString): boolean {
    const fence = (this.#groups[at.group] as Group).fences[at.block] as KeyString;
    if (fence === start) return true;
    return !reader.first("live", { start: keyBytes(fence), end: keyBytes(start), keysOnly: true });
  }

  /** Returns whether a block has no row at or after `end`, which is inside it. */
  #isWholeTo(reader: BackendReader, at: Position, end: KeyString): boolean {
    const fence = this.#fenceAfter(at);
    return !reader.first("live", { start: keyBytes(end), end: fence && keyBytes(fence), keysOnly: true });
  }
}
