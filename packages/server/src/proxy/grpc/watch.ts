/**
 * Watch service of the proxy. Before it answers a create request, it reads the range to check the client's permission
 * and to get the current revision, for watches without a start revision. The events come from {@link SharedWatches}.
 */
import { codeOf } from "@etcd-ts/client";
import {
  cancelReasonOf,
  FilterType,
  KV,
  ResponseHeader,
  refusedWatch,
  Watch,
  type WatchCreateRequest,
  type WatchRequest,
  WatchResponse,
} from "@etcd-ts/client/wire";
import { backlog } from "../../lib/backlog.ts";
import { copyBytes, keyString } from "../../lib/bytes.ts";
import type { Logger } from "../../lib/log.ts";
import {
  type CallContext,
  SharedMessage,
  type ResponseSink,
  type ServiceRegistration,
  serve,
} from "../../rpc/index.ts";
import { PROXY_WATCHER_COST_BYTES, REMOVED_WATCHERS_PER_SLICE } from "./limits.ts";
import type { Batch, EventOptions, Receiver, SharedWatches } from "./shared-watches.ts";
import { optionsOf, tokenOf, type Upstream } from "./upstream.ts";

type Sink = ResponseSink<Partial<WatchResponse>>;

class ClientWatcher implements Receiver {
  readonly key: Uint8Array;
  readonly rangeEnd: Uint8Array;
  readonly token: string | undefined;
  nextRevision: number;
  isBehind: boolean;
  readonly #id: bigint;
  readonly #options: EventOptions;
  readonly #wantsProgress: boolean;
  readonly #call: CallContext;
  readonly #out: Sink;
  readonly #onEnd: () => void;
  /** Header of the last response. */
  header: ResponseHeader | undefined;

  constructor(
    id: bigint,
    request: WatchCreateRequest,
    header: ResponseHeader | undefined,
    client: { readonly call: CallContext; readonly out: Sink; readonly onEnd: () => void },
  ) {
    // Keep nothing of the request, which can have megabytes of filters.
    this.key = copyBytes(request.key);
    this.rangeEnd = copyBytes(request.rangeEnd);
    this.#id = id;
    this.#options = {
      puts: !request.filters.includes(FilterType.NoPut),
      deletes: !request.filters.includes(FilterType.NoDelete),
      prevKv: request.prevKv,
    };
    this.#wantsProgress = request.progressNotify;
    this.header = header;
    const currentRevision = header?.revision ?? 0;
    this.nextRevision = request.startRevision > 0 ? request.startRevision : currentRevision + 1;
    this.isBehind = this.nextRevision <= currentRevision;
    this.token = tokenOf(client.call.metadata);
    this.#call = client.call;
    this.#out = client.out;
    this.#onEnd = client.onEnd;
  }

  get costBytes(): number {
    return PROXY_WATCHER_COST_BYTES + this.key.length + this.rangeEnd.length;
  }

  chargeMemory(bytes: number): void {
    this.#call.chargeMemory?.(bytes);
  }

  deliver(batch: Batch): boolean {
    const { header, events } = batch.response;
    const body = batch.encoded(this.#options, this.nextRevision);
    const isProgress = events.length === 0 && this.#wantsProgress && batch.revision + 1 >= this.nextRevision;
    this.nextRevision = Math.max(this.nextRevision, batch.revision + 1);
    if (!body && !isProgress) return true;
    this.header = header;
    const head = WatchResponse.encode({ header, watchId: this.#id });
    return this.#write(new SharedMessage(body ? [head, body] : [head]));
  }

  async drained(): Promise<void> {
    await this.#out.drained().catch(() => {});
  }

  cancel(response: WatchResponse): void {
    this.#onEnd();
    // etcd's client needs a header.
    this.#write({ ...response, header: response.header ?? this.header, watchId: this.#id, created: false, events: [] });
  }

  #write(message: Partial<WatchResponse> | SharedMessage): boolean {
    try {
      return this.#out.write(message);
    } catch {
      return true; // the call has ended, and its handler removes this watcher
    }
  }
}

/** Returns whether a watch of this range can have events; the end "\0" stands for the end of all keys. */
function isValidRange(key: Uint8Array, rangeEnd: Uint8Array): boolean {
  const end = keyString(rangeEnd);
  return end === "" || end === "\0" || end > keyString(key);
}

export interface WatchDeps {
  readonly upstream: Upstream;
  readonly watches: SharedWatches;
  readonly logger: Logger;
}

class WatchStream {
  readonly #deps: WatchDeps;
  readonly #out: Sink;
  readonly #call: CallContext;
  readonly #watchers = new Map<bigint, ClientWatcher>();
  #nextId = 0n;

  constructor(deps: WatchDeps, out: Sink, call: CallContext) {
    this.#deps = deps;
    this.#out = out;
    this.#call = call;
  }

  async run(requests: AsyncIterable<WatchRequest>): Promise<void> {
    const { signal } = this.#call;
    try {
      for await (const { requestUnion } of requests) {
        if (requestUnion?.kind === "createRequest") await this.#create(requestUnion.value);
        else if (requestUnion?.kind === "cancelRequest") await this.#cancel(requestUnion.value.watchId);
        else this.#deps.logger.debug("not supported request type by gRPC proxy", { request: requestUnion?.kind });
      }
      // As in etcd, a client that sends no more requests still receives events.
      if (!signal.aborted) await new Promise((resolve) => signal.addEventListener("abort", resolve, { once: true }));
    } finally {
      void this.#removeAll();
    }
  }

  async #removeAll(): Promise<void> {
    let removed = 0;
    for (const id of this.#watchers.keys()) {
      this.#remove(id);
      if (++removed % REMOVED_WATCHERS_PER_SLICE === 0) await backlog.next(this.#call.peer.address);
    }
  }

  #remove(id: bigint): ClientWatcher | undefined {
    const watcher = this.#watchers.get(id);
    if (!watcher) return undefined;
    this.#watchers.delete(id);
    this.#deps.watches.remove(watcher);
    watcher.chargeMemory(-watcher.costBytes);
    return watcher;
  }

  async #create(given: WatchCreateRequest): Promise<void> {
    // The empty key stands for the smallest one.
    const request = given.key.length > 0 ? given : { ...given, key: new Uint8Array(1) };
    let header: ResponseHeader | undefined;
    try {
      header = await this.#check(request);
    } catch (error) {
      const code = codeOf(error);
      if (code === undefined) throw error;
      return this.#refuse(undefined, cancelReasonOf(code, (error as Error).message));
    }
    const { startRevision } = request;
    if (startRevision < 0) return this.#refuse(header, "etcdserver: mvcc: required revision has been compacted");
    if (!isValidRange(request.key, request.rangeEnd)) return this.#refuse(header, "mvcc: watcher range is empty");
    if (request.watchId !== 0n && this.#watchers.has(request.watchId)) {
      return this.#refuse(header, "mvcc: duplicate watch ID provided on the WatchStream");
    }
    const id = this.#chooseId(request.watchId);
    const client = { call: this.#call, out: this.#out, onEnd: () => void this.#remove(id) };
    const watcher = new ClientWatcher(id, request, header, client);
    this.#watchers.set(id, watcher);
    watcher.chargeMemory(watcher.costBytes);
    const hasSpace = this.#out.write({ header, watchId: id, created: true });
    this.#deps.watches.add(watcher);
    if (!hasSpace) await this.#out.drained();
  }

  /** Sends a count-only read of the range and returns its header. Throws if the client may not read the range. */
  async #check({ key, rangeEnd }: WatchCreateRequest): Promise<ResponseHeader | undefined> {
    const request = { key, rangeEnd, serializable: true, countOnly: true, limit: 1 };
    return (await this.#deps.upstream.keys.call(KV.methods.range, request, optionsOf(this.#call))).header;
  }

  #chooseId(wanted: bigint): bigint {
    if (wanted !== 0n) return wanted;
    while (this.#watchers.has(this.#nextId)) this.#nextId++;
    return this.#nextId++;
  }

  async #refuse(header: ResponseHeader | undefined, cancelReason: string): Promise<void> {
    await this.#send(refusedWatch(header ?? ResponseHeader.create(), cancelReason));
  }

  async #cancel(watchId: bigint): Promise<void> {
    const watcher = this.#remove(watchId);
    if (watcher) await this.#send({ header: watcher.header, watchId, canceled: true });
  }

  async #send(message: Partial<WatchResponse>): Promise<void> {
    if (!this.#out.write(message)) await this.#out.drained();
  }
}

export function watchService(deps: WatchDeps): ServiceRegistration {
  return serve(Watch, { watch: (requests, out, call) => new WatchStream(deps, out, call).run(requests) });
}
