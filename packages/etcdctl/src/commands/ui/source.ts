// What the page shows: a source, and the timeline of as much of its history as the user has asked for.
import { CompactedError, type KeySource, type KeySpan, type Source } from "@etcd-ts/sources";
import { Timeline } from "./timeline.ts";

export interface Polled {
  readonly revision: number;
  readonly cursor: number;
  readonly changed: readonly string[] | undefined;
  /** Says what the user may read, if that is not everything. */
  readonly limits?: string | undefined;
}

export interface Shown extends AsyncDisposable {
  readonly title: string;
  readonly timeline: Timeline;
  /** For histories. */
  readonly source: Source;
  /** @param options.isThrottled pauses between requests while other clients write */
  keys(signal: AbortSignal, options?: { readonly isThrottled: boolean }): KeySource;
  /**
   * Returns the latest revision, and the keys that have changed since the call that returned `cursor`. `changed` is
   * undefined if they are too many, or not known.
   */
  poll(cursor: number, signal: AbortSignal): Promise<Polled>;
}

/** Shows a snapshot or a backup, and takes over its disposal. */
export async function showStored(
  source: Source & AsyncDisposable,
  title: string,
  separator: Uint8Array,
): Promise<Shown> {
  const revision = Math.max((await source.revisions()).last, 1);
  return {
    title,
    source,
    timeline: new Timeline(separator, revision),
    keys: (signal) => ({
      ...source,
      async read(request) {
        signal.throwIfAborted();
        return await source.read(request);
      },
    }),
    poll: async () => ({ revision, cursor: 0, changed: [] }),
    [Symbol.asyncDispose]: () => source[Symbol.asyncDispose](),
  };
}

/** Returns a function that extends the timeline back to a revision, and says whether the source has earlier ones. */
export function timelineReader(shown: Shown, root: KeySpan): (wanted: number, signal: AbortSignal) => Promise<boolean> {
  const extend = async (wanted: number, signal: AbortSignal): Promise<boolean> => {
    const { source, timeline } = shown;
    const { first } = await source.revisions();
    const earlier = timeline.before(Math.max(wanted, first));
    if (earlier.first >= timeline.first) return timeline.first > Math.max(first, 1);
    const request = { ...root, from: earlier.first + 1, to: timeline.first, keysOnly: true, signal };
    try {
      for await (const changes of source.changes(request)) {
        for (const { revision, key, stored, timeMs } of changes) earlier.add(revision, key, !stored, timeMs);
      }
    } catch (error) {
      const isOvertaken = error instanceof CompactedError && (await source.revisions()).first > first;
      if (isOvertaken) return await extend(wanted, signal);
      throw error;
    }
    if (timeline.first === request.to) timeline.prepend(earlier);
    return timeline.first > first;
  };
  // Several tabs must not each read the same revisions.
  let queue: Promise<unknown> = Promise.resolve();
  return (wanted, signal) => {
    const extending = queue.then(() => extend(wanted, signal));
    queue = extending.catch(() => {});
    return extending;
  };
}
