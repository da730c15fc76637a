/**
 * Row cursors over database files. A cursor exposes the offsets of key and value, so that no object is allocated per
 * row. The bytes are valid until the next step.
 */
import { asBuffer, compareBytes, EMPTY_BYTES } from "../../lib/bytes.ts";

const EMPTY_BUFFER: Buffer = Buffer.from(EMPTY_BYTES);

export type Row = readonly [key: Uint8Array, value: Uint8Array];

export interface HeadOptions {
  /** The cursor may cut off each value after its first 4 KiB, until `readWhole` is called. */
  readonly needsOnlyHeads?: boolean;
}

export type SizeVisitor = (keyBytes: number, valueBytes: number) => void;

export type RowVisitor = (row: RowCursor) => void;

export abstract class RowCursor {
  keyIn: Buffer = EMPTY_BUFFER;
  keyAt = 0;
  keyEnd = 0;
  valueIn: Buffer = EMPTY_BUFFER;
  valueAt = 0;
  valueEnd = 0;
  /** Where the row's page ends in `valueIn`, if each value in it directly follows its key; otherwise 0. */
  pageEnd = 0;
  /** Differs for each such page that is read. */
  pageSerial = 0;

  /** Moves to the next row, initially to the first; returns false after the last. */
  abstract next(): boolean;

  /** Reads the rest of the current value, if the cursor was allowed to cut it off. */
  readWhole(): void {}

  /** Views, valid until the next step. */
  get key(): Buffer {
    return this.keyIn.subarray(this.keyAt, this.keyEnd);
  }

  get value(): Buffer {
    return this.valueIn.subarray(this.valueAt, this.valueEnd);
  }
}

/** Cursor over rows in memory. */
export class ListCursor extends RowCursor {
  readonly #rows: readonly Row[];
  #at = 0;

  constructor(rows: readonly Row[]) {
    super();
    this.#rows = rows;
  }

  next(): boolean {
    const row = this.#rows[this.#at++];
    if (!row) return false;
    this.keyIn = asBuffer(row[0]);
    this.keyEnd = this.keyIn.length;
    this.valueIn = asBuffer(row[1]);
    this.valueEnd = this.valueIn.length;
    return true;
  }
}

export const sortedCursor = (rows: readonly Row[]): RowCursor =>
  new ListCursor(rows.toSorted((a, b) => compareBytes(a[0], b[0])));

/** Copies the remaining rows of a cursor; for small buckets. */
export function copyRows(cursor: RowCursor): Row[] {
  const rows: Row[] = [];
  while (cursor.next()) rows.push([Buffer.from(cursor.key), Buffer.from(cursor.value)]);
  return rows;
}

/** Points a cursor at the current row of another. */
export function follow(cursor: RowCursor, other: RowCursor): true {
  cursor.keyIn = other.keyIn;
  cursor.keyAt = other.keyAt;
  cursor.keyEnd = other.keyEnd;
  cursor.valueIn = other.valueIn;
  cursor.valueAt = other.valueAt;
  cursor.valueEnd = other.valueEnd;
  cursor.pageEnd = other.pageEnd;
  cursor.pageSerial = other.pageSerial;
  return true;
}

/** Concatenates several cursors. */
export class ChainCursor extends RowCursor {
  readonly #cursors: RowCursor[];

  constructor(...cursors: RowCursor[]) {
    super();
    this.#cursors = cursors;
  }

  next(): boolean {
    for (let cursor = this.#cursors[0]; cursor; cursor = this.#cursors[0]) {
      if (cursor.next()) return follow(this, cursor);
      this.#cursors.shift();
    }
    return false;
  }
}

/** Leaves out the rows that fail a test. */
export class FilterCursor extends RowCursor {
  readonly #rows: RowCursor;
  readonly #isKept: (row: RowCursor) => boolean;

  constructor(rows: RowCursor, isKept: (row: RowCursor) => boolean) {
    super();
    this.#rows = rows;
    this.#isKept = isKept;
  }

  next(): boolean {
    while (this.#rows.next()) if (this.#isKept(this.#rows)) return follow(this, this.#rows);
    return false;
  }
}

/** Source of rows: etcd's buckets by name, independent of the file format. */
export interface RowStore {
  /** A missing bucket has no rows. */
  cursor(bucket: string, options?: HeadOptions): RowCursor;
}
