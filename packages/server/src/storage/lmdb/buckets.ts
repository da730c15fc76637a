/** Reads etcd's buckets from an LMDB file, with the keys and the order that they have in a bbolt file. */
import { BUCKETS } from "../backend/types.ts";
import type { PageFile } from "../pages/page-file.ts";
import { copyRows, type RowCursor, type RowStore, type SizeVisitor, sortedCursor } from "../pages/rows.ts";
import { nameOfRow } from "../schema/names.ts";
import { requireKnownFormat } from "./format-version.ts";
import { LmdbFile } from "./walk.ts";

const isKeyedByName = (bucket: string) => bucket === "authUsers" || bucket === "authRoles";

export class LmdbBuckets implements RowStore {
  readonly path: string;
  readonly buckets = BUCKETS;
  readonly file: LmdbFile;

  /** Reads through `descriptor` if given; the caller then closes it. */
  constructor(path: string, descriptor?: number) {
    this.path = path;
    this.file = new LmdbFile(path, descriptor);
    try {
      requireKnownFormat(path, this.file);
    } catch (error) {
      this.file[Symbol.dispose]();
      throw error;
    }
  }

  get sizeBytes(): number {
    return this.file.sizeBytes;
  }

  get bytesRead(): number {
    return this.file.pages.bytesRead;
  }

  get pageFile(): PageFile {
    return this.file.pages;
  }

  cursor(bucket: string): RowCursor {
    const cursor = this.file.cursor(bucket);
    if (!isKeyedByName(bucket)) return cursor;
    // Names too long for LMDB are stored in the order of their hashes.
    return sortedCursor(copyRows(cursor).map(([key, value]) => [nameOfRow(bucket, key, value), value]));
  }

  /** Visits the lengths of all rows, which is cheaper than reading them. */
  eachSize(bucket: string, visit: SizeVisitor): void {
    if (!isKeyedByName(bucket)) this.file.eachSize(bucket, visit);
    else for (const rows = this.cursor(bucket); rows.next();) visit(rows.key.length, rows.value.length);
  }

  /** Scans the bucket, which should be small. */
  get(bucket: string, key: Uint8Array): Buffer | undefined {
    const cursor = this.file.cursor(bucket);
    while (cursor.next()) if (cursor.key.equals(key)) return Buffer.from(cursor.value);
    return undefined;
  }

  lastKey(bucket: string): Buffer | undefined {
    return this.file.lastKey(bucket);
  }

  rowCrc(row: RowCursor, previous: number): number {
    return this.file.pages.rowCrc(row, previous);
  }

  [Symbol.dispose](): void {
    this.file[Symbol.dispose]();
  }
}
