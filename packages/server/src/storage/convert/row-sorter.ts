/**
 * Sorts any number of records by key with limited memory: sorted runs that do not fit are written to a file, and merged
 * when the records are read. Records with equal keys keep their order.
 */
import fs from "node:fs";
import { assert } from "../../lib/assert.ts";
import { type FileSystem, type OpenFile, writeFully } from "../file-system.ts";
import { compareRanges, copyRange, readFully, viewOf } from "../pages/page-file.ts";

const RUN_BYTES = 32 * 1024 * 1024;
const RUN_RECORDS = 600_000;
/** Initial arena size, kept small for small databases. A full arena grows to RUN_BYTES in one step. */
const FIRST_BYTES = 256 * 1024;
const FIRST_RECORDS = 4_096;
/** Number of records sorted at a time as they arrive; the sorted blocks are merged at the end. */
const BLOCK_RECORDS = 32_768;
const READ_BYTES = 256 * 1024;
const WRITE_BYTES = 1024 * 1024;
/** Header of a record: key length u32, payload length u32. Key and payload follow. */
export const RECORD_HEADER_BYTES = 8;
const HEADER_BYTES = RECORD_HEADER_BYTES;

interface Run {
  readonly position: number;
  readonly bytes: number;
  /** Common prefix of all keys in the run. */
  readonly shared: Buffer;
}

export class RowSorter {
  readonly #path: string;
  readonly #files: FileSystem;
  /** To add a record, write it at `used`, within the space that `tryReserve` confirmed; then call `commit`. */
  arena: Buffer = Buffer.allocUnsafeSlow(FIRST_BYTES);
  used = 0;
  #offsets = new Uint32Array(0);
  #count = 0;
  /** End of each sorted block, as an index into `#offsets`. */
  readonly #blocks: number[] = [];
  readonly #runs: Run[] = [];
  #file: OpenFile | undefined;
  #position = 0;
  #readFd: number | undefined;

  /** `path` is created when memory runs out, and removed by `close`. */
  constructor(path: string, files: FileSystem) {
    this.#path = path;
    this.#files = files;
  }

  /** Adds the record between `used` and `end`. */
  commit(end: number): void {
    assert(end <= this.arena.length && this.#count < RUN_RECORDS, "the sorter is full");
    let offsets = this.#offsets;
    if (this.#count === offsets.length) {
      offsets = new Uint32Array(offsets.length === 0 ? FIRST_RECORDS : RUN_RECORDS);
      offsets.set(this.#offsets);
      this.#offsets = offsets;
    }
    offsets[this.#count++] = this.used;
    this.used = end;
    if (this.#count % BLOCK_RECORDS === 0) this.#sortBlock();
  }

  #sortBlock(): void {
    const from = this.#blocks.at(-1) ?? 0;
    if (from === this.#count) return;
    sortRecords(this.arena, this.#offsets, from, this.#count, 0);
    this.#blocks.push(this.#count);
  }

  /** Returns readers for the sorted blocks in memory. */
  #inMemory(firstSequence: number): RunReader[] {
    this.#sortBlock();
    const { arena } = this;
    return this.#blocks.map((to, i) => {
      const offsets = this.#offsets.subarray(this.#blocks[i - 1] ?? 0, to);
      return new RunReader(firstSequence + i, arena, { offsets });
    });
  }

  /** Adds contiguous records that were written elsewhere. */
  addAll(records: Buffer): void {
    const { arena } = this;
    const view = viewOf(arena);
    let at = this.used;
    const end = at + records.length;
    arena.set(records, at);
    while (at < end) {
      at += HEADER_BYTES + view.getUint32(at, true) + view.getUint32(at + 4, true);
      this.commit(at);
    }
  }

  /** Returns whether records of `bytes` fit, growing the memory if needed; if not, call `spill` first. */
  tryReserve(bytes: number): boolean {
    const end = this.used + bytes;
    if (end > RUN_BYTES || this.#count + Math.ceil(bytes / HEADER_BYTES) > RUN_RECORDS) return false;
    const { arena } = this;
    if (end <= arena.length) return true;
    this.arena = Buffer.allocUnsafeSlow(RUN_BYTES);
    arena.copy(this.arena, 0, 0, this.used);
    return true;
  }

  async spill(): Promise<void> {
    if (this.#count === 0) return;
    this.#file ??= await this.#files.open(this.#path, "create", 0o600);
    const start = this.#position;
    const readers = this.#inMemory(0);
    const shared = Buffer.from(commonPrefix(readers.map((reader) => reader.shared)));
    const rows = new SortedRows(readers);
    let out = Buffer.allocUnsafeSlow(WRITE_BYTES);
    let filled = 0;
    while (rows.next()) {
      const from = rows.keyAt - HEADER_BYTES;
      const length = rows.payloadEnd - from;
      if (filled + length > out.length) {
        await this.#write(out, filled);
        filled = 0;
        if (length > out.length) out = Buffer.allocUnsafeSlow(length);
      }
      copyRange(rows.buffer, from, rows.payloadEnd, out, filled);
      filled += length;
    }
    await this.#write(out, filled);
    this.#runs.push({ position: start, bytes: this.#position - start, shared });
    this.#count = 0;
    this.used = 0;
    this.#blocks.length = 0;
  }

  async #write(bytes: Buffer, length: number): Promise<void> {
    await writeFully(this.#file as OpenFile, bytes, length, this.#position);
    this.#position += length;
  }

  /** Returns all records in order. No more can be added. */
  async sorted(): Promise<SortedRows> {
    const readers: RunReader[] = [];
    for (const [sequence, run] of this.#runs.entries()) {
      this.#readFd ??= fs.openSync(this.#path, "r");
      readers.push(new RunReader(sequence, Buffer.allocUnsafeSlow(READ_BYTES), { fd: this.#readFd, run }));
    }
    return new SortedRows([...readers, ...this.#inMemory(readers.length)]);
  }

  async close(): Promise<void> {
    if (this.#readFd !== undefined) fs.closeSync(this.#readFd);
    this.#readFd = undefined;
    if (!this.#file) return;
    await this.#file.close();
    this.#file = undefined;
    await this.#files.removeTree(this.#path);
  }
}

const EMPTY = Buffer.alloc(0);
const TRUNCATED = "a run of sorted records is truncated";

/** Merged records. The fields locate the current one and are valid until the next step. */
export class SortedRows {
  buffer: Buffer = EMPTY;
  keyAt = 0;
  keyEnd = 0;
  payloadEnd = 0;
  /** Heap of readers: the first has the smallest key; equal keys are ordered by run, oldest first. */
  readonly #heap: RunReader[];
  #isStarted = false;

  constructor(readers: readonly RunReader[]) {
    const { length } = commonPrefix(readers.map((reader) => reader.shared));
    for (const reader of readers) reader.skip = length;
    this.#heap = readers.filter((reader) => reader.next());
    for (let i = (this.#heap.length >> 1) - 1; i >= 0; i--) siftDown(this.#heap, i);
  }

  /** Moves to the next record, initially to the first; returns false after the last. */
  next(): boolean {
    if (this.#isStarted) this.#advance();
    this.#isStarted = true;
    const first = this.#heap[0];
    if (!first) return false;
    this.buffer = first.buffer;
    this.keyAt = first.at + HEADER_BYTES;
    this.keyEnd = first.keyEnd;
    this.payloadEnd = first.end;
    return true;
  }

  /** Advances the first reader; the last one replaces it when it has no more records. */
  #advance(): void {
    const heap = this.#heap;
    if (heap[0] && !heap[0].next()) {
      const last = heap.pop() as RunReader;
      if (heap.length > 0) heap[0] = last;
    }
    if (heap.length > 1) siftDown(heap, 0);
  }

  /** Returns false: `next` has returned all records. */
  more(): Promise<boolean> {
    return Promise.resolve(false);
  }
}

type RunSource = { readonly fd: number; readonly run: Run } | { readonly offsets: Uint32Array };

function commonPrefix(keys: readonly Buffer[]): Buffer {
  const [first = EMPTY] = keys;
  let { length } = first;
  for (const other of keys) {
    let n = 0;
    while (n < length && n < other.length && other[n] === first[n]) n++;
    length = n;
  }
  return first.subarray(0, length);
}

/** Reads the records of one run from a file or from memory. */
class RunReader {
  readonly sequence: number;
  readonly #fd: number | undefined;
  readonly #offsets: Uint32Array | undefined;
  readonly #view: DataView;
  #left: number;
  #position = 0;
  buffer: Buffer;
  at = 0;
  keyEnd = 0;
  end = 0;
  /** Common prefix of all keys in the run. */
  readonly shared: Buffer;
  /** Length of the prefix common to all runs; `prefix` has the next four bytes, which decide most comparisons. */
  skip = 0;
  prefix = 0;
  #filled = 0;

  constructor(sequence: number, buffer: Buffer, source: RunSource) {
    this.sequence = sequence;
    this.buffer = buffer;
    this.#view = new DataView(buffer.buffer, buffer.byteOffset, buffer.length);
    if ("fd" in source) {
      this.#fd = source.fd;
      this.#position = source.run.position;
      this.#left = source.run.bytes;
      this.shared = source.run.shared;
    } else {
      const { offsets } = source;
      this.#offsets = offsets;
      this.#left = offsets.length;
      this.shared = commonPrefix([offsets[0], offsets.at(-1)].map((at) => this.#keyAt(at as number)));
    }
  }

  #keyAt(at: number): Buffer {
    const key = at + HEADER_BYTES;
    return this.buffer.subarray(key, key + this.#view.getUint32(at, true));
  }

  next(): boolean {
    if (this.#offsets) {
      if (this.#left === 0) return false;
      this.#left--;
      this.at = this.#offsets[this.#position++] as number;
    } else {
      this.at = this.end;
      if (this.#filled - this.at < HEADER_BYTES && !this.#fill(HEADER_BYTES)) {
        if (this.#filled > 0 || this.#left > 0) throw new Error(TRUNCATED);
        return false;
      }
      const view = this.#view;
      const bytes = HEADER_BYTES + view.getUint32(this.at, true) + view.getUint32(this.at + 4, true);
      if (this.#filled - this.at < bytes && !this.#fill(bytes)) throw new Error(TRUNCATED);
    }
    this.keyEnd = this.at + HEADER_BYTES + this.#view.getUint32(this.at, true);
    this.end = this.keyEnd + this.#view.getUint32(this.at + 4, true);
    const start = this.at + HEADER_BYTES + this.skip;
    this.prefix =
      start + 4 <= this.keyEnd ? this.#view.getUint32(start) : paddedUint32(this.buffer, start, this.keyEnd);
    return true;
  }

  #fill(wanted: number): boolean {
    const { buffer } = this;
    buffer.copy(buffer, 0, this.at, this.#filled);
    this.#filled -= this.at;
    this.at = 0;
    const length = Math.min(buffer.length - this.#filled, this.#left);
    const count = readFully(this.#fd as number, buffer, this.#filled, length, this.#position);
    this.#position += count;
    this.#left -= count;
    this.#filled += count;
    return this.#filled >= wanted;
  }
}

/** Reads four bytes, big endian; bytes at or after `end` count as zeros. */
function paddedUint32(bytes: Buffer, start: number, end: number): number {
  let value = 0;
  for (let at = start; at < start + 4; at++) value = value * 256 + (at < end ? (bytes[at] as number) : 0);
  return value;
}

function comesBefore(a: RunReader, b: RunReader): boolean {
  if (a.prefix !== b.prefix) return a.prefix < b.prefix;
  const order = compareRanges(a.buffer, a.at + HEADER_BYTES, a.keyEnd, b.buffer, b.at + HEADER_BYTES, b.keyEnd);
  return order < 0 || (order === 0 && a.sequence < b.sequence);
}

function siftDown(heap: RunReader[], from: number): void {
  for (let i = from; ;) {
    let least = i;
    for (let child = 2 * i + 1; child <= 2 * i + 2; child++) {
      const candidate = heap[child];
      if (candidate && comesBefore(candidate, heap[least] as RunReader)) least = child;
    }
    if (least === i) return;
    const moved = heap[i] as RunReader;
    heap[i] = heap[least] as RunReader;
    heap[least] = moved;
    i = least;
  }
}

/** Up to this many records, an insertion sort is faster than a sort by prefix. */
const INSERTION_SORT_MAX = 24;
/** Bits for the index of a record within the sorted range, next to 44 bits of its key. */
const INDEX_BITS = 20;
const INDEX_COUNT = 2 ** INDEX_BITS;
const IS_LITTLE_ENDIAN = new Uint8Array(Uint32Array.of(1).buffer)[0] === 1;
/** Whole key bytes compared per pass; a pass also compares the upper 4 bits of the next byte. */
const PREFIX_BYTES = 5;

/**
 * Sorts by five and a half key bytes per pass: packs them with the record's index into 64-bit numbers, which V8 sorts
 * natively. Ties are sorted again, starting five bytes later. Skips the bytes that all keys of the range share.
 */
function sortRecords(arena: Buffer, offsets: Uint32Array, from: number, to: number, depth: number): void {
  const count = to - from;
  if (count <= INSERTION_SORT_MAX) {
    insertionSort(arena, offsets, from, to, depth);
    return;
  }
  const shared = sharedPrefix(arena, offsets, from, to, depth);
  const numbers = new BigUint64Array(count);
  // Write the numbers as 32-bit halves, to avoid creating bigints.
  const halves = new Uint32Array(numbers.buffer);
  const [low, high] = IS_LITTLE_ENDIAN ? [0, 1] : [1, 0];
  const view = viewOf(arena);
  for (let i = 0; i < count; i++) {
    const at = offsets[from + i] as number;
    const end = at + HEADER_BYTES + view.getUint32(at, true);
    const start = at + HEADER_BYTES + shared;
    let prefix: number;
    let more = 0;
    if (start + 6 <= end) {
      prefix = view.getUint32(start);
      more = view.getUint16(start + 4) >>> 4;
    } else {
      prefix = paddedUint32(arena, start, end);
      if (start + 4 < end) more = (arena[start + 4] as number) << 4;
    }
    halves[2 * i + high] = prefix;
    halves[2 * i + low] = more * INDEX_COUNT + i;
  }
  numbers.sort();
  const before = offsets.slice(from, to);
  for (let i = 0; i < count; i++) {
    offsets[from + i] = before[(halves[2 * i + low] as number) & (INDEX_COUNT - 1)] as number;
  }
  for (let i = 0; i < count;) {
    const prefix = halves[2 * i + high] as number;
    const more = (halves[2 * i + low] as number) >>> INDEX_BITS;
    let j = i + 1;
    while (j < count && halves[2 * j + high] === prefix && (halves[2 * j + low] as number) >>> INDEX_BITS === more) j++;
    if (j - i > 1) sortTies(arena, offsets, from + i, from + j, shared + PREFIX_BYTES);
    i = j;
  }
}

/** Sorts keys that are equal before `depth`, where shorter keys were padded with zeros. */
function sortTies(arena: Buffer, offsets: Uint32Array, from: number, to: number, depth: number): void {
  let hasShort = false;
  for (let i = from; i < to; i++) if (arena.readUInt32LE(offsets[i] as number) <= depth) hasShort = true;
  if (!hasShort) {
    sortRecords(arena, offsets, from, to, depth);
    return;
  }
  const sorted = [...offsets.subarray(from, to)].sort((a, b) => compareRecords(arena, a, b, 0) || a - b);
  offsets.set(sorted, from);
}

function compareRecords(arena: Buffer, a: number, b: number, depth: number): number {
  const view = viewOf(arena);
  const aEnd = a + HEADER_BYTES + view.getUint32(a, true);
  const bEnd = b + HEADER_BYTES + view.getUint32(b, true);
  return compareRanges(arena, a + HEADER_BYTES + depth, aEnd, arena, b + HEADER_BYTES + depth, bEnd);
}

function insertionSort(arena: Buffer, offsets: Uint32Array, from: number, to: number, depth: number): void {
  for (let i = from + 1; i < to; i++) {
    const record = offsets[i] as number;
    let j = i - 1;
    while (j >= from && compareRecords(arena, offsets[j] as number, record, depth) > 0) {
      offsets[j + 1] = offsets[j] as number;
      j--;
    }
    offsets[j + 1] = record;
  }
}

function sharedPrefix(arena: Buffer, offsets: Uint32Array, from: number, to: number, depth: number): number {
  const view = viewOf(arena);
  const first = (offsets[from] as number) + HEADER_BYTES;
  let shared = view.getUint32(first - HEADER_BYTES, true);
  for (let i = from + 1; i < to && shared > depth; i++) {
    const at = (offsets[i] as number) + HEADER_BYTES;
    const length = Math.min(shared, view.getUint32(at - HEADER_BYTES, true));
    let n = depth;
    while (n < length && arena[at + n] === arena[first + n]) n++;
    shared = n;
  }
  return Math.max(shared, depth);
}
