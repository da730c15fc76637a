/** The typed watches. One begins at its call, although its stream is opened only by its loop. */
import type { BytesLike } from "./bytes.ts";
import { decodeKey, Entry } from "./entry.ts";
import { codeOf, isTransient } from "./errors.ts";
import { SeenHistory } from "./history.ts";
import { interruptible } from "./iterators.ts";
import type { Keyspace } from "./keyspace.ts";
import { checked } from "./option-checks.ts";
import { persist } from "./queue-keys.ts";
import { linkedAbort } from "./retry.ts";
import { throwIfCanceled, type WatchInit, watchInit } from "./watch.ts";
import { Code, type Event, EventType, type KeyValue } from "./wire/index.ts";

/** Options of a watch. */
export interface ChangeOptions {
  /** Default: the first revision after the call. */
  readonly startRevision?: number | undefined;
  /** Also return the previous state of the key. */
  readonly prevKv?: boolean | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** One put or deletion. */
export interface Change {
  /** The key as text; throws if it is not UTF-8. */
  readonly key: string;
  /** The new state; null if the key was deleted. */
  readonly entry: Entry | null;
  /** The previous state; null if the key did not exist or `prevKv` is not set. */
  readonly previous: Entry | null;
  readonly revision: number;
}

/** See {@link Keyspace.watch}. */
export function changesOf(
  keyspace: Keyspace,
  key: BytesLike,
  { signal: outer, ...options }: ChangeOptions & { readonly prefix: boolean },
): AsyncGenerator<Change, void, void> {
  checked({ signal: outer });
  const request = watchInit(key, options);
  const history = new SeenHistory();
  const stop = new AbortController();
  const next = request.startRevision ? undefined : nextRevision(keyspace, request, history, [outer, stop.signal]);
  if (next) keyspace.holdCalls(next.catch(() => {}));

  async function* run(): AsyncGenerator<Change, void, void> {
    const startRevision = (await next) ?? request.startRevision ?? 0;
    const { signal, abort } = linkedAbort(outer, stop.signal);
    try {
      // The watch does without this sample if its revision is compacted, or has not been reached.
      if (!next && startRevision > 1) history.sample(keyspace, request, startRevision - 1, { signal }).catch(() => {});
      for await (const response of keyspace.kv.watch({ ...request, startRevision }, { signal, history })) {
        throwIfCanceled(response);
        for (const event of response.events) if (event.kv) yield changeOf(event, event.kv);
      }
    } finally {
      abort();
    }
  }
  return interruptible(run(), () => stop.abort());
}

/** Returns the revision of the next change. If the read is refused, returns undefined: the watch finds the cause. */
async function nextRevision(
  keyspace: Keyspace,
  request: WatchInit,
  history: SeenHistory,
  signals: readonly (AbortSignal | undefined)[],
): Promise<number | undefined> {
  const { signal, unlink } = linkedAbort(...signals);
  try {
    const revision = await persist({ signal, startsWatch: true }, (options) =>
      history.sample(keyspace, request, 0, options).catch((error: unknown) => {
        // The watch waits for the end of an outage. The calls behind it would have failed, and so they do.
        if (isTransient(error)) keyspace.failHeldCalls(error);
        throw error;
      }),
    );
    return revision === undefined ? undefined : revision + 1;
  } catch (error) {
    // The client has never connected. The watch would wait for as long again.
    if (signal.aborted || codeOf(error) === Code.DeadlineExceeded) throw error;
    return undefined;
  } finally {
    unlink();
  }
}

function changeOf({ type, prevKv }: Event, kv: KeyValue): Change {
  return {
    get key() {
      return decodeKey(kv.key);
    },
    entry: type === EventType.Put ? new Entry(kv) : null,
    previous: prevKv ? new Entry(prevKv) : null,
    revision: kv.modRevision,
  };
}
