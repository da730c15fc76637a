/** KV service of the proxy: serializable reads are answered from the cache, everything else is forwarded. */
import { Code, CompactionResponse, KV, type RangeRequest, type TxnRequest } from "@etcd-ts/client/wire";
import { Slots } from "../../lib/wait.ts";
import {
  type CallContext,
  type EncodedMessage,
  type PeerInfo,
  type ServiceHandlers,
  type ServiceRegistration,
  StatusError,
} from "../../rpc/index.ts";
import { FORWARDED_CALLS_MAX, FORWARDED_PER_CONNECTION_MAX } from "./limits.ts";
import type { Keys, RangeCache } from "./range-cache.ts";
import { callKeys, type KeysMethod, optionsOf, tokenOf, type Upstream } from "./upstream.ts";

/** Attempts per endpoint to find a member that is not behind, as in etcd. */
const ATTEMPTS_PER_ENDPOINT = 5;

/** Returns the revision in the header of any response, without decoding the rest. */
function revisionOf({ pieces }: EncodedMessage): number {
  return CompactionResponse.decode(pieces[0] as Uint8Array).header?.revision ?? 0;
}

/** Returns the key ranges that a transaction compares, or writes in either branch. */
function keysOf({ compare, success, failure }: TxnRequest): Keys[] {
  const written = [...success, ...failure].flatMap(({ request }): Keys[] => {
    if (request?.kind === "requestTxn") return keysOf(request.value);
    return !request || request.kind === "requestRange" ? [] : [request.value];
  });
  // Include compared keys: after a failed comparison, the client must not get the same stale value from the cache.
  return [...compare, ...written];
}

/** @param isOrdered whether reads never return an older revision than an earlier read */
export function kvService(upstream: Upstream, cache: RangeCache, isOrdered: boolean): ServiceRegistration {
  const received = (response: EncodedMessage): EncodedMessage => {
    cache.latestRevision = Math.max(cache.latestRevision, revisionOf(response));
    return response;
  };

  const allSlots = new Slots(FORWARDED_CALLS_MAX);
  const slotsByConnection = new WeakMap<PeerInfo, Slots>();
  /** Like {@link callKeys}, but waits while too many calls are being forwarded. */
  const forward = <Request, Response>(method: KeysMethod<Request, Response>, request: Request, call: CallContext) => {
    const ownSlots = slotsByConnection.get(call.peer) ?? new Slots(FORWARDED_PER_CONNECTION_MAX);
    slotsByConnection.set(call.peer, ownSlots);
    const send = () => callKeys(upstream, method, request, optionsOf(call));
    return ownSlots.run(call.signal, () => allSlots.run(call.signal, send));
  };

  const read = async (request: RangeRequest, call: CallContext): Promise<EncodedMessage> => {
    const minRevision = isOrdered ? cache.latestRevision : 0;
    const token = tokenOf(call.metadata);
    const cached = request.serializable ? cache.get(request, token, minRevision) : undefined;
    if (cached) return cached;
    const attempts = ATTEMPTS_PER_ENDPOINT * upstream.client.endpoints.length;
    for (let attempt = 0; attempt <= attempts; attempt++) {
      const response = await forward(KV.methods.range, request, call);
      const revision = revisionOf(response);
      if (revision < minRevision) continue;
      cache.add(request, token, response, revision);
      return received(response);
    }
    const text = "etcdclient: no cluster members have a revision higher than the previously received revision";
    throw new StatusError(Code.Unknown, text);
  };

  /** Forwards a write. Always invalidates its keys in the cache, as a failed write may still have been applied. */
  const write = async (answer: Promise<EncodedMessage>, keys: readonly Keys[]): Promise<EncodedMessage> => {
    try {
      return received(await answer);
    } finally {
      cache.invalidate(keys);
    }
  };

  const { range, put, deleteRange, txn, compact } = KV.methods;
  const handlers: Omit<ServiceHandlers<typeof KV>, "rangeStream"> = {
    range: read,
    put: (request, call) => write(forward(put, request, call), [request]),
    deleteRange: (request, call) => write(forward(deleteRange, request, call), [request]),
    txn: (request, call) => write(forward(txn, request, call), keysOf(request)),
    async compact(request, call) {
      const response = await forward(compact, request, call);
      cache.compact(request.revision);
      return response;
    },
  };
  // 3.5 has no RangeStream.
  return { service: { typeName: KV.typeName, methods: { range, put, deleteRange, txn, compact } }, handlers };
}
