// What the page shows: a source, and the timeline of as much of its history as the user has asked for.
import { CompactedError, type KeySource, type KeySpan, type Source } from "@etcd-ts/sources";
import type { Timeline } from "./timeline.ts";

export interface Polled {
  readonly revision: number;
  readonly cursor: number;
  readonly changed: readonly string[] | undefined;
  /** Says what the user may read, if that is not everything. */
  readonly limits?: string | undefined;
  /** The live cluster beside a snapshot or backup, if that was asked for. `isOther`: its ID is not that of the backup. */
  readonly cluster?: { readonly revision?: number; readonly isOther?: boolean; readonly problem?: string } | undefined;
}

export interface PollRequest {
  readonly cursor: number;
  readonly withCluster?: boolean;
}

export interface Shown extends AsyncDisposable {
  readonly title: string;
  /** What the user must know before relying on the source. */
  readonly notices: readonly string[];
  readonly timeline: Timeline;
  /** For histories. */
  readonly source: Source;
  /** Of a cluster: returns the size of its database, if the member tells it. */
  databaseBytes?(): Promise<number | undefined>;
  /** Returns how many of the latest revisions may be read without a request of the user. */
  recentRevisions(): Promise<number>;
  /** @param options.isThrottled pauses between requests while other clients write */
  keys(signal: AbortSignal, options?: { readonly isThrottled: boolean }): KeySource;
  /**
   * Returns the latest revision, and the keys that have changed since the call that returned `cursor`. `changed` is
   * undefined if they are too many, or not known.
   */
  poll(request: PollRequest, signal: AbortSignal): Promise<Polled>;
}

/** Extends the timeline back to a revision, and returns the oldest revision that the source has. */
export type Reach = (wanted: number, signal: AbortSignal) => Promise<number>;

export function timelineReader(shown: Shown, root: KeySpan): Reach {
  const extend = async (wanted: number, signal: AbortSignal): Promise<number> => {
    const { source, timeline } = shown;
    const { first } = await source.revisions();
    const earlier = timeline.before(Math.max(wanted, first));
    if (earlier.first >= timeline.first) return first;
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
    return first;
  };
  // Several tabs must not each read the same revisions.
  let queue: Promise<unknown> = Promise.resolve();
  return (wanted, signal) => {
    const extending = queue.then(() => extend(wanted, signal));
    queue = extending.catch(() => {});
    return extending;
  };
}
