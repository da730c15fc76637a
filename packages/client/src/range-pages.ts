/**
 * Reads a large range page by page at the revision of the first page, so that client and server never hold more than
 * two pages. It uses only Range requests and works with every etcd server.
 */
import type { Client } from "./client.ts";
import { stoppable } from "./iterators.ts";
import type { CallOptions } from "./options.ts";
import { type KeyRequest, scanPages } from "./range-scan.ts";
import {
  type Init,
  type KeyValue,
  KV,
  type RangeRequest,
  type RangeResponse,
  SortOrder,
  SortTarget,
} from "./wire/index.ts";

/** Returns whether a range can be read in pages: only results in ascending key order can be continued after a key. */
export function canPage({ rangeEnd, sortOrder, sortTarget, countOnly }: Init<RangeRequest>): boolean {
  if (rangeEnd === undefined || rangeEnd.length === 0 || countOnly) return false;
  // With any other target the server sorts, even if no order is given.
  if ((sortTarget ?? SortTarget.Key) !== SortTarget.Key) return false;
  return (sortOrder ?? SortOrder.None) === SortOrder.None || sortOrder === SortOrder.Ascend;
}

export const hasRevisionFilter = (request: Init<RangeRequest>): boolean =>
  Boolean(request.minCreateRevision || request.maxCreateRevision || request.minModRevision || request.maxModRevision);

/**
 * Yields the pages of a request for which {@link canPage} is true; at least one. Each page has the header and `count`
 * of the first. `more` is true if more keys follow; on the last page, it means that `limit` cut off the result. The
 * next page is requested while the consumer processes the current one. Throws Compacted if the revision is compacted
 * meanwhile. A page has about 16 MB, unless values are suddenly much larger than those before. `timeoutMs` applies to
 * each page, and does not end one whose bytes still arrive.
 */
export function rangePages(
  client: Pick<Client, "call">,
  request: Init<RangeRequest>,
  options: CallOptions = {},
): AsyncGenerator<RangeResponse, void> {
  return stoppable(options, (own) => pagesOf(client, request, own));
}

async function* pagesOf(
  client: Pick<Client, "call">,
  request: Init<RangeRequest>,
  options: CallOptions,
): AsyncGenerator<RangeResponse, void> {
  if (!canPage(request)) throw new RangeError("only a range in ascending key order can be read in pages");
  const keysMax = request.limit !== undefined && request.limit > 0 ? request.limit : Number.POSITIVE_INFINITY;
  let first: RangeResponse | undefined;
  const read = async (part: KeyRequest) => {
    const call = (change: Init<RangeRequest>) =>
      client.call(KV.methods.range, { ...request, ...part, ...change }, { ...options, timesOutOnSilence: true });
    // A revision is the same on every member that has it, so the leader need not confirm a later page. A member that
    // lags catches up for a linearizable read.
    const page = await call(first ? { serializable: true } : {}).catch((error: { kind?: unknown }) =>
      first && error.kind === "FutureRevision" ? call({ serializable: false }) : Promise.reject(error),
    );
    first ??= page;
    return { ...page, revision: part.revision || (page.header?.revision ?? 0) };
  };
  const { key = new Uint8Array(0), rangeEnd = key, keysOnly = false } = request;
  const wanted = { revision: Math.max(request.revision ?? 0, 0), keysOnly, keysMax };
  let keysRead = 0;
  for await (const { revision, kvs, next } of scanPages<KeyValue>({ read }, { key, rangeEnd }, wanted)) {
    const { header, count } = first as RangeResponse;
    keysRead += kvs.length;
    // A page may end with its folder. With a filter, `count` does not tell whether a key follows.
    const isUncertain = keysRead >= keysMax && hasRevisionFilter(request);
    const following = next && isUncertain && (await read({ key: next, rangeEnd, revision, limit: 1, keysOnly: true }));
    const more = following ? following.kvs.length > 0 : next !== undefined;
    yield { header, count, kvs: kvs as KeyValue[], more };
    if (!more) return;
  }
}
