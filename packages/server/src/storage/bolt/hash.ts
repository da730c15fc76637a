/** Computes the data of `snapshot status` for a database of either format. */
import { utf8Bytes } from "../../lib/bytes.ts";
import { crc32c } from "../../lib/crc32c.ts";
import type { RowCursor } from "../pages/rows.ts";
import { mainOfRevisionKey } from "../schema/revision.ts";
import type { CursorOptions } from "./walk.ts";

/** Reader of the buckets in a database file. */
export interface BucketReader {
  /** Bucket names in byte order; for an LMDB file, etcd's buckets. */
  readonly buckets: readonly string[];
  /** Bytes read so far, for progress. */
  readonly bytesRead: number;
  /**
   * Opens a cursor; any other read invalidates it, because they share memory. Users and roles are sorted by their full
   * names, even if LMDB stores them under shortened keys.
   */
  cursor(bucket: string, options?: Pick<CursorOptions, "allowsNested" | "needsOnlyHeads">): RowCursor;
  /** Returns the key of the last row. */
  lastKey(bucket: string): Buffer | undefined;
  /** Adds the cursor's current key and value to the checksum `previous`. */
  rowCrc(row: RowCursor, previous: number): number;
}

export interface DatabaseSummary {
  /** CRC-32C over the name of each bucket and its rows. */
  readonly hash: number;
  /** Number of rows in all buckets. */
  readonly totalKeys: number;
  /** Main revision of the last row of `key`; 0 if there is none. */
  readonly revision: number;
}

/** A bucket in `buckets` that the database does not have counts as empty. */
export function summarize(
  source: BucketReader,
  buckets = source.buckets,
  onProgress?: (bytesRead: number) => void,
): DatabaseSummary {
  let hash = 0;
  let totalKeys = 0;
  for (const bucket of buckets) {
    hash = crc32c(utf8Bytes(bucket), hash);
    const rows = source.cursor(bucket, { allowsNested: true });
    for (; rows.next(); totalKeys++) hash = source.rowCrc(rows, hash);
    onProgress?.(source.bytesRead);
  }
  return { hash, totalKeys, revision: latestRevision(source) ?? 0 };
}

/** Returns the main revision of the last row of `key`, if there is one. */
export function latestRevision(source: BucketReader): number | undefined {
  const last = source.lastKey("key");
  return last && mainOfRevisionKey(last);
}
