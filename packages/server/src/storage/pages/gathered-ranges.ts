/**
 * Reads many short ranges of a file at once, in the order of the file. A system call for each would cost more than all
 * other work on a short row.
 */
import type { PageFile } from "./page-file.ts";

/** Scattered ranges cost a pass over the file each time, so many of them get more room: 64 bytes for every second one. */
const RANGES_MIN = 2 ** 17;
const RANGES_MAX = 2 ** 19;
const KEPT_BYTES_PER_RANGE = 64;
const READ_BYTES_MAX = 256 * 1024;
/** Copying this much takes about as long as a system call. */
const GAP_BYTES_MAX = 4096;
/** A position and the number of its range fit into one double. */
const POSITION_MAX = 2 ** 53 / RANGES_MAX;

export class GatheredRanges {
  count = 0;
  readonly #file: PageFile;
  /** The last read, followed by the kept ranges. */
  readonly #buffer: ArrayBuffer;
  readonly #memory: Buffer;
  /** Where each range starts in the memory; the next one starts at its end. */
  readonly #starts: Uint32Array;
  readonly #order: Float64Array;

  /** @param expected the number of ranges that the caller may need in all */
  constructor(file: PageFile, expected: number) {
    const ranges = Math.min(Math.max(Math.ceil(expected / 2), RANGES_MIN), RANGES_MAX);
    this.#file = file;
    this.#buffer = new ArrayBuffer(READ_BYTES_MAX + ranges * KEPT_BYTES_PER_RANGE);
    this.#memory = Buffer.from(this.#buffer);
    this.#starts = new Uint32Array(ranges + 1).fill(READ_BYTES_MAX, 0, 1);
    this.#order = new Float64Array(ranges);
  }

  /** Returns false if there is no room for the range. It may be empty. */
  add(position: number, length: number): boolean {
    const end = (this.#starts[this.count] as number) + length;
    const fits = this.count < this.#order.length && length <= READ_BYTES_MAX && end <= this.#memory.length;
    if (!fits || position >= POSITION_MAX) return false;
    this.#order[this.count] = position * RANGES_MAX + this.count;
    this.#starts[++this.count] = end;
    return true;
  }

  /** Reads the ranges that were added. If that fails, it drops them: the cause may lie between them. */
  read(): void {
    const order = this.#order.subarray(0, this.count).sort();
    for (let first = 0, next = 0; first < order.length; first = next) {
      const from = positionOf(order[first] as number);
      let to = from;
      for (; next < order.length; next++) {
        const position = positionOf(order[next] as number);
        const end = position + this.#lengthOf(rangeOf(order[next] as number));
        if (position - to > GAP_BYTES_MAX || end - from > READ_BYTES_MAX) break;
        to = Math.max(to, end);
      }

      if (!this.#file.readAside(this.#memory, to - from, from)) {
        this.count = 0;
        return;
      }
      for (let i = first; i < next; i++) {
        const range = rangeOf(order[i] as number);
        const at = positionOf(order[i] as number) - from;
        this.#memory.copyWithin(this.#starts[range] as number, at, at + this.#lengthOf(range));
      }
    }
  }

  /** Returns a view of a range that was read, which is valid until the next `read`. */
  bytesOf(range: number): Uint8Array {
    return new Uint8Array(this.#buffer, this.#starts[range], this.#lengthOf(range));
  }

  #lengthOf(range: number): number {
    return (this.#starts[range + 1] as number) - (this.#starts[range] as number);
  }
}

const positionOf = (entry: number): number => Math.floor(entry / RANGES_MAX);
const rangeOf = (entry: number): number => entry - positionOf(entry) * RANGES_MAX;
