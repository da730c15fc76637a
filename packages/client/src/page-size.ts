// Chooses how many keys a scan requests. etcd limits a response by keys, not by bytes, and nothing tells the size of a
// value before it is read.

/** No response may exceed this. */
const RESPONSE_BYTES_MAX = 64e6;
/** etcd's default for --max-request-bytes. */
const PAIR_BYTES_MAX = 1.5 * 2 ** 20;
/** The size that a member reports lacks the writes that it has not committed yet. */
const UNCOUNTED_BYTES = 16e6;
/** The number of keys that fits into a response of a cluster with etcd's default limit. */
export const SAFE_PAGE_KEYS = Math.floor(RESPONSE_BYTES_MAX / PAIR_BYTES_MAX);
const KEYS_MAX = 16_384;
/** Before 3.7, etcd loads the values of a page even if it returns only keys. */
const LISTED_KEYS_MAX = 1_000;
/** The page size doubles while pages stay below this many bytes, and shrinks when a page exceeds four times as many. */
const PAGE_BYTES = 1 << 20;

/**
 * A page that takes longer than the first of these times is probably waiting for a long link, where each page costs a
 * round trip. Such pages grow fourfold, up to this size, but only while they stay far from a call's usual timeout.
 */
const LONG_LINK = { fromMs: 15, untilMs: 500, pageBytes: 16 << 20 };

/** Returns whether one response may hold all that is left of a database. */
export const fitsOneResponse = (databaseBytes: number): boolean =>
  databaseBytes <= RESPONSE_BYTES_MAX - UNCOUNTED_BYTES;

export class PageSize {
  #pairBytesMax = PAIR_BYTES_MAX;
  #bytesRead = 0;
  #fastestMs = Number.POSITIVE_INFINITY;
  /** The number of keys that suits the values so far, and the link. */
  #wanted = this.safeKeys;
  /** Size of the database, which all keys together cannot exceed. */
  databaseBytes = Number.POSITIVE_INFINITY;

  /** The number of keys that fits into a response even if every value has the largest size. */
  get safeKeys(): number {
    return Math.max(Math.floor(RESPONSE_BYTES_MAX / this.#pairBytesMax), 1);
  }

  /**
   * Returns the number of keys for the next page. With `isListedFirst`, several requests must read their values.
   * @param isLongRange whether that is worth its additional request
   */
  next(keysOnly: boolean, isLongRange: boolean): { readonly keys: number; readonly isListedFirst: boolean } {
    if (fitsOneResponse(this.databaseBytes - this.#bytesRead)) return { keys: this.#wanted, isListedFirst: false };
    const isListedFirst =
      isLongRange && !keysOnly && this.#fastestMs >= LONG_LINK.fromMs && this.#wanted >= 2 * this.safeKeys;
    return { keys: Math.min(this.#wanted, keysOnly || isListedFirst ? LISTED_KEYS_MAX : this.safeKeys), isListedFirst };
  }

  noteRoundTrip(tookMs: number): void {
    this.#fastestMs = Math.min(this.#fastestMs, tookMs);
  }

  /** @param limit the number of keys that was requested */
  notePage(kvs: readonly { key: Uint8Array; value: Uint8Array }[], limit: number, tookMs: number): void {
    this.noteRoundTrip(tookMs);
    let bytes = 0;
    for (const { key, value } of kvs) {
      bytes += key.length + value.length;
      this.#pairBytesMax = Math.max(this.#pairBytesMax, key.length + value.length);
    }
    this.#bytesRead += bytes;
    const { fromMs, untilMs, pageBytes } = LONG_LINK;
    let factor = bytes < PAGE_BYTES ? 2 : bytes > 4 * PAGE_BYTES ? (4 * PAGE_BYTES) / bytes / 2 : 1;
    if (tookMs >= fromMs && tookMs < 2 * untilMs) factor = Math.min(tookMs < untilMs ? 4 : 1, pageBytes / bytes);
    // A page that ends with its range says nothing about a larger one.
    if (kvs.length < limit && factor >= 1) return;
    const keys = Math.max(Math.floor(kvs.length * factor), bytes < PAGE_BYTES ? 2 * kvs.length : 1);
    this.#wanted = Math.min(keys, KEYS_MAX);
  }
}
