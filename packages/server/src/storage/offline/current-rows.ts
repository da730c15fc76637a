/**
 * Finds the current rows of a database: the newest row of each key that exists.
 *
 * A table holds the first keys. Each further key only sets a few bits in a Bloom filter, and enters the table if those
 * were set already. So the table has every key with several rows, and few others. The first row of such a key has
 * passed by then, and a second pass finds it. That pass is usually the one in which the caller reads the rows anyway.
 *
 * The result depends on the bytes of the keys alone. The version of a row, or the revision of the last compaction,
 * would save work, but they can be wrong in a damaged or salvaged file, and all members must keep the same rows.
 */
import { hashOfKey, KeyTable } from "@etcd-ts/formats/key-table";
import { MalformedError } from "../../pb/malformed.ts";
import type { JobOptions } from "../convert/job.ts";
import type { RowCursor, RowStore } from "../pages/rows.ts";
import { keyOfKeyValue, TAG_KEY } from "../schema/key-value.ts";
import { isTombstoneRow, mainOfRow } from "../schema/revision.ts";
import { LastView } from "../pages/page-file.ts";
import { BloomFilter } from "./bloom-filter.ts";

/** The keys of most databases fit into this much of the table, and need neither the filter nor the second pass. */
const FIRST_KEYS_BYTES = 10 * 2 ** 20;
/** What the table needs for a key beside its bytes, including the room to grow. */
const ENTRY_BYTES = 64;
/** Gives a small row about 10 bits, so that less than 1% of the keys enter the table in vain. */
export const FILE_BYTES_PER_FILTER_BYTE = 64;
const BYTES_PER_REPEATED_KEY = 4;
const ROWS_PER_REPORT = 256;

export interface KeyRows extends RowStore {
  /** Without it, the table holds all keys. */
  readonly sizeBytes?: number;
  readonly bytesRead: number;
}

export interface SearchOptions extends Pick<JobOptions, "onProgress"> {
  /** The search ends at the first row after this revision. */
  readonly revision?: number;
  /** Sees each row of the first pass, so that another search needs no pass of its own. It must call `readWhole`. */
  readonly onRow?: ((row: RowCursor, position: number) => void) | undefined;
  /** Replaces {@link FIRST_KEYS_BYTES} in tests. */
  readonly firstKeysBytes?: number;
}

/** Leaves out the rows without a key that restores with a bump write. Throws MalformedError if a row is damaged. */
export const countCurrentKeys = (source: KeyRows, onProgress?: JobOptions["onProgress"]): number =>
  new CurrentRows(source, { onProgress }).countKeys(source, onProgress);

/** A row whose key cannot be read counts as a key of its own. Keeps no file open. */
export class CurrentRows {
  /** Whether there are rows after the revision. None of them is current. */
  readonly hasLaterRows: boolean;
  readonly #key = new UserKey();
  /** The position of each key's newest row. */
  readonly #newest = new KeyTable(1);
  readonly #obsolete = new PositionSet();
  #rows = 0;
  #keylessPosition = -1;
  // The positions that the second pass has yet to look up in the table.
  #uncheckedFrom = 0;
  #uncheckedTo = 0;
  #firstKeysBytesLeft: number;
  #firstKeys = 0;
  /** All keys so far; set during the first pass, after the first keys. */
  #seen: BloomFilter | undefined;
  /** The keys that have entered the table through `#seen`. It spares the second pass most of its look-ups. */
  readonly #repeated: BloomFilter;

  /** Reads all rows once. */
  constructor(source: KeyRows, options: SearchOptions = {}) {
    const { revision, onProgress, onRow, firstKeysBytes = FIRST_KEYS_BYTES } = options;
    const { sizeBytes = 0 } = source;
    const report = progressOf(source, "finding the current keys", onProgress);
    this.#firstKeysBytesLeft = firstKeysBytes;
    const rows = source.cursor("key", { needsOnlyHeads: true });
    let hasRow = rows.next();
    for (; hasRow && (revision === undefined || mainOfRow(rows) <= revision); hasRow = rows.next()) {
      if (this.#rows % ROWS_PER_REPORT === 0) report();
      onRow?.(rows, this.#rows);
      this.#add(rows, this.#rows++, sizeBytes);
    }
    this.hasLaterRows = hasRow;
    this.#seen = undefined;
    this.#repeated = this.#filterOf(this.#firstKeys, BYTES_PER_REPEATED_KEY * (this.#newest.size - this.#firstKeys));
  }

  #add(row: RowCursor, position: number, sizeBytes: number): void {
    const key = this.#key;
    const table = this.#newest;
    const isDeletion = isTombstoneRow(row);
    if (isDeletion) this.#obsolete.add(position);
    if (!key.read(row)) return;
    const { start, end, hash } = key;
    if (start === end) this.#keylessPosition = isDeletion ? -1 : position;
    if (this.#seen?.add(hash)) return;
    let at = table.find(row.valueIn, start, end, hash);
    if (at >= 0) this.#obsolete.add(table.numbers[at] as number);
    else {
      at = table.add(row.valueIn, start, end, hash);
      if (this.#seen) this.#uncheckedTo = position;
      else {
        this.#firstKeys++;
        this.#firstKeysBytesLeft -= ENTRY_BYTES + end - start;
        this.#uncheckedFrom = position + 1;
        if (this.#firstKeysBytesLeft <= 0) this.#seen = this.#filterOf(0, sizeBytes / FILE_BYTES_PER_FILTER_BYTE);
      }
    }
    table.numbers[at] = position;
  }

  /** Returns a filter with the keys of the table, from the one at `first`. */
  #filterOf(first: number, bytes: number): BloomFilter {
    const filter = new BloomFilter(bytes);
    for (let at = first; at < this.#newest.size; at++) filter.add(this.#newest.hashAt(at));
    return filter;
  }

  /** Returns whether the cursor's row, which has this position in the `key` bucket, is current. */
  has(row: RowCursor, position: number): boolean {
    if (position >= this.#uncheckedFrom && position < this.#uncheckedTo) {
      const key = this.#key;
      const mayRepeat = key.read(row) && this.#repeated.mayHave(key.hash);
      const at = mayRepeat ? this.#newest.find(row.valueIn, key.start, key.end, key.hash) : -1;
      if (at >= 0 && this.#newest.numbers[at] !== position) this.#obsolete.add(position);
      if (position === this.#uncheckedFrom) this.#uncheckedFrom++;
    }
    return position < this.#rows && !this.#obsolete.has(position);
  }

  /** Position of the current row without a key, as a restore with a bump writes it; -1 if there is none. */
  get keylessPosition(): number {
    return this.#keylessPosition;
  }

  /** Reads `source` only if the second pass is needed, and calls of {@link has} have not completed it. */
  countRows(source: KeyRows, onProgress?: JobOptions["onProgress"]): number {
    const report = progressOf(source, "counting keys", onProgress);
    const rows = source.cursor("key", { needsOnlyHeads: true });
    for (let position = 0; this.#uncheckedFrom < this.#uncheckedTo && rows.next(); position++) {
      if (position % ROWS_PER_REPORT === 0) report();
      this.has(rows, position);
    }
    return this.#rows - this.#obsolete.size;
  }

  /** Returns a test like {@link has} that needs no cursor. Reads `source` only if {@link countRows} would. */
  positionTest(source: KeyRows): (position: number) => boolean {
    this.countRows(source);
    return (position) => position < this.#rows && !this.#obsolete.has(position);
  }

  /** Like {@link countRows}, but leaves out a row without a key. Throws MalformedError if a row is damaged. */
  countKeys(source: KeyRows, onProgress?: JobOptions["onProgress"]): number {
    if (this.#key.damage) throw this.#key.damage;
    return this.countRows(source, onProgress) - Number(this.#keylessPosition >= 0);
  }
}

function progressOf(source: KeyRows, what: string, onProgress: JobOptions["onProgress"]): () => void {
  const { bytesRead: before, sizeBytes: totalBytes = 0 } = source;
  return () => onProgress?.({ what, doneBytes: Math.min(source.bytesRead - before, totalBytes), totalBytes });
}

/** The place of a user key in the `valueIn` of a cursor. A view for each row would cost more than the whole search. */
export class UserKey {
  start = 0;
  end = 0;
  hash = 0;
  readonly #view = new LastView();
  /** The error of the first row that could not be read. */
  damage: MalformedError | undefined;

  /** Returns false if the row is damaged. */
  read(row: RowCursor): boolean {
    const { valueIn, valueAt, valueEnd } = row;
    const length = valueIn[valueAt + 1] ?? 0;
    this.start = valueAt + 2;
    this.end = this.start + length;
    const isShortFirstField = this.end <= valueEnd && valueIn[valueAt] === TAG_KEY && length < 0x80;
    if (!isShortFirstField && !this.#decode(row)) return false;
    this.hash = hashOfKey(this.#view.of(row.valueIn), this.start, this.end);
    return true;
  }

  #decode(row: RowCursor): boolean {
    row.readWhole();
    try {
      const key = keyOfKeyValue(row.value);
      this.start = key.length === 0 ? 0 : key.byteOffset - row.valueIn.byteOffset;
      this.end = this.start + key.length;
      return true;
    } catch (error) {
      if (!(error instanceof MalformedError)) throw error;
      this.damage ??= error;
      return false;
    }
  }
}

/** One bit for each row, up to the highest one in the set. */
class PositionSet {
  #words = new Int32Array(0);
  size = 0;

  has(position: number): boolean {
    const at = position >>> 5;
    return at < this.#words.length && ((this.#words[at] as number) & (1 << position)) !== 0;
  }

  add(position: number): void {
    if (this.has(position)) return;
    const at = position >>> 5;
    if (at >= this.#words.length) {
      const larger = new Int32Array(2 * (at + 1));
      larger.set(this.#words);
      this.#words = larger;
    }
    this.#words[at] = (this.#words[at] as number) | (1 << position);
    this.size++;
  }
}
