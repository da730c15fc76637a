/**
 * The size that the quota counts. An LMDB file also holds the index, and gives each large value whole pages, so it is
 * larger than etcd's file with the same data. Therefore only the rows of etcd's buckets count, at the least that they
 * take in a bbolt file: data that fits a quota in etcd then fits it here.
 *
 * As in etcd, the size does not fall before a defragmentation. One row in the table {@link SUMS_MARK} keeps the counts
 * across a restart. It is only a cache: if it is missing, damaged or outdated, the rows are counted again.
 */
import { utf8Bytes } from "../../lib/bytes.ts";
import { ELEMENT_BYTES } from "../bolt/format.ts";
import { hasRightSum, SUM_BYTES } from "./sums.ts";

export const COUNTS_KEY = utf8Bytes("size");
const FIELD_BYTES = 8;
const COUNTS_BYTES = 3 * FIELD_BYTES;
/** What an empty database of etcd has in use. */
const EMPTY_BYTES = 16_384;
/** Readers can pin pages for long, so the file grows without more rows. Beyond these bounds, that counts too. */
const FILE_FACTOR_MAX = 4;
const FILE_SLACK_BYTES = 64 * 2 ** 20;

export interface RowCounts {
  /** Number of the LMDB transaction after which the counts hold. */
  readonly transaction: number;
  readonly rowBytes: number;
  /** The highest `rowBytes` since the file was created. */
  readonly peakBytes: number;
}

export const countedRowBytes = (keyBytes: number, valueBytes: number): number => ELEMENT_BYTES + keyBytes + valueBytes;

/** Returns `dbSizeInUse`. */
export const countedInUse = (rowBytes: number): number => EMPTY_BYTES + rowBytes;

/** Returns `dbSize`. */
export const countedSize = (peakBytes: number, fileBytes: number): number =>
  Math.max(countedInUse(peakBytes), Math.floor((fileBytes - FILE_SLACK_BYTES) / FILE_FACTOR_MAX));

/** Returns the value of the row, without its checksum. */
export function encodeCounts({ transaction, rowBytes, peakBytes }: RowCounts): Buffer {
  const value = Buffer.alloc(COUNTS_BYTES);
  for (const [i, field] of [transaction, rowBytes, peakBytes].entries()) {
    value.writeBigInt64LE(BigInt(field), i * FIELD_BYTES);
  }
  return value;
}

/** Returns undefined if the row is missing or damaged. */
export function decodeCounts(stored: Buffer | undefined): RowCounts | undefined {
  if (stored?.length !== COUNTS_BYTES + SUM_BYTES || !hasRightSum(COUNTS_KEY, stored)) return undefined;
  const field = (i: number): number => Number(stored.readBigInt64LE(i * FIELD_BYTES));
  return { transaction: field(0), rowBytes: field(1), peakBytes: field(2) };
}
