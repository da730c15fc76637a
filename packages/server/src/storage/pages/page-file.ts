/**
 * Reads a file of pages in tree order: large blocks while the pages are contiguous, single pages otherwise. The memory
 * is limited and reused: returned bytes are overwritten after a few more reads, so callers must copy any bytes they
 * keep. The memory belongs to the CRC module, which can compute checksums without a copy.
 */
import fs from "node:fs";
import { assert } from "../../lib/assert.ts";
import { crc32c, crcMemory } from "../../lib/crc32c.ts";
import type { RowCursor } from "./rows.ts";

const STREAM_BYTES = 1024 * 1024;
const STREAM_START_BYTES = 64 * 1024;
const NEAR_BYTES = 256 * 1024;
const SLOT_BYTES = 16 * 1024;
const SLOTS = 32;
const PAGE_BYTES = 4096;

export class PageFile {
  readonly fileBytes: number;
  /** Bytes read so far, for progress. */
  bytesRead = 0;
  readonly #fd: number;
  /** Holds the block of contiguous pages, and then the slots. The page of {@link takePage} follows it. */
  readonly #memory: Buffer;
  readonly #slotsFrom: number;
  readonly #pageFrom: number;
  readonly #crc: (offset: number, length: number, previous: number) => number;
  readonly #copy: (to: number, from: number, length: number) => void;
  #streamFrom = 0;
  #streamTo = 0;
  #streamBytes = STREAM_START_BYTES;
  #expected = 0;
  readonly #slotAt = new Float64Array(SLOTS).fill(-1);
  readonly #slotLength = new Float64Array(SLOTS);
  #nextSlot = 0;
  #large: readonly [older: Buffer, newer: Buffer] = [Buffer.alloc(0), Buffer.alloc(0)];
  /** Result of the last `locate`: `length` bytes starting at `at` in `buffer`. */
  buffer: Buffer;
  at = 0;
  readonly #page: Buffer;
  #isPageTaken = false;
  #hasFailedAside = false;

  constructor(fd: number) {
    this.#fd = fd;
    this.fileBytes = fs.fstatSync(fd).size;
    this.#slotsFrom = Math.min(STREAM_BYTES, Math.ceil(this.fileBytes / PAGE_BYTES) * PAGE_BYTES);
    this.#pageFrom = this.#slotsFrom + SLOTS * SLOT_BYTES;
    const { bytes, crc, copy } = crcMemory(this.#pageFrom + PAGE_BYTES);
    this.#memory = Buffer.from(bytes.buffer, bytes.byteOffset, this.#pageFrom);
    this.#page = Buffer.from(bytes.buffer, bytes.byteOffset + this.#pageFrom, PAGE_BYTES);
    this.#crc = crc;
    this.#copy = copy;
    this.buffer = this.#memory;
  }

  /** Makes these bytes of the file available at `at` in `buffer`; returns false if the file is shorter. */
  locate(position: number, length: number): boolean {
    if (position + length > this.fileBytes) return false;
    if (position >= this.#streamFrom && position + length <= this.#streamTo) {
      this.buffer = this.#memory;
      this.at = position - this.#streamFrom;
      this.#expected = position + length;
      return true;
    }
    if (length <= SLOT_BYTES) {
      for (let slot = 0; slot < SLOTS; slot++) {
        if (this.#slotAt[slot] === position && (this.#slotLength[slot] as number) >= length) {
          this.buffer = this.#memory;
          this.at = this.#slotsFrom + slot * SLOT_BYTES;
          return true;
        }
      }
    }
    const ahead = position - this.#expected;
    this.#expected = position + length;
    if (ahead >= 0 && ahead <= NEAR_BYTES && length <= STREAM_BYTES) {
      const wanted = Math.max(length, this.#streamBytes);
      const got = this.#read(0, wanted, position);
      this.#streamBytes = Math.min(STREAM_BYTES, this.#streamBytes * 2);
      this.#streamFrom = position;
      this.#streamTo = position + got;
      this.buffer = this.#memory;
      this.at = 0;
      return got >= length;
    }
    this.#streamBytes = STREAM_START_BYTES;
    if (length > SLOT_BYTES) {
      this.buffer = this.#largeBuffer(length);
      this.at = 0;
      return readFully(this.#fd, this.buffer, 0, length, position) === length;
    }
    const slot = this.#nextSlot;
    this.#nextSlot = (slot + 1) % SLOTS;
    const from = this.#slotsFrom + slot * SLOT_BYTES;
    const got = this.#read(from, Math.max(length, 4096), position);
    this.#slotAt[slot] = position;
    this.#slotLength[slot] = got;
    this.buffer = this.#memory;
    this.at = from;
    return got >= length;
  }

  /** Keeps the next {@link locate} from reading a large block, even if its page is near the last one. */
  endRun(): void {
    this.#expected = Number.POSITIVE_INFINITY;
  }

  /** Takes turns between two buffers. A new one for each read would keep the garbage collector busy. */
  #largeBuffer(length: number): Buffer {
    const [older, newer] = this.#large;
    const buffer = older.length >= length ? older : Buffer.allocUnsafeSlow(Math.max(length, 2 * older.length));
    this.#large = [newer, buffer];
    return buffer;
  }

  #read(into: number, length: number, position: number): number {
    const got = readFully(this.#fd, this.#memory, into, Math.min(length, this.fileBytes - position), position);
    this.bytesRead += got;
    return got;
  }

  /** Like {@link locate} for a few bytes, but reads nothing ahead. */
  peek(position: number, length: number): Buffer | undefined {
    const buffer = this.#largeBuffer(length);
    return readFully(this.#fd, buffer, 0, length, position) === length ? buffer : undefined;
  }

  /** Reads into new memory, and so leaves cursors valid. Returns fewer bytes at the end of the file. */
  copy(position: number, length: number): Buffer {
    const buffer = Buffer.allocUnsafe(length);
    const got = readFully(this.#fd, buffer, 0, length, position);
    return got === length ? buffer : buffer.subarray(0, got);
  }

  /**
   * Reads for a read-ahead, into the caller's memory. Returns false if that fails, and from then on does not try again:
   * a bad sector can take many seconds each time, and only a reader that needs it should report it.
   */
  readAside(into: Buffer, length: number, position: number): boolean {
    if (this.#hasFailedAside) return false;
    try {
      this.#hasFailedAside = readFully(this.#fd, into, 0, length, position) < length;
    } catch {
      this.#hasFailedAside = true;
    }
    return !this.#hasFailedAside;
  }

  /** Computes the checksum of bytes that {@link locate} found. */
  crc(buffer: Buffer, at: number, length: number, previous: number): number {
    if (buffer === this.#memory) return this.#crc(at, length, previous);
    return crc32c(buffer.subarray(at, at + length), previous);
  }

  /** Adds the cursor's current key and value to the checksum `previous`. */
  rowCrc({ keyIn, keyAt, keyEnd, valueIn, valueAt, valueEnd }: RowCursor, previous: number): number {
    if (keyIn === valueIn && keyEnd === valueAt) return this.crc(keyIn, keyAt, valueEnd - keyAt, previous);
    return this.crc(valueIn, valueAt, valueEnd - valueAt, this.crc(keyIn, keyAt, keyEnd - keyAt, previous));
  }

  /** Returns the one-page buffer that {@link copyToPage} copies into. Only one caller can use it at a time. */
  takePage(): Buffer {
    assert(!this.#isPageTaken, "page buffer is already in use");
    this.#isPageTaken = true;
    return this.#page;
  }

  releasePage(): void {
    this.#isPageTaken = false;
  }

  /**
   * Copies bytes that {@link locate} found to the buffer of {@link takePage}. Returns false, without copying, if they
   * are in other memory or do not fit.
   */
  copyToPage(buffer: Buffer, at: number, end: number, to: number): boolean {
    if (buffer !== this.#memory || to + end - at > PAGE_BYTES) return false;
    this.#copy(this.#pageFrom + to, at, end - at);
    return true;
  }

  close(): void {
    fs.closeSync(this.#fd);
  }
}

/** Returns the number of bytes read, which is less than `length` only at the end of the file. */
export function readFully(fd: number, into: Buffer, at: number, length: number, position: number): number {
  let filled = 0;
  while (filled < length) {
    const count = fs.readSync(fd, into, at + filled, length - filled, position + filled);
    if (count === 0) break;
    filled += count;
  }
  return filled;
}

/** Reads a page number or count. Valid ones are far below 2^53; larger ones become infinite and fail bounds checks. */
export function readUint64(bytes: Buffer, at: number): number {
  const value = bytes.readBigUInt64LE(at);
  return value > BigInt(Number.MAX_SAFE_INTEGER) ? Number.POSITIVE_INFINITY : Number(value);
}

const VIEWS = 8;
/** Minimum size of a buffer whose view is cached: smaller ones do not hold pages and are rarely used again. */
const VIEWED_BYTES_MIN = 4096;
const viewed: (Uint8Array | undefined)[] = new Array(VIEWS).fill(undefined);
const views: DataView[] = new Array(VIEWS).fill(new DataView(new ArrayBuffer(0)));
let oldest = 0;

/** Returns a DataView of a large buffer. Caches the last few, because creating one costs more than most uses of it. */
export function viewOf(bytes: Uint8Array): DataView {
  for (let i = 0; i < VIEWS; i++) if (viewed[i] === bytes) return views[i] as DataView;
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  viewed[oldest] = bytes;
  views[oldest] = view;
  oldest = (oldest + 1) % VIEWS;
  return view;
}

/** Like {@link viewOf} without its search, for a caller that gets the same buffer for most rows. */
export class LastView {
  #bytes: Uint8Array | undefined;
  #view = views[0] as DataView;

  of(bytes: Uint8Array): DataView {
    if (bytes !== this.#bytes) {
      this.#bytes = bytes;
      this.#view = viewOf(bytes);
    }
    return this.#view;
  }
}

const leftView = new LastView();
const rightView = new LastView();
const sourceView = new LastView();
const targetView = new LastView();

const isBig = (bytes: Uint8Array): boolean => bytes.length >= VIEWED_BYTES_MIN;

/** Compares two byte ranges in etcd's key order. */
export function compareRanges(
  a: Uint8Array,
  aAt: number,
  aEnd: number,
  b: Uint8Array,
  bAt: number,
  bEnd: number,
): number {
  const aLength = aEnd - aAt;
  const bLength = bEnd - bAt;
  const length = Math.min(aLength, bLength);
  let i = 0;
  if (length >= 8 && isBig(a) && isBig(b)) {
    const inA = leftView.of(a);
    const inB = rightView.of(b);
    for (; i + 4 <= length; i += 4) {
      const difference = inA.getUint32(aAt + i) - inB.getUint32(bAt + i);
      if (difference !== 0) return difference;
    }
  }
  for (; i < length; i++) {
    const difference = (a[aAt + i] as number) - (b[bAt + i] as number);
    if (difference !== 0) return difference;
  }
  return aLength - bLength;
}

/** Copies a byte range to a place outside of it. For a short range, a loop takes less time than a native call. */
export function copyRange(from: Uint8Array, at: number, end: number, to: Buffer, toAt: number): void {
  if (end - at >= 128) {
    if (from instanceof Buffer) from.copy(to, toAt, at, end);
    else to.set(from.subarray(at, end), toAt);
    return;
  }
  if (end - at < 16 || !isBig(from) || !isBig(to)) {
    for (let i = at, into = toAt; i < end; i++, into++) to[into] = from[i] as number;
    return;
  }
  const source = sourceView.of(from);
  const target = targetView.of(to);
  for (let next = at; next < end; next += 16) {
    // The last step overlaps the one before.
    const i = Math.min(next, end - 16);
    const into = toAt + i - at;
    target.setInt32(into, source.getInt32(i, true), true);
    target.setInt32(into + 4, source.getInt32(i + 4, true), true);
    target.setInt32(into + 8, source.getInt32(i + 8, true), true);
    target.setInt32(into + 12, source.getInt32(i + 12, true), true);
  }
}
