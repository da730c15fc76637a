// Reads a range in pages at one revision, and can skip ahead.
//
// For each request etcd counts all keys up to the end of its range, whatever the limit. So reading on to the end of a
// large range would cost pages times keys. Instead a request ends where its keys are likely to end: as far after the
// last key as that is from the page before. If that finds too few keys, the next requests reach further.
import { prefixRangeEnd } from "@etcd-ts/client";
import { commonLength } from "@etcd-ts/cli";
import { isBeforeEnd, isNoEnd, type KeySource, type KeySpan, keyAfter, overlap, type StoredKey } from "./source.ts";

/** etcd counts so many keys in about the time of a request. */
const CHEAP_COUNT = 10_000;
const PAGE = { keysFirst: 32, keysMax: 10_000, bytes: 2 << 20 };

export class Scan {
  readonly #source: KeySource;
  /** What has not been read or skipped. */
  #rest: KeySpan | undefined;
  /** Upper bound of the number of keys in `#rest`. */
  #countMax = Number.POSITIVE_INFINITY;
  /** Ends for the next requests, nearest first. After them comes the end of the range. */
  #ends: Uint8Array[] = [];
  /** The last key of the last full page. */
  #previous: Uint8Array | undefined;
  /** The byte at which `#previous` differs from the page before it. */
  #stepAt = 0;
  /** Length of the prefix that all keys of the range have. */
  readonly #sharedLength: number;
  /** 0 until the first page has been read, unless one was given. */
  revision: number;

  constructor(source: KeySource, span: KeySpan, revision: number) {
    this.#source = source;
    this.#rest = span;
    const { key, rangeEnd } = span;
    const isPrefix = Buffer.compare(prefixRangeEnd(key.subarray(0, rangeEnd.length)), rangeEnd) === 0;
    this.#sharedLength = isPrefix ? rangeEnd.length : commonLength(key, rangeEnd);
    this.revision = revision;
  }

  /** Where the next page starts; undefined at the end. */
  get position(): Uint8Array | undefined {
    return this.#rest?.key;
  }

  /** Returns up to `limit` keys; none only at the end. */
  async next(limit: number, keysOnly: boolean): Promise<readonly StoredKey[]> {
    while (this.#rest) {
      const rest = this.#rest;
      const nearEnd = this.#countMax > CHEAP_COUNT ? this.#ends.shift() : undefined;
      const span = nearEnd ? overlap(rest, { key: rest.key, rangeEnd: nearEnd }) : rest;
      if (!span) continue;
      const { kvs, count, revision } = await this.#source.read({ ...span, revision: this.revision, limit, keysOnly });
      this.revision = revision;
      this.#countMax = (span.rangeEnd === rest.rangeEnd ? count : this.#countMax) - kvs.length;
      const [first, last] = [kvs[0]?.key, kvs.at(-1)?.key];
      if (first && last && count > kvs.length) {
        this.#rest = { ...rest, key: keyAfter(last) };
        const previous = this.#previous ?? first;
        const at = Math.min(commonLength(previous, last), last.length - 1);
        this.#aim(last, at, Math.max((last[at] as number) - (previous[at] ?? 0), 1));
        this.#previous = last;
      } else this.#skipTo(span.rangeEnd);
      if (kvs.length > 0) return kvs;
    }
    return [];
  }

  /** Yields the remaining keys, in pages whose size follows that of the values. */
  async *pages(keysOnly: boolean): AsyncGenerator<readonly StoredKey[]> {
    for (let limit = PAGE.keysFirst; this.#rest; ) {
      const kvs = await this.next(limit, keysOnly);
      yield kvs;
      const bytes = kvs.reduce((sum, { key, value }) => sum + key.length + value.length, 1);
      const fitting = Math.ceil((PAGE.bytes * kvs.length) / bytes);
      limit = Math.min(fitting, kvs.length < limit ? limit : 4 * limit, PAGE.keysMax);
    }
  }

  /** Skips the remaining keys with this prefix. */
  skip(prefix: Uint8Array): void {
    this.#skipTo(prefixRangeEnd(prefix));
    // A step inside a folder says nothing about the next one. Guess that only the last byte of the name differs.
    if (this.#stepAt >= prefix.length) this.#aim(prefix, Math.max(prefix.length - 2, 0), 1);
  }

  /** Sets the next ends: one step after `last` in its byte `at`, and then ever further. */
  #aim(last: Uint8Array, at: number, step: number): void {
    const after = (position: number, distance: number): Uint8Array => {
      const prefix = Uint8Array.from(last.subarray(0, position + 1));
      prefix[position] = Math.min((last[position] as number) + distance, 0xff);
      return prefixRangeEnd(prefix);
    };
    // After a carry, such as from 09 to 10, the steps are small again.
    const ends = this.#stepAt > at && this.#stepAt < last.length ? [after(this.#stepAt, 1)] : [];
    ends.push(after(at, step), after(at, 4 * step));
    for (let up = 1; at - up > this.#sharedLength; up *= 2) ends.push(after(at - up, 1));
    if (at > this.#sharedLength) ends.push(after(this.#sharedLength, 1), after(this.#sharedLength, 4));
    this.#ends = ends;
    this.#stepAt = at;
  }

  #skipTo(end: Uint8Array): void {
    const rest = this.#rest;
    if (!rest || !isBeforeEnd(rest.key, end)) return;
    this.#rest = isNoEnd(end) ? undefined : overlap(rest, { ...rest, key: end });
  }
}
