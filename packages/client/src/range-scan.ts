// Reads a range in pages at one revision.
import { type KeySpan, keyAfter, overlap } from "./key-span.ts";
import { PageEnd } from "./page-end.ts";
import { PageSize, type Pair } from "./page-size.ts";
import { Code } from "./wire/index.ts";

export interface KeyRequest extends KeySpan {
  /** 0 is the latest. */
  readonly revision: number;
  /** At least 1. */
  readonly limit: number;
  readonly keysOnly: boolean;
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
}

export interface PagesOptions {
  /** 0 is the latest. */
  readonly revision: number;
  readonly keysOnly: boolean;
  /** The scan stops after this many keys. */
  readonly keysMax?: number;
}

export interface Page<Kv> {
  /** The revision that was read. */
  readonly revision: number;
  readonly kvs: readonly Kv[];
  /** Where the next page starts; undefined at the end of the range. */
  readonly next: Uint8Array | undefined;
}

/** Returns whether a page may have failed because it took the member too long to build, or exceeded a size limit. */
function mayBeTooLarge(error: unknown): boolean {
  if (!(error instanceof Error)) return false;
  const { code } = error as { code?: unknown };
  return code === Code.DeadlineExceeded || code === Code.ResourceExhausted || mayBeTooLarge(error.cause);
}

/**
 * Yields at least one page; only the last may be empty. The next page is requested while the consumer has the current
 * one.
 */
export async function* scanPages<Kv extends Pair>(
  source: RangeReader<Kv>,
  range: KeySpan,
  { revision, keysOnly, keysMax = Number.POSITIVE_INFINITY }: PagesOptions,
): AsyncGenerator<Page<Kv>> {
  const size = new PageSize(keysOnly);
  const end = new PageEnd();
  let keysLeft = keysMax;
  /** What the first response has counted, less what has been read. */
  let unread: number | undefined;
  const readPage = async (key: Uint8Array, at: number): Promise<Page<Kv>> => {
    const rest = { key, rangeEnd: range.rangeEnd };
    const limit = Math.min(size.keys, keysLeft);
    const guess = end.guess({ key, limit, unread: unread ?? 0 });
    const isGuessed = guess !== undefined && (!size.end || Buffer.compare(guess, size.end) < 0);
    const bound = isGuessed ? guess : size.end;
    const after = bound && overlap(rest, { ...rest, key: bound });
    const span = after ? { key, rangeEnd: after.key } : rest;
    let response: KeyResponse<Kv>;
    try {
      response = await source.read({ ...span, revision: at, limit, keysOnly });
    } catch (error) {
      if (mayBeTooLarge(error) && size.shrink()) return readPage(key, at);
      throw error;
    }
    const { kvs, count, more = count > kvs.length } = response;
    const last = more ? kvs.at(-1) : undefined;
    keysLeft -= kvs.length;
    // A source that reads each page at its latest revision may have gained keys.
    unread = at === 0 || at === response.revision ? (unread ?? count) - kvs.length : Number.POSITIVE_INFINITY;
    const isTypical = end.notePage(kvs, { limit, isCut: isGuessed && !last });
    if (!last && !isGuessed) size.noteEndOfFolder();
    else if (isTypical) size.notePage(kvs);
    const next = last ? keyAfter(last.key) : unread === 0 ? undefined : after?.key;
    return next && kvs.length === 0 ? readPage(next, response.revision) : { revision: response.revision, kvs, next };
  };
  let page = await readPage(range.key, revision);
  while (page.next && keysLeft > 0) {
    const coming = readPage(page.next, page.revision);
    coming.catch(() => {}); // the await below throws the error, unless the consumer stops first
    yield page;
    page = await coming;
  }
  yield page;
}
