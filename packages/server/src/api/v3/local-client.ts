/**
 * Local client for the lock and election services, which are clients of their own member. Their keys are `name/<lease
 * in hex>`. The owner of the oldest key under `name/` holds the lock or is the leader; all others wait until the key
 * right before their own is deleted.
 */
import {
  Code,
  CompareResult,
  CompareTarget,
  DeleteRangeRequest,
  EtcdError,
  type Event,
  EventType,
  type KeyValue,
  PutRequest,
  RangeRequest,
  RangeResponse,
  type ResponseHeader,
  SortOrder,
  SortTarget,
  TxnRequest,
  type TxnResponse,
} from "@etcd-ts/client/wire";
import { decodeAnswer, type EtcdServer, type RequestContext } from "../../etcdserver/index.ts";
import { concatBytes, EMPTY_BYTES, prefixEnd, utf8Bytes } from "../../lib/bytes.ts";
import { deferred } from "../../lib/wait.ts";
import { checkTxnRequest } from "../../mvcc/index.ts";
import { type CallContext, type ServiceRegistration, StatusError, statusOf } from "../../rpc/index.ts";

/** TTL of a lease that is granted for a caller without one. */
const SESSION_TTL_SECONDS = 60;

/** A waiting call holds at most this many copies of its name and value: in the request, keys, ranges and watcher. */
const COPIES_PER_CALL = 8;

/** Charges the request to the client's memory budget. For calls that may wait forever. */
export function chargeWaitingCall(call: CallContext, requestBytes: number): void {
  call.chargeMemory?.(COPIES_PER_CALL * requestBytes);
}

/** Wraps a service so that all its errors have the code Unknown, as in etcd's lock and election services. */
export function withUnknownErrors({ service, handlers }: ServiceRegistration): ServiceRegistration {
  const wrapped: Record<string, unknown> = {};
  for (const [name, handler] of Object.entries(handlers)) {
    wrapped[name] = async (...args: unknown[]) => {
      try {
        return await (handler as (...args: unknown[]) => unknown)(...args);
      } catch (error) {
        throw new StatusError(Code.Unknown, statusOf(error).message, { cause: error });
      }
    };
  }
  return { service, handlers: wrapped };
}

export class LocalClient {
  readonly #server: EtcdServer;
  readonly #caller: RequestContext;

  constructor(server: EtcdServer, caller: RequestContext) {
    this.#server = server;
    this.#caller = caller;
  }

  /** Returns a client with the same identity but without the call's signal, to clean up after a cancelled call. */
  detached(): LocalClient {
    const { token, certCommonName, isFromGateway } = this.#caller;
    return new LocalClient(this.#server, { token, certCommonName, isFromGateway });
  }

  /** Returns the lease for the caller's keys: the given one, renewed once, or a new one that is not kept alive. */
  async session(lease: bigint): Promise<bigint> {
    if (lease === 0n) {
      const granted = await this.#server.leases.grant({ ttl: SESSION_TTL_SECONDS, id: 0n }, this.#caller);
      return granted.id;
    }
    await this.#server.leases.keepAlive(lease, this.#caller);
    return lease;
  }

  get(key: Uint8Array): Promise<RangeResponse> {
    return this.#range(RangeRequest.create({ key }));
  }

  async delete(key: Uint8Array): Promise<{ readonly header: ResponseHeader | undefined }> {
    return this.#server.keys.deleteRange(DeleteRangeRequest.create({ key }), this.#caller);
  }

  /** Returns the key with the lowest create revision under the prefix. */
  oldest(prefix: Uint8Array): Promise<RangeResponse> {
    return this.#range(oldestOf(prefix));
  }

  async #range(request: RangeRequest): Promise<RangeResponse> {
    return decodeAnswer(RangeResponse, await this.#server.reads.range(request, this.#caller));
  }

  async txn(request: TxnRequest): Promise<TxnResponse> {
    // Clients of these services choose the keys, and an invalid transaction in the log could not be applied.
    checkTxnRequest(request, Number.POSITIVE_INFINITY);
    return this.#server.keys.txn(request, this.#caller);
  }

  /** Yields the events of a key or range. Throws when the call ends. */
  async *watch(key: Uint8Array, rangeEnd: Uint8Array, startRevision: number): AsyncGenerator<LocalEvents> {
    const server = this.#server;
    await server.reads.checkWatch(key, rangeEnd, this.#caller);
    const { signal } = this.#caller;
    const stream = server.watch.newStream();
    let wake = deferred();
    const onWake = () => wake.resolve();
    stream.onReadable = onWake;
    signal?.addEventListener("abort", onWake, { once: true });
    try {
      stream.create({ key, rangeEnd, startRevision });
      for (;;) {
        signal?.throwIfAborted();
        const delivery = stream.take();
        if (!delivery) {
          await wake.promise;
          wake = deferred();
          continue;
        }
        const { compactRevision, events, revision } = delivery;
        if (compactRevision !== 0) throw new EtcdError("Compacted");
        if (events.length > 0) yield { header: { ...server.header(), revision }, events };
      }
    } finally {
      signal?.removeEventListener("abort", onWake);
      stream.close();
    }
  }

  /** Resolves when no key under the prefix has a create revision of `maxCreateRevision` or lower. */
  async waitDeletes(prefix: Uint8Array, maxCreateRevision: number): Promise<void> {
    for (;;) {
      const newest = await this.#range({ ...oldestOf(prefix), sortOrder: SortOrder.Descend, maxCreateRevision });
      const [before] = newest.kvs;
      if (!before) return;
      await this.#waitDelete(before.key, newest.header?.revision ?? 0);
    }
  }

  async #waitDelete(key: Uint8Array, revision: number): Promise<void> {
    for await (const { events } of this.watch(key, EMPTY_BYTES, revision + 1)) {
      if (events.some((event) => event.type === EventType.Delete)) return;
    }
  }
}

interface LocalEvents {
  readonly header: ResponseHeader;
  readonly events: readonly Event[];
}

function oldestOf(prefix: Uint8Array): RangeRequest {
  return RangeRequest.create({
    key: prefix,
    rangeEnd: prefixEnd(prefix),
    limit: 1,
    sortTarget: SortTarget.Create,
    sortOrder: SortOrder.Ascend,
  });
}

export function prefixOf(name: Uint8Array): Uint8Array {
  return concatBytes(name, utf8Bytes("/"));
}

/** Returns the key for a lease, whose ID is formatted as by Go's %x: signed and without padding. */
export function keyUnder(prefix: Uint8Array, lease: bigint): Uint8Array {
  return concatBytes(prefix, utf8Bytes(lease.toString(16)));
}

/** Returns a transaction that creates the key, or reads it if it exists. */
export function createOrGet(options: {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  readonly lease: bigint;
  /** If defined, also read the oldest key under this prefix. */
  readonly prefix: Uint8Array | undefined;
}): TxnRequest {
  const { key, value, lease, prefix } = options;
  const owner = prefix ? [{ request: { kind: "requestRange" as const, value: oldestOf(prefix) } }] : [];
  return TxnRequest.create({
    compare: [createdAt(key, 0)],
    success: [{ request: { kind: "requestPut", value: PutRequest.create({ key, value, lease }) } }, ...owner],
    failure: [{ request: { kind: "requestRange", value: RangeRequest.create({ key }) } }, ...owner],
  });
}

export function createdAt(key: Uint8Array, revision: number) {
  return {
    key,
    result: CompareResult.Equal,
    target: CompareTarget.Create,
    targetUnion: { kind: "createRevision" as const, value: revision },
  };
}

/** Returns the key-value pairs of the range operation at `index` of a transaction response. */
export function rangeOf(response: TxnResponse, index: number): readonly KeyValue[] {
  const operation = response.responses[index]?.response;
  return operation?.kind === "responseRange" ? operation.value.kvs : [];
}
