/**
 * Watch service: one gRPC stream with many watchers. One loop reads requests, another sends what is in the store's
 * outbox; both write to the same sink, so the order is kept. The second loop reads the outbox only as fast as the
 * client reads. If the client is slow, its outbox fills up, and the store then parks the watcher and re-reads its
 * events later.
 *
 * Responses to create and cancel are written when the request is read, before any event of the new watcher. The stream
 * stays open when the client half-closes it.
 */
import {
  Code,
  EtcdError,
  FilterType,
  type ResponseHeader,
  Watch,
  type WatchCreateRequest,
  type WatchRequest,
  WatchResponse,
} from "@etcd-ts/client/wire";
import { cancelReasonOf, refusedWatch } from "@etcd-ts/client/wire/internal";
import type { Identity, PermissionChanges } from "../../auth/index.ts";
import type { EtcdServer, RequestContext } from "../../etcdserver/index.ts";
import type { Timer } from "../../lib/clock.ts";
import { failpoint } from "../../lib/failpoint.ts";
import { piecesOf, type WatchDelivery, type WatchStream } from "../../mvcc/index.ts";
import {
  type CallContext,
  SharedMessage,
  type ResponseSink,
  type ServiceRegistration,
  StatusError,
  serve,
} from "../../rpc/index.ts";
import { auditCall } from "./audit.ts";
import { type ApiDeps, callerOf } from "./context.ts";
import { OutputBudget } from "./output-budget.ts";

const PROGRESS_INTERVAL_MIN_MS = 100;
/**
 * Units of output that all watch streams together may send per turn of the event loop. A response costs one unit, plus
 * one for every `EVENTS_PER_UNIT` events.
 */
const UNITS_PER_TURN = 256;
const EVENTS_PER_UNIT = 8;
/** Units that one stream may send in a row. Batching saves system calls; one costs more than ten small responses. */
const UNITS_PER_SHARE = 16;

type Sink = ResponseSink<Partial<WatchResponse>>;

/** Auth errors that a refused create request reports unchanged; all others are reported as PermissionDenied. */
const REPORTED_AUTH_ERRORS: ReadonlySet<string> = new Set(["InvalidAuthToken", "AuthOldRevision", "UserEmpty"]);

interface WatcherFlags {
  /** Encoded `watch_id` field for this watcher's responses. */
  readonly idBytes: Uint8Array;
  /** True while no event was sent since the last progress tick. */
  isQuiet: boolean;
  readonly wantsProgress: boolean;
  readonly fragment: boolean;
}

const FRAGMENT_BYTES = WatchResponse.encode({ fragment: true });

/** Encoded `header` fields, cached for responses of the same revision on all streams. */
class Headers {
  readonly #server: EtcdServer;
  #term = -1;
  #revision = -1;
  #bytes: Uint8Array = new Uint8Array(0);

  constructor(server: EtcdServer) {
    this.#server = server;
  }

  at(revision: number): Uint8Array {
    const header = this.#server.header();
    if (revision !== this.#revision || header.raftTerm !== this.#term) {
      this.#revision = revision;
      this.#term = header.raftTerm;
      this.#bytes = WatchResponse.encode({ header: { ...header, revision } });
    }
    return this.#bytes;
  }
}

class WatchSession {
  readonly #deps: ApiDeps;
  readonly #out: Sink;
  readonly #caller: RequestContext;
  readonly #audit: (request: WatchCreateRequest, error?: unknown) => void;
  readonly #signal: AbortSignal;
  /** Cheaper to read than the signal. */
  #isAborted = false;
  readonly #stream: WatchStream;
  readonly #flags = new Map<bigint, WatcherFlags>();
  readonly #permissionChanges: PermissionChanges;
  /** Number of permission changes for which all watchers have been checked. */
  #checkedChanges: number;
  /** Undefined until a watcher is created while auth is enabled. */
  #identity: Identity | undefined;
  #wake = Promise.withResolvers<void>();
  #ticker: Timer | undefined;
  readonly #budget: OutputBudget;
  readonly #headers: Headers;
  /** Rejected by errors outside the send loop. */
  readonly #failed = Promise.withResolvers<never>();

  constructor(deps: ApiDeps, shared: { budget: OutputBudget; headers: Headers }, out: Sink, call: CallContext) {
    this.#deps = deps;
    this.#budget = shared.budget;
    this.#headers = shared.headers;
    this.#out = out;
    this.#caller = callerOf(call);
    this.#audit = (request, error) => auditCall(deps, "Watch", call, request, error);
    this.#signal = call.signal;
    this.#permissionChanges = deps.server.reads.permissionChanges;
    this.#checkedChanges = this.#permissionChanges.count;
    this.#stream = deps.server.watch.newStream();
    this.#stream.onReadable = () => this.#wake.resolve();
    this.#stream.onFailed = (error) => this.#failed.reject(error);
    this.#stream.chargeMemory = (bytes) => call.chargeMemory?.(bytes);
  }

  async run(requests: AsyncIterable<WatchRequest>): Promise<void> {
    const onAbort = () => {
      this.#isAborted = true;
      this.#wake.resolve();
    };
    this.#isAborted = this.#signal.aborted;
    this.#signal.addEventListener("abort", onAbort, { once: true });
    const unsubscribe = this.#permissionChanges.subscribe(() => this.#wake.resolve());
    this.#startTicker();
    this.#read(requests).catch((error: unknown) => this.#failed.reject(error));
    this.#failed.promise.catch(() => {});
    try {
      await Promise.race([this.#sendLoop(), this.#failed.promise]);
    } finally {
      this.#signal.removeEventListener("abort", onAbort);
      unsubscribe();
      this.#ticker?.cancel();
      this.#stream.close();
    }
  }

  async #read(requests: AsyncIterable<WatchRequest>): Promise<void> {
    for await (const { requestUnion } of requests) {
      switch (requestUnion?.kind) {
        case "createRequest":
          await this.#send(await this.#create(requestUnion.value));
          break;
        case "cancelRequest": {
          const { watchId } = requestUnion.value;
          this.#flags.delete(watchId);
          if (this.#stream.cancel(watchId)) {
            await this.#send({ header: this.#header(), watchId, canceled: true });
          }
          break;
        }
        case "progressRequest":
          this.#stream.requestProgressAll();
          break;
        default:
          // Ignore unknown requests, which are no reason to end the stream.
          break;
      }
    }
  }

  /** Creates a watcher. Returns a promise only if authentication has to wait. */
  #create(request: WatchCreateRequest): Partial<WatchResponse> | Promise<Partial<WatchResponse>> {
    const { server } = this.#deps;
    // The empty key cannot be watched; etcd uses the smallest key instead.
    const key = request.key.length === 0 ? new Uint8Array(1) : request.key;
    const forbidden = (error: unknown) => {
      if (!(error instanceof EtcdError)) throw error;
      this.#audit(request, error);
      // Report all other auth errors as PermissionDenied.
      const { code, message } = REPORTED_AUTH_ERRORS.has(error.kind) ? error : new EtcdError("PermissionDenied");
      return refusedWatch(this.#header(), cancelReasonOf(code, message));
    };
    try {
      const checked = server.reads.checkWatch(key, request.rangeEnd, this.#caller);
      if (checked instanceof Promise) {
        return checked.then((identity) => {
          this.#identity = identity ?? this.#identity;
          // Permissions may have changed since the check.
          this.#checkedChanges = -1;
          return this.#open(request, key);
        }, forbidden);
      }
      this.#identity = checked ?? this.#identity;
    } catch (error) {
      return forbidden(error);
    }
    return this.#open(request, key);
  }

  #open(request: WatchCreateRequest, key: Uint8Array): Partial<WatchResponse> {
    this.#audit(request);
    const header = this.#header();
    let watchId: bigint;
    try {
      watchId = this.#stream.create({
        watchId: request.watchId,
        key,
        rangeEnd: request.rangeEnd,
        startRevision: request.startRevision,
        noPut: request.filters.includes(FilterType.NoPut),
        noDelete: request.filters.includes(FilterType.NoDelete),
        prevKv: request.prevKv,
      });
    } catch (error) {
      return refusedWatch(this.#header(), (error as Error).message);
    }
    this.#flags.set(watchId, {
      idBytes: WatchResponse.encode({ watchId }),
      wantsProgress: request.progressNotify,
      isQuiet: true,
      fragment: request.fragment,
    });
    return { header, watchId, created: true };
  }

  async #sendLoop(): Promise<void> {
    for (;;) {
      if (this.#budget.isSpent) await this.#budget.next();
      if (this.#isAborted) throw this.#signal.reason;
      const state = this.#sendShare();
      if (state instanceof Promise) await state;
      if (state === "full") await this.#out.drained();
      if (state === "empty") {
        await this.#wake.promise;
        this.#wake = Promise.withResolvers<void>();
      }
    }
  }

  /**
   * Cancels the watchers whose keys the user may not read any more. If that is all of them, it ends the stream as a
   * restart does. Clients then log in and create them again, and either resume or get a refusal whose reason they
   * show, whereas Go's client drops the reason of a cancellation.
   */
  #cancelBarred(): void {
    this.#checkedChanges = this.#permissionChanges.count;
    const { reads } = this.#deps.server;
    if (!reads.isAuthEnabled) return;
    const mayRead = reads.readableBy(this.#identity, this.#caller);
    const watchers = [...this.#stream.ranges()].filter(({ watchId }) => this.#flags.has(watchId));
    const barred = watchers.filter(({ key, rangeEnd }) => !mayRead(key, rangeEnd));
    if (barred.length === 0) return;
    if (barred.length === watchers.length)
      throw new StatusError(Code.Unavailable, "etcdserver: permissions have changed");

    const { code, message } = new EtcdError("PermissionDenied");
    for (const { watchId } of barred) {
      this.#flags.delete(watchId);
      this.#stream.cancel(watchId);
      this.#out.write({ header: this.#header(), watchId, canceled: true, cancelReason: cancelReasonOf(code, message) });
    }
  }

  /** Sends responses until the outbox is empty, the connection is full, or this stream has used its share. */
  #sendShare(): "empty" | "full" | "more" | Promise<void> {
    if (this.#checkedChanges !== this.#permissionChanges.count) this.#cancelBarred();
    const { clock, server } = this.#deps;
    const observer = server.observer?.isTiming?.() ? server.observer : undefined;
    for (let sent = 0; sent < UNITS_PER_SHARE;) {
      const delivery = this.#stream.take();
      if (!delivery) return "empty";
      let delayed: Promise<void> | undefined;
      failpoint("beforeSendWatchResponse", (ms) => {
        delayed = this.#deliverAfter(ms, delivery);
      });
      if (delayed) return delayed;
      const startMs = observer ? clock.monotonicMs() : 0;
      const hasSpace = this.#deliver(delivery);
      observer?.watchResponseSent?.(delivery.events.length, clock.monotonicMs() - startMs);
      const units = 1 + delivery.events.length / EVENTS_PER_UNIT;
      this.#budget.pay(units);
      sent += units;
      if (!hasSpace) return "full";
    }
    return "more";
  }

  /** Drops the response if its watcher is cancelled meanwhile. */
  async #deliverAfter(ms: number, delivery: WatchDelivery): Promise<void> {
    const watcher = this.#flags.get(delivery.watchId);
    await this.#deps.clock.sleep(ms, this.#signal);
    if (watcher === this.#flags.get(delivery.watchId) && !this.#deliver(delivery)) await this.#out.drained();
  }

  #deliver(delivery: WatchDelivery): boolean {
    const { watchId, revision, compactRevision, events } = delivery;
    if (compactRevision !== 0) {
      this.#flags.delete(watchId);
      return this.#out.write({ header: this.#header(revision), watchId, canceled: true, compactRevision });
    }
    if (events.length === 0) return this.#out.write({ header: this.#header(revision), watchId });
    const flags = this.#flags.get(watchId);
    if (flags) flags.isQuiet = false;
    const header = this.#headers.at(revision);
    const idBytes = flags ? flags.idBytes : WatchResponse.encode({ watchId });
    // All parts are encoded already and shared with other streams; they are only concatenated.
    const whole = new SharedMessage(piecesOf(events, [header, idBytes]));
    return flags?.fragment ? this.#writeFragments(whole, [header, idBytes], events) : this.#out.write(whole);
  }

  /** Writes fragments below the size limit and sets `fragment` on all but the last. An oversized event is not split. */
  #writeFragments(whole: SharedMessage, head: readonly Uint8Array[], events: WatchDelivery["events"]): boolean {
    const limit = this.#deps.config.messageBytesMax;
    if (whole.byteLength < limit || events.length < 2) return this.#out.write(whole);
    const marked = [...head, FRAGMENT_BYTES];
    const headLength = marked.reduce((sum, piece) => sum + piece.length, 0);
    let hasSpace = true;
    let from = 0;
    while (from < events.length) {
      let to = from;
      let length = headLength;
      while (to < events.length) {
        const event = events[to] as WatchDelivery["events"][number];
        const next = event.to - event.from;
        if (to > from && length + next >= limit) break;
        length += next;
        to++;
      }
      const pieces = piecesOf(events.slice(from, to), [...(to < events.length ? marked : head)]);
      hasSpace = this.#out.write(new SharedMessage(pieces));
      from = to;
    }
    return hasSpace;
  }

  async #send(message: Partial<WatchResponse>): Promise<void> {
    const { clock, server } = this.#deps;
    const startMs = clock.monotonicMs();
    if (!this.#out.write(message)) await this.#out.drained();
    server.observer?.watchControlSent?.(clock.monotonicMs() - startMs);
  }

  #header(revision?: number): ResponseHeader {
    const header = this.#deps.server.header();
    return revision === undefined ? header : { ...header, revision };
  }

  #requestProgress(): void {
    for (const [watchId, flags] of this.#flags) {
      if (!flags.wantsProgress) continue;
      if (flags.isQuiet) this.#stream.requestProgress(watchId);
      flags.isQuiet = true;
    }
  }

  /**
   * Starts the progress timer. Its interval is randomized so that streams of clients that reconnected at the same time
   * do not all tick together.
   */
  #startTicker(): void {
    const { clock, random, config, server } = this.#deps;
    const base = Math.max(PROGRESS_INTERVAL_MIN_MS, config.watchProgressNotifyIntervalMs);
    const intervalMs = base + (random.fraction() * base) / 10;
    const tick = () => {
      try {
        const startMs = clock.monotonicMs();
        this.#requestProgress();
        server.observer?.watchProgressTicked?.(clock.monotonicMs() - startMs);
        this.#ticker = clock.after(intervalMs, tick, { unref: true });
      } catch (error) {
        this.#failed.reject(error);
      }
    };
    this.#ticker = clock.after(intervalMs, tick, { unref: true });
  }
}

export function watchService(deps: ApiDeps): ServiceRegistration {
  if (deps.config.watchProgressNotifyIntervalMs < PROGRESS_INTERVAL_MIN_MS) {
    deps.logger.warn("adjusting watch progress notify interval to minimum period", {
      "min-watch-progress-notify-interval": "100ms",
    });
  }
  const shared = { budget: new OutputBudget(UNITS_PER_TURN), headers: new Headers(deps.server) };
  return serve(Watch, {
    watch: (requests, out, call) => new WatchSession(deps, shared, out, call).run(requests),
  });
}
