// The distinct keys of a database, each with a few numbers. Typed arrays hold a million keys in about 100 MB, a fraction of
// what a Map of strings and objects needs.

const FNV_OFFSET = 0x811c9dc5;
const FNV_PRIME = 0x01000193;

export class KeyTable {
  /** Numbers per key. */
  readonly #width: number;
  #size = 0;
  /** All keys, one after the other. */
  #bytes = Buffer.allocUnsafeSlow(1 << 16);
  /** Where each key ends in `#bytes`. */
  #ends = new Float64Array(1 << 10);
  /** Hash table with linear probing, at most half full. A slot holds a key's position plus 1, or 0 if free. */
  #slots = new Uint32Array(1 << 11);
  /** The numbers of the key at position `i` start at `i * width`. */
  numbers: Float64Array;

  constructor(width: number) {
    this.#width = width;
    this.numbers = new Float64Array(width << 10);
  }

  get size(): number {
    return this.#size;
  }

  /** Returns the key's offset in `numbers`. A new key is added with all its numbers set to 0. */
  at(key: Uint8Array): number {
    let slot = this.#slotOf(key, 0, key.length);
    const found = this.#slots[slot] as number;
    if (found > 0) return (found - 1) * this.#width;
    if (this.#size === this.#ends.length) {
      this.#grow();
      slot = this.#slotOf(key, 0, key.length);
    }
    const start = this.#start(this.#size);
    const end = start + key.length;
    if (end > this.#bytes.length) {
      const larger = Buffer.allocUnsafeSlow(2 * Math.max(end, this.#bytes.length));
      this.#bytes.copy(larger, 0, 0, start);
      this.#bytes = larger;
    }
    this.#bytes.set(key, start);
    this.#ends[this.#size] = end;
    this.#slots[slot] = ++this.#size;
    return (this.#size - 1) * this.#width;
  }

  /** Visits the keys in byte order. */
  forEach(visit: (key: Uint8Array, at: number) => void): void {
    for (const at of this.sorted()) visit(this.keyAt(at), at);
  }

  /** Returns the keys' offsets in `numbers`, in the byte order of the keys. */
  sorted(): Uint32Array {
    const bytes = this.#bytes;
    const order = Uint32Array.from({ length: this.#size }, (_, i) => i);
    order.sort((a, b) => bytes.compare(bytes, this.#start(b), this.#ends[b], this.#start(a), this.#ends[a]));
    return order.map((i) => i * this.#width);
  }

  /** Returns a view of the key that has this offset in `numbers`. */
  keyAt(at: number): Uint8Array {
    const i = at / this.#width;
    return this.#bytes.subarray(this.#start(i), this.#ends[i]);
  }

  #start(i: number): number {
    return i === 0 ? 0 : (this.#ends[i - 1] as number);
  }

  /** Returns the slot of a key or, if it is new, a free one. */
  #slotOf(bytes: Uint8Array, start: number, end: number): number {
    let hash = FNV_OFFSET;
    for (let i = start; i < end; i++) hash = Math.imul(hash ^ (bytes[i] as number), FNV_PRIME);
    const mask = this.#slots.length - 1;
    for (let slot = (hash ^ (hash >>> 15)) & mask; ; slot = (slot + 1) & mask) {
      const i = (this.#slots[slot] as number) - 1;
      if (i < 0 || this.#isEqual(i, bytes, start, end)) return slot;
    }
  }

  #isEqual(i: number, bytes: Uint8Array, start: number, end: number): boolean {
    let at = this.#ends[i] as number;
    if (at - this.#start(i) !== end - start) return false;
    // Compare backwards, because keys often share a prefix.
    for (let j = end - 1; j >= start; j--) if (this.#bytes[--at] !== bytes[j]) return false;
    return true;
  }

  #grow(): void {
    this.#ends = doubled(this.#ends);
    this.numbers = doubled(this.numbers);
    this.#slots = new Uint32Array(2 * this.#slots.length);
    for (let i = 0; i < this.#size; i++) {
      this.#slots[this.#slotOf(this.#bytes, this.#start(i), this.#ends[i] as number)] = i + 1;
    }
  }
}

function doubled(array: Float64Array): Float64Array<ArrayBuffer> {
  const larger = new Float64Array(2 * array.length);
  larger.set(array);
  return larger;
}
