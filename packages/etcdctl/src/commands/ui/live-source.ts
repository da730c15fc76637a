// A cluster as the source of the page. One watch follows its changes; earlier ones are read only when they are shown.
import { keyText } from "@etcd-ts/cli";
import type { Watcher } from "@etcd-ts/client";
import { throwIfCanceled } from "@etcd-ts/client/internal";
import { EventType, Maintenance } from "@etcd-ts/client/wire";
import { type KeySpan, keyAfter, overlap } from "@etcd-ts/sources";
import { prefixRange } from "../../args/keys.ts";
import type { CommandContext, Connected, CtlClient } from "../../context.ts";
import { isTransient, kindOf } from "../../errors.ts";
import { type ClusterSource, clusterSource } from "../../sources/cluster.ts";
import { type ClusterKeys, clusterKeys, spansText } from "../../sources/cluster-keys.ts";
import type { Polled, PollRequest, Shown } from "./source.ts";
import { Timeline } from "./timeline.ts";

/** Number of changed keys that are kept for the next poll. */
const RECENT_MAX = 1_000;
/** A watch that is further behind, as after the machine has slept, starts anew: catching up would block writes. */
const BEHIND_REVISIONS_MAX = 2_000;
/** The history that is read unasked. */
const RECENT = { revisions: 2_000, revisionsIfSmall: 10_000, smallBytes: 64 << 20 };
/** A user who may read only some keys may be granted more. */
const PERMISSIONS_MS = 5_000;

/** Names the cluster that a command reaches. With other endpoints than its own, a context's name would mislead. */
export function clusterTitle({ savedContext, flags }: CommandContext): string {
  const active = savedContext();
  if (active?.hasOwnEndpoints) return active.title;
  return flags.string("discovery-srv") || flags.list("endpoints").join(", ");
}

export class LiveSource implements Shown {
  readonly title: string;
  readonly notices = [];
  timeline: Timeline;
  source: ClusterSource;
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
  #permissionsReadMs = 0;
  /** The last poll has timed out. A member without a quorum can still answer from its own copy. */
  #isLocal = false;

  constructor(context: CommandContext, connected: Connected<CtlClient>, root: Uint8Array, separator: Uint8Array) {
    this.title = clusterTitle(context);
    this.timeline = new Timeline(separator);
    this.#context = context;
    this.#connected = connected;
    this.#root = prefixRange(root);
    this.#separator = separator;
    this.source = this.#openSource();
  }

  #openSource(): ClusterSource {
    return clusterSource(this.#context, this.#connected, { scope: this.#root });
  }

  keys(signal: AbortSignal, { isThrottled = false } = {}): ClusterKeys {
    const { flags, io } = this.#context;
    const throttledBy = isThrottled ? io.now : undefined;
    return clusterKeys(flags, this.#connected, { signal, throttledBy, serializable: this.#isLocal });
  }

  async databaseBytes(): Promise<number | undefined> {
    const { client, timeoutMs } = this.#connected;
    // A user without the role root may not ask.
    const status = await client.call(Maintenance.methods.status, {}, { timeoutMs }).catch(() => undefined);
    return status?.dbSizeInUse || status?.dbSize;
  }

  async recentRevisions(): Promise<number> {
    const bytes = (await this.databaseBytes()) ?? Number.POSITIVE_INFINITY;
    return bytes < RECENT.smallBytes ? RECENT.revisionsIfSmall : RECENT.revisions;
  }

  get #spans(): readonly KeySpan[] {
    return this.#readable?.flatMap((span) => overlap(span, this.#root) ?? []) ?? [this.#root];
  }

  async poll({ cursor }: PollRequest, signal: AbortSignal): Promise<Polled> {
    const keys = clusterKeys(this.#context.flags, this.#connected, { signal });
    const readsPermissions =
      !this.#watcher || (this.#readable && Date.now() - this.#permissionsReadMs > PERMISSIONS_MS);
    const { key } = this.#spans[0] ?? this.#root;
    // The whole range shows what the user may read. One key is enough later, and spares the cluster the counting.
    const span = readsPermissions ? this.#root : { key, rangeEnd: keyAfter(key) };
    const { revision } = await keys.read({ ...span, revision: 0, limit: 1, keysOnly: true }).catch((error: unknown) => {
      if (kindOf(error) === "PermissionDenied") this.#watcher?.close();
      this.#isLocal ||= isTransient(error);
      throw error;
    });
    this.#isLocal = false;
    if (readsPermissions) this.#permissionsReadMs = Date.now();
    if (readsPermissions && JSON.stringify(keys.readable) !== JSON.stringify(this.#readable)) this.#watcher?.close();
    if (readsPermissions && !this.#watcher) {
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

  async #follow(revision: number): Promise<void> {
    this.timeline = new Timeline(this.#separator, revision, Date.now());
    // Its snapshot and its permissions may be those of another history.
    void this.source[Symbol.asyncDispose]();
    this.source = this.#openSource();
    this.#recent = [];
    this.#cursor++;
    this.#watcher = this.#connected.client.kv.watch(
      this.#spans.map((span) => ({ ...span, startRevision: revision + 1 })),
    );
    try {
      for await (const response of this.#watcher) {
        throwIfCanceled(response);
        const { events, header } = response;
        const last = events.at(-1)?.kv?.modRevision;
        if (last !== undefined && events.length >= RECENT_MAX && (header?.revision ?? 0) - last > BEHIND_REVISIONS_MAX)
          break;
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

  async [Symbol.asyncDispose](): Promise<void> {
    this.#watcher?.close();
    await this.source[Symbol.asyncDispose]();
  }
}
