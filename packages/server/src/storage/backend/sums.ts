/**
 * Checksums of rows. LMDB has none, so a bit flipped by the disk would be served as data. Therefore, in the rows of
 * etcd's own buckets, the value is followed by the CRC-32C of key and value (four bytes, little endian). Rows of the
 * index tables have no checksum: they are derived from the `key` bucket, and `etcdutl verify` checks them against that
 * bucket. Reads that serve client requests do not verify the checksums; exports, `etcdutl verify` and offline copies
 * do. An online defragmentation copies them unverified.
 *
 * A file with checksums contains a database named {@link SUMS_MARK}. Files created before checksums were introduced
 * have neither the mark nor checksums until a defragmentation or a migration rewrites them.
 */
import { crc32c } from "../../lib/crc32c.ts";
import { BUCKETS, type Table } from "./types.ts";

export const SUM_BYTES = 4;
export const SUMS_MARK = "sums";

const summed: ReadonlySet<Table> = new Set(BUCKETS);

/** Returns the size of the checksum after each value of a table. */
export function sumBytesOf(table: Table, hasSums: boolean): number {
  return hasSums && summed.has(table) ? SUM_BYTES : 0;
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
  if (length < 0) return false;
  const sum = new DataView(stored.buffer, stored.byteOffset + length, SUM_BYTES).getUint32(0, true);
  return sum === rowSum(key, stored.subarray(0, length));
}
