/** Reads the table `leased`, which lists the keys of each lease. */
import type { Slices } from "../lib/scheduling/slices.ts";
import { leasedKey, leasedPrefix, userKeyOfLeasedKey } from "../storage/index.ts";
import type { IndexReader } from "./index-reader.ts";
import { READ_SLICE_BYTES } from "./limits.ts";
import type { Memory } from "./range/read.ts";

/** Returns the end of a lease's rows. Leases are sorted by unsigned ID, so lease -1 comes last. */
const endOfLease = (lease: bigint): Uint8Array | undefined =>
  lease === -1n ? undefined : leasedPrefix(BigInt.asIntN(64, lease + 1n));

/** Memory of a listed key, without its bytes. */
const KEY_OVERHEAD_BYTES = 48;

/** Returns the keys of a lease in ascending order. They must not change between the slices. */
export function* readLeaseKeys(
  reader: IndexReader,
  lease: bigint,
  sliceKeys: number,
  memory?: Memory,
): Slices<Uint8Array[]> {
  const keys: Uint8Array[] = [];
  for (let start: Uint8Array = leasedPrefix(lease); ; yield) {
    let bytes = 0;
    let next: Uint8Array | undefined;
    const keysMax = keys.length + sliceKeys;
    reader.scan("leased", { start, end: endOfLease(lease), keysOnly: true }, (rowKey) => {
      if (keys.length === keysMax || bytes >= READ_SLICE_BYTES) {
        next = rowKey;
        return false;
      }
      const key = userKeyOfLeasedKey(rowKey);
      keys.push(key);
      bytes += key.length + KEY_OVERHEAD_BYTES;
      return true;
    });
    memory?.takeMemory(bytes);
    if (!next) return keys;
    start = next;
  }
}

/** Returns the lowest key of a lease from `start` on. */
export function firstLeaseKey(reader: IndexReader, lease: bigint, start: Uint8Array): Uint8Array | undefined {
  const first = reader.first("leased", { start: leasedKey(lease, start), end: endOfLease(lease), keysOnly: true });
  return first && userKeyOfLeasedKey(first.key);
}
