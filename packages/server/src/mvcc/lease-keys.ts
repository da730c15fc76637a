/** Reads the table `leased`, which lists the keys of each lease. */
import { assert } from "../lib/assert.ts";
import { compareBytes, copyBytes } from "../lib/bytes.ts";
import type { Slices } from "../lib/slices.ts";
import { sortInSlices, weightOfBytes } from "../lib/sort.ts";
import {
  type BackendReader,
  decodeLiveRow,
  isLongLiveKey,
  isSameLiveGroup,
  keyOfKeyValue,
  leasedKey,
  leasedPrefix,
  liveGroupStart,
  liveKeyOfLeasedKey,
} from "../storage/index.ts";
import { READ_SLICE_BYTES } from "./limits.ts";
import { loadLive } from "./range/pairs.ts";
import type { Memory } from "./range/read.ts";

/** Returns the end of a lease's rows. They are sorted by unsigned ID, so -1 is the last one. */
const endOfLease = (lease: bigint): Uint8Array | undefined =>
  lease === -1n ? undefined : leasedPrefix(BigInt.asIntN(64, lease + 1n));

/** Memory of a listed key, without its bytes. */
const KEY_OVERHEAD_BYTES = 48;

/** Returns the keys of a lease in ascending order. They must not change between the slices. */
export function* readLeaseKeys(
  reader: BackendReader,
  lease: bigint,
  sliceKeys: number,
  memory?: Memory,
): Slices<Uint8Array[]> {
  const keys: Uint8Array[] = [];
  let hasLongKeys = false;
  for (let start: Uint8Array = leasedPrefix(lease); ; yield) {
    let bytes = 0;
    let next: Uint8Array | undefined;
    const keysMax = keys.length + sliceKeys;
    reader.scan("leased", { start, end: endOfLease(lease), keysOnly: true }, (rowKey) => {
      if (keys.length === keysMax || bytes >= READ_SLICE_BYTES) {
        next = rowKey;
        return false;
      }
      const stored = liveKeyOfLeasedKey(rowKey);
      const key = isLongLiveKey(stored) ? wholeKey(reader, stored) : stored;
      hasLongKeys ||= key !== stored;
      keys.push(key);
      bytes += key.length + KEY_OVERHEAD_BYTES;
      return true;
    });
    memory?.takeMemory(bytes);
    if (!next) return hasLongKeys ? yield* sortInSlices(keys, compareBytes, weightOfBytes) : keys;
    start = next;
  }
}

/** Returns the lowest key of a lease from `start` on. */
export function firstLeaseKey(reader: BackendReader, lease: bigint, start: Uint8Array): Uint8Array | undefined {
  const from = leasedKey(lease, isLongLiveKey(start) ? liveGroupStart(start) : start);
  let first: Uint8Array | undefined;
  reader.scan("leased", { start: from, end: endOfLease(lease), keysOnly: true }, (rowKey) => {
    const stored = liveKeyOfLeasedKey(rowKey);
    if (first && !isSameLiveGroup(first, stored)) return false;
    const key = isLongLiveKey(stored) ? wholeKey(reader, stored) : stored;
    if (compareBytes(key, start) >= 0 && (!first || compareBytes(key, first) < 0)) first = key;
    // A group of long keys is not sorted, so read all of it.
    return isLongLiveKey(stored);
  });
  return first;
}

function wholeKey(reader: BackendReader, rowKey: Uint8Array): Uint8Array {
  const row = reader.get("live", rowKey);
  assert(row, "a key of a lease is not alive");
  return copyBytes(keyOfKeyValue(loadLive(reader, decodeLiveRow(row))));
}
