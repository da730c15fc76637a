/**
 * Reads chosen pages of a file in large requests, from its start to its end, and discards them. Its only effect is that
 * the system has them in its page cache when a reader asks for them. So nothing that it finds can change a result.
 */
import type { PageFile } from "./page-file.ts";

/** A standard cloud volume transfers about this much in the time of one request, so a shorter gap is read too. */
export const GAP_BYTES = 48 * 1024;
const RANGE_BYTES_MAX = 1024 * 1024;

const WANTED = 1;
const LEAF = 2;
const READ = 4;

export type RangeVisitor = (first: number, count: number) => void;

/** The little that reading ahead knows about a format. Pages may be damaged, so all numbers from them may be wrong. */
export interface PageLayout {
  readonly file: PageFile;
  readonly pageBytes: number;
  /** Visits the children of a branch; none if it is another kind of page. */
  eachChild(page: Buffer, visit: (child: number) => void): void;
  /** Visits the pages that hold the rest of a leaf's rows; none if it is another kind of page. */
  eachOverflow(page: Buffer, number: number, visit: RangeVisitor): void;
}

export interface SweepOptions {
  readonly gapBytes: number;
  readonly readsOverflow: boolean;
}

/** All sweeps of a thread share it, because none keeps bytes from one step to the next. */
let scratch: Buffer | undefined;

export class Sweep {
  /** The first round has read all leaves before this page. */
  position = 0;
  bytesRead = 0;
  readonly #layout: PageLayout;
  readonly #gapPages: number;
  readonly #readsOverflow: boolean;
  /** Flags of each page of the file. */
  readonly #pages: Uint8Array;
  /** Whether a leaf has named pages that the sweep had already passed. */
  #needsSecondRound = false;
  #leafCount = 0;
  /** Number of overflow pages that directly followed those leaves. */
  #followingCount = 0;

  constructor(layout: PageLayout, leaves: Uint32Array, { gapBytes, readsOverflow }: SweepOptions) {
    this.#layout = layout;
    this.#gapPages = Math.floor(gapBytes / layout.pageBytes);
    this.#readsOverflow = readsOverflow;
    this.#pages = new Uint8Array(Math.floor(layout.file.fileBytes / layout.pageBytes));
    for (const leaf of leaves) this.#pages[leaf] = WANTED | LEAF;
  }

  /** Reads one range. Returns false if none is left, or if the file cannot be read. */
  next(): boolean {
    const { file, pageBytes } = this.#layout;
    const pages = this.#pages;

    let first = this.position;
    while (first < pages.length && ((pages[first] as number) & WANTED) === 0) first++;
    if (first === pages.length) {
      if (!this.#needsSecondRound) return false;
      this.#needsSecondRound = false;
      this.position = 0;
      return this.next();
    }

    scratch ??= Buffer.allocUnsafeSlow(RANGE_BYTES_MAX);
    const end = this.#endOfRange(first);
    const bytes = (end - first) * pageBytes;
    if (bytes === 0 || !file.readAside(scratch, bytes, first * pageBytes)) return false;
    this.bytesRead += bytes;
    this.position = end;

    for (let number = first; number < end; number++) {
      const isLeaf = ((pages[number] as number) & LEAF) !== 0;
      pages[number] = READ;
      const at = (number - first) * pageBytes;
      if (isLeaf && this.#readsOverflow) this.#wantOverflow(scratch.subarray(at, at + pageBytes), number);
    }
    return true;
  }

  #endOfRange(first: number): number {
    const pages = this.#pages;
    const endMax = Math.min(pages.length, first + Math.floor(RANGE_BYTES_MAX / this.#layout.pageBytes));
    let last = first;
    for (let number = first + 1; number < endMax && number - last - 1 <= this.#gapPages; number++) {
      if (((pages[number] as number) & WANTED) !== 0) last = number;
    }

    // Only a leaf's own header has its length. A guess that is too short costs a further request.
    const isLeaf = ((pages[last] as number) & LEAF) !== 0;
    const guess = isLeaf ? Math.round((2 * this.#followingCount) / Math.max(this.#leafCount, 1)) : 0;
    return Math.min(endMax, last + 1 + Math.min(guess, this.#gapPages));
  }

  #wantOverflow(leaf: Buffer, leafNumber: number): void {
    const pages = this.#pages;
    this.#leafCount++;
    this.#layout.eachOverflow(leaf, leafNumber, (first, count) => {
      // The system reads ahead by itself in a longer run, whose length may also be damaged.
      const end = Math.min(pages.length, first + Math.min(count, (2 * RANGE_BYTES_MAX) / leaf.length));
      if (first === leafNumber + 1) this.#followingCount += Math.max(end - first, 0);
      for (let number = first; number < end; number++) {
        if (pages[number] !== 0) continue;
        pages[number] = WANTED;
        this.#needsSecondRound ||= number < leafNumber;
      }
    });
  }
}
