/**
 * Cache of encoded pairs for whole blocks of adjacent keys (see counts.ts), shared between listings: clients list the
 * same keys again and again, and most have not changed in between. A response then references these bytes without
 * reading the database; if some keys of a block have changed, only those are read.
 *
 * Limited in bytes. If the cache is full of entries in use, it keeps them and refuses new ones. So a repeated listing
 * that is larger than the cache still finds some of its pairs. Unused entries are evicted after a while.
 */
import { compareBytes, copyBytes, type KeyString, keyBytes } from "../../lib/bytes.ts";
import { lowerBound } from "../../lib/sort.ts";
import { keyOfKeyValue } from "../../storage/index.ts";
import { PAIR_CACHE_BLOCK_BYTES_MAX, PAIR_CACHE_RESIDENT_MS } from "../limits.ts";
import { PAIR_FRAME_BYTES_MAX, writePairFrame } from "./body.ts";

/** A cached block is read again in full if more than 1/N of its keys have changed. */
const CHANGED_PART_MAX = 2;

const WRITER_BYTES_FIRST = 64 * 1024;
const WRITER_BYTES_KEPT_MAX = 2 * PAIR_CACHE_BLOCK_BYTES_MAX;

/**
 * Living pairs of a block, encoded as the `kvs` of a RangeResponse. The bytes are immutable. They are the block's pairs
 * at all revisions from `since` up to, but not including, `changedAt`. Keys changed from then on are recorded, so that
 * the next version can be derived from this one (see {@link patchPairs}).
 */
export class BlockPairs {
  readonly bytes: Uint8Array;
  /** Start of each pair, ascending, followed by the end of the last one. */
  readonly #offsets: Uint32Array;
  readonly since: number;
  /** Revision of the first change that is not in the bytes. */
  changedAt = Number.POSITIVE_INFINITY;
  readonly #changed = new Set<KeyString>();
  usedMs = 0;
  /** Evicted from the cache; holders of a reference must drop it. */
  isDropped = false;

  constructor(bytes: Uint8Array, offsets: Uint32Array, since: number) {
    this.bytes = bytes;
    this.#offsets = offsets;
    this.since = since;
  }

  get keys(): number {
    return this.#offsets.length - 1;
  }

  /** Number of keys changed since the pairs were read. */
  get changes(): number {
    return this.#changed.size;
  }

  /** Returns the changed keys in ascending order. There are no long ones. */
  changedKeys(): Buffer[] {
    return [...this.#changed].sort().map(keyBytes);
  }

  /** Records a change of a short key. Returns false if too many keys have changed for these pairs to be useful. */
  recordChange(key: KeyString, revision: number): boolean {
    if (this.changedAt > revision) this.changedAt = revision;
    this.#changed.add(key);
    return this.#changed.size * CHANGED_PART_MAX <= this.keys;
  }

  /** Returns the start of a pair, or the end of the bytes for index {@link keys}. */
  offset(index: number): number {
    return this.#offsets[index] as number;
  }

  key(index: number): Uint8Array {
    const { bytes } = this;
    // Skip the tag and the length.
    let from = this.offset(index) + 1;
    while ((bytes[from++] as number) >= 0x80);
    return keyOfKeyValue(bytes.subarray(from, this.offset(index + 1)));
  }

  /** Returns the index of the first pair whose key is not below this one; {@link keys} if there is none. */
  indexOf(key: Uint8Array, from = 0): number {
    const { keys } = this;
    // Most blocks of a listing lie completely inside its range.
    if (from >= keys || compareBytes(this.key(keys - 1), key) < 0) return keys;
    if (compareBytes(this.key(from), key) >= 0) return from;
    return lowerBound(from, keys, (index) => compareBytes(this.key(index), key) < 0);
  }
}

/**
 * Encodes consecutive pairs into a reused buffer and copies the finished block. So a block uses exactly as much memory
 * as it has bytes.
 */
export class PairWriter {
  #bytes: Buffer = Buffer.allocUnsafeSlow(WRITER_BYTES_FIRST);
  #offsets = new Uint32Array(1024);
  #at = 0;
  #pairs = 0;

  get byteLength(): number {
    return this.#at;
  }

  add(stored: Uint8Array): void {
    this.#reserve(PAIR_FRAME_BYTES_MAX + stored.length);
    this.#addOffset(this.#at);
    const bytes = this.#bytes;
    const at = writePairFrame(bytes, this.#at, stored.length);
    bytes.set(stored, at);
    this.#at = at + stored.length;
  }

  /** Adds the pairs from `from` to `to` (exclusive) of a block. */
  addPairs(pairs: BlockPairs, from: number, to: number): void {
    const start = pairs.offset(from);
    const end = pairs.offset(to);
    this.#reserve(end - start);
    const shift = this.#at - start;
    for (let i = from; i < to; i++) this.#addOffset(pairs.offset(i) + shift);
    this.#bytes.set(pairs.bytes.subarray(start, end), this.#at);
    this.#at += end - start;
  }

  /** Returns the pairs added since the last call, as the block's state from revision `since` on. */
  finish(since: number): BlockPairs {
    this.#addOffset(this.#at);
    const pairs = new BlockPairs(
      copyBytes(this.#bytes.subarray(0, this.#at)),
      new Uint32Array(this.#offsets.subarray(0, this.#pairs)),
      since,
    );
    this.reset();
    return pairs;
  }

  /** Discards the pairs added so far. */
  reset(): void {
    this.#at = 0;
    this.#pairs = 0;
    // Do not keep a buffer that grew for one huge pair.
    if (this.#bytes.length > WRITER_BYTES_KEPT_MAX) this.#bytes = Buffer.allocUnsafeSlow(WRITER_BYTES_FIRST);
  }

  #addOffset(at: number): void {
    if (this.#pairs === this.#offsets.length) {
      const grown = new Uint32Array(this.#pairs * 2);
      grown.set(this.#offsets);
      this.#offsets = grown;
    }
    this.#offsets[this.#pairs++] = at;
  }

  #reserve(bytes: number): void {
    if (this.#at + bytes <= this.#bytes.length) return;
    const grown = Buffer.allocUnsafeSlow(Math.max(this.#at + bytes, this.#bytes.length * 2));
    grown.set(this.#bytes.subarray(0, this.#at));
    this.#bytes = grown;
  }
}

/** Copies a block's pairs, reading each changed key again with `stored`, which returns undefined for a deleted key. */
export function patchPairs(
  pairs: BlockPairs,
  writer: PairWriter,
  since: number,
  stored: (key: Uint8Array) => Uint8Array | undefined,
): BlockPairs {
  writer.reset();
  let from = 0;
  for (const key of pairs.changedKeys()) {
    const index = pairs.indexOf(key, from);
    writer.addPairs(pairs, from, index);
    const now = stored(key);
    if (now) writer.add(now);
    from = index < pairs.keys && compareBytes(pairs.key(index), key) === 0 ? index + 1 : index;
  }
  writer.addPairs(pairs, from, pairs.keys);
  return writer.finish(since);
}

export class PairCache {
  readonly #bytesMax: number;
  readonly #all = new Set<BlockPairs>();
  #bytes = 0;
  #sweptMs = Number.NEGATIVE_INFINITY;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  get bytes(): number {
    return this.#bytes;
  }

  get isEmpty(): boolean {
    return this.#all.size === 0;
  }

  /** Adds the pairs if there is space, or if it can be freed; returns whether they were added. */
  offer(pairs: BlockPairs, nowMs: number): boolean {
    const { length } = pairs.bytes;
    if (this.#bytes + length > this.#bytesMax) {
      if (nowMs - this.#sweptMs < PAIR_CACHE_RESIDENT_MS / 4) return false;
      this.sweep(nowMs, PAIR_CACHE_RESIDENT_MS);
      if (this.#bytes + length > this.#bytesMax) return false;
    }
    pairs.usedMs = nowMs;
    this.#all.add(pairs);
    this.#bytes += length;
    return true;
  }

  drop(pairs: BlockPairs): void {
    pairs.isDropped = true;
    if (this.#all.delete(pairs)) this.#bytes -= pairs.bytes.length;
  }

  /** Evicts entries that have not been used for `unusedMs`. */
  sweep(nowMs: number, unusedMs: number): void {
    this.#sweptMs = nowMs;
    for (const pairs of this.#all) if (nowMs - pairs.usedMs >= unusedMs) this.drop(pairs);
  }

  clear(): void {
    for (const pairs of this.#all) this.drop(pairs);
  }
}
