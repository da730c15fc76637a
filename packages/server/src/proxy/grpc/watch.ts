/**
 * Watch service of the proxy. Before it answers a create request, it asks the cluster for the client's permission
 * and the current revision, for watches without a start revision. The events come from {@link SharedWatches}.
 */
import { EtcdError } from "@etcd-ts/client";
import { codeOf } from "@etcd-ts/client/internal";
import {
  Code,
  FilterType,
  KV,
  ResponseHeader,
  Watch,
  type WatchCreateRequest,
  type WatchRequest,
  WatchResponse,
} from "@etcd-ts/client/wire";
import { cancelReasonOf, refusedWatch, retryPolicy } from "@etcd-ts/client/wire/internal";
import { backlog } from "../../lib/scheduling/backlog.ts";
import { copyBytes, keyString } from "../../lib/bytes.ts";
import type { Clock } from "../../lib/clock.ts";
import type { Logger } from "../../lib/log.ts";
import {
  type CallContext,
  SharedMessage,
  type ResponseSink,
  type ServiceRegistration,
  StatusError,
  serve,
} from "../../rpc/index.ts";
import { PROXY_WATCHER_COST_BYTES, REMOVED_WATCHERS_PER_SLICE } from "./limits.ts";
import { ALL_WATCHERS, Progress } from "./progress.ts";
import type { Batch, EventOptions, Receiver, SharedWatches } from "./shared-watches.ts";
import { optionsOf, tokenOf, type Upstream } from "./upstream.ts";

type Sink = ResponseSink<Partial<WatchResponse>>;

/** The client stream of a watcher. */
interface Owner {
  readonly call: CallContext;
  readonly out: Sink;
  onEnd(): void;
  onProgress(header: ResponseHeader | undefined): void;
  /** Called instead of cancelling the watcher if the cluster has refused the client's token. */
  onStaleToken(): void;
}

/** Returns whether the reason of a cancellation quotes an error that a new token mends. */
function isStaleToken(cancelReason: string): boolean {
  return retryPolicy.isStaleLogin({ code: Code.Unknown, details: cancelReason.replace(/^.*? desc = /, "") }, true);
}

class ClientWatcher implements Receiver {
  readonly key: Uint8Array;
  readonly rangeEnd: Uint8Array;
  readonly token: string | undefined;
  nextRevision: number;
  isBehind: boolean;
  sentRevision = 0;
  readonly id: bigint;
  readonly #options: EventOptions;
  readonly #wantsProgress: boolean;
  readonly #owner: Owner;
  /** Header of the last response. */
  header: ResponseHeader | undefined;

  constructor(id: bigint, request: WatchCreateRequest, header: ResponseHeader | undefined, owner: Owner) {
    // Keep nothing of the request, which can have megabytes of filters.
    this.key = copyBytes(request.key);
    this.rangeEnd = copyBytes(request.rangeEnd);
    this.id = id;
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
    this.token = tokenOf(owner.call.metadata);
    this.#owner = owner;
  }

  get costBytes(): number {
    return PROXY_WATCHER_COST_BYTES + this.key.length + this.rangeEnd.length;
  }

  chargeMemory(bytes: number): void {
    this.#owner.call.chargeMemory?.(bytes);
  }

  deliver(batch: Batch): boolean {
    const { header, events, watchId } = batch.response;
    const body = batch.encoded(this.#options, this.nextRevision);
    const isProgress = events.length === 0 && batch.revision + 1 >= this.nextRevision;
    this.nextRevision = Math.max(this.nextRevision, batch.revision + 1);
    if (isProgress) this.#owner.onProgress(header);
    // The answer to a progress request may be for another client of the same watch.
    if (!body && !(isProgress && this.#wantsProgress && watchId !== ALL_WATCHERS)) return true;
    this.header = header;
    this.sentRevision = batch.revision;
    const head = WatchResponse.encode({ header, watchId: this.id });
    return this.#write(new SharedMessage(body ? [head, body] : [head]));
  }

  async drained(): Promise<void> {
    await this.#owner.out.drained().catch(() => {});
  }

  cancel(response: WatchResponse): void {
    if (isStaleToken(response.cancelReason)) {
      this.#owner.onStaleToken();
      return;
    }
    // etcd's client needs a header.
    this.#write({ ...response, header: response.header ?? this.header, watchId: this.id, created: false, events: [] });
    this.#owner.onEnd();
  }

  #write(message: Partial<WatchResponse> | SharedMessage): boolean {
    try {
      return this.#owner.out.write(message);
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
  readonly clock: Clock;
  readonly logger: Logger;
}

class WatchStream {
  readonly #deps: WatchDeps;
  readonly #out: Sink;
  readonly #call: CallContext;
  readonly #watchers = new Map<bigint, ClientWatcher>();
  readonly #progress: Progress<ClientWatcher>;
  readonly #failure = Promise.withResolvers<never>();
  #isOver = false;
  #nextId = 0n;

  constructor(deps: WatchDeps, out: Sink, call: CallContext) {
    this.#deps = deps;
    this.#out = out;
    this.#call = call;
    this.#progress = new Progress({
      clock: deps.clock,
      watchers: () => (this.#isOver ? [] : this.#watchers.values()),
      ask: (watchers) => deps.watches.requestProgress(watchers),
      currentHeader: ({ key }) =>
        deps.upstream.keys.call(KV.methods.range, { key, countOnly: true }, optionsOf(call)).then(
          ({ header }) => header,
          () => undefined,
        ),
      send: (watchId, header) => {
        const covered = watchId === ALL_WATCHERS ? this.#watchers.values() : [this.#watchers.get(watchId)];
        for (const watcher of covered) if (watcher) watcher.sentRevision = header.revision;
        this.#send({ header, watchId }).catch(() => {}); // the call has ended
      },
    });
  }

  async run(requests: AsyncIterable<WatchRequest>): Promise<void> {
    try {
      await Promise.race([this.#serve(requests), this.#failure.promise]);
    } finally {
      this.#isOver = true;
      void this.#removeAll();
    }
  }

  async #serve(requests: AsyncIterable<WatchRequest>): Promise<void> {
    const { signal } = this.#call;
    for await (const { requestUnion } of requests) {
      if (requestUnion?.kind === "createRequest") await this.#create(requestUnion.value);
      else if (requestUnion?.kind === "cancelRequest") await this.#cancel(requestUnion.value.watchId);
      else if (requestUnion?.kind === "progressRequest") await this.#requestProgress();
      else this.#deps.logger.debug("not supported request type by gRPC proxy");
    }
    // As in etcd, a client that sends no more requests still receives events.
    if (!signal.aborted) await new Promise((resolve) => signal.addEventListener("abort", resolve, { once: true }));
  }

  /** Waits first while the client does not read, so that answers do not pile up. */
  async #requestProgress(): Promise<void> {
    await this.#out.drained();
    this.#progress.request();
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
    this.#progress.report(watcher, undefined);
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
      // A client opens a new stream after Unavailable, but gives up a watch that is refused.
      if (code === undefined || code === Code.Unavailable) throw error;
      return this.#refuse(undefined, cancelReasonOf(code, (error as Error).message));
    }
    if (this.#isOver) return;
    const { startRevision } = request;
    if (startRevision < 0) return this.#refuse(header, "etcdserver: mvcc: required revision has been compacted");
    if (!isValidRange(request.key, request.rangeEnd)) return this.#refuse(header, "mvcc: watcher range is empty");
    if (request.watchId !== 0n && this.#watchers.has(request.watchId)) {
      return this.#refuse(header, "mvcc: duplicate watch ID provided on the WatchStream");
    }
    const id = this.#chooseId(request.watchId);
    const watcher: ClientWatcher = new ClientWatcher(id, request, header, {
      call: this.#call,
      out: this.#out,
      onEnd: () => void this.#remove(id),
      onProgress: (reported) => this.#progress.report(watcher, reported),
      // Like a member that restarts: the client opens a new stream, logs in if it must, and resumes.
      onStaleToken: () => this.#failure.reject(new StatusError(Code.Unavailable, "grpcproxy: the token has expired")),
    });
    this.#watchers.set(id, watcher);
    this.#progress.add(watcher);
    watcher.chargeMemory(watcher.costBytes);
    const hasSpace = this.#out.write({ header, watchId: id, created: true });
    this.#deps.watches.add(watcher);
    if (!hasSpace) await this.#out.drained();
  }

  /**
   * Returns the current header. Throws if the client may not read the range. etcd checks the permissions of both
   * branches of a transaction, so the range is in the one that does not run, where its keys are not counted.
   */
  async #check({ key, rangeEnd }: WatchCreateRequest): Promise<ResponseHeader | undefined> {
    const value = { key, rangeEnd, serializable: true, countOnly: true };
    const request = { failure: [{ request: { kind: "requestRange" as const, value } }] };
    const { keys } = this.#deps.upstream;
    const options = optionsOf(this.#call);
    const { header } = await keys.call(KV.methods.txn, request, options).catch((error: unknown) => {
      // Above its quota, etcd 3.4 also refuses a transaction that writes nothing.
      if (error instanceof EtcdError && error.kind === "NoSpace") return keys.call(KV.methods.range, value, options);
      throw error;
    });
    return header;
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
