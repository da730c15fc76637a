// A cluster as the source of the page. One watch follows its changes; earlier ones are read only when they are shown.
import { keyText } from "@etcd-ts/cli";
import { type KeySpan, keyAfter, overlap } from "@etcd-ts/sources";
import { throwIfCanceled, type Watcher } from "@etcd-ts/client";
import { EventType } from "@etcd-ts/client/wire";
import { prefixRange } from "../../args/keys.ts";
import { type ClusterSource, clusterSource, spansText } from "../../browse/cluster-source.ts";
import { throttled } from "../../bulk/throttle.ts";
import type { CommandContext, Connected, CtlClient } from "../../context.ts";
import { kindOf } from "../../errors.ts";
import { PROGRESS_INTERVAL_MS, statesOf } from "../history.ts";
import type { KeyState, Polled, Source } from "./source.ts";
import { Timeline } from "./timeline.ts";

/** Number of changed keys that are kept for the next poll. */
const RECENT_MAX = 1_000;

/** Returns a connection whose calls and watches end with a signal. */
export function abortable<C extends Connected>(connected: C, signal: AbortSignal): C {
  const client = connected.client as CtlClient;
  const parts: Partial<CtlClient> = {
    endpoints: client.endpoints,
    call: (method, request, options) => client.call(method, request, { signal, ...options }),
    kv: { watch: (requests, options) => client.kv.watch(requests, { signal, ...options }) } as CtlClient["kv"],
  };
  return { ...connected, client: parts };
}

export class LiveSource implements Source {
  readonly title: string;
  timeline: Timeline;
  readonly #context: CommandContext;
  readonly #connected: Connected<CtlClient>;
  readonly #root: KeySpan;
  readonly #separator: Uint8Array;
  /** The parts of the root that the user may read; undefined for all of it. */
  #readable: readonly KeySpan[] | undefined;
  /** Undefined until the first poll, and after the watch has failed. */
  #watcher: Watcher | undefined;
  #recent: string[] = [];
  /** Counts the changes, up to the last of `#recent`. */
  #cursor = 0;
  #hasOldest = false;

  constructor(context: CommandContext, connected: Connected<CtlClient>, root: Uint8Array, separator: Uint8Array) {
    this.title = context.savedContext()?.title ?? connected.client.endpoints.join(", ");
    this.timeline = new Timeline(separator);
    this.#context = context;
    this.#connected = connected;
    this.#root = prefixRange(root);
    this.#separator = separator;
  }

  keys(signal: AbortSignal, { isThrottled = false } = {}): ClusterSource {
    const { flags, io } = this.#context;
    const connected = abortable(this.#connected, signal);
    return clusterSource(
      flags,
      isThrottled ? { ...connected, client: throttled(connected.client, io.now) } : connected,
    );
  }

  async *statesOf(key: Uint8Array, signal: AbortSignal): AsyncGenerator<KeyState> {
    const { client, timeoutMs } = abortable(this.#connected, signal);
    for await (const { type, kv } of statesOf(client, key, { timeoutMs, isWhole: false })) {
      yield { revision: kv?.modRevision ?? 0, stored: type === EventType.Put ? kv : undefined };
    }
  }

  get #spans(): readonly KeySpan[] {
    return this.#readable?.flatMap((span) => overlap(span, this.#root) ?? []) ?? [this.#root];
  }

  async poll(cursor: number, signal: AbortSignal): Promise<Polled> {
    const keys = this.keys(signal);
    const { key } = this.#spans[0] ?? this.#root;
    // The whole range shows what the user may read. One key is enough later, and spares the cluster the counting.
    const span = this.#watcher ? { key, rangeEnd: keyAfter(key) } : this.#root;
    const { revision } = await keys.read({ ...span, revision: 0, limit: 1, keysOnly: true }).catch((error: unknown) => {
      if (kindOf(error) === "PermissionDenied") this[Symbol.dispose]();
      throw error;
    });
    if (!this.#watcher) {
      this.#readable = keys.readable;
      void this.#follow(revision);
    }
    const count = this.#cursor - cursor;
    return {
      revision,
      cursor: this.#cursor,
      changed: count > this.#recent.length ? undefined : this.#recent.slice(this.#recent.length - count),
      limits: this.#readable && `This user may read only ${spansText(this.#readable)}.`,
    };
  }

  #watch(startRevision: number, signal?: AbortSignal): Watcher {
    return this.#connected.client.kv.watch(
      this.#spans.map((span) => ({ ...span, startRevision })),
      { signal },
    );
  }

  async #follow(revision: number): Promise<void> {
    this.timeline = Object.assign(new Timeline(this.#separator), { first: revision });
    this.#hasOldest = false;
    this.#recent = [];
    this.#cursor++;
    this.#watcher = this.#watch(revision + 1);
    try {
      for await (const response of this.#watcher) {
        throwIfCanceled(response);
        const { events } = response;
        const nowMs = Date.now();
        for (const { type, kv } of events)
          this.timeline.add(kv!.modRevision, kv!.key, type === EventType.Delete, nowMs);
        const keys = events.slice(-RECENT_MAX).map(({ kv }) => keyText(kv!.key));
        this.#recent = this.#recent.concat(keys).slice(-RECENT_MAX);
        this.#cursor += events.length;
      }
    } catch {
      // After a compaction or a restore, the next poll starts anew. It also reports a cause that lasts.
    } finally {
      this.#watcher = undefined;
    }
  }

  async reach(wanted: number, signal: AbortSignal, isOldest = wanted <= 1): Promise<boolean> {
    const { timeline } = this;
    const last = timeline.first;
    if (wanted >= last || this.#hasOldest) return !this.#hasOldest && last > 1;
    const earlier = Object.assign(new Timeline(this.#separator), { first: Math.max(wanted, 1) });
    const watcher = this.#watch(earlier.first, signal);
    const timer = setInterval(() => watcher.requestProgress(), PROGRESS_INTERVAL_MS);
    try {
      for await (const response of watcher) {
        const { compactRevision, events, header } = response;
        if (compactRevision >= last) break;
        if (compactRevision > 0) return await this.reach(compactRevision, signal, true);
        throwIfCanceled(response);
        for (const { type, kv } of events) {
          const { modRevision: revision, key } = kv!;
          if (revision > earlier.first && revision <= last) earlier.add(revision, key, type === EventType.Delete);
        }
        if (events.length > 0 || (header?.revision ?? 0) < last) continue;
        // Another tab may have read the same revisions meanwhile.
        if (timeline.first === last) timeline.prepend(earlier);
        this.#hasOldest = isOldest;
        return !isOldest;
      }
      this.#hasOldest = true;
      return false;
    } finally {
      clearInterval(timer);
    }
  }

  [Symbol.dispose](): void {
    this.#watcher?.close();
  }
}
