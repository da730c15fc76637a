// The distinct keys of a database, each with a few numbers. Typed arrays take a fraction of the memory of a Map of
// strings, and a Map is limited to 2^24 entries.
import { type SortedBytes, sortKeys } from "./sort.ts";

const FIRST_KEYS = 1 << 10;
const FIRST_CHUNK_BYTES = 1 << 16;
const CHUNK_BYTES_MAX = 1 << 22;

// The fields of a key's entry.
const HASH = 0;
const CHUNK = 1;
const END = 2;
const ENTRY_FIELDS = 3;

/** Returns 32 well-mixed bits for the key that lies between two offsets. */
export function hashOfKey(view: DataView, start: number, end: number): number {
  let hash = end - start;
  if (end - start < 4) {
    for (let at = start; at < end; at++) hash = (hash << 8) | view.getUint8(at);
  } else {
    for (let at = start; at < end - 4; at += 4) hash = mixBits(hash ^ view.getInt32(at, true));
    hash ^= view.getInt32(end - 4, true);
  }
  return mixBits(mixBits(hash));
}

let copy = new Uint8Array(0);
let copyView = new DataView(copy.buffer);

/** Copying a key costs less than creating a view of it. */
function hashOfWholeKey(key: Uint8Array): number {
  if (key.length > copy.length) {
    copy = new Uint8Array(2 * key.length);
    copyView = new DataView(copy.buffer);
  }
  copy.set(key);
  return hashOfKey(copyView, 0, key.length);
}

/** Scrambles 32 bits. Different inputs give different results. */
export function mixBits(bits: number): number {
  const product = Math.imul(bits, 0x9e3779b1);
  return product ^ (product >>> 15);
}

export class KeyTable {
  /** Numbers per key. */
  readonly #width: number;
  #size = 0;
  /** All keys, one after the other. A single buffer would be limited to 4 GB, and be copied whenever it grows. */
  readonly #chunks: Buffer[] = [Buffer.allocUnsafeSlow(FIRST_CHUNK_BYTES)];
  /** Bytes in use in the last chunk. */
  #used = 0;
  /** For each key: its hash, its chunk, and where it ends in that chunk. */
  #entries = new Int32Array(ENTRY_FIELDS * FIRST_KEYS);
  /** Hash table with linear probing, at most half full. A slot holds a key's position plus 1, or 0 if free. */
  #slots = new Int32Array(2 * FIRST_KEYS);
  /** The numbers of the key at position `i` start at `i * width`. */
  numbers: Float64Array;

  constructor(width: number) {
    this.#width = width;
    this.numbers = new Float64Array(width * FIRST_KEYS);
  }

  get size(): number {
    return this.#size;
  }

  /** Returns the key's offset in `numbers`. A new key is added with all its numbers set to 0. */
  at(key: Uint8Array): number {
    const hash = hashOfWholeKey(key);
    const found = this.find(key, 0, key.length, hash);
    return found >= 0 ? found : this.add(key, 0, key.length, hash);
  }

  has(key: Uint8Array): boolean {
    return this.find(key, 0, key.length, hashOfWholeKey(key)) >= 0;
  }

  /** Returns the key's offset in `numbers`, or -1. `hash` is its {@link hashOfKey}. */
  find(bytes: Uint8Array, start: number, end: number, hash: number): number {
    const slots = this.#slots;
    const mask = slots.length - 1;
    for (let slot = hash & mask; slots[slot] !== 0; slot = (slot + 1) & mask) {
      const i = (slots[slot] as number) - 1;
      if (this.#field(i, HASH) === hash && this.#compare(i, bytes, start, end) === 0) return i * this.#width;
    }
    return -1;
  }

  /** Adds a key that {@link find} has not found, and returns its offset in `numbers`. */
  add(bytes: Uint8Array, start: number, end: number, hash: number): number {
    if (2 * this.#size === this.#slots.length) this.#grow();
    let chunk = this.#chunks[this.#chunks.length - 1] as Buffer;
    let used = this.#used;
    if (used + end - start > chunk.length) {
      chunk = Buffer.allocUnsafeSlow(Math.max(end - start, Math.min(2 * chunk.length, CHUNK_BYTES_MAX)));
      this.#chunks.push(chunk);
      used = 0;
    }
    for (let at = start; at < end; at++) chunk[used++] = bytes[at] as number;
    this.#used = used;
    const i = this.#size++;
    this.#entries[i * ENTRY_FIELDS + HASH] = hash;
    this.#entries[i * ENTRY_FIELDS + CHUNK] = this.#chunks.length - 1;
    this.#entries[i * ENTRY_FIELDS + END] = used;
    this.#takeSlot(i);
    return i * this.#width;
  }

  /** Visits the keys in byte order. */
  forEach(visit: (key: Uint8Array, at: number) => void): void {
    for (const at of this.sorted()) visit(this.keyAt(at), at);
  }

  /** Returns the keys' offsets in `numbers`, in the byte order of the keys. */
  sorted(): Uint32Array {
    const keys: SortedBytes = {
      bytesOf: (i) => this.#chunk(i),
      startOf: (i) => this.#start(i),
      endOf: (i) => this.#field(i, END),
    };
    const order = sortKeys(keys, this.#size);
    for (let i = 0; i < order.length; i++) order[i] = (order[i] as number) * this.#width;
    return order;
  }

  /** Returns a view of the key that has this offset in `numbers`. */
  keyAt(at: number): Uint8Array {
    const i = at / this.#width;
    return this.#chunk(i).subarray(this.#start(i), this.#field(i, END));
  }

  /** Returns whether this is the key that has this offset in `numbers`. */
  isKeyAt(at: number, key: Uint8Array): boolean {
    return this.#compare(at / this.#width, key, 0, key.length) === 0;
  }

  /** Returns the hash of the key that has this offset in `numbers`. */
  hashAt(at: number): number {
    return this.#field(at / this.#width, HASH);
  }

  #field(i: number, field: number): number {
    return this.#entries[i * ENTRY_FIELDS + field] as number;
  }

  #chunk(i: number): Buffer {
    return this.#chunks[this.#field(i, CHUNK)] as Buffer;
  }

  #start(i: number): number {
    return i > 0 && this.#field(i - 1, CHUNK) === this.#field(i, CHUNK) ? this.#field(i - 1, END) : 0;
  }

  #compare(i: number, bytes: Uint8Array, start: number, end: number): number {
    const chunk = this.#chunk(i);
    const own = this.#start(i);
    const length = this.#field(i, END) - own;
    for (let n = 0, shared = Math.min(length, end - start); n < shared; n++) {
      const difference = (chunk[own + n] as number) - (bytes[start + n] as number);
      if (difference !== 0) return difference;
    }
    return length - (end - start);
  }

  #takeSlot(i: number): void {
    const slots = this.#slots;
    const mask = slots.length - 1;
    let slot = this.#field(i, HASH) & mask;
    while (slots[slot] !== 0) slot = (slot + 1) & mask;
    slots[slot] = i + 1;
  }

  #grow(): void {
    const entries = new Int32Array(2 * this.#entries.length);
    entries.set(this.#entries);
    this.#entries = entries;
    const numbers = new Float64Array(2 * this.numbers.length);
    numbers.set(this.numbers);
    this.numbers = numbers;
    this.#slots = new Int32Array(2 * this.#slots.length);
    for (let i = 0; i < this.#size; i++) this.#takeSlot(i);
  }
}
