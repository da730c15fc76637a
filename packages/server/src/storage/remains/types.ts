/** What can still be read of a damaged database, in either format. No method throws because of damage. */
import type { Row, RowCursor } from "../pages/rows.ts";
import type { Revision } from "../schema/revision.ts";

/** Receives the rows of the bucket `key`, leaf by leaf. They have not been decoded, and may be anything. */
export interface RowSink {
  /**
   * @param position offset of the value in the file; undefined if the row must be copied
   * @param isSuspect the value contains what a lost write leaves: a sector of zeros, or a part of another page
   */
  row(row: RowCursor, position: number | undefined, isSuspect: boolean): void;
  /** The next row is not from the same leaf, or not the next one in it. */
  endLeaf(): void;
  /** Rows are missing between the previous row and the next one. */
  damage(problem: string): void;
}

/** One version of the database: the pages below one root. */
export interface Tree {
  /** Where the root comes from: the `newest` or `older` meta page, or a `search` of all pages. */
  readonly origin: "newest" | "older" | "search";
  /** The intact rows of all buckets but `key`. */
  readonly tables: ReadonlyMap<string, readonly Row[]>;
  /** The first problem of each bucket that may lack rows. */
  readonly damagedTables: ReadonlyMap<string, string>;
  /** Reads the bucket `key` in order. Returns the pages that it has accepted. */
  walk(sink: RowSink): Generator<void, PageFilter>;
  /**
   * Returns the first row at or after a revision, or else the last one; revision 0 if it has none, and undefined
   * if a page on the way is damaged.
   * Only bbolt's trees are compared in this way. One of LMDB has the number of its rows, which {@link walk} checks.
   */
  rowNear?(revision: Revision): Revision | undefined;
}

export interface PageFilter {
  has(page: number): boolean;
}

export interface DatabaseRemains extends Disposable {
  readonly path: string;
  readonly sizeBytes: number;
  readonly bytesRead: number;
  readonly pageBytes: number;
  /** By how much the file is shorter than its meta page says. */
  readonly cutBytes: number;
  /** Size of the pages of zeros that {@link scan} has found before the last leaf, if the format never leaves any. */
  readonly erasedBytes?: number;
  /** Damage of the meta pages, the roots, and the size of the file. */
  readonly problems: readonly string[];
  /** The trees of the meta pages that have a readable root, the newest first. In a snapshot, both are the same. */
  readonly trees: readonly Tree[];
  /**
   * Searches all pages for roots. Returns the newest few whose consistent index is at most `indexMax`.
   * @param only the one bucket that the caller needs in `tables`
   */
  searchTrees(indexMax: number, countMax?: number, only?: "meta"): Tree[];
  /** Reads every leaf that is not in `skipped`. Such a page is free, so it has rows of an unknown earlier time. */
  scan(sink: RowSink, skipped: PageFilter): Generator<void>;
  /**
   * Finds intact rows by their form alone, wherever they are. The first sector of their leaf may be lost.
   * @param isKnown whether the row with its value at this offset has been read already
   */
  strays?(sink: RowSink, isKnown: (position: number) => boolean): Generator<void>;
  /** Returns bytes of the file, valid until the next read. */
  read(position: number, length: number): Buffer;
}

/** A walk or scan yields after this many pages, so that its caller can show progress and notice a signal. */
export const SLICE_PAGES = 1024;
/** Number of roots that a search returns. */
export const SEARCHED_TREES_MAX = 3;
