/** Calls of the client that programs written for earlier releases use. Each forwards to the code that does the job. */
import type { BytesLike } from "./bytes.ts";
import { type Change, type ChangeOptions, Keyspace } from "./keyspace.ts";
import type { Watcher, WatchInit, WatchOptions } from "./watch.ts";

export abstract class DeprecatedCalls extends Keyspace {
  /** Yields every change of a key; see {@link Keyspace.watch}. */
  override watch(key: BytesLike, options?: ChangeOptions): AsyncGenerator<Change, void, void>;
  /** @deprecated Use `client.kv.watch`. */
  override watch(requests: WatchInit | readonly WatchInit[], options?: WatchOptions): Watcher;
  override watch(
    target: BytesLike | WatchInit | readonly WatchInit[],
    options?: ChangeOptions & WatchOptions,
  ): AsyncGenerator<Change, void, void> | Watcher {
    const isKey = typeof target === "string" || ArrayBuffer.isView(target);
    return isKey ? super.watch(target, options) : this.kv.watch(target, options);
  }

  /** @deprecated Calls and watches log in again by themselves. */
  isTokenError(error: unknown): boolean {
    return this.isStaleLogin(error);
  }
}
