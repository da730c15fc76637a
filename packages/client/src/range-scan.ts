// Reads a range in pages at one revision, and can skip ahead.
//
// For each request etcd counts all keys up to the end of its range, whatever the limit. So reading on to the end of a
// large range would cost pages times keys. Instead a request ends where its keys are likely to end: as far after the
// last key as that is from the page before. If that finds too few keys, the next requests reach further.
import { prefixRangeEnd } from "./bytes.ts";
import { isBeforeEnd, isNoEnd, type KeySpan, keyAfter, overlap } from "./key-span.ts";
import { PageSize } from "./page-size.ts";
import { Code } from "./wire/index.ts";

/** etcd counts so many keys in about the time of a request, or of reading one key of a large page. */
const CHEAP_COUNT = { keysMax: 10_000, perKey: 16 };
/** A range of fewer keys needs so few requests that the size of the database is not worth another one. */
const SHORT_RANGE_KEYS = 400;

const HELD_MS = 50;

const isTimeout = (error: unknown): boolean =>
  error instanceof Error && ((error as { code?: unknown }).code === Code.DeadlineExceeded || isTimeout(error.cause));

export interface KeyRequest extends KeySpan {
  /** 0 is the latest. */
  readonly revision: number;
  /** At least 1. */
  readonly limit: number;
  readonly keysOnly: boolean;
}

interface Pair {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

export interface KeyResponse<Kv extends Pair> {
  /** The revision that was read. */
  readonly revision: number;
  /** The first keys, in byte order: at most `limit`, and none only if the range has none. */
  readonly kvs: readonly Kv[];
  /** Number of keys in the range, whatever the limit. */
  readonly count: number;
  /** Whether the range has further keys; by default, `count` tells. */
  readonly more?: boolean;
}

export interface RangeReader<Kv extends Pair> {
  read(request: KeyRequest): Promise<KeyResponse<Kv>>;
  /** Returns a size that no response can exceed, if one is known. Pages are then larger. Never rejects. */
  responseBytesMax?(): Promise<number | undefined>;
}

export interface PagesOptions {
  readonly keysOnly: boolean;
  /** The scan stops after this many keys. */
  readonly keysMax?: number;
}

export interface Page<Kv> {
  readonly kvs: readonly Kv[];
  /** Where the next page starts; undefined at the end of the range. */
  readonly next: Uint8Array | undefined;
}

function commonLength(a: Uint8Array, b: Uint8Array): number {
  let length = 0;
  while (length < a.length && a[length] === b[length]) length++;
  return length;
}

export class Scan<Kv extends Pair> {
  readonly #source: RangeReader<Kv>;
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

  constructor(source: RangeReader<Kv>, span: KeySpan, revision: number) {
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
  async next(limit: number, keysOnly: boolean): Promise<readonly Kv[]> {
    const cheapCount = keysOnly ? CHEAP_COUNT.keysMax : Math.min(CHEAP_COUNT.perKey * limit, CHEAP_COUNT.keysMax);
    while (this.#rest) {
      const rest = this.#rest;
      const nearEnd = this.#countMax > cheapCount ? this.#ends.shift() : undefined;
      const span = nearEnd ? overlap(rest, { key: rest.key, rangeEnd: nearEnd }) : rest;
      if (!span) continue;
      const response = await this.#source.read({ ...span, revision: this.revision, limit, keysOnly });
      const { kvs, count, more = count > kvs.length } = response;
      this.revision = response.revision;
      this.#countMax = (span.rangeEnd === rest.rangeEnd ? count : this.#countMax) - kvs.length;
      const [first, last] = [kvs[0]?.key, kvs.at(-1)?.key];
      if (first && last && more) {
        this.#rest = { ...rest, key: keyAfter(last) };
        const previous = this.#previous ?? first;
        const at = Math.min(commonLength(previous, last), last.length - 1);
        const step = Math.max((last[at] as number) - (previous[at] ?? 0), 1);
        // Each end costs a page that is not full, so small pages share one.
        this.#aim(last, at, keysOnly ? step : 3 * step);
        if (!keysOnly && count - kvs.length <= cheapCount) this.#ends.unshift(span.rangeEnd);
        this.#previous = Uint8Array.from(last);
      } else if (span === rest) this.#rest = undefined;
      else this.#skipTo(span.rangeEnd);
      if (kvs.length > 0) return kvs;
    }
    return [];
  }

  /** Yields the remaining keys; at least one page. The next page is requested while the consumer has the current one. */
  async *pages({ keysOnly, keysMax = Number.POSITIVE_INFINITY }: PagesOptions): AsyncGenerator<Page<Kv>> {
    const size = new PageSize();
    let keysLeft = keysMax;
    let hasAsked = false;
    const readPage = async (): Promise<Page<Kv>> => {
      if (!hasAsked && keysLeft > SHORT_RANGE_KEYS && this.#countMax > SHORT_RANGE_KEYS && this.#previous) {
        hasAsked = true;
        const startMs = performance.now();
        size.databaseBytes = (await this.#source.responseBytesMax?.()) ?? size.databaseBytes;
        size.noteRoundTrip(performance.now() - startMs);
      }
      const { keys, isListedFirst } = size.next(keysOnly, hasAsked);
      const [limit, startMs] = [Math.min(keys, keysLeft), performance.now()];
      const kvs = await (isListedFirst ? this.#nextConcurrently(limit, size.safeKeys) : this.next(limit, keysOnly));
      size.notePage(kvs, limit, performance.now() - startMs);
      keysLeft -= kvs.length;
      return { kvs, next: this.position };
    };
    let page = await readPage();
    while (page.next && keysLeft > 0) {
      const coming = readPage();
      coming.catch(() => {}); // the await below throws the error, unless the consumer stops first
      const yieldedAtMs = performance.now();
      yield page;
      const heldMs = performance.now() - yieldedAtMs;
      // A consumer that blocks the thread uses up the time of that request, and keeps its response from being read.
      page = await coming.catch((error: unknown) =>
        heldMs > HELD_MS && isTimeout(error) ? readPage() : Promise.reject(error),
      );
    }
    yield page;
  }

  /** Lists keys, and then reads their values in concurrent requests, so that a long link costs two round trips. */
  async #nextConcurrently(limit: number, keysPerRequest: number): Promise<readonly Kv[]> {
    const rest = this.#rest;
    const listed = await this.next(limit, true);
    const requests = Array.from({ length: Math.ceil(listed.length / keysPerRequest) }, (_, i) => {
      const part = listed.slice(i * keysPerRequest, (i + 1) * keysPerRequest);
      const span = { key: (part[0] as Kv).key, rangeEnd: keyAfter((part.at(-1) as Kv).key) };
      return this.#source.read({ ...span, revision: this.revision, limit: keysPerRequest, keysOnly: false });
    });
    try {
      return (await Promise.all(requests)).flatMap(({ kvs }) => kvs);
    } catch (error) {
      this.#rest = rest;
      throw error;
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
