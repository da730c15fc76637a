/**
 * Reads a large range page by page at the revision of the first page, so that client and server never hold more than
 * two pages. It uses only Range requests and works with every etcd server.
 */
import type { Client } from "./client.ts";
import type { CallOptions } from "./options.ts";
import { type KeyRequest, Scan } from "./range-scan.ts";
import {
  type Init,
  type KeyValue,
  KV,
  Maintenance,
  type RangeRequest,
  type RangeResponse,
  SortOrder,
  SortTarget,
} from "./wire/index.ts";

const STATUS_TIMEOUT_MS = 2_000;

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
 * meanwhile. No response exceeds 64 MB, unless the cluster accepts larger values than etcd does by default.
 */
export async function* rangePages(
  client: Pick<Client, "call">,
  request: Init<RangeRequest>,
  options: CallOptions = {},
): AsyncGenerator<RangeResponse, void> {
  if (!canPage(request)) throw new RangeError("only a range in ascending key order can be read in pages");
  const keysMax = request.limit !== undefined && request.limit > 0 ? request.limit : Number.POSITIVE_INFINITY;
  let first: RangeResponse | undefined;
  const read = async (part: KeyRequest) => {
    const call = (change: Init<RangeRequest>) =>
      client.call(KV.methods.range, { ...request, ...part, ...change }, options);
    // A revision is the same on every member that has it, so the leader need not confirm a later page. A member that
    // lags catches up for a linearizable read.
    const page = await call(first ? { serializable: true } : {}).catch((error: { kind?: unknown }) =>
      first && error.kind === "FutureRevision" ? call({ serializable: false }) : Promise.reject(error),
    );
    first ??= page;
    return { ...page, revision: part.revision || (page.header?.revision ?? 0) };
  };
  const responseBytesMax = () => databaseBytes(client, options);
  const { key = new Uint8Array(0), rangeEnd = key, revision = 0, keysOnly = false } = request;
  const scan = new Scan<KeyValue>({ read, responseBytesMax }, { key, rangeEnd }, Math.max(revision, 0));
  const isFiltered = hasRevisionFilter(request);
  let keysRead = 0;
  for await (const { kvs, next } of scan.pages({ keysOnly, keysMax })) {
    const { header, count } = first as RangeResponse;
    keysRead += kvs.length;
    // A request may end before the range does. With a filter, `count` does not tell whether a key follows.
    const isUncertain = keysRead >= keysMax && (isFiltered || keysRead >= count);
    const more = isUncertain ? (await scan.next(1, true)).length > 0 : next !== undefined;
    yield { header, count, kvs: kvs as KeyValue[], more };
  }
}

/** Returns the size of a member's data; undefined if the user may not ask, or the member does not answer. */
export async function databaseBytes(client: Pick<Client, "call">, options: CallOptions): Promise<number | undefined> {
  try {
    const timeoutMs = Math.min(options.timeoutMs ?? STATUS_TIMEOUT_MS, STATUS_TIMEOUT_MS);
    const { dbSize, dbSizeInUse } = await client.call(Maintenance.methods.status, {}, { ...options, timeoutMs });
    return dbSizeInUse || dbSize || undefined;
  } catch {
    return undefined;
  }
}
