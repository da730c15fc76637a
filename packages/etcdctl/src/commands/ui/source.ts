import type { KeySource, StoredKey } from "@etcd-ts/sources";
import type { Timeline } from "./timeline.ts";

/** What the page shows: a cluster, or a snapshot or backup. */
export interface Source extends Disposable {
  readonly title: string;
  readonly timeline: Timeline;
  /** @param options.isThrottled pauses between requests while other clients write */
  keys(signal: AbortSignal, options?: { readonly isThrottled: boolean }): KeySource;
  /** Yields the states of a key, newest first; a deletion has no `stored`. */
  statesOf(key: Uint8Array, signal: AbortSignal): AsyncIterable<KeyState> | Iterable<KeyState>;
  /**
   * Returns the latest revision, and the keys that have changed since the call that returned `cursor`. `changed` is
   * undefined if they are too many, or not known.
   */
  poll(cursor: number, signal: AbortSignal): Promise<Polled>;
  /** Extends the timeline back to a revision, if there is history for it. Returns whether there may be more. */
  reach(revision: number, signal: AbortSignal): Promise<boolean>;
}

export interface KeyState {
  readonly revision: number;
  readonly stored: StoredKey | undefined;
}

export interface Polled {
  readonly revision: number;
  readonly cursor: number;
  readonly changed: readonly string[] | undefined;
  /** Says what the user may read, if that is not everything. */
  readonly limits?: string | undefined;
}
