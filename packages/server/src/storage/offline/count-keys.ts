/** Counts the current keys of a database. Memory holds a hash of each key, and not the key. */
import type { JobOptions } from "../convert/job.ts";
import type { Store } from "../convert/store.ts";
import { keyOfKeyValue } from "../schema/key-value.ts";
import { isTombstoneKey } from "../schema/revision.ts";

const FIRST_SLOTS = 1024;
const LOAD_MAX = 0.75;

/** Returns a positive integer of 52 bits. Among ten million keys, two share one in about one database of a hundred. */
function hashOf(key: Uint8Array): number {
  let low = 0x811c9dc5;
  let high = key.length;
  for (let at = 0; at < key.length; at++) {
    const byte = key[at] as number;
    low = Math.imul(low ^ byte, 0x01000193);
    low ^= low >>> 15;
    high = Math.imul(high + byte, 0x9e3779b1);
    high ^= high >>> 13;
  }
  return (high >>> 12) * 2 ** 32 + (low >>> 0) + 1;
}

/** Linear probing. A slot has a hash, which is negative if its key is deleted, or 0 if it is free. */
function slotOf(slots: Float64Array, hash: number): number {
  const mask = slots.length - 1;
  let slot = hash & mask;
  while (slots[slot] !== 0 && Math.abs(slots[slot] as number) !== hash) slot = (slot + 1) & mask;
  return slot;
}

/** Leaves out the rows without a key that restores with a bump write. Throws RangeError if a row is damaged. */
export function countCurrentKeys(store: Store, onProgress?: JobOptions["onProgress"]): number {
  let slots = new Float64Array(FIRST_SLOTS);
  let used = 0;
  for (const rows = store.cursor("key"); rows.next(); ) {
    onProgress?.({ what: "counting keys", doneBytes: store.bytesRead, totalBytes: store.sizeBytes });
    const key = keyOfKeyValue(rows.value);
    if (key.length === 0) continue;
    const hash = hashOf(key);
    const slot = slotOf(slots, hash);
    if (slots[slot] === 0) used++;
    slots[slot] = isTombstoneKey(rows.key) ? -hash : hash;
    if (used < slots.length * LOAD_MAX) continue;
    const larger = new Float64Array(2 * slots.length);
    for (const each of slots) if (each !== 0) larger[slotOf(larger, Math.abs(each))] = each;
    slots = larger;
  }
  return slots.reduce((count, each) => count + Number(each > 0), 0);
}
