/**
 * A copy of all keys with a prefix, kept up to date by a watch.
 *
 * ```
 *   load at revision R -> watch from R + 1 -> apply events ... -> compacted, or restored from a snapshot -> load again
 * ```
 *
 * The watch continues after lost connections, on another member if necessary. All changes of one transaction are
 * applied at once. While the cluster is unreachable the cache keeps its last state.
 */
import { type BytesLike, idOfKey, toBytes } from "./bytes.ts";
import { Entry } from "./entry.ts";
import { hasKind, isTransient } from "./errors.ts";
import { fingerprintOf } from "./history.ts";
import { interruptible } from "./iterators.ts";
import type { KvClient } from "./kv.ts";
import { checked } from "./option-checks.ts";
import type { CallOptions } from "./options.ts";
import { type LinkedAbort, linkedAbort, sleep, waitWithin } from "./retry.ts";
import { throwIfCanceled, watchInit } from "./watch.ts";
import { EtcdError, EventType, type KeyValue } from "./wire/index.ts";

/** Pause before the keys are read again after an error. */
const RELOAD_PAUSE_MS = 100;

/**
 * The keys with one prefix, in memory. Reading sends no request; iterating yields the entries in no particular order.
 *
 * As an async iterable the cache yields itself: at once, and again whenever its keys have changed.
 *
 * ```ts
 * await using settings = await client.cache("settings/");
 * settings.get("settings/color")?.string();
 * for await (const { size } of settings) console.log(size, "settings");
 * ```
 *
 * After {@link close}, or an error that ends the watch, such as a revoked permission, reading throws.
 */
export class Cache implements Iterable<Entry>, AsyncIterable<Cache>, AsyncDisposable {
  readonly #kv: KvClient;
  readonly #prefix: BytesLike;
  readonly #stop: LinkedAbort;
  readonly #signal: AbortSignal;
  /** Keyed by {@link idOfKey}. */
  #entries = new Map<string, Entry>();
  #revision = 0;
  /** Counts loads and changes. After a restore, one revision can stand for two states. */
  #version = 0;
  /** Set once the cache is no longer kept up to date; `error` is absent after close(). */
  #end: { readonly error?: unknown } | undefined;
  readonly #waiting: (() => void)[] = [];

  private constructor(kv: KvClient, prefix: BytesLike, signal: AbortSignal | undefined) {
    this.#kv = kv;
    this.#prefix = prefix;
    this.#stop = linkedAbort(signal);
    this.#signal = this.#stop.signal;
  }

  /** @internal */
  static async open(
    kv: KvClient,
    prefix: BytesLike,
    options: Pick<CallOptions, "signal" | "timeoutMs">,
  ): Promise<Cache> {
    const { signal, timeoutMs } = checked(options);
    const cache = new Cache(kv, prefix, signal);
    try {
      await waitWithin({ timeoutMs }, () => cache.#load());
    } catch (error) {
      cache.close();
      throw error;
    }
    void cache.#run();
    return cache;
  }

  /** All changes up to this revision are in the cache. */
  get revision(): number {
    return this.#revision;
  }

  /** Number of keys. */
  get size(): number {
    return this.#current().size;
  }

  /** Returns the entry of a key, or null. */
  get(key: BytesLike): Entry | null {
    return this.#current().get(idOfKey(toBytes(key))) ?? null;
  }

  [Symbol.iterator](): IterableIterator<Entry> {
    return this.#current().values();
  }

  [Symbol.asyncIterator](): AsyncGenerator<Cache, void, void> {
    const consumer = { isStopped: false };
    return interruptible(this.#states(consumer), () => {
      consumer.isStopped = true;
      this.#notify();
    });
  }

  async *#states(consumer: { readonly isStopped: boolean }): AsyncGenerator<Cache, void, void> {
    for (let seenVersion = 0; !consumer.isStopped;) {
      if (this.#end) {
        if (this.#end.error !== undefined) throw this.#end.error;
        return;
      }
      if (seenVersion !== this.#version) {
        seenVersion = this.#version;
        yield this;
      } else await new Promise<void>((resolve) => this.#waiting.push(resolve));
    }
  }

  /** Ends the watch and all asynchronous iterations. */
  close(): void {
    this.#finish({});
    this.#stop.abort();
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.close();
    return Promise.resolve();
  }

  #current(): ReadonlyMap<string, Entry> {
    if (this.#end) throw this.#end.error ?? new Error("the cache is closed");
    return this.#entries;
  }

  #finish(end: { readonly error?: unknown }): void {
    this.#end ??= end;
    this.#stop.unlink();
    this.#notify();
  }

  #notify(): void {
    for (const wake of this.#waiting.splice(0)) wake();
  }

  async #run(): Promise<void> {
    for (let isLoaded = true; !this.#signal.aborted; isLoaded = false) {
      try {
        if (!isLoaded) await this.#load();
        await this.#watch();
      } catch (error) {
        if (!isTemporary(error)) return this.#finish({ error });
        await sleep(RELOAD_PAUSE_MS, this.#signal).catch(() => {});
      }
    }
    this.#finish({ error: this.#signal.reason });
  }

  /** Reads all keys, and starts over if their revision is compacted meanwhile. */
  async #load(): Promise<void> {
    const entries = new Map<string, Entry>();
    let revision = 0;
    try {
      const pages = this.#kv.getStream(this.#prefix, { prefix: true, signal: this.#signal });
      for await (const { header, kvs } of pages) {
        revision = header?.revision ?? 0;
        for (const kv of kvs) entries.set(idOfKey(kv.key), copy(kv));
      }
    } catch (error) {
      if (hasKind(error, "Compacted", "FutureRevision")) return this.#load();
      throw error;
    }
    this.#entries = entries;
    this.#revision = revision;
    this.#version++;
    this.#notify();
  }

  /** Applies changes. Throws when the next revision has been compacted, or the cluster was restored. */
  async #watch(): Promise<void> {
    // Progress notifications advance the revision of an idle watch, so that it can be resumed after a compaction.
    const range = watchInit(this.#prefix, { prefix: true, startRevision: this.#revision + 1, progressNotify: true });
    const outdated = linkedAbort(this.#signal);
    const onReconnect = () => void this.#verify().catch((error: unknown) => outdated.abort(error));
    try {
      for await (const response of this.#kv.watch(range, { signal: outdated.signal, onReconnect })) {
        throwIfCanceled(response);
        for (const { type, kv } of response.events) {
          if (!kv) continue;
          if (type === EventType.Put) this.#entries.set(idOfKey(kv.key), copy(kv));
          else this.#entries.delete(idOfKey(kv.key));
          this.#revision = kv.modRevision;
        }
        if (response.events.length > 0) this.#version++;
        this.#notify();
      }
    } finally {
      outdated.unlink();
    }
  }

  /**
   * Throws Restored unless the cluster had the same keys at the cache's revision. The watch cannot tell by itself if it
   * has seen no change yet, and the restored cluster has the same ID and has passed that revision again.
   */
  async #verify(): Promise<void> {
    const { size } = this.#entries;
    let newest: Entry | undefined;
    for (const entry of this.#entries.values()) if (entry.modRevision > (newest?.modRevision ?? 0)) newest = entry;
    const options = { prefix: true, revision: this.#revision, minModRevision: newest?.modRevision };
    const found = await this.#kv.get(this.#prefix, { ...options, signal: this.#signal }).catch((error: unknown) => {
      // The last change of a quiet prefix may be compacted, although the watch has missed nothing.
      if (!hasKind(error, "Compacted")) throw error;
    });
    if (!found) return;
    const { count, kvs } = found;
    const hasNewest = !newest || kvs.some((kv) => fingerprintOf(kv) === fingerprintOf(newest));
    const hasNewer = kvs.some((kv) => kv.modRevision !== newest?.modRevision);
    if (count !== size || !hasNewest || hasNewer) throw new EtcdError("Restored");
  }
}

/** Copies key and value: decoded bytes are views that would keep the whole message in memory. */
const copy = (kv: KeyValue): Entry =>
  new Entry({ ...kv, key: Uint8Array.from(kv.key), value: Uint8Array.from(kv.value) });

/** Whether reading the keys again may succeed. */
const isTemporary = (error: unknown): boolean =>
  isTransient(error) || hasKind(error, "Compacted", "Restored", "FutureRevision");
