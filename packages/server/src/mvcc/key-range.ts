/** Intervals of user keys, as used in requests: a single key, [key, end), or everything from a key on. */
import { compareBytes, EMPTY_BYTES } from "../lib/bytes.ts";

export interface KeyRange {
  /** Inclusive. */
  readonly start: Uint8Array;
  /** Exclusive; `undefined` if the range has no upper bound. Ignored if `isSingle`. */
  readonly end: Uint8Array | undefined;
  /** The range is only `start`. */
  readonly isSingle: boolean;
}

const isOpenEnd = (rangeEnd: Uint8Array): boolean => rangeEnd.length === 1 && rangeEnd[0] === 0;

/** Parses a range: an empty `rangeEnd` means only the key, a single zero byte everything from the key on. */
export function keyRange(key: Uint8Array, rangeEnd: Uint8Array = EMPTY_BYTES): KeyRange {
  if (rangeEnd.length === 0) return { start: key, end: undefined, isSingle: true };
  return { start: key, end: isOpenEnd(rangeEnd) ? undefined : rangeEnd, isSingle: false };
}

/** Returns whether the end is not above the start. Such a range contains nothing, but is not an error. */
export function isEmptyRange(range: KeyRange): boolean {
  return !range.isSingle && range.end !== undefined && compareBytes(range.start, range.end) >= 0;
}

/** Returns the next possible key after `key`: with a zero byte appended. */
export function keyAfter(key: Uint8Array): Uint8Array {
  const after = new Uint8Array(key.length + 1);
  after.set(key);
  return after;
}
