/**
 * Tells that a key is not in the table `live` of the file, without a search. Proving that from the file takes three
 * searches (checked-store.ts), which each put of a new key would pay on every member.
 *
 * It is a Bloom filter of keys that were read with their checksums or written by this process, so damage in the file
 * cannot make it call an existing key absent. It cannot forget keys, and is built again when it is full. A build scans
 * the table in slices, and begins only once the misses have cost about as much as it will.
 */
import type { Clock, Timer } from "../../lib/clock.ts";
import { DamageError } from "../../lib/damage.ts";
import { hashBytes } from "./layer.ts";
import type { BackendReader } from "./types.ts";

/** With four bits for each key, about one absent key in 200 passes a full filter. */
const KEYS_PER_WORD = 2;
const WORDS_MIN = 2 ** 15;
/** A new filter has room for at least this multiple of the table's keys. */
const GROWTH = 2;
/** A miss takes as long as scanning this many rows. */
const ROWS_PER_MISS = 32;
const SLICE_ROWS = 2000;

/** All bits of a key are in one word, so that a lookup touches one line of the cache. */
class Bloom {
  readonly #words: Int32Array;
  #keysLeft: number;

  constructor(keys: number) {
    this.#words = new Int32Array(2 ** Math.ceil(Math.log2(Math.max(WORDS_MIN, keys / KEYS_PER_WORD))));
    this.#keysLeft = this.#words.length * KEYS_PER_WORD;
  }

  get isFull(): boolean {
    return this.#keysLeft < 0;
  }

  has(hash: number): boolean {
    const bits = bitsOf(hash);
    return ((this.#words[hash & (this.#words.length - 1)] as number) & bits) === bits;
  }

  add(hash: number): void {
    if (this.has(hash)) return;
    const at = hash & (this.#words.length - 1);
    this.#words[at] = (this.#words[at] as number) | bitsOf(hash);
    this.#keysLeft--;
  }
}

function bitsOf(hash: number): number {
  const mixed = Math.imul(hash, 0x9e3779b1);
  return (1 << (mixed >>> 27)) | (1 << (mixed >>> 22)) | (1 << (mixed >>> 17)) | (1 << (mixed >>> 12));
}

export class KeyFilter {
  readonly #reader: Pick<BackendReader, "scan">;
  readonly #clock: Clock;
  readonly #countRows: () => number;
  /** Invariant: has every key of the file. */
  #complete: Bloom | undefined;
  #building: Bloom | undefined;
  #slice: Timer | undefined;
  /** Misses until the next build; undefined before the first one is counted. */
  #missesLeft: number | undefined;

  /** @param countRows returns the number of rows in the file's table */
  constructor(reader: Pick<BackendReader, "scan">, clock: Clock, countRows: () => number) {
    this.#reader = reader;
    this.#clock = clock;
    this.#countRows = countRows;
  }

  isAbsent(key: Uint8Array): boolean {
    return this.#complete !== undefined && !this.#complete.has(hashBytes(key, 0, key.length));
  }

  /** Must be called with the hashes of a layer's keys before the layer is dropped. */
  add(hashes: Iterable<number>): void {
    for (const bloom of [this.#complete, this.#building]) {
      if (bloom) for (const hash of hashes) bloom.add(hash);
    }
  }

  /** Records that the file was searched in vain. */
  missed(): void {
    if (this.#building || this.#complete?.isFull === false) return;
    this.#missesLeft ??= this.#countRows() / ROWS_PER_MISS;
    if (--this.#missesLeft > 0) return;
    this.#missesLeft = undefined;
    this.#building = new Bloom(GROWTH * this.#countRows());
    this.#scanLater(this.#building, undefined);
  }

  /** Not within the lookup: a write that meets a damaged row halts the member, even if it does not need that row. */
  #scanLater(bloom: Bloom, start: Uint8Array | undefined): void {
    this.#slice = this.#clock.after(1, () => this.#scan(bloom, start), { unref: true });
  }

  #scan(bloom: Bloom, start: Uint8Array | undefined): void {
    let next: Uint8Array | undefined;
    let rows = 0;
    try {
      this.#reader.scan("live", { start, keysOnly: true, withDeleted: true }, (key) => {
        bloom.add(hashBytes(key, 0, key.length));
        if (++rows === SLICE_ROWS) next = key;
        return next === undefined;
      });
    } catch (error) {
      // The backend has reported it. The build stays unfinished, so that no other begins.
      if (error instanceof DamageError) return;
      throw error;
    }
    if (next) this.#scanLater(bloom, next);
    else [this.#complete, this.#building] = [bloom, undefined];
  }

  /** Must be called when the file gets other rows, or is closed. */
  reset(): void {
    this.#slice?.cancel();
    [this.#complete, this.#building, this.#missesLeft] = [undefined, undefined, undefined];
  }
}
