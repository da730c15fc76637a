/** An in-memory model of what locks and elections need from etcd: keys with revisions, leases and watchers. */
import { setImmediate as turn } from "node:timers/promises";
import type { SessionClient } from "../concurrency/index.ts";
import { type CallOptions, type MethodOf, toText } from "../index.ts";
import {
  CompareResult,
  type DeleteRangeRequest,
  EtcdError,
  type Event,
  EventType,
  type Init,
  type KeyValue,
  KeyValue as KeyValueCodec,
  KV,
  Lease,
  type LeaseGrantRequest,
  type LeaseRevokeRequest,
  type RangeRequest,
  type RequestOp,
  SortOrder,
  type TxnRequest,
  type WatchCreateRequest,
  type WatchResponse,
  WatchResponse as WatchResponseCodec,
} from "../wire/index.ts";

export class Model implements SessionClient {
  revision = 1;
  readonly #keys = new Map<string, KeyValue>();
  readonly #history: Event[] = [];
  readonly #leases = new Map<bigint, AbortController>();
  readonly #waiting = new Set<() => void>();
  #nextLease = 0x10n;
  /** Called with the path of each request before it is handled; an error thrown here fails the request. */
  before: (path: string) => void = () => {};

  readonly lease = {
    keepAlive: (id: bigint, options: { signal?: AbortSignal | undefined } = {}) => this.#keepAlive(id, options.signal),
  };

  keys(): string[] {
    return [...this.#keys.keys()].sort();
  }

  async *#keepAlive(id: bigint, signal: AbortSignal | undefined): AsyncGenerator<bigint, void, void> {
    const lease = this.#leases.get(id);
    if (!lease) return;
    const end = AbortSignal.any(signal ? [lease.signal, signal] : [lease.signal]);
    yield id;
    if (!end.aborted) await new Promise((resolve) => end.addEventListener("abort", resolve, { once: true }));
  }

  expire(id: bigint): void {
    this.#leases.get(id)?.abort();
    this.#leases.delete(id);
    const keys = [...this.#keys.values()].filter((kv) => kv.lease === id);
    if (keys.length === 0) return;
    this.#write(() => {
      for (const kv of keys) this.#delete(kv);
    });
  }

  #write(change: () => void): void {
    this.revision++;
    change();
    for (const wake of this.#waiting) wake();
  }

  #delete(kv: KeyValue): void {
    this.#keys.delete(toText(kv.key));
    this.#history.push({
      type: EventType.Delete,
      kv: KeyValueCodec.create({ key: kv.key, modRevision: this.revision }),
      prevKv: undefined,
    });
  }

  #put(key: Uint8Array, value: Uint8Array, lease: bigint): void {
    if (lease !== 0n && !this.#leases.has(lease)) throw new EtcdError("LeaseNotFound");
    const old = this.#keys.get(toText(key));
    const createRevision = old?.createRevision ?? this.revision;
    const version = (old?.version ?? 0) + 1;
    const kv = { key, value, lease, createRevision, modRevision: this.revision, version };
    this.#keys.set(toText(key), kv);
    this.#history.push({ type: EventType.Put, kv, prevKv: undefined });
  }

  static isIn(key: Uint8Array, from: Uint8Array, end: Uint8Array): boolean {
    if (end.length === 0) return Buffer.compare(key, from) === 0;
    return Buffer.compare(key, from) >= 0 && Buffer.compare(key, end) < 0;
  }

  #range(request: Init<RangeRequest>) {
    const {
      key = new Uint8Array(),
      rangeEnd = new Uint8Array(),
      limit = 0,
      sortOrder,
      maxCreateRevision = 0,
    } = request;
    const found = [...this.#keys.values()]
      .filter((kv) => Model.isIn(kv.key, key, rangeEnd))
      .filter((kv) => maxCreateRevision === 0 || kv.createRevision <= maxCreateRevision)
      .sort((a, b) => (a.createRevision - b.createRevision) * (sortOrder === SortOrder.Descend ? -1 : 1));
    return { header: { revision: this.revision }, kvs: limit > 0 ? found.slice(0, limit) : found };
  }

  #operate(op: Init<RequestOp>) {
    switch (op.request?.kind) {
      case "requestPut": {
        const { key, value, lease } = op.request.value;
        this.#put(key as Uint8Array, value as Uint8Array, lease ?? 0n);
        return { response: { kind: "responsePut", value: {} } } as const;
      }
      case "requestDeleteRange": {
        const kv = this.#keys.get(toText(op.request.value.key as Uint8Array));
        if (kv) this.#delete(kv);
        return { response: { kind: "responseDeleteRange", value: {} } } as const;
      }
      default:
        return {
          response: { kind: "responseRange", value: this.#range(op.request?.value as Init<RangeRequest>) },
        } as const;
    }
  }

  #txn({ compare = [], success = [], failure = [] }: Init<TxnRequest>) {
    const succeeded = compare.every(({ key, result = CompareResult.Equal, targetUnion }) => {
      if (targetUnion?.kind !== "createRevision") throw new Error("the model compares only create revisions");
      const created = this.#keys.get(toText(key as Uint8Array))?.createRevision ?? 0;
      return {
        [CompareResult.Equal]: created === targetUnion.value,
        [CompareResult.NotEqual]: created !== targetUnion.value,
        [CompareResult.Greater]: created > targetUnion.value,
        [CompareResult.Less]: created < targetUnion.value,
      }[result];
    });
    const branch = succeeded ? success : failure;
    const writes = branch.some((op) => op.request?.kind !== "requestRange");
    let responses: unknown[] = [];
    const run = () => {
      responses = branch.map((op) => this.#operate(op));
    };
    if (writes) this.#write(run);
    else run();
    return { header: { revision: this.revision }, succeeded, responses };
  }

  async call<Request, Response>(
    method: MethodOf<Request, Response>,
    request: Request,
    options: CallOptions = {},
  ): Promise<Response> {
    await turn();
    options.signal?.throwIfAborted();
    this.before(method.path);
    return this.answer(method.path, request) as Response;
  }

  answer(path: string, request: unknown): unknown {
    switch (path) {
      case KV.methods.range.path:
        return this.#range(request as Init<RangeRequest>);
      case KV.methods.txn.path:
        return this.#txn(request as Init<TxnRequest>);
      case KV.methods.deleteRange.path: {
        const kv = this.#keys.get(toText((request as Init<DeleteRangeRequest>).key as Uint8Array));
        if (kv) this.#write(() => this.#delete(kv));
        return { deleted: kv ? 1 : 0 };
      }
      case Lease.methods.leaseGrant.path: {
        const id = this.#nextLease++;
        this.#leases.set(id, new AbortController());
        return { id, ttl: (request as Init<LeaseGrantRequest>).ttl };
      }
      case Lease.methods.leaseRevoke.path: {
        const { id = 0n } = request as Init<LeaseRevokeRequest>;
        if (!this.#leases.has(id)) throw new EtcdError("LeaseNotFound");
        this.expire(id);
        return {};
      }
      default:
        throw new Error(path);
    }
  }

  readonly kv = {
    watch: (request: Init<WatchCreateRequest>, options?: { readonly signal?: AbortSignal | undefined }) =>
      this.#watch(request, options),
  };

  async *#watch(
    { key = new Uint8Array(), rangeEnd = new Uint8Array(), startRevision = 0 }: Init<WatchCreateRequest>,
    { signal }: { readonly signal?: AbortSignal | undefined } = {},
  ): AsyncGenerator<WatchResponse, void, void> {
    let at = this.#history.findIndex((event) => (event.kv?.modRevision ?? 0) >= startRevision);
    if (at < 0) at = this.#history.length;
    for (;;) {
      signal?.throwIfAborted();
      const event = this.#history[at];
      if (event === undefined) {
        await new Promise<void>((resolve) => {
          const wake = () => {
            this.#waiting.delete(wake);
            resolve();
          };
          this.#waiting.add(wake);
          signal?.addEventListener("abort", wake, { once: true });
        });
        continue;
      }
      at++;
      if (event.kv && Model.isIn(event.kv.key, key, rangeEnd)) {
        yield WatchResponseCodec.create({ header: { revision: event.kv.modRevision }, events: [event] });
      }
    }
  }
}
