/**
 * Run of consecutive entries, packed into a few buffers. A member keeps up to several hundred thousand entries for
 * lagging followers; as separate objects they would dominate the work of the garbage collector.
 */
import { assert } from "../lib/assert.ts";
import type { Entry, EntryType } from "../pb/raftpb.ts";

/** Larger payloads are referenced instead of copied. */
const COPIED_BYTES_MAX = 4 * 1024;

const HAS_DATA = 0x80;

export class PackedEntries {
  readonly firstIndex: number;
  readonly #terms: Float64Array;
  /** Entry type, and a bit that shows whether there is data. */
  readonly #kinds: Uint8Array;
  /** End of each entry's data, which starts at the end of the previous entry's. */
  readonly #ends: Uint32Array;
  readonly #bytes: Uint8Array;
  readonly #large = new Map<number, Uint8Array>();

  /** Packs `entries` from `from` up to but excluding `to`, at least one. */
  constructor(entries: readonly Entry[], from: number, to: number) {
    const first = entries[from];
    assert(first && to <= entries.length, "a run must contain entries");
    this.firstIndex = first.index;
    this.#terms = new Float64Array(to - from);
    this.#kinds = new Uint8Array(to - from);
    this.#ends = new Uint32Array(to - from);
    let end = 0;
    for (let i = 0; i < to - from; i++) {
      const { term, index, type, data } = entries[from + i] as Entry;
      assert(index === this.firstIndex + i && type < HAS_DATA, "the entries of a run must be consecutive");
      this.#terms[i] = term;
      this.#kinds[i] = data === undefined ? type : type | HAS_DATA;
      if (data !== undefined && data.length > COPIED_BYTES_MAX) this.#large.set(i, data);
      else if (data !== undefined) end += data.length;
      this.#ends[i] = end;
    }
    this.#bytes = new Uint8Array(end);
    for (let i = 0; i < to - from; i++) {
      const { data } = entries[from + i] as Entry;
      if (data !== undefined && data.length <= COPIED_BYTES_MAX) this.#bytes.set(data, this.#startOf(i));
    }
  }

  #startOf(i: number): number {
    return i === 0 ? 0 : (this.#ends[i - 1] as number);
  }

  /** Index after the last entry. */
  get endIndex(): number {
    return this.firstIndex + this.#kinds.length;
  }

  term(index: number): number {
    return this.#terms[index - this.firstIndex] as number;
  }

  /** Returns the entry as a new object; its data is shared. */
  entry(index: number): Entry {
    const i = index - this.firstIndex;
    const kind = this.#kinds[i];
    assert(kind !== undefined, () => `entry ${index} is not in this run`);
    return {
      term: this.#terms[i] as number,
      index,
      type: (kind & ~HAS_DATA) as EntryType,
      data:
        (kind & HAS_DATA) === 0
          ? undefined
          : (this.#large.get(i) ?? this.#bytes.subarray(this.#startOf(i), this.#ends[i])),
    };
  }
}
