/**
 * Checksums of rows. LMDB has none, so a bit flipped by the disk would be served as data. Therefore each value is
 * followed by the CRC-32C of key and value (four bytes, little endian), which every read verifies.
 *
 * A file whose buckets have checksums contains a database named {@link SUMS_MARK}. Older files get both when a
 * defragmentation or a migration rewrites them. The index tables have checksums from format 3 on; the backend discards
 * an index without them, which is then rebuilt.
 */
import { crc32c } from "../../lib/crc32c.ts";
import { BUCKETS, type Table } from "./types.ts";

export const SUM_BYTES = 4;
export const SUMS_MARK = "sums";

const buckets: ReadonlySet<string> = new Set(BUCKETS);

export const isBucket = (table: string): boolean => buckets.has(table);

/** Returns the size of the checksum after each value of a table. */
export function sumBytesOf(table: Table, hasBucketSums: boolean, hasIndexSums = true): number {
  return (isBucket(table) ? hasBucketSums : hasIndexSums) ? SUM_BYTES : 0;
}

/** Reads the checksum at an offset. */
export function sumAt(bytes: Uint8Array, at: number): number {
  const low = (bytes[at] as number) | ((bytes[at + 1] as number) << 8);
  return (low | ((bytes[at + 2] as number) << 16) | ((bytes[at + 3] as number) << 24)) >>> 0;
}

export function rowSum(key: Uint8Array, value: Uint8Array): number {
  return crc32c(value, crc32c(key));
}

/** Returns the value with its checksum appended, as stored. */
export function withSum(key: Uint8Array, value: Uint8Array): Buffer {
  const stored = Buffer.allocUnsafeSlow(value.length + SUM_BYTES);
  stored.set(value);
  stored.writeUInt32LE(rowSum(key, value), value.length);
  return stored;
}

/** Returns whether the checksum after a stored value is correct. */
export function hasRightSum(key: Uint8Array, stored: Uint8Array): boolean {
  const length = stored.length - SUM_BYTES;
  return length >= 0 && sumAt(stored, length) === rowSum(key, stored.subarray(0, length));
}
