import { createHash } from "node:crypto";

/** A slot has 96 bits of a key's hash, then the key's last position plus one. */
const SLOT_WORDS = 4;

/**
 * Returns 1 for each of `count` keys that occurs again later, else 0. The table is outside the heap, and takes 32 bytes
 * for a key of any length.
 */
export function findRepeated(keys: Iterable<Uint8Array>, count: number): Uint8Array {
  const slots = 2 * count + 1;
  const table = new Uint32Array(slots * SLOT_WORDS);
  const isRepeated = new Uint8Array(count);
  let position = 0;
  for (const key of keys) {
    const digest = createHash("sha256").update(key).digest();
    const hash = [0, 4, 8].map((offset) => digest.readUInt32LE(offset));
    let at = (digest.readUInt32LE(12) % slots) * SLOT_WORDS;
    while (table[at + 3] !== 0 && hash.some((word, i) => table[at + i] !== word)) at = (at + SLOT_WORDS) % table.length;
    const earlier = table[at + 3] as number;
    if (earlier !== 0) isRepeated[earlier - 1] = 1;
    table.set([...hash, ++position], at);
  }
  return isRepeated;
}
