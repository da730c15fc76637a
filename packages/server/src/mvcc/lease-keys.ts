/** Reads the table `leased`, which lists the keys of each lease. */
import { assert } from "../lib/assert.ts";
import { compareBytes, copyBytes } from "../lib/bytes.ts";
import type { Slices } from "../lib/slices.ts";
import {
  type BackendReader,
  decodeLiveRow,
  isLongLiveKey,
  keyOfKeyValue,
  leasedPrefix,
  liveKeyOfLeasedKey,
} from "../storage/index.ts";
import { loadLive } from "./range/pairs.ts";

/** Returns the keys of a lease in ascending order. They must not change between the slices. */
export function* readLeaseKeys(reader: BackendReader, lease: bigint, sliceKeys: number): Slices<Uint8Array[]> {
  const prefix = leasedPrefix(lease);
  const keys: Uint8Array[] = [];
  let hasLongKeys = false;
  for (let start: Uint8Array = prefix; ; yield) {
    const keysMax = keys.length + sliceKeys;
    let next: Uint8Array | undefined;
    reader.scan("leased", { start, keysOnly: true }, (rowKey) => {
      if (compareBytes(rowKey.subarray(0, prefix.length), prefix) !== 0) return false;
      if (keys.length === keysMax) {
        next = rowKey;
        return false;
      }
      const key = liveKeyOfLeasedKey(rowKey);
      hasLongKeys ||= isLongLiveKey(key);
      keys.push(isLongLiveKey(key) ? wholeKey(reader, key) : key);
      return true;
    });
    if (!next) return hasLongKeys ? keys.sort(compareBytes) : keys;
    start = next;
  }
}

function wholeKey(reader: BackendReader, rowKey: Uint8Array): Uint8Array {
  const row = reader.get("live", rowKey);
  assert(row, "a key of a lease is not alive");
  return copyBytes(keyOfKeyValue(loadLive(reader, decodeLiveRow(row))));
}
