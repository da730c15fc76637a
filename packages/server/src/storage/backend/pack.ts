/**
 * Refills the leaves that a compaction thins out. No new revision ever lands between old ones, and LMDB merges only
 * leaves that are less than a quarter full. So the surviving rows are removed and put back in the same transaction.
 */
import type { Database } from "lmdb";
import { leafShareOf } from "./counted-size.ts";
import { SUM_BYTES } from "./sums.ts";

/**
 * LMDB splits a full leaf just after its middle, so rows that arrive in order leave a part of each leaf empty. Returns
 * n, if every n-th row fills that part by arriving later.
 */
function lateInterval(rowsPerLeaf: number): number {
  if (rowsPerLeaf < 3) return 2;
  return rowsPerLeaf < 12 ? 4 : 3;
}

/** Rewrites neighbouring rows as they are stored, so that a wrong checksum stays wrong. Ignores keys without a row. */
export function packRows(
  store: Database<Uint8Array, Uint8Array>,
  keys: readonly Uint8Array[],
  pageBytes: number,
): void {
  const rows: { readonly key: Uint8Array; readonly value: Uint8Array }[] = [];
  for (const key of keys) {
    // A copy in Node's buffer pool is much cheaper than the memory that getBinary() allocates for each value.
    const stored = store.getBinaryFast(key);
    const value = stored && Buffer.from(stored.subarray(0, stored.length));
    if (value && store.removeSync(key)) rows.push({ key, value });
  }
  const leafBytes = rows.reduce(
    (sum, { key, value }) => sum + leafShareOf(key.length, value.length - SUM_BYTES, pageBytes),
    0,
  );
  const interval = lateInterval(Math.round((rows.length * pageBytes) / leafBytes));
  const isLate = (i: number): boolean => i % interval === 1;
  for (const { key, value } of [...rows.filter((_, i) => !isLate(i)), ...rows.filter((_, i) => isLate(i))]) {
    if (!(store.putSync(key, value) as unknown)) throw new Error("LMDB refused to store a row");
  }
}
