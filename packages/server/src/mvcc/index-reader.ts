/** Reads the backend together with the rows of long keys, as if its tables could hold keys of any length. */
import { compareBytes, copyBytes, EMPTY_BYTES } from "../lib/bytes.ts";
import {
  type BackendReader,
  firstOf,
  LONG_KEY_BYTES_MIN,
  type ScanOptions,
  type ScanVisitor,
  STORED_ROW_KEY_BYTES_MAX,
  type Table,
} from "../storage/index.ts";
import type { LongKeys } from "./long-keys.ts";
import type { Row, SortedRows } from "./sorted-rows.ts";

type Bounds = Pick<ScanOptions, "start" | "end">;

const isTooLong = (key: Uint8Array | undefined): key is Uint8Array =>
  key !== undefined && key.length > STORED_ROW_KEY_BYTES_MAX;

/** Truncates long bounds for LMDB. The range still selects the same index rows, because their keys are shorter. */
export function storedBounds<T extends Bounds>(range: T): T {
  const { start, end } = range;
  if (!isTooLong(start) && !isTooLong(end)) return range;
  const length = STORED_ROW_KEY_BYTES_MAX + 1;
  return { ...range, start: start?.subarray(0, length), end: end?.subarray(0, length) };
}

export class IndexReader {
  /** Has no rows of long keys. */
  readonly backend: BackendReader;
  readonly longKeys: LongKeys;

  constructor(backend: BackendReader, longKeys: LongKeys) {
    this.backend = backend;
    this.longKeys = longKeys;
  }

  /** Like {@link BackendReader.peek}. */
  peek(table: Table, key: Uint8Array): Uint8Array | undefined {
    if (key.length < LONG_KEY_BYTES_MIN) return this.backend.peek(table, key);
    return this.longKeys.rowsOf(table)?.get(key) ?? (isTooLong(key) ? undefined : this.backend.peek(table, key));
  }

  get(table: Table, key: Uint8Array): Uint8Array | undefined {
    const value = this.peek(table, key);
    return value && copyBytes(value);
  }

  /** Like {@link BackendReader.scan}. Long keys are not copied, so `visit` must not change them. */
  scan(table: Table, options: Omit<ScanOptions, "limit">, visit: ScanVisitor): void {
    const rows = this.longKeys.rowsOf(table);
    if (rows) this.#merge(table, rows, options, visit);
    else this.backend.scan(table, storedBounds(options), visit);
  }

  #merge(table: Table, longRows: SortedRows, options: ScanOptions, visit: ScanVisitor): void {
    const rows = longRows.rows(options);
    const direction = options.reverse ? -1 : 1;
    let row = rows.next().value;
    let isStopped = false;
    const visitLongBefore = (key: Uint8Array | undefined): void => {
      while (row && !isStopped && (!key || direction * compareBytes(row.key, key) < 0)) {
        isStopped = visit(row.key, options.keysOnly ? EMPTY_BYTES : row.value) === false;
        row = rows.next().value;
      }
    };
    this.backend.scan(table, storedBounds(options), (key, value) => {
      visitLongBefore(key);
      isStopped ||= visit(key, value) === false;
      return !isStopped;
    });
    visitLongBefore(undefined);
  }

  first(table: Table, options: Omit<ScanOptions, "limit">): Row | undefined {
    return firstOf(this, table, options);
  }
}
