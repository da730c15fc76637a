import type { Slices } from "./scheduling/slices.ts";

/** Items sorted, or comparisons made while merging, per slice. */
export const SORT_SLICE = 2048;

/** Comparing this many bytes costs as much as comparing two numbers. */
const BYTES_PER_WEIGHT = 1024;

export const weightOfBytes = (bytes: Uint8Array): number => 1 + bytes.length / BYTES_PER_WEIGHT;

/** Binary search: returns the first index in [from, to) for which `isBefore` is false; `to` if there is none. */
export function lowerBound(from: number, to: number, isBefore: (index: number) => boolean): number {
  let low = from;
  let high = to;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (isBefore(middle)) low = middle + 1;
    else high = middle;
  }
  return low;
}

type Comparator<T> = (a: T, b: T) => number;

/** Performs a stable merge sort. `weightOf` returns the cost of comparing an item, relative to a number. */
export function* sortInSlices<T extends object>(
  items: readonly T[],
  compare: Comparator<T>,
  weightOf: (item: T) => number = () => 1,
): Slices<T[]> {
  let runs: T[][] = [];
  for (let at = 0; at < items.length;) {
    const from = at;
    for (let weight = 0; at < items.length && weight < SORT_SLICE; at++) weight += weightOf(items[at] as T);
    runs.push(items.slice(from, at).sort(compare));
    if (at < items.length) yield;
  }
  while (runs.length > 1) {
    const merged: T[][] = [];
    for (let i = 0; i < runs.length; i += 2) {
      merged.push(yield* merge(runs[i] ?? [], runs[i + 1] ?? [], compare, weightOf));
    }
    runs = merged;
  }
  return runs[0] ?? [];
}

function* merge<T>(a: T[], b: T[], compare: Comparator<T>, weightOf: (item: T) => number): Slices<T[]> {
  const merged: T[] = [];
  let weight = 0;
  for (let i = 0, j = 0; i < a.length || j < b.length;) {
    const [first, second] = [a[i], b[j]];
    const taken = (first && (!second || compare(first, second) <= 0) ? a[i++] : b[j++]) as T;
    merged.push(taken);
    weight += weightOf(taken);
    if (weight < SORT_SLICE) continue;
    weight = 0;
    yield;
  }
  return merged;
}

/** Returns how many numbers of an ascending list are at most `limit`. */
export function countUpTo(ascending: ArrayLike<number>, limit: number): number {
  let [low, high] = [0, ascending.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((ascending[middle] as number) <= limit) low = middle + 1;
    else high = middle;
  }
  return low;
}
