// One watch of a range on one connection. The client's own watcher would resume by itself, perhaps on a restored
// cluster, and would hold all fragments of a response in memory.
import type { Client, Duplex } from "@etcd-ts/client";
import { codeOf, type KeySpan, throwIfCanceled } from "@etcd-ts/client/internal";
import { Code, type Event, type Init, Watch, type WatchRequest, type WatchResponse } from "@etcd-ts/client/wire";

/** Interval between progress requests. The member answers one only after it has sent all events. */
const PROGRESS_INTERVAL_MS = 50;

export class WatchCompactedError extends Error {
  readonly revision: number;

  constructor(revision: number) {
    super(`compacted up to revision ${revision}`);
    this.revision = revision;
  }
}

export type WatchClient = Pick<Client, "duplex" | "isStaleLogin" | "renewLogin">;

export interface WatchOptions extends KeySpan {
  readonly prevKv?: boolean;
  /** Asks for a response without events, which shows that the watch has caught up. */
  readonly asksForProgress?: boolean;
  /** The watch fails if the member sends nothing for so long. Default: no limit. */
  readonly silenceMs?: number;
  readonly startRevision: number;
  /** Lets the member cut large responses, which spares it memory, but takes it seconds for many small events. */
  readonly fragment?: boolean;
  readonly signal: AbortSignal;
  /** Called for each response or fragment, also if it completes no revision. Returns false to end the watch before it. */
  onResponse(response: WatchResponse): boolean;
  /** Returns true to end the watch with this response, before its events are processed. */
  endsAfter?(response: WatchResponse): boolean;
}

/** Yields the events of one revision at a time. Ends without an error if it should be opened again at once. */
export async function* watchRevisions(client: WatchClient, options: WatchOptions): AsyncGenerator<Event[]> {
  let { startRevision } = options;
  try {
    for await (const events of watchOnce(client, options)) {
      startRevision = events[0]!.kv!.modRevision + 1;
      yield events;
    }
  } catch (error) {
    if (codeOf(error) !== Code.ResourceExhausted) throw error;
    // The member cannot send a response above 2 GiB, so it has to cut this one itself, whatever that costs it.
    yield* watchOnce(client, { ...options, startRevision, fragment: true });
  }
}

/** With `fragment`, the watch ends once it has caught up. */
async function* watchOnce(client: WatchClient, options: WatchOptions): AsyncGenerator<Event[]> {
  const { key, rangeEnd, startRevision, fragment = false, prevKv, signal, silenceMs } = options;
  const callOptions = { signal, requireLeader: true, timeoutMs: silenceMs, timesOutOnSilence: true, inFragments: true };
  const stream = await client.duplex(Watch.methods.watch, callOptions);
  stream.write({ requestUnion: { kind: "createRequest", value: { key, rangeEnd, startRevision, fragment, prevKv } } });
  const askForProgress = (): unknown => stream.write({ requestUnion: { kind: "progressRequest", value: {} } });
  const timer = options.asksForProgress ? setInterval(askForProgress, PROGRESS_INTERVAL_MS) : undefined;
  try {
    yield* revisionsOf(stream, options);
  } catch (error) {
    // A restarted member has forgotten the token, and the other calls may all reach members that still know it.
    if (client.isStaleLogin(error)) await client.renewLogin(stream.logins);
    throw error;
  } finally {
    clearInterval(timer);
  }
}

async function* revisionsOf(
  stream: Duplex<Init<WatchRequest>, WatchResponse>,
  options: WatchOptions,
): AsyncGenerator<Event[]> {
  let pending: Event[] = [];
  for await (const response of stream) {
    if (response.compactRevision > 0) throw new WatchCompactedError(response.compactRevision);
    throwIfCanceled(response);
    if (!options.onResponse(response)) return;
    const { events, header } = response;
    const lastRevision = events.at(-1)?.kv?.modRevision ?? 0;
    const isDone =
      options.fragment &&
      !response.fragment &&
      lastRevision >= header!.revision &&
      lastRevision > options.startRevision;
    const isLast = isDone || options.endsAfter?.(response);
    if (isLast) stream.cancel();
    for (const event of events) {
      if (pending[0] && pending[0].kv!.modRevision !== event.kv!.modRevision) {
        yield pending;
        pending = [];
      }
      pending.push(event);
    }
    if (!response.fragment && pending.length > 0) {
      yield pending;
      pending = [];
    }
    if (isLast) return;
  }
  throw new Error("the member has ended the watch");
}

export const bytesOf = (events: readonly Event[]): number =>
  events.reduce((sum, { kv }) => sum + kv!.key.length + kv!.value.length, 0);
