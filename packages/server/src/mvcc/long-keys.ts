/**
 * Index rows of the keys that are too long for LMDB. They are kept in memory, like all keys in etcd. The backend only
 * lists the revisions of these keys (see storage/schema/index-rows.ts), from which the rows are restored at a start.
 */
import { assert } from "../lib/assert.ts";
import type { Slices } from "../lib/scheduling/slices.ts";
import {
  type BackendReader,
  type IndexRows,
  indexStoredChange,
  LONG_KEY_REVISIONS,
  revisionOfLongKeyRow,
  type Table,
} from "../storage/index.ts";
import { keyAfter } from "./key-range.ts";
import { SCAN_SLICE_BYTES } from "./limits.ts";
import { SortedRows } from "./sorted-rows.ts";

export class LongKeys implements IndexRows {
  readonly live: SortedRows;
  readonly past: SortedRows;
  readonly leased: SortedRows;

  /** Creates empty tables, or a snapshot of `source`. */
  constructor(source?: LongKeys) {
    this.live = source?.live.copy() ?? new SortedRows();
    this.past = source?.past.copy() ?? new SortedRows();
    this.leased = source?.leased.copy() ?? new SortedRows();
  }

  /** Returns the rows of a table; `undefined` if it has none. */
  rowsOf(table: Table): SortedRows | undefined {
    if (table !== "live" && table !== "past" && table !== "leased") return undefined;
    const rows = table === "live" ? this.live : table === "past" ? this.past : this.leased;
    return rows.isEmpty ? undefined : rows;
  }

  get(table: "live", key: Uint8Array): Uint8Array | undefined {
    return this[table].get(key);
  }

  put(table: "live" | "past" | "leased", key: Uint8Array, value: Uint8Array): void {
    this[table].put(key, value);
  }

  delete(table: "live" | "past" | "leased", key: Uint8Array): void {
    this[table].delete(key);
  }

  /** Restores the rows. The tables must be empty, and the backend must not change between the slices. */
  *load(backend: BackendReader): Slices<void> {
    for (let start: Uint8Array | undefined = LONG_KEY_REVISIONS.start; start;) {
      const options = { start, end: LONG_KEY_REVISIONS.end, keysOnly: true };
      let bytes = 0;
      start = undefined;
      backend.scan("past", options, (rowKey) => {
        const revision = revisionOfLongKeyRow(rowKey);
        const stored = backend.peek("key", revision);
        assert(stored, "the index lists a revision of a long key that is missing from the key table");
        bytes += stored.length;
        indexStoredChange(this, revision, stored);
        if (bytes >= SCAN_SLICE_BYTES) start = keyAfter(rowKey);
        return !start;
      });
      if (start) yield;
    }
  }
}
