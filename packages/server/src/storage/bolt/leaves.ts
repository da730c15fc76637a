/**
 * Divides rows into leaves so that they take the fewest pages. A leaf has either one page, or at most four rows. bbolt
 * builds only such leaves, so the result is never worse than its own. Larger leaves would waste less, but bbolt copies
 * a whole leaf to delete one row, and etcd's next compaction would then outgrow the quota.
 */
import { ELEMENT_BYTES, PAGE_HEADER_BYTES } from "./format.ts";

export const NODE_ELEMENTS_MAX = 0xfffe;
/** bbolt does not split a leaf with up to this many rows, however large it is. */
const LONG_LEAF_ROWS_MAX = 4;
/** Rows are divided in batches of this many pages. The end of a batch costs at most one page: 0.4%. */
const BATCH_PAGES = 256;
/** Size of a leaf's element in its branch, with the key of a revision. */
const CHILD_BYTES = ELEMENT_BYTES + 17;

/** Returns the number of pages for a node of `bytes`. */
export const pagesOf = (bytes: number, pageSizeBytes: number): number => Math.max(1, Math.ceil(bytes / pageSizeBytes));

/** The lengths of the rows that are not in a leaf yet. */
export class RowBatch {
  readonly #pageSizeBytes: number;
  readonly #nodeBytesMax: number;
  readonly keyLengths: number[] = [];
  /** For each number of rows: the size of their keys and values. */
  readonly dataEnds: number[] = [0];
  count = 0;

  /** @param nodeBytesMax how much of a page a leaf of many rows may fill */
  constructor(pageSizeBytes: number, nodeBytesMax: number) {
    this.#pageSizeBytes = pageSizeBytes;
    this.#nodeBytesMax = nodeBytesMax;
  }

  get dataBytes(): number {
    return this.dataEnds[this.count] as number;
  }

  get isFull(): boolean {
    return this.leafBytes(0, this.count) >= BATCH_PAGES * this.#pageSizeBytes;
  }

  add(keyBytes: number, valueBytes: number): void {
    const end = this.dataBytes + keyBytes + valueBytes;
    this.keyLengths[this.count] = keyBytes;
    this.dataEnds[++this.count] = end;
  }

  /** Returns the size of a leaf with the rows from `first` up to, but not including, `end`. */
  leafBytes(first: number, end: number): number {
    const dataBytes = (this.dataEnds[end] as number) - (this.dataEnds[first] as number);
    return PAGE_HEADER_BYTES + (end - first) * ELEMENT_BYTES + dataBytes;
  }

  /** Calls `visit` with the rows of each leaf, in order, and empties the batch. */
  takeLeaves(visit: (first: number, end: number) => void): void {
    const { count } = this;
    const pageBytes = this.#pageSizeBytes;
    // For each row: the least bytes that it and all later rows take, and the end of the first leaf that achieves this.
    const cost = new Float64Array(count + 1);
    const leafEnd = new Uint32Array(count);
    for (let first = count - 1, pageEnd = count; first >= 0; first--) {
      while (pageEnd > first + 1 && !this.#fitsPage(first, pageEnd)) pageEnd--;
      // Fewer rows never take more pages, so of the leaves with one page only the fullest is a candidate.
      const endMax = Math.max(pageEnd, Math.min(count, first + LONG_LEAF_ROWS_MAX));
      let least = Number.POSITIVE_INFINITY;
      for (let end = pageEnd; end <= endMax; end++) {
        const bytes = pagesOf(this.leafBytes(first, end), pageBytes) * pageBytes + CHILD_BYTES + (cost[end] as number);
        if (bytes >= least) continue;
        least = bytes;
        leafEnd[first] = end;
      }
      cost[first] = least;
    }
    for (let first = 0; first < count; first = leafEnd[first] as number) visit(first, leafEnd[first] as number);
    this.count = 0;
  }

  #fitsPage(first: number, end: number): boolean {
    return this.leafBytes(first, end) <= this.#nodeBytesMax && end - first <= NODE_ELEMENTS_MAX;
  }
}
