/** KV service of the proxy: serializable reads are answered from the cache, everything else is forwarded. */
import { Code, CompactionResponse, KV, type RangeRequest, type TxnRequest } from "@etcd-ts/client/wire";
import {
  type CallContext,
  type EncodedMessage,
  type ServiceHandlers,
  type ServiceRegistration,
  StatusError,
} from "../../rpc/index.ts";
import type { Keys, RangeCache } from "./range-cache.ts";
import { callKeys, optionsOf, tokenOf, type Upstream } from "./upstream.ts";

/** Attempts per endpoint to find a member that is not behind, as in etcd. */
const ATTEMPTS_PER_ENDPOINT = 5;

/** Returns the revision in the header of any response, without decoding the rest. */
function revisionOf({ pieces }: EncodedMessage): number {
  return CompactionResponse.decode(pieces[0] as Uint8Array).header?.revision ?? 0;
}

/** Returns what a transaction compares or writes, whichever branch is taken. */
function keysOf({ compare, success, failure }: TxnRequest): Keys[] {
  const written = [...success, ...failure].flatMap(({ request }): Keys[] => {
    if (request?.kind === "requestTxn") return keysOf(request.value);
    return !request || request.kind === "requestRange" ? [] : [request.value];
  });
  // A client that compares with an old value from the cache must not read it again.
  return [...compare, ...written];
}

/** @param isOrdered whether reads never return an older revision than an earlier read */
export function kvService(upstream: Upstream, cache: RangeCache, isOrdered: boolean): ServiceRegistration {
  const received = (response: EncodedMessage): EncodedMessage => {
    cache.latestRevision = Math.max(cache.latestRevision, revisionOf(response));
    return response;
  };

  const read = async (request: RangeRequest, call: CallContext): Promise<EncodedMessage> => {
    const minRevision = isOrdered ? cache.latestRevision : 0;
    const token = tokenOf(call.metadata);
    const cached = request.serializable ? cache.get(request, token, minRevision) : undefined;
    if (cached) return cached;
    const attempts = ATTEMPTS_PER_ENDPOINT * upstream.client.endpoints.length;
    for (let attempt = 0; attempt <= attempts; attempt++) {
      const response = await callKeys(upstream, KV.methods.range, request, optionsOf(call));
      const revision = revisionOf(response);
      if (revision < minRevision) continue;
      cache.add(request, token, response, revision);
      return received(response);
    }
    const text = "etcdclient: no cluster members have a revision higher than the previously received revision";
    throw new StatusError(Code.Unknown, text);
  };

  /** Forwards a write. A failed one may still have been applied, so the cache forgets its keys in any case. */
  const write = async (answer: Promise<EncodedMessage>, invalidate: () => void): Promise<EncodedMessage> => {
    try {
      return received(await answer);
    } finally {
      invalidate();
    }
  };

  const { range, put, deleteRange, txn, compact } = KV.methods;
  const handlers: Omit<ServiceHandlers<typeof KV>, "rangeStream"> = {
    range: read,
    put: (request, call) => write(callKeys(upstream, put, request, optionsOf(call)), () => cache.invalidate(request)),
    deleteRange: (request, call) =>
      write(callKeys(upstream, deleteRange, request, optionsOf(call)), () => cache.invalidate(request)),
    txn: (request, call) =>
      write(callKeys(upstream, txn, request, optionsOf(call)), () => cache.invalidateAll(keysOf(request))),
    async compact(request, call) {
      const response = await callKeys(upstream, compact, request, optionsOf(call));
      cache.compact(request.revision);
      return response;
    },
  };
  // 3.5 has no RangeStream.
  return { service: { typeName: KV.typeName, methods: { range, put, deleteRange, txn, compact } }, handlers };
}
