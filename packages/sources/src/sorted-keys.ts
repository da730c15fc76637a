// Answers requests for ranges from a sorted list of keys.
import { isBeforeEnd, type KeyRequest } from "@etcd-ts/client/internal";
import type { KeyResponse, StoredKey } from "./source.ts";

/** A response ends with the key that reaches this size. */
const RESPONSE_BYTES = 1 << 20;
/** Counted for the objects of each key. Many more of them would outlive the cheap garbage collections. */
const OBJECT_BYTES = 512;

/** Keys in byte order, by position. */
export interface SortedKeys {
  readonly length: number;
  keyAt(position: number): Uint8Array;
  storedAt(position: number): StoredKey;
}

export function readSorted(
  keys: SortedKeys,
  request: KeyRequest,
  revision: number,
  { responseBytes = RESPONSE_BYTES } = {},
): KeyResponse {
  const countWhile = (holds: (key: Uint8Array) => boolean): number => {
    let low = 0;
    for (let high = keys.length; low < high;) {
      const middle = (low + high) >>> 1;
      if (holds(keys.keyAt(middle))) low = middle + 1;
      else high = middle;
    }
    return low;
  };
  const start = countWhile((each) => Buffer.compare(each, request.key) < 0);
  const count = Math.max(countWhile((each) => isBeforeEnd(each, request.rangeEnd)) - start, 0);
  const kvs: StoredKey[] = [];
  for (let bytes = 0; kvs.length < Math.min(count, request.limit) && bytes < responseBytes;) {
    const found = keys.storedAt(start + kvs.length);
    const stored = request.keysOnly ? withoutValue(found) : found;
    kvs.push(stored);
    bytes += stored.key.length + OBJECT_BYTES + stored.value.length;
  }
  return { revision, kvs, count };
}

const NO_VALUE = new Uint8Array(0);

/** Copies the key, which as a view would keep the value in memory. A source that keeps no values has done that. */
export const withoutValue = (stored: StoredKey): StoredKey =>
  stored.valueBytes === undefined ? { ...stored, key: Buffer.from(stored.key), value: NO_VALUE } : stored;
