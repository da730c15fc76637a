/**
 * Reads a large range page by page at the revision of the first page, so that client and server never hold more than
 * two pages. It uses only Range requests and works with every etcd server.
 */
import type { Client } from "./client.ts";
import type { CallOptions } from "./options.ts";
import { Code, type Init, KV, type RangeRequest, type RangeResponse, SortOrder, SortTarget } from "./wire/index.ts";

/** Number of keys in the first page, and maximum number of keys in a page. */
const PAGE_KEYS_FIRST = 64;
const PAGE_KEYS_MAX = 16_384;
/** The page size doubles while pages stay below this many bytes, and shrinks when a page exceeds four times as many. */
const PAGE_BYTES = 1 << 20;

/**
 * A page that takes longer than the first of these times is probably waiting for a long link, where each page costs a
 * round trip. Such pages grow fourfold, up to this size, but only while they stay far from a call's usual timeout.
 */
const LONG_LINK = { fromMs: 15, untilMs: 500, pageBytes: 16 << 20 };

/** Returns the number of keys for the next page, after one of `size` keys. */
function nextPageSize(size: number, bytes: number, tookMs: number): number {
  const { fromMs, untilMs, pageBytes } = LONG_LINK;
  let factor = bytes < PAGE_BYTES ? 2 : bytes > 4 * PAGE_BYTES ? 1 / 4 : 1;
  if (tookMs >= fromMs && tookMs < 2 * untilMs) factor = Math.min(tookMs < untilMs ? 4 : 1, pageBytes / bytes);
  return Math.min(Math.max(Math.floor(size * factor), bytes < PAGE_BYTES ? 2 * size : 1), PAGE_KEYS_MAX);
}

/** Returns whether a range can be read in pages: only results in ascending key order can be continued after a key. */
export function canPage({ rangeEnd, sortOrder, sortTarget, countOnly }: Init<RangeRequest>): boolean {
  if (rangeEnd === undefined || rangeEnd.length === 0 || countOnly) return false;
  // With any other target the server sorts, even if no order is given.
  if ((sortTarget ?? SortTarget.Key) !== SortTarget.Key) return false;
  return (sortOrder ?? SortOrder.None) === SortOrder.None || sortOrder === SortOrder.Ascend;
}

/**
 * Yields the pages of a request for which {@link canPage} is true; at least one. Each page has the header and `count`
 * of the first. `more` is true if more keys follow; on the last page, it means that `limit` cut off the result. The
 * next page is requested while the consumer processes the current one. Throws Compacted if the revision is compacted
 * meanwhile.
 */
export async function* rangePages(
  client: Pick<Client, "call">,
  request: Init<RangeRequest>,
  options: CallOptions = {},
): AsyncGenerator<RangeResponse, void> {
  if (!canPage(request)) throw new RangeError("only a range in ascending key order can be read in pages");
  const keysMax = request.limit !== undefined && request.limit > 0 ? request.limit : Number.POSITIVE_INFINITY;
  let tookMs = 0;
  const readPage = async (change: Init<RangeRequest>): Promise<RangeResponse> => {
    const startMs = performance.now();
    const response = await client.call(KV.methods.range, { ...request, ...change }, options);
    tookMs = performance.now() - startMs;
    return response;
  };
  let size = PAGE_KEYS_FIRST;
  let page = await readPage({ limit: Math.min(size, keysMax) });
  const { header, count } = page;
  const revision = request.revision || header?.revision || 0;
  for (let keysRead = 0; ; ) {
    keysRead += page.kvs.length;
    const last = page.kvs.at(-1);
    if (!page.more || !last || keysRead >= keysMax) {
      yield { ...page, header, count };
      return;
    }
    const bytes = page.kvs.reduce((sum, kv) => sum + kv.key.length + kv.value.length, 0);
    size = nextPageSize(size, bytes, tookMs);
    const key = new Uint8Array(last.key.length + 1);
    key.set(last.key);
    // The next page may come from another member, which must have reached the first page's revision, so this read is
    // always linearizable.
    const change = { key, revision, limit: Math.min(size, keysMax - keysRead), serializable: false };
    const next = readPage(change);
    next.catch(() => {}); // the await below throws the error, unless the consumer stops first
    const yieldedAtMs = performance.now();
    yield { ...page, header, count };
    // A consumer that blocks the thread uses up the time of that request, and keeps its response from being read.
    const wasHeldUp = performance.now() - yieldedAtMs > (options.timeoutMs ?? Number.POSITIVE_INFINITY) / 10;
    page = await next.catch((error: { code?: unknown }) => {
      if (wasHeldUp && error.code === Code.DeadlineExceeded) return readPage(change);
      throw error;
    });
  }
}
