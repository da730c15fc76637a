/**
 * Reads one LMDB table, and verifies the checksum of every row that a result depends on.
 *
 * That includes rows which are not returned. A damaged key hides its row, and can lead a search past other rows; the
 * search then ends next to that key. So a key counts as absent, and a range as complete, only if the adjacent rows are
 * intact and on the right side of it.
 */
import type { RangeOptions, Transaction } from "lmdb";
import { compareBytes, EMPTY_BYTES, equalBytes, reusingAllocator } from "../../lib/bytes.ts";
import { describeRow } from "../schema/describe-row.ts";
import type { Store } from "./environment.ts";
import { rowSum, sumAt } from "./sums.ts";
import type { ScanOptions, Table } from "./types.ts";

export type Row = { readonly key: Uint8Array; readonly value: Uint8Array };

/** Rows of a range in scan order. Must be closed. */
export interface Rows {
  /** Verified checksum of the row that was returned last, in a scan with `allocate`. */
  sum?: number | undefined;
  next(): Row | undefined;
  close(): void;
}

interface FastStore {
  getBinaryFast(key: Uint8Array, options?: { transaction?: Transaction }): Buffer | undefined;
  lastSize: number;
}

/** Two adjacent intact rows; undefined beyond the first or the last row. */
interface Gap {
  readonly below: Uint8Array | undefined;
  readonly from: Uint8Array | undefined;
}

interface CursorRequest {
  start: Uint8Array | undefined;
  reverse: boolean;
  exclusiveStart: boolean;
  readonly transaction: Transaction | undefined;
}

const GAPS_MAX = 4;
/** Memory for the values of rows that are only verified. */
const allocateDiscarded = reusingAllocator();
const NO_ROWS: Rows = { next: () => undefined, close: () => {} };

/**
 * Ends a cursor of lmdb exactly once. lmdb ends it by itself after the last row, and each further end would release the
 * read transaction again, which a snapshot may still need.
 */
class Cursor implements Rows {
  #rows: Iterator<Row> | undefined;

  constructor(range: Iterable<Row>) {
    this.#rows = range[Symbol.iterator]();
  }

  next(): Row | undefined {
    const next = this.#rows?.next();
    if (next && !next.done) return next.value;
    this.#rows = undefined;
    return undefined;
  }

  close(): void {
    this.#rows?.return?.();
    this.#rows = undefined;
  }
}

export class CheckedStore {
  readonly store: Store;
  readonly #table: Table;
  readonly #transaction: Transaction | undefined;
  readonly #fail: (detail: string) => never;
  /** The gaps that were verified last, for repeated ranges, and for keys that are written in order. */
  #gaps: Gap[] = [];
  /** The last two rows of a scan of large values, so that its next slice need not read both again to start there. */
  #scannedGap: Gap | undefined;
  /** lmdb reads the request whenever `#range` is iterated. A new range would cost more than the search itself. */
  readonly #request: CursorRequest;
  #range: Iterable<Row> | undefined;

  constructor(table: Table, store: Store, transaction: Transaction | undefined, fail: (detail: string) => never) {
    this.store = store;
    this.#table = table;
    this.#transaction = transaction;
    this.#fail = fail;
    this.#request = { start: undefined, reverse: false, exclusiveStart: false, transaction };
  }

  /** Returns a view that is valid until the next read. */
  peek(key: Uint8Array): Uint8Array | undefined {
    const { sumBytes } = this.store;
    const fast = this.store as unknown as FastStore;
    const transaction = this.#transaction;
    const found = fast.getBinaryFast(key, transaction ? { transaction } : undefined);
    if (!found) {
      const gap = sumBytes > 0 ? this.#gapAt(key) : undefined;
      // The row was there when the gap was verified.
      if (gap?.from && equalBytes(gap.from, key)) this.#verifyGapAt(key);
      return undefined;
    }
    // lmdb returns a shared buffer that is larger than the value, so return a view of the value only.
    const value = new Uint8Array(found.buffer, found.byteOffset, Math.max(0, fast.lastSize - sumBytes));
    if (sumBytes > 0 && rowSum(key, value) !== sumAt(found, value.length)) this.#wrongSum({ key, value });
    return value;
  }

  rows({
    start = EMPTY_BYTES,
    end,
    reverse = false,
    allocate,
  }: Pick<ScanOptions, "start" | "end" | "reverse" | "allocate">): Rows {
    const from = reverse ? end : start;
    const isBeyond = (key: Uint8Array): boolean =>
      reverse ? compareBytes(key, start) < 0 : end !== undefined && compareBytes(key, end) >= 0;
    const gap = from && this.store.sumBytes > 0 ? this.#gapAt(from) : undefined;
    let expected = reverse ? gap?.below : gap?.from;
    if (gap && (!expected || isBeyond(expected))) return NO_ROWS;
    // The cursor has no end, so the row that ends the range is verified like the others.
    const rows = this.#cursor(from, reverse);
    let previous: Uint8Array | undefined;
    const checked: Rows = {
      sum: undefined,
      next: () => {
        const row = this.#next(rows, allocate);
        if (allocate && this.store.sumBytes > 0) checked.sum = this.store.decoded.sum;
        if (from && expected && !(row && equalBytes(row.key, expected))) this.#verifyGapAt(from);
        expected = undefined;
        if (allocate && row && !reverse) {
          if (previous) this.#scannedGap = { below: previous, from: row.key };
          previous = row.key;
        }
        if (row && !isBeyond(row.key)) return row;
        rows.close();
        return undefined;
      },
      close: () => rows.close(),
    };
    return checked;
  }

  /** Opens a cursor on the rows from `key` on or, in reverse, on those below it. Without a key, on all rows. */
  #cursor(key: Uint8Array | undefined, reverse: boolean): Cursor {
    const request = this.#request;
    request.start = key?.length ? key : undefined;
    request.reverse = reverse;
    request.exclusiveStart = reverse && request.start !== undefined;
    this.#range ??= this.store.withoutSums.getRange(request as unknown as RangeOptions);
    return new Cursor(this.#range);
  }

  #next(rows: Cursor, allocate: ScanOptions["allocate"]): Row | undefined {
    this.store.decoded.allocate = allocate;
    const row = rows.next();
    if (!row) return undefined;
    if (this.store.sumBytes > 0 && rowSum(row.key, row.value) !== this.store.decoded.sum) this.#wrongSum(row);
    return row;
  }

  #first(from: Uint8Array, reverse: boolean): Uint8Array | undefined {
    if (reverse && from.length === 0) return undefined;
    const rows = this.#cursor(from, reverse);
    try {
      return this.#next(rows, allocateDiscarded)?.key;
    } finally {
      rows.close();
    }
  }

  #gapAt(key: Uint8Array): Gap {
    for (const gap of this.#gaps) if (isInGap(key, gap)) return gap;
    if (this.#scannedGap && isInGap(key, this.#scannedGap)) return this.#scannedGap;
    return this.#verifyGapAt(key);
  }

  /** Verifies the last row below `key` and the first row from `key` on. */
  #verifyGapAt(key: Uint8Array): Gap {
    const gap = { below: this.#first(key, true), from: this.#first(key, false) };
    if (!isInGap(key, gap)) this.#fail(`the rows of "${this.#table}" are out of order`);
    if (this.#gaps.unshift(gap) > GAPS_MAX) this.#gaps.pop();
    return gap;
  }

  #wrongSum({ key, value }: Row): never {
    return this.#fail(`${describeRow(this.#table, key, value)} is damaged: its checksum is wrong`);
  }
}

const isInGap = (key: Uint8Array, { below, from }: Gap): boolean =>
  (!below || compareBytes(below, key) < 0) && (!from || compareBytes(key, from) <= 0);
