/** Sizes the index lookups of a read at an older revision, which finds a slice's keys before it knows their sizes. */
import type { Bounds } from "./pairs.ts";

/** Keys beyond the estimate. They cost less than a second lookup. */
const SPARE_KEYS = 8;

export class Lookahead {
  /** Mean size of the pairs of the previous slice; 0 if it had none. */
  #pairBytes = 0;

  /** Returns the number of keys to look up for a slice. */
  keysFor({ keysMax, bytesMax }: Bounds): number {
    return this.#pairBytes === 0 ? keysMax : Math.min(keysMax, Math.ceil(bytesMax / this.#pairBytes) + SPARE_KEYS);
  }

  record(slice: { readonly keys: number; readonly bytes: number }): void {
    this.#pairBytes = slice.keys === 0 ? 0 : slice.bytes / slice.keys;
  }
}
