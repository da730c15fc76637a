// Lists the names of keys at one revision, and can skip a folder.
//
// For each request etcd counts all keys up to the end of its range, whatever the limit. So a request for each folder that
// reached to the end of the range would cost folders times keys. Instead a request ends where its keys are likely to end:
// as far after the last key as that is from the page before. If that finds too few keys, the next requests reach further.
import { commonLength } from "@etcd-ts/cli";
import { isBeforeEnd, isNoEnd, keyAfter, type KeySpan, overlap, prefixRangeEnd } from "@etcd-ts/client/internal";
import type { KeySource, StoredKey } from "./source.ts";

/** etcd counts so many keys in about the time of a request. */
const CHEAP_COUNT = 10_000;

export class SkippingScan {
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
  async next(limit: number): Promise<readonly StoredKey[]> {
    while (this.#rest) {
      const rest = this.#rest;
      const nearEnd = this.#countMax > CHEAP_COUNT ? this.#ends.shift() : undefined;
      const span = nearEnd ? overlap(rest, { key: rest.key, rangeEnd: nearEnd }) : rest;
      if (!span) continue;
      const response = await this.#source.read({ ...span, revision: this.revision, limit, keysOnly: true });
      const { kvs, count, more = count > kvs.length } = response;
      this.revision = response.revision;
      this.#countMax = (span.rangeEnd === rest.rangeEnd ? count : this.#countMax) - kvs.length;
      const [first, last] = [kvs[0]?.key, kvs.at(-1)?.key];
      if (first && last && more) {
        this.#rest = { ...rest, key: keyAfter(last) };
        const previous = this.#previous ?? first;
        const at = Math.min(commonLength(previous, last), last.length - 1);
        const step = Math.max((last[at] as number) - (previous[at] ?? 0), 1);
        this.#aim(last, at, step);
        this.#previous = Uint8Array.from(last);
      } else if (span === rest) this.#rest = undefined;
      else this.#skipTo(span.rangeEnd);
      if (kvs.length > 0) return kvs;
    }
    return [];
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
