/** Table in memory, sorted by keys of any length. Its chunks never change, so a copy can share them. */
import { compareBytes, copyBytes } from "../lib/bytes.ts";
import { lowerBound } from "../lib/sort.ts";
import type { ScanOptions } from "../storage/index.ts";

export interface Row {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

/** Rows at which a chunk is split. A write copies one chunk, and a count adds up the lengths of the chunks. */
const CHUNK_ROWS_MAX = 512;

type Chunk = readonly Row[];

/** Position of a row. After the last row, `chunk` is the number of chunks. */
interface Position {
  readonly chunk: number;
  readonly row: number;
}

const isBelow = (row: Row | undefined, key: Uint8Array): boolean => compareBytes((row as Row).key, key) < 0;

export class SortedRows {
  /** No chunk is empty. */
  #chunks: Chunk[] = [];

  get isEmpty(): boolean {
    return this.#chunks.length === 0;
  }

  /** Returns a table that later writes to this one do not change. */
  copy(): SortedRows {
    const copy = new SortedRows();
    copy.#chunks = [...this.#chunks];
    return copy;
  }

  /** Returns the position of the first row that is not below `key`; without a key, the end. */
  #find(key: Uint8Array | undefined): Position {
    const chunks = this.#chunks;
    if (!key) return { chunk: chunks.length, row: 0 };
    const chunk = lowerBound(0, chunks.length, (at) => isBelow(chunks[at]?.at(-1), key));
    const rows = chunks[chunk] ?? [];
    return { chunk, row: lowerBound(0, rows.length, (at) => isBelow(rows[at], key)) };
  }

  #rowAt({ chunk, row }: Position, key: Uint8Array): Row | undefined {
    const found = this.#chunks[chunk]?.[row];
    return found && compareBytes(found.key, key) === 0 ? found : undefined;
  }

  get(key: Uint8Array): Uint8Array | undefined {
    return this.#rowAt(this.#find(key), key)?.value;
  }

  /** Copies its arguments. */
  put(key: Uint8Array, value: Uint8Array): void {
    const at = this.#find(key);
    const before = this.#rowAt(at, key);
    const row = { key: before?.key ?? copyBytes(key), value: new Uint8Array(value) };
    const chunk = Math.max(0, Math.min(at.chunk, this.#chunks.length - 1));
    const old = this.#chunks[chunk] ?? [];
    const rows = old.toSpliced(chunk === at.chunk ? at.row : old.length, before ? 1 : 0, row);
    if (rows.length < CHUNK_ROWS_MAX) this.#chunks[chunk] = rows;
    else this.#chunks.splice(chunk, 1, rows.slice(0, CHUNK_ROWS_MAX / 2), rows.slice(CHUNK_ROWS_MAX / 2));
  }

  delete(key: Uint8Array): void {
    const at = this.#find(key);
    if (!this.#rowAt(at, key)) return;
    const rows = (this.#chunks[at.chunk] as Chunk).toSpliced(at.row, 1);
    if (rows.length > 0) this.#chunks[at.chunk] = rows;
    else this.#chunks.splice(at.chunk, 1);
  }

  #bounds({ start, end }: ScanOptions): { readonly from: Position; readonly to: Position } {
    return { from: start ? this.#find(start) : { chunk: 0, row: 0 }, to: this.#find(end) };
  }

  count(range: Pick<ScanOptions, "start" | "end">): number {
    if (this.isEmpty) return 0;
    const { from, to } = this.#bounds(range);
    if (from.chunk > to.chunk) return 0;
    let count = to.row - from.row;
    for (let chunk = from.chunk; chunk < to.chunk; chunk++) count += (this.#chunks[chunk] as Chunk).length;
    return Math.max(0, count);
  }

  /** Iterates over the rows of a range, which must not change meanwhile. */
  *rows(range: Pick<ScanOptions, "start" | "end" | "reverse">): Generator<Row, undefined> {
    const { from, to } = this.#bounds(range);
    for (let i = 0; i <= to.chunk - from.chunk; i++) {
      const chunk = range.reverse ? to.chunk - i : from.chunk + i;
      const rows = this.#chunks[chunk] ?? [];
      const part = rows.slice(chunk === from.chunk ? from.row : 0, chunk === to.chunk ? to.row : rows.length);
      yield* range.reverse ? part.reverse() : part;
    }
  }
}
