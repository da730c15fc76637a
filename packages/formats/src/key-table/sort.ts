// Sorts keys by three bytes at a time, with the engine's sort of plain numbers. A sort with a function that compares
// two keys takes several times as long, because keys share long prefixes.

export interface SortedBytes {
  /** Returns the memory that holds a key, and where the key starts and ends in it. */
  bytesOf(key: number): Uint8Array;
  startOf(key: number): number;
  endOf(key: number): number;
}

const DIGIT_BYTES = 3;
/** Fewer keys are sorted by insertion. */
const GROUP_KEYS_MIN = 8;
/** Offsets of the two halves of a 64-bit number. */
const LOW = new Uint8Array(Uint16Array.of(1).buffer)[0] === 1 ? 0 : 1;
const HIGH = 1 - LOW;

/** Returns the numbers from 0 to `count` in the byte order of their keys, which must be distinct. */
export function sortKeys(keys: SortedBytes, count: number): Uint32Array {
  const order = new Uint32Array(count);
  for (let i = 0; i < count; i++) order[i] = i;
  // Each entry has a digit of a key in its high half, and the key's number in its low half.
  const entries = new BigUint64Array(count);
  const halves = new Uint32Array(entries.buffer);

  // Three numbers for each group that is not sorted yet: its start, its end, and how many bytes its keys share.
  const groups = [0, count, 0];
  while (groups.length > 0) {
    const known = groups.pop()!;
    const end = groups.pop()!;
    const start = groups.pop()!;
    if (end - start < GROUP_KEYS_MIN) {
      insertionSort(keys, order, start, end, known);
      continue;
    }

    const shared = sharedBytes(keys, order, start, end, known);
    let isSorted = true;
    for (let i = start; i < end; i++) {
      halves[2 * i + HIGH] = digitOf(keys, order[i]!, shared);
      halves[2 * i + LOW] = order[i]!;
      isSorted &&= i === start || halves[2 * i + HIGH]! >= halves[2 * i - 2 + HIGH]!;
    }
    if (!isSorted) entries.subarray(start, end).sort();

    for (let first = start, i = start; i < end; i++) {
      order[i] = halves[2 * i + LOW]!;
      if (i + 1 < end && halves[2 * i + 2 + HIGH] === halves[2 * i + HIGH]) continue;
      // Only equal keys could share a digit that is not full.
      if (i > first && (halves[2 * i + HIGH]! & 0xff) === DIGIT_BYTES) groups.push(first, i + 1, shared + DIGIT_BYTES);
      first = i + 1;
    }
  }
  return order;
}

/** Returns the next bytes of a key, padded with zeros, and then their number: a key comes before those that extend it. */
function digitOf(keys: SortedBytes, key: number, offset: number): number {
  const bytes = keys.bytesOf(key);
  const at = keys.startOf(key) + offset;
  const length = Math.min(keys.endOf(key) - at, DIGIT_BYTES);
  let digit = 0;
  for (let i = 0; i < DIGIT_BYTES; i++) digit = (digit << 8) | (i < length ? bytes[at + i]! : 0);
  return (digit << 8) | length;
}

/** Returns the length of the prefix that all keys of a group have, which is at least `known`. */
function sharedBytes(keys: SortedBytes, order: Uint32Array, start: number, end: number, known: number): number {
  const first = keys.bytesOf(order[start]!);
  const firstAt = keys.startOf(order[start]!);
  let shared = keys.endOf(order[start]!) - firstAt;
  // From the end, because the last key of a group that is nearly sorted differs earliest.
  for (let i = end - 1; i > start && shared > known; i--) {
    const bytes = keys.bytesOf(order[i]!);
    const at = keys.startOf(order[i]!);
    const lengthMax = Math.min(shared, keys.endOf(order[i]!) - at);
    for (shared = known; shared < lengthMax && bytes[at + shared] === first[firstAt + shared];) shared++;
  }
  return shared;
}

function insertionSort(keys: SortedBytes, order: Uint32Array, start: number, end: number, known: number): void {
  for (let i = start + 1; i < end; i++) {
    const key = order[i]!;
    let to = i;
    for (; to > start && isBefore(keys, key, order[to - 1]!, known); to--) order[to] = order[to - 1]!;
    order[to] = key;
  }
}

function isBefore(keys: SortedBytes, one: number, other: number, known: number): boolean {
  const bytes = keys.bytesOf(one);
  const otherBytes = keys.bytesOf(other);
  const end = keys.endOf(one);
  const otherEnd = keys.endOf(other);
  let at = keys.startOf(one) + known;
  let otherAt = keys.startOf(other) + known;
  for (; at < end && otherAt < otherEnd; at++, otherAt++) {
    if (bytes[at] !== otherBytes[otherAt]) return bytes[at]! < otherBytes[otherAt]!;
  }
  return otherAt < otherEnd;
}
