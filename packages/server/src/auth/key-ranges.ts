/**
 * Set of keys, stored as sorted intervals that neither overlap nor touch: [a, c) and [c, e) become [a, e). A single key
 * is the interval up to its successor, which is the key followed by a zero byte. Built once, queried often.
 *
 * Ranges are written as in requests: an empty end means a single key, an end of one zero byte means that the range
 * has no upper bound.
 */
import { type KeyString, keyBytes, keyString } from "../lib/bytes.ts";

interface Interval {
  readonly start: KeyString;
  /** Exclusive; undefined means the end of the key space. */
  readonly end: KeyString | undefined;
}

function endOf(key: Uint8Array, rangeEnd: Uint8Array): KeyString | undefined {
  if (rangeEnd.length === 0) return `${keyString(key)}\0` as KeyString;
  return rangeEnd.length === 1 && rangeEnd[0] === 0 ? undefined : keyString(rangeEnd);
}

export class KeyRanges {
  /** Ascending and disjoint, with a gap between neighbours. */
  readonly #intervals: readonly Interval[];

  constructor(ranges: readonly { readonly key: Uint8Array; readonly rangeEnd: Uint8Array }[]) {
    const sorted = ranges
      .map(({ key, rangeEnd }): Interval => ({ start: keyString(key), end: endOf(key, rangeEnd) }))
      .filter(({ start, end }) => end === undefined || start < end)
      .sort((a, b) => (a.start < b.start ? -1 : a.start > b.start ? 1 : 0));
    const merged: Interval[] = [];
    for (const interval of sorted) {
      const last = merged.at(-1);
      if (!last || (last.end !== undefined && last.end < interval.start)) {
        merged.push(interval);
      } else if (last.end !== undefined && (interval.end === undefined || interval.end > last.end)) {
        merged[merged.length - 1] = { start: last.start, end: interval.end };
      }
    }
    this.#intervals = merged;
  }

  /**
   * Returns whether the set contains every key of the range. A range that ends before it begins counts as its first key
   * alone.
   */
  covers(key: Uint8Array, rangeEnd: Uint8Array): boolean {
    const start = keyString(key);
    const found = this.#floorInterval(start);
    if (!found) return false;
    if (found.end === undefined) return true;
    if (start >= found.end) return false;
    const end = endOf(key, rangeEnd);
    return end !== undefined && end <= found.end;
  }

  /** For a key of the set, returns the next key outside of the set; undefined if there is none. */
  gapAfter(key: Uint8Array): Uint8Array | undefined {
    const end = this.#floorInterval(keyString(key))?.end;
    return end === undefined ? undefined : keyBytes(end);
  }

  #floorInterval(start: KeyString): Interval | undefined {
    const intervals = this.#intervals;
    let low = 0;
    let high = intervals.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((intervals[middle] as Interval).start <= start) low = middle + 1;
      else high = middle;
    }
    return intervals[low - 1];
  }
}
