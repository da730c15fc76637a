/**
 * Watches that survive reconnects.
 *
 * A {@link Watcher} uses one gRPC stream for all its ranges. When the stream breaks, the watcher opens another one on
 * the next endpoint and resumes each range at the revision after the last one delivered, so that the consumer receives
 * every revision once and in order. The watcher reads ahead no further than the HTTP/2 flow-control window, so a slow
 * consumer applies backpressure to its stream, and the server remembers the position.
 *
 * ```
 *   open stream -> create request for each range -> created -> events ... -> broken -> wait -> open stream -> ...
 *                     from nextRevision                         \-> canceled by the server: delivered, range is done
 * ```
 *
 * Iteration ends when all ranges are done, when {@link Watcher.close} is called or when the consumer leaves the loop.
 * It throws when the signal is aborted or after an error that a new connection would not fix, such as Restored.
 */
import { type BytesLike, type KeyRange, keyAndEnd } from "./bytes.ts";
import type { Duplex } from "./client.ts";
import { hasKind, isTransient } from "./errors.ts";
import { SeenHistory } from "./history.ts";
import { interruptible } from "./iterators.ts";
import type { Keyspace } from "./keyspace.ts";
import { LEADER_SEARCH_MS } from "./limits.ts";
import { checked } from "./option-checks.ts";
import type { CallOptions } from "./options.ts";
import { linkedAbort, orAborted, sleep } from "./retry.ts";
import {
  Code,
  EtcdError,
  type Event,
  type Init,
  Watch,
  type WatchCreateRequest,
  type WatchRequest,
  type WatchResponse,
} from "./wire/index.ts";
import { etcdErrorFromStatus } from "./wire/internal.ts";

/** One range to watch: the fields of etcd's WatchCreateRequest. */
export type WatchInit = Init<WatchCreateRequest>;

/** Options of a watch. */
export interface WatchOptions extends Omit<CallOptions, "timeoutMs"> {
  /**
   * What to do when the member has lost its leader, and therefore may miss changes. Absent: continue on another member;
   * true: the same, but throw NoLeader if no endpoint has one; false: stay on this member.
   */
  readonly requireLeader?: boolean | undefined;
  /** Called when a new stream has replaced a broken one; `error` is the reason for the break. */
  readonly onReconnect?: ((error: unknown) => void) | undefined;
  /** Also deliver the server's response to each initial create request (`created`, without events). */
  readonly createdNotify?: boolean | undefined;
  /** For a single range: what its caller has seen of the cluster. @internal */
  readonly history?: SeenHistory | undefined;
}

/** Pause before a new stream; short at first, because a restarted member is often available at once. */
const RECONNECT_FIRST_MS = 10;
const RECONNECT_MAX_MS = 500;

interface Range {
  readonly create: WatchInit;
  /** The next revision to deliver; 0 until the server reports the current revision. */
  nextRevision: number;
  /** Watch ID that the consumer sees: the ID assigned on the first stream. */
  stableId: bigint | undefined;
  /** Watch ID on the current stream. */
  streamId: bigint | undefined;
  isDone: boolean;
  /** Unanswered progress requests on the current stream. A gRPC proxy may answer them for each range. */
  progressRequests: number;
  /** Events of a fragmented response received so far. */
  fragments: Event[];
  readonly history: SeenHistory;
}

/** Events of one or more ranges as an async iterable. */
export class Watcher implements AsyncIterable<WatchResponse> {
  readonly #client: Keyspace;
  readonly #options: WatchOptions;
  readonly #ranges: Range[];
  readonly #stop = new AbortController();
  #stream: Duplex<Init<WatchRequest>, WatchResponse> | undefined;
  #isIterated = false;

  /** Use `client.kv.watch`. */
  constructor(client: Keyspace, requests: readonly WatchInit[], options: WatchOptions) {
    this.#client = client;
    this.#options = checked(options);
    this.#ranges = requests.map((create) => ({
      create: checked(create),
      nextRevision: create.startRevision ?? 0,
      stableId: undefined,
      streamId: undefined,
      isDone: false,
      progressRequests: 0,
      fragments: [],
      history: options.history ?? new SeenHistory(),
    }));
  }

  /**
   * Requests a progress notification: a response without events whose header revision covers all ranges (watchId -1).
   */
  requestProgress(): void {
    for (const range of this.#ranges) range.progressRequests++;
    this.#stream?.write({ requestUnion: { kind: "progressRequest", value: {} } });
  }

  /** Cancels the watch of one range; the server's response is delivered with `canceled`. */
  cancel(watchId: bigint): void {
    const range = this.#ranges.find((candidate) => candidate.stableId === watchId);
    if (range?.streamId === undefined) return;
    this.#stream?.write({ requestUnion: { kind: "cancelRequest", value: { watchId: range.streamId } } });
  }

  /** Ends the watch; iteration ends without an error. */
  close(): void {
    this.#stop.abort();
  }

  [Symbol.asyncIterator](): AsyncGenerator<WatchResponse, void, void> {
    if (this.#isIterated) throw new Error("a watch can be iterated only once");
    this.#isIterated = true;
    return interruptible(this.#run(), () => this.close());
  }

  async *#run(): AsyncGenerator<WatchResponse, void, void> {
    const { signal: outer, requireLeader } = this.#options;
    const { signal, unlink } = linkedAbort(outer, this.#stop.signal);
    let pauseMs = RECONNECT_FIRST_MS;
    let broken: { error: unknown } | undefined;
    let leaderlessSinceMs: number | undefined;
    try {
      while (this.#ranges.some((range) => !range.isDone)) {
        let needsLogin = false;
        let logins: number | undefined;
        try {
          const stream = await this.#client.duplex<Init<WatchRequest>, WatchResponse>(Watch.methods.watch, {
            ...this.#options,
            requireLeader: requireLeader ?? true,
            signal,
          });
          this.#stream = stream;
          logins = stream.logins;
          const waiting = this.#sendCreateRequests(stream);
          for await (const response of stream) {
            leaderlessSinceMs = undefined;
            if (response.created && !response.canceled && waiting[0]) await this.#verify(waiting[0], response, signal);
            if (broken) {
              this.#options.onReconnect?.(broken.error);
              broken = undefined;
              pauseMs = RECONNECT_FIRST_MS;
            }
            yield* this.#handleResponse(response, waiting);
            if (this.#ranges.every((range) => range.isDone)) return;
          }
          broken ??= { error: new Error("the server ended the watch stream") };
        } catch (error) {
          if (this.#stop.signal.aborted) return;
          outer?.throwIfAborted();
          needsLogin = this.#client.isStaleLogin(error, this.#options);
          const hasChoice = this.#client.hasChoice(this.#options);
          if (hasKind(error, "NotSupportedForLearner")) {
            if (!hasChoice) throw error;
          } else if (hasKind(error, "NoLeader") && requireLeader) {
            leaderlessSinceMs ??= performance.now();
            if (!hasChoice || performance.now() - leaderlessSinceMs >= LEADER_SEARCH_MS) throw error;
          } else if (!needsLogin && !isTransient(error)) throw error;
          broken = { error };
        } finally {
          this.#stream?.cancel();
          this.#stream = undefined;
        }
        try {
          if (needsLogin) {
            await orAborted(this.#client.renewLogin(logins), signal).catch((error: unknown) => {
              if (!isTransient(error)) throw error;
            });
          }
          await sleep(pauseMs, signal);
        } catch (error) {
          if (!signal.aborted) throw error;
          outer?.throwIfAborted();
          return;
        }
        pauseMs = Math.min(pauseMs * 2, RECONNECT_MAX_MS);
      }
    } finally {
      unlink();
    }
  }

  /** Throws Restored if the range cannot continue on the cluster that has created it anew. */
  async #verify(range: Range, created: WatchResponse, signal: AbortSignal): Promise<void> {
    const { create, nextRevision, history, stableId } = range;
    const { endpoint, token, requireLeader } = this.#options;
    const position = {
      key: create.key?.length ? create.key : new Uint8Array(1),
      revision: nextRevision - 1,
      isResumed: stableId !== undefined,
    };
    try {
      await history.verify(this.#client, created.header, position, { endpoint, token, signal });
    } catch (error) {
      // A watch that is to stay on a member without a leader cannot depend on a linearizable read.
      if (requireLeader !== false || !isTransient(error)) throw error;
    }
    history.noteHeader(created.header);
  }

  /** Sends the create requests; the server answers them in the same order. */
  #sendCreateRequests(stream: Duplex<Init<WatchRequest>, WatchResponse>): Range[] {
    const waiting = this.#ranges.filter((range) => !range.isDone);
    for (const range of waiting) {
      range.streamId = undefined;
      range.progressRequests = 0;
      range.fragments = [];
      // Without progress notifications, a quiet range would resume at an old revision, which may be compacted.
      const create = { ...range.create, startRevision: range.nextRevision, progressNotify: true };
      stream.write({ requestUnion: { kind: "createRequest", value: create } });
    }
    return waiting;
  }

  *#handleResponse(response: WatchResponse, waiting: Range[]): Generator<WatchResponse, void, void> {
    // Throw, so that the watcher authenticates again and opens a new stream, as after a broken connection.
    const refusal = response.canceled ? errorFromReason(response.cancelReason) : undefined;
    if (refusal && (refusal.kind === "Restored" || this.#client.isStaleLogin(refusal, this.#options))) throw refusal;
    if (response.created) {
      const range = waiting.shift();
      if (!range) return;
      const isFirst = range.stableId === undefined;
      // A gRPC proxy refuses a watch with the error of its own read.
      if (refusal && (isTransient(refusal) || refusal.kind === "NotSupportedForLearner")) throw refusal;
      range.streamId = response.watchId;
      range.stableId ??= response.watchId;
      if (response.canceled) {
        range.isDone = true;
        yield { ...response, watchId: range.stableId };
        return;
      }
      // A watch without a start revision must continue from here after a reconnect.
      if (range.nextRevision === 0) range.nextRevision = (response.header?.revision ?? 0) + 1;
      if (isFirst && this.#options.createdNotify) yield response;
      return;
    }
    if (response.watchId === -1n && !response.canceled) {
      // A response to requestProgress() concerns all ranges.
      for (const range of this.#ranges) if (range.streamId !== undefined) noteProgress(range, response);
      yield response;
      return;
    }
    const range = this.#ranges.find((candidate) => candidate.streamId === response.watchId && !candidate.isDone);
    if (!range || range.stableId === undefined) return;
    if (response.canceled) {
      range.isDone = true;
      yield { ...response, watchId: range.stableId };
      return;
    }
    if (response.fragment) {
      range.fragments.push(...response.events);
      return;
    }
    const all = range.fragments.length > 0 ? [...range.fragments, ...response.events] : response.events;
    range.fragments = [];
    if (all.length === 0) {
      const isWanted = range.create.progressNotify || range.progressRequests > 0;
      noteProgress(range, response);
      if (isWanted) yield { ...response, watchId: range.stableId };
      return;
    }
    const events = all.filter((event) => (event.kv?.modRevision ?? 0) >= range.nextRevision);
    const last = events.at(-1);
    if (!last) return;
    range.nextRevision = (last.kv?.modRevision ?? range.nextRevision) + 1;
    range.history.noteHeader(response.header);
    range.history.noteEvent(last, Boolean(range.create.filters?.length));
    yield { ...response, watchId: range.stableId, events };
  }
}

/** Notes that all events up to the response's revision have been sent. */
function noteProgress(range: Range, { header }: WatchResponse): void {
  range.nextRevision = Math.max(range.nextRevision, (header?.revision ?? 0) + 1);
  range.history.noteHeader(header);
  if (range.progressRequests > 0) range.progressRequests--;
}

/**
 * Extracts the etcd error from a cancel reason that quotes a gRPC status as Go prints it; undefined for other reasons.
 */
function errorFromReason(reason: string): EtcdError | undefined {
  const [, text] = /^rpc error: code = \w+ desc = (.*)$/s.exec(reason) ?? [];
  const error = text === undefined ? undefined : etcdErrorFromStatus(Code.Unknown, text);
  return error && new EtcdError(error.kind);
}

/** Throws an error if the server has cancelled the watch. The error is Compacted if the next revision is gone. */
export function throwIfCanceled({ canceled, compactRevision, cancelReason }: WatchResponse): void {
  if (!canceled) return;
  if (compactRevision !== 0) throw new EtcdError("Compacted");
  throw errorFromReason(cancelReason) ?? new Error(cancelReason === "" ? "the watch was canceled" : cancelReason);
}

/**
 * Creates a request that watches `key` or its range from `startRevision` on (0 or absent: only future changes).
 */
export function watchInit(key: BytesLike, options: KeyRange & Omit<WatchInit, "key" | "rangeEnd"> = {}): WatchInit {
  const { prefix, fromKey, rangeEnd, ...rest } = checked(options);
  return { ...rest, ...keyAndEnd(key, { prefix, fromKey, rangeEnd }) };
}
