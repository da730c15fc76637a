/**
 * Reads one LMDB table, and verifies the checksum of every row that a result depends on.
 *
 * That includes rows which are not returned. A damaged key hides its row, and can lead a search past other rows; the
 * search then ends next to that key. So a key counts as absent, and a range as complete, only if the adjacent rows are
 * intact and on the right side of it.
 */
import type { Transaction } from "lmdb";
import { compareBytes, equalBytes } from "../../lib/bytes.ts";
import { describeRow } from "../schema/describe-row.ts";
import type { Store } from "./environment.ts";
import { rowSum, sumAt } from "./sums.ts";
import type { ScanOptions, Table } from "./types.ts";

export type Row = { readonly key: Uint8Array; readonly value: Uint8Array };

/** Rows of a range in scan order. Must be closed. */
export interface Rows {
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

const GAPS_MAX = 4;

export class CheckedStore {
  readonly store: Store;
  readonly #table: Table;
  readonly #transaction: Transaction | undefined;
  readonly #fail: (detail: string) => never;
  /** The gaps that were verified last, for repeated ranges, and for keys that are written in order. */
  #gaps: Gap[] = [];

  constructor(table: Table, store: Store, transaction: Transaction | undefined, fail: (detail: string) => never) {
    this.store = store;
    this.#table = table;
    this.#transaction = transaction;
    this.#fail = fail;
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

  rows({ start, end, reverse = false }: Pick<ScanOptions, "start" | "end" | "reverse">): Rows {
    const low = start?.length ? start : undefined;
    const [from, to] = reverse ? [end, low] : [low, end];
    const hasSums = this.store.sumBytes > 0;
    const gap = from && hasSums ? this.#gapAt(from) : undefined;
    const rows = this.#range(from, to, reverse, reverse);
    let last: Uint8Array | undefined;
    return {
      next: () => {
        const row = this.#next(rows);
        if (from && gap && !last && !isFirstRow(row, reverse ? gap.below : gap.from, low, end)) this.#verifyGapAt(from);
        if (row) last = row.key;
        // The key that has ended the range may be damaged.
        else if (to && hasSums && (last || !from)) this.#first(last, reverse, true);
        return row;
      },
      close: () => void rows.return?.(),
    };
  }

  #range(
    from: Uint8Array | undefined,
    to: Uint8Array | undefined,
    reverse: boolean,
    skipsFrom: boolean,
  ): Iterator<Row> {
    // In reverse, a missing `end` must be passed explicitly; otherwise lmdb stops before the one-byte key 0x00.
    const request = {
      start: from,
      end: to,
      reverse,
      exclusiveStart: skipsFrom && from !== undefined,
      inclusiveEnd: reverse && to !== undefined,
      transaction: this.#transaction,
    };
    return this.store.withoutSums.getRange(request as unknown as Parameters<Store["getRange"]>[0])[Symbol.iterator]();
  }

  #next(rows: Iterator<Row>): Row | undefined {
    const next = rows.next();
    if (next.done) return undefined;
    const row = next.value;
    if (this.store.sumBytes > 0 && rowSum(row.key, row.value) !== this.store.decoded.sum) this.#wrongSum(row);
    return row;
  }

  #first(from: Uint8Array | undefined, reverse: boolean, skipsFrom: boolean): Uint8Array | undefined {
    const rows = this.#range(from, undefined, reverse, skipsFrom);
    try {
      return this.#next(rows)?.key;
    } finally {
      rows.return?.();
    }
  }

  #gapAt(key: Uint8Array): Gap {
    for (const gap of this.#gaps) if (isInGap(key, gap)) return gap;
    return this.#verifyGapAt(key);
  }

  /** Verifies the last row below `key` and the first row from `key` on. */
  #verifyGapAt(key: Uint8Array): Gap {
    const gap = { below: this.#first(key, true, true), from: this.#first(key, false, false) };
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

/** Returns whether a range begins as a verified gap says: with the row `expected`, or with none if that is outside. */
function isFirstRow(row: Row | undefined, expected: Gap["from"], start: Gap["from"], end: Gap["from"]): boolean {
  if (!expected) return !row;
  if (row) return equalBytes(row.key, expected);
  return (
    (start !== undefined && compareBytes(expected, start) < 0) ||
    (end !== undefined && compareBytes(expected, end) >= 0)
  );
}
