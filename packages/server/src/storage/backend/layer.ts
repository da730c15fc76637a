/**
 * Layer of the write buffer: the rows of a batch. The last write of a key wins; deletions are tombstones.
 *
 * Rows are stored as records in chunks of shared memory, in write order. So a layer is passed to the worker without a
 * copy, and the main thread can still read it:
 *
 *     table u8 | state u8 | key length u16 LE | value length u32 LE (all ones: a deletion) | key | value
 *
 * A write only appends a record and its position, so rarely read tables such as `past` avoid indexing costs. A
 * lookup first adds the records written since the last lookup to a hash table over the key bytes, without creating
 * strings. A scan converts new keys to strings and sorts them.
 *
 * If a lookup or scan finds that a record was replaced by a later one, it marks the record as dead (state 1), but only
 * while the layer is open: the chunks of a frozen layer never change. Other replaced records remain; they have no
 * effect, because the worker keeps only the last record of each key.
 */
import { assert } from "../../lib/assert.ts";
import type { KeyString } from "../../lib/bytes.ts";
import { systemRandom } from "../../lib/random.ts";
import { KEY_BYTES_MAX } from "./types.ts";

/** Location for writing a reserved row. */
export interface ReservedSpace {
  bytes: Uint8Array;
  keyAt: number;
  valueAt: number;
}

/** Bytes in a normal chunk. A record over half this size gets its own chunk, unless it fits into the current one. */
export const CHUNK_BYTES = 256 * 1024;
export const HEADER_BYTES = 8;
export const DELETED = 0xffffffff;
export const DEAD = 1;

/** A position is chunk index * CHUNK_SPAN + offset. An oversized chunk holds one record, at offset 0. */
const CHUNK_SPAN = CHUNK_BYTES;

// Positions exceed 32 bits after a very large deletion. The mask still works, because the span is a power of two.
const chunkOf = (position: number): number => Math.floor(position / CHUNK_SPAN);
const offsetOf = (position: number): number => position & (CHUNK_SPAN - 1);

/** Number of free chunks that are kept while there are few writes. */
const IDLE_CHUNKS_MAX = 32;
/** Number of free chunks that are kept under load: enough for the largest layer that backpressure allows. */
const FREE_CHUNKS_MAX = 256;

/** Pool of reusable chunks, so that a steady load allocates none. */
export class ChunkPool {
  readonly #free: Buffer[] = [];

  take(bytes: number): Buffer {
    if (bytes <= CHUNK_BYTES) {
      const chunk = this.#free.pop();
      if (chunk) return chunk;
    }
    return Buffer.from(new SharedArrayBuffer(Math.max(bytes, CHUNK_BYTES)));
  }

  recycle(chunks: readonly Buffer[]): void {
    for (const chunk of chunks) {
      if (chunk.length === CHUNK_BYTES && this.#free.length < FREE_CHUNKS_MAX) this.#free.push(chunk);
    }
  }

  shrink(): void {
    this.#free.splice(IDLE_CHUNKS_MAX);
  }
}

/** `undefined`: the layer does not contain the key; `null`: it deletes the key. */
export type LayerValue = Buffer | null | undefined;

const FIRST_RECORDS = 64;
/** Initial number of hash slots per table; a power of two. At most half of the slots are ever in use. */
const FIRST_SLOTS = 128;
const NO_ENTRY = -1;

function grown(array: Float64Array<ArrayBuffer>): Float64Array<ArrayBuffer> {
  const larger = new Float64Array(array.length * 2);
  larger.set(array);
  return larger;
}

/** Random per process, so that clients cannot predict hash collisions. */
const HASH_SEED = systemRandom.below(2 ** 31);

/** Computes FNV-1a and folds the upper bits into the lower ones, which select the slot. */
export function hashBytes(bytes: Uint8Array, start: number, end: number): number {
  let hash = 0x811c9dc5 ^ HASH_SEED;
  for (let i = start; i < end; i++) hash = Math.imul(hash ^ (bytes[i] as number), 0x01000193);
  return hash ^ (hash >>> 15);
}

/** Sorted keys of a table. Each has an entry, which refers to its newest record. */
export interface SortedKeys {
  readonly length: number;
  key(index: number): KeyString;
  entry(index: number): number;
}

class LayerTable implements SortedKeys {
  readonly #chunks: readonly Buffer[];
  /** Positions of the records, in write order. */
  #records = new Float64Array(FIRST_RECORDS);
  #count = 0;
  /** Number of records that have been added to the index. */
  #indexed = 0;
  /** Hash table with linear probing: entry + 1, or 0 for a free slot. */
  #slots = new Int32Array(FIRST_SLOTS);
  /** By entry: position of the key's newest record, and the key's hash. */
  #newest = new Float64Array(FIRST_RECORDS);
  #hashes = new Float64Array(FIRST_RECORDS);
  #entries = 0;
  /** By entry: key as a string, for the entries sorted so far. */
  readonly #keyStrings: KeyString[] = [];
  /** Entries that have a string in #keyStrings, in key order. */
  #sorted: number[] = [];

  constructor(chunks: readonly Buffer[]) {
    this.#chunks = chunks;
  }

  add(position: number): void {
    if (this.#count === this.#records.length) this.#records = grown(this.#records);
    this.#records[this.#count++] = position;
  }

  /** Returns the entry of a key, or NO_ENTRY. `mayMark`: marks replaced records as dead. */
  find(key: Uint8Array, mayMark: boolean): number {
    this.#index(mayMark);
    if (this.#entries === 0) return NO_ENTRY;
    const slot = this.#slotOf(key, 0, key.length, hashBytes(key, 0, key.length));
    return (this.#slots[slot] as number) - 1;
  }

  hashes(mayMark: boolean): Float64Array {
    this.#index(mayMark);
    return this.#hashes.subarray(0, this.#entries);
  }

  /** Returns the position of an entry's newest record. */
  positionOf(entry: number): number {
    return this.#newest[entry] as number;
  }

  /** Returns the slot with the entry for these bytes, or the free slot for it. */
  #slotOf(bytes: Uint8Array, start: number, end: number, hash: number): number {
    const slots = this.#slots;
    const mask = slots.length - 1;
    const length = end - start;
    for (let slot = hash & mask; ; slot = (slot + 1) & mask) {
      const entry = (slots[slot] as number) - 1;
      if (entry < 0) return slot;
      if (this.#hashes[entry] !== hash) continue;
      const position = this.#newest[entry] as number;
      const chunk = this.#chunks[chunkOf(position)] as Buffer;
      const at = offsetOf(position);
      if (((chunk[at + 2] as number) | ((chunk[at + 3] as number) << 8)) !== length) continue;
      let i = 0;
      while (i < length && chunk[at + HEADER_BYTES + i] === bytes[start + i]) i++;
      if (i === length) return slot;
    }
  }

  #index(mayMark: boolean): void {
    for (; this.#indexed < this.#count; this.#indexed++) {
      const position = this.#records[this.#indexed] as number;
      const chunk = this.#chunks[chunkOf(position)] as Buffer;
      const start = offsetOf(position) + HEADER_BYTES;
      const end = start + ((chunk[start - 6] as number) | ((chunk[start - 5] as number) << 8));
      const hash = hashBytes(chunk, start, end);
      const slot = this.#slotOf(chunk, start, end, hash);
      const known = (this.#slots[slot] as number) - 1;
      if (known >= 0) {
        const replaced = this.#newest[known] as number;
        this.#newest[known] = position;
        if (mayMark) {
          const old = this.#chunks[chunkOf(replaced)] as Buffer;
          old[offsetOf(replaced) + 1] = DEAD;
        }
        continue;
      }
      const entry = this.#entries++;
      if (entry === this.#newest.length) {
        this.#newest = grown(this.#newest);
        this.#hashes = grown(this.#hashes);
      }
      this.#newest[entry] = position;
      this.#hashes[entry] = hash;
      this.#slots[slot] = entry + 1;
      if (this.#entries * 2 > this.#slots.length) this.#rehash();
    }
  }

  #rehash(): void {
    const slots = new Int32Array(this.#slots.length * 2);
    const mask = slots.length - 1;
    for (let entry = 0; entry < this.#entries; entry++) {
      let slot = (this.#hashes[entry] as number) & mask;
      while (slots[slot] !== 0) slot = (slot + 1) & mask;
      slots[slot] = entry + 1;
    }
    this.#slots = slots;
  }

  /** Sorts new keys; afterwards the table can be read as {@link SortedKeys}. */
  sort(mayMark: boolean): this {
    this.#index(mayMark);
    const fresh: number[] = [];
    for (let entry = this.#keyStrings.length; entry < this.#entries; entry++) {
      const position = this.#newest[entry] as number;
      const chunk = this.#chunks[chunkOf(position)] as Buffer;
      const start = offsetOf(position) + HEADER_BYTES;
      const end = start + ((chunk[start - 6] as number) | ((chunk[start - 5] as number) << 8));
      this.#keyStrings.push(chunk.toString("latin1", start, end) as KeyString);
      fresh.push(entry);
    }
    if (fresh.length === 0) return this;
    const keyStrings = this.#keyStrings;
    // Different entries never have equal keys.
    const order = (a: number, b: number): number =>
      (keyStrings[a] as KeyString) < (keyStrings[b] as KeyString) ? -1 : 1;
    const sorted = this.#sorted;
    const last = sorted.at(-1);
    if (isAscending(fresh, order) && (last === undefined || order(last, fresh[0] as number) < 0)) {
      for (const entry of fresh) sorted.push(entry);
    } else if (fresh.length < 16) {
      for (const entry of fresh) sorted.splice(lowerBound(this, keyStrings[entry] as KeyString), 0, entry);
    } else {
      this.#merge(fresh.sort(order));
    }
    return this;
  }

  /** Merges sorted new entries into #sorted, last to first. Skips most old keys, because comparisons are slow. */
  #merge(fresh: readonly number[]): void {
    const sorted = this.#sorted;
    const stride = Math.ceil(sorted.length / fresh.length);
    let unmoved = sorted.length;
    for (const entry of fresh) sorted.push(entry);
    for (let i = fresh.length - 1; i >= 0; i--) {
      const entry = fresh[i] as number;
      const key = this.#keyStrings[entry] as KeyString;
      let end = unmoved;
      while (end > stride && this.key(end - stride) > key) end -= stride;
      const at = lowerBound(this, key, Math.max(0, end - stride), end);
      for (; unmoved > at; unmoved--) sorted[unmoved + i] = sorted[unmoved - 1] as number;
      sorted[at + i] = entry;
    }
  }

  get length(): number {
    return this.#sorted.length;
  }

  key(index: number): KeyString {
    return this.#keyStrings[this.#sorted[index] as number] as KeyString;
  }

  entry(index: number): number {
    return this.#sorted[index] as number;
  }
}

type Order = (a: number, b: number) => number;

function isAscending(entries: readonly number[], order: Order): boolean {
  for (let i = 1; i < entries.length; i++) if (order(entries[i - 1] as number, entries[i] as number) > 0) return false;
  return true;
}

/** Returns the index of the first key that is not below `key`. */
export function lowerBound(keys: SortedKeys, key: KeyString, start = 0, end = keys.length): number {
  let low = start;
  let high = end;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (keys.key(middle) < key) low = middle + 1;
    else high = middle;
  }
  return low;
}

const NO_KEYS: SortedKeys = {
  length: 0,
  key: () => "" as KeyString,
  entry: () => NO_ENTRY,
};

export class Layer {
  readonly #pool: ChunkPool;
  readonly #tables: (LayerTable | undefined)[] = [];
  readonly chunks: Buffer[] = [];
  /** Bytes used in each chunk. */
  readonly used: number[] = [];
  #current: Buffer | undefined;
  #free = 0;
  #operations = 0;
  #bytes = 0;
  #isFrozen = false;

  constructor(pool: ChunkPool) {
    this.#pool = pool;
  }

  /** Number of puts and deletions, including replaced ones; compared with the batch limit. */
  get operations(): number {
    return this.#operations;
  }

  /** Bytes of keys and values, including replaced ones. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Makes the layer read-only; its chunks do not change any more. */
  freeze(): void {
    this.#isFrozen = true;
  }

  /** Reserves a record (a deletion if `valueLength` is undefined), and sets `space` to where key and value go. */
  reserve(table: number, keyLength: number, valueLength: number | undefined, space: ReservedSpace): void {
    assert(keyLength > 0 && keyLength <= KEY_BYTES_MAX, () => `invalid backend key length: ${keyLength} bytes`);
    assert(!this.#isFrozen, "cannot write to a frozen layer");
    const valueBytes = valueLength ?? 0;
    const bytes = HEADER_BYTES + keyLength + valueBytes;
    if (bytes > this.#free) this.#nextChunk(bytes);
    const chunk = this.#current as Buffer;
    const index = this.chunks.length - 1;
    const at = this.used[index] as number;
    const stored = valueLength ?? DELETED;
    chunk[at] = table;
    chunk[at + 1] = 0;
    chunk[at + 2] = keyLength & 0xff;
    chunk[at + 3] = keyLength >>> 8;
    chunk[at + 4] = stored & 0xff;
    chunk[at + 5] = (stored >>> 8) & 0xff;
    chunk[at + 6] = (stored >>> 16) & 0xff;
    chunk[at + 7] = stored >>> 24;
    this.used[index] = at + bytes;
    this.#free -= bytes;
    this.#operations++;
    this.#bytes += keyLength + valueBytes;
    let rows = this.#tables[table];
    if (!rows) {
      rows = new LayerTable(this.chunks);
      this.#tables[table] = rows;
    }
    rows.add(index * CHUNK_SPAN + at);
    space.bytes = chunk;
    space.keyAt = at + HEADER_BYTES;
    space.valueAt = at + HEADER_BYTES + keyLength;
  }

  /** Returns a view into the layer. It is valid until the batch is durable, so do not keep it across an await. */
  find(table: number, key: Uint8Array): LayerValue {
    const rows = this.#tables[table];
    if (!rows) return undefined;
    const entry = rows.find(key, !this.#isFrozen);
    return entry === NO_ENTRY ? undefined : this.#at(rows.positionOf(entry));
  }

  /** Returns the newest value of an entry of {@link keys}. */
  valueOf(table: number, entry: number): Buffer | null {
    return this.#at((this.#tables[table] as LayerTable).positionOf(entry));
  }

  has(table: number): boolean {
    return this.#tables[table] !== undefined;
  }

  /** Returns all keys of a table in this layer, including deleted ones, in order. Valid until the next write to it. */
  keys(table: number): SortedKeys {
    return this.#tables[table]?.sort(!this.#isFrozen) ?? NO_KEYS;
  }

  /** Returns {@link hashBytes} of each key of a table, including deleted ones. */
  hashes(table: number): Iterable<number> {
    return this.#tables[table]?.hashes(!this.#isFrozen) ?? [];
  }

  /** Returns the memory to the pool; the layer must not be read afterwards. */
  release(): void {
    this.#pool.recycle(this.chunks);
    this.chunks.length = 0;
    this.#tables.length = 0;
  }

  #at(position: number): Buffer | null {
    const chunk = this.chunks[chunkOf(position)] as Buffer;
    const at = offsetOf(position);
    const length = chunk.readUInt32LE(at + 4);
    if (length === DELETED) return null;
    const start = at + HEADER_BYTES + chunk.readUInt16LE(at + 2);
    return chunk.subarray(start, start + length);
  }

  #nextChunk(bytes: number): void {
    // A large record gets its own chunk, which counts as full, so that positions remain unambiguous.
    const isLarge = bytes > CHUNK_BYTES / 2;
    const chunk = this.#pool.take(isLarge ? Math.max(bytes, CHUNK_BYTES + 1) : CHUNK_BYTES);
    this.chunks.push(chunk);
    this.used.push(0);
    this.#current = chunk;
    this.#free = isLarge ? bytes : CHUNK_BYTES;
  }
}
