/**
 * Sorts the rows of a frozen layer for LMDB: by table, then by key, keeping only the last write of each key. In this
 * order, consecutive rows touch the same pages.
 *
 * No object is allocated per row. The layer is copied into one buffer, because lmdb needs the memory address of each
 * value, which is not available for shared memory. A row is a number; arrays store the positions of its key and value.
 *
 * Rows are sorted as 64-bit integers, which needs no comparison callback. Each integer holds the five key bytes after
 * the common prefix of all keys, then the row's position, so that equal keys stay in write order. Rows that tie on
 * these five bytes are sorted recursively.
 */
import { copyInto } from "../../lib/bytes.ts";
import { DEAD, DELETED, HEADER_BYTES } from "./layer.ts";
import { SUM_BYTES } from "./sums.ts";

const PREFIX_BYTES = 5;
/** Limit for row positions: the key bytes leave 24 bits of the integer. */
const POSITIONS_MAX = 2 ** 24;
/** Up to this many rows are sorted by comparison. */
const FEW_ROWS = 12;
const FIRST_ROWS = 1024;
/** Index of the high 32-bit half of an integer in memory. */
const HIGH = new Uint8Array(new Uint16Array([1]).buffer)[0] === 1 ? 1 : 0;
const LOW = 1 - HIGH;

export const NO_VALUE = -1;

function grown(array: Int32Array<ArrayBuffer>): Int32Array<ArrayBuffer> {
  const larger = new Int32Array(array.length * 2);
  larger.set(array);
  return larger;
}

/** Size at which a layer is split. Offsets in a part have 31 bits, but one range deletion can buffer gigabytes. */
const PART_BYTES = 128 * 1024 * 1024;

/** Splits a layer into parts that must be written in order. All but very large layers are a single part. */
export function* splitIntoParts(chunks: readonly Uint8Array[], used: readonly number[]): Generator<BatchRows> {
  for (let start = 0, end = 0; start < used.length; start = end) {
    for (let bytes = 0; end < used.length && bytes < PART_BYTES; end++) bytes += used[end] as number;
    yield new BatchRows(chunks.slice(start, end), used.slice(start, end));
  }
}

/** A new buffer is this much larger than needed, as batches differ in size. Unwritten pages use no memory. */
const BUFFER_HEADROOM = 1.5;

/** Buffer of the previous batch. Reusing it avoids a page fault for every 4 kB. */
let spare: WeakRef<Buffer> | undefined;

function bufferFor(bytes: number): Buffer {
  let buffer = spare?.deref();
  if (!buffer || buffer.length < bytes) buffer = Buffer.allocUnsafeSlow(Math.ceil(BUFFER_HEADROOM * bytes));
  spare = new WeakRef(buffer);
  return buffer;
}

export class BatchRows {
  /** Has space for a checksum after the last value. Valid until the next batch is created. */
  readonly bytes: Buffer;
  /** By row: position and length of the key, and length of the value after it (NO_VALUE: the row is deleted). */
  keyAt = new Int32Array(FIRST_ROWS);
  keyBytes = new Int32Array(FIRST_ROWS);
  valueBytes = new Int32Array(FIRST_ROWS);
  #count = 0;
  readonly #tables: { rows: Int32Array<ArrayBuffer>; count: number }[] = [];

  /** `chunks` and `used` as in {@link Layer}. */
  constructor(chunks: readonly Uint8Array[], used: readonly number[]) {
    this.bytes = bufferFor(used.reduce((sum, end) => sum + end, 0) + SUM_BYTES);
    let start = 0;
    chunks.forEach((chunk, index) => {
      const length = used[index] as number;
      copyInto(this.bytes, start, chunk.subarray(0, length));
      this.#read(start, start + length);
      start += length;
    });
  }

  #read(start: number, end: number): void {
    const { bytes } = this;
    for (let at = start; at < end;) {
      const keyBytes = bytes.readUInt16LE(at + 2);
      const length = bytes.readUInt32LE(at + 4);
      const valueBytes = length === DELETED ? NO_VALUE : length;
      if (bytes[at + 1] !== DEAD) this.#add(bytes[at] as number, at + HEADER_BYTES, keyBytes, valueBytes);
      at += HEADER_BYTES + keyBytes + Math.max(0, valueBytes);
    }
  }

  #add(table: number, keyAt: number, keyBytes: number, valueBytes: number): void {
    const row = this.#count++;
    if (row === this.keyAt.length) {
      this.keyAt = grown(this.keyAt);
      this.keyBytes = grown(this.keyBytes);
      this.valueBytes = grown(this.valueBytes);
    }
    this.keyAt[row] = keyAt;
    this.keyBytes[row] = keyBytes;
    this.valueBytes[row] = valueBytes;
    let list = this.#tables[table];
    if (!list) {
      list = { rows: new Int32Array(FIRST_ROWS), count: 0 };
      this.#tables[table] = list;
    }
    if (list.count === list.rows.length) list.rows = grown(list.rows);
    list.rows[list.count++] = row;
  }

  /** Returns the rows of a table sorted by key, each key once. */
  inOrder(table: number): Int32Array {
    const list = this.#tables[table];
    if (!list) return new Int32Array(0);
    const rows = list.rows.subarray(0, list.count);
    // Most tables of most batches are already sorted without duplicates, because revisions ascend.
    if (this.#isAscending(rows)) return rows;
    this.#sort(rows, 0);
    list.count = this.#dropOverwritten(rows);
    return rows.subarray(0, list.count);
  }

  /** Compacts `rows` in place, keeping the last row of each run of equal keys. Returns the number of rows kept. */
  #dropOverwritten(rows: Int32Array): number {
    let kept = 0;
    for (let i = 0; i < rows.length; i++) {
      const row = rows[i] as number;
      if (i + 1 < rows.length && this.#compare(row, rows[i + 1] as number) === 0) continue;
      rows[kept++] = row;
    }
    return kept;
  }

  #compare(a: number, b: number): number {
    const { bytes } = this;
    const atA = this.keyAt[a] as number;
    const atB = this.keyAt[b] as number;
    const lengthA = this.keyBytes[a] as number;
    const lengthB = this.keyBytes[b] as number;
    const common = Math.min(lengthA, lengthB);
    for (let i = 0; i < common; i++) {
      const difference = (bytes[atA + i] as number) - (bytes[atB + i] as number);
      if (difference !== 0) return difference;
    }
    return lengthA - lengthB;
  }

  #isAscending(rows: Int32Array): boolean {
    for (let i = 1; i < rows.length; i++) {
      if (this.#compare(rows[i - 1] as number, rows[i] as number) >= 0) return false;
    }
    return true;
  }

  /** Sorts rows whose keys are equal in the first `depth` bytes, with shorter keys padded with zeros. */
  #sort(rows: Int32Array, depth: number): void {
    const count = rows.length;
    if (count <= FEW_ROWS) {
      this.#sortFew(rows);
      return;
    }
    const from = this.#commonBytes(rows, depth);
    if (from === undefined || count > POSITIONS_MAX) {
      rows.sort((a, b) => this.#compare(a, b) || a - b);
      return;
    }
    const words = new BigUint64Array(count);
    const halves = new Uint32Array(words.buffer);
    this.#writeWords(rows, from, halves);
    words.sort();
    this.#reorder(rows, from, halves);
  }

  /** Builds each row's 64-bit sort key from the five key bytes at offset `from`. */
  #writeWords(rows: Int32Array, from: number, halves: Uint32Array): void {
    for (let i = 0; i < rows.length; i++) {
      const row = rows[i] as number;
      const length = (this.keyBytes[row] as number) - from;
      const at = (this.keyAt[row] as number) + from;
      let prefix = 0;
      for (let n = 0; n < 4; n++) prefix = (prefix << 8) | (n < length ? (this.bytes[at + n] as number) : 0);
      halves[2 * i + HIGH] = prefix;
      halves[2 * i + LOW] = (length > 4 ? (this.bytes[at + 4] as number) << 24 : 0) | i;
    }
  }

  /** Puts the rows in the order of their sorted integers, and sorts each run of rows with the same five bytes. */
  #reorder(rows: Int32Array, from: number, halves: Uint32Array): void {
    const count = rows.length;
    const before = rows.slice();
    let runStart = 0;
    for (let i = 0; i < count; i++) {
      rows[i] = before[(halves[2 * i + LOW] as number) & (POSITIONS_MAX - 1)] as number;
      const isEnd =
        i + 1 === count ||
        halves[2 * i + HIGH] !== halves[2 * i + 2 + HIGH] ||
        (halves[2 * i + LOW] as number) >>> 24 !== (halves[2 * i + 2 + LOW] as number) >>> 24;
      if (!isEnd) continue;
      if (i > runStart) this.#sort(rows.subarray(runStart, i + 1), from + PREFIX_BYTES);
      runStart = i + 1;
    }
  }

  /** Performs an insertion sort, which keeps the order of equal keys. */
  #sortFew(rows: Int32Array): void {
    for (let i = 1; i < rows.length; i++) {
      const row = rows[i] as number;
      let at = i;
      while (at > 0 && this.#compare(rows[at - 1] as number, row) > 0) {
        rows[at] = rows[at - 1] as number;
        at--;
      }
      rows[at] = row;
    }
  }

  /** Returns the length of the common prefix of all keys; undefined if none of them is longer than `depth`. */
  #commonBytes(rows: Int32Array, depth: number): number | undefined {
    const { bytes, keyAt, keyBytes } = this;
    const first = rows[0] as number;
    const firstAt = keyAt[first] as number;
    let common = keyBytes[first] as number;
    let longest = common;
    for (let i = 1; i < rows.length; i++) {
      const row = rows[i] as number;
      const at = keyAt[row] as number;
      const length = keyBytes[row] as number;
      longest = Math.max(longest, length);
      const bound = Math.min(common, length);
      let same = Math.min(depth, bound);
      while (same < bound && bytes[firstAt + same] === bytes[at + same]) same++;
      common = same;
    }
    if (longest <= depth) return undefined;
    return Math.max(depth, common);
  }
}
