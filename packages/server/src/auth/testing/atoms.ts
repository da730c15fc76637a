/**
 * Reference model for ranges of keys. Splits the key space into atoms: each key that a test uses, and the gap after it.
 * Every range of a test is a union of atoms.
 */
import { compareBytes } from "../../lib/bytes.ts";

export interface Range {
  readonly key: Uint8Array;
  readonly rangeEnd: Uint8Array;
}

export const isOpenEnded = (rangeEnd: Uint8Array): boolean => rangeEnd.length === 1 && rangeEnd[0] === 0;

export class Atoms {
  /** Start of each atom. An atom ends where the next one starts; the last one is unbounded. */
  readonly starts: readonly Uint8Array[];

  /** Cached results of {@link requested}, keyed by array identity: tests reuse a few arrays many times. */
  readonly #requested = new Map<Uint8Array, Map<Uint8Array, readonly number[]>>();

  constructor(keys: readonly Uint8Array[]) {
    const all = keys.flatMap((key) => [key, Buffer.concat([key, Uint8Array.of(0)])]).sort(compareBytes);
    this.starts = all.filter((key, i) => i === 0 || compareBytes(all[i - 1] as Uint8Array, key) !== 0);
  }

  /** Returns, for each atom, whether it lies in the range. */
  inRange({ key, rangeEnd }: Range): boolean[] {
    return this.starts.map((start) => {
      if (rangeEnd.length === 0) return compareBytes(start, key) === 0;
      return compareBytes(start, key) >= 0 && (isOpenEnded(rangeEnd) || compareBytes(start, rangeEnd) < 0);
    });
  }

  /** Returns the indexes of the atoms in a range. An empty range counts as its first key. */
  requested(range: Range): readonly number[] {
    let byEnd = this.#requested.get(range.key);
    if (!byEnd) {
      byEnd = new Map();
      this.#requested.set(range.key, byEnd);
    }
    let requested = byEnd.get(range.rangeEnd);
    if (!requested) {
      const atoms = this.inRange(range);
      const flags = atoms.includes(true) ? atoms : this.inRange({ key: range.key, rangeEnd: new Uint8Array(0) });
      requested = flags.flatMap((isRequested, i) => (isRequested ? [i] : []));
      byEnd.set(range.rangeEnd, requested);
    }
    return requested;
  }
}
