/**
 * Code shared by locks and elections. A {@link Holder} owns the key of a lock or election through its lease. It is
 * usually a {@link Session}.
 *
 * The key layout is that of etcd's clientv3/concurrency, so that all clients share one queue: under the prefix `NAME/`
 * each contender owns the key `NAME/LEASE` (lease ID in lower-case hex), and the smallest create revision comes first.
 * Each contender watches only the key directly before its own, so that a release wakes one contender instead of all.
 */
import { type Keyspace, prefixRangeEnd, throwIfCanceled } from "../index.ts";
import {
  type Event,
  EventType,
  type Init,
  type KeyValue,
  KV,
  type RangeRequest,
  SortOrder,
  SortTarget,
  type TxnResponse,
  type WatchCreateRequest,
  type WatchResponse,
} from "../wire/index.ts";

/** The client methods that locks and elections use; `Client` satisfies it. */
export interface RecipeClient extends Pick<Keyspace, "call"> {
  readonly kv: {
    /** Must end when its iterator is returned or the signal is aborted. */
    watch(
      request: Init<WatchCreateRequest>,
      options?: { readonly signal?: AbortSignal | undefined },
    ): AsyncIterable<WatchResponse>;
  };
}

/** Owner of a lock or election key: the key's lease, and the client for its requests. */
export interface Holder {
  readonly client: RecipeClient;
  readonly leaseId: bigint;
}

/** Options of a call that waits. */
export interface WaitOptions {
  /** Ends the wait: the contender's key is deleted and the signal's reason is thrown. */
  readonly signal?: AbortSignal | undefined;
}

/** Timeout for deleting the key of a canceled wait, in case the cluster is unreachable. */
export const CLEAN_UP_TIMEOUT_MS = 5_000;

/** Returns `NAME/`. */
export function prefixOf(name: Uint8Array): Uint8Array {
  return Buffer.concat([name, Buffer.from("/")]);
}

/** Returns `NAME/LEASE`. */
export function contenderKey(prefix: Uint8Array, leaseId: bigint): Uint8Array {
  return Buffer.concat([prefix, Buffer.from(leaseId.toString(16))]);
}

/** Creates a request for the oldest key under the prefix. */
export function oldestKeyRequest(prefix: Uint8Array): Init<RangeRequest> {
  return {
    key: prefix,
    rangeEnd: prefixRangeEnd(prefix),
    limit: 1,
    sortOrder: SortOrder.Ascend,
    sortTarget: SortTarget.Create,
  };
}

/** Returns the pairs found by the range operation at `index` of a transaction. */
export function rangeResultAt(response: TxnResponse, index: number): readonly KeyValue[] {
  const choice = response.responses[index]?.response;
  return choice?.kind === "responseRange" ? choice.value.kvs : [];
}

/** Yields the events of a watch. Throws if the server cancels it or the signal is aborted. */
export async function* watchEvents(
  client: RecipeClient,
  request: Init<WatchCreateRequest>,
  options: WaitOptions,
): AsyncGenerator<Event & Pick<WatchResponse, "header">, void, void> {
  // A client written for an earlier release has `watch` in place of `kv.watch`.
  const watches = client.kv ?? (client as unknown as RecipeClient["kv"]);
  for await (const response of watches.watch(request, options)) {
    for (const event of response.events) yield { ...event, header: response.header };
    throwIfCanceled(response);
  }
  options.signal?.throwIfAborted();
}

async function waitDelete(client: RecipeClient, watch: Init<WatchCreateRequest>, options: WaitOptions): Promise<void> {
  for await (const { type } of watchEvents(client, watch, options)) if (type === EventType.Delete) return;
  throw new Error("lost watcher waiting for delete");
}

/**
 * Waits until no key under the prefix has a create revision up to `createRevisionMax`. Watches only the newest such
 * key, because it is normally deleted last, and then checks again.
 */
export async function waitDeletes(
  client: RecipeClient,
  prefix: Uint8Array,
  createRevisionMax: number,
  options: WaitOptions,
): Promise<void> {
  const request: Init<RangeRequest> = {
    ...oldestKeyRequest(prefix),
    sortOrder: SortOrder.Descend,
    maxCreateRevision: createRevisionMax,
  };
  for (;;) {
    const response = await client.call(KV.methods.range, request, options);
    const newest = response.kvs[0];
    if (newest === undefined) return;
    const watch = { key: Uint8Array.from(newest.key), startRevision: response.header?.revision ?? 0 };
    await waitDelete(client, watch, options);
  }
}
