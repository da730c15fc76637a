// Follows all changes of one history with a watch, and notices when the cluster no longer continues that history.
//
// Every revision changes a key, so the revisions must arrive without a gap. Each watch starts at the last revision that
// is already known, not after it: that revision must still have the same changes, which a restored cluster's has not.
// It also avoids starting at a compacted revision, of which older releases of etcd omit the deletions.
import { createHash } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import { addChange } from "@etcd-ts/backup";
import { throwIfCanceled } from "@etcd-ts/client";
import { type Event, EventType, KeyValue, type WatchResponse } from "@etcd-ts/client/wire";
import type { CtlClient } from "../../context.ts";

/** Above this, the watch is not read until the changes have been taken. */
const PENDING_BYTES_MAX = 8 * 2 ** 20;
/** A watch that delivers nothing for this long, although the cluster is ahead, is opened again. */
const STALL_MS = 5_000;
/** A compaction may have removed all changes of the known revision, so the wait for them ends. */
const RECOGNITION_WAIT_MS = 2_000;
const POLL_MS = 5;

const EVERY_KEY = { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) };

export interface Position {
  readonly revision: number;
  /** Of the changes of `revision`; empty if they are unknown. */
  readonly digest: string;
}

export interface Batch extends Position {
  readonly pieces: Uint8Array[];
  /** The leases of the keys that were put. */
  readonly leases: ReadonlySet<bigint>;
  readonly hasDeletions: boolean;
}

export class Follower {
  readonly #client: CtlClient;
  readonly #hidesValues: boolean;
  #revision: number;
  /** The changes of `#revision`, or their digest. */
  #last: readonly Event[] | string;
  #pieces: Uint8Array[] = [];
  #bytes = 0;
  #leases = new Set<bigint>();
  #hasDeletions = false;
  #watch: AbortController | undefined;
  #activeMs = 0;
  #recognizedByMs = 0;
  #failure: unknown;
  /** Why this history cannot be followed further. */
  ending: string | undefined;

  /** @param hidesValues whether the digest must not reveal values, because it is stored unencrypted */
  constructor(client: CtlClient, { revision, digest }: Position, hidesValues: boolean) {
    this.#client = client;
    this.#hidesValues = hidesValues;
    this.#revision = revision;
    this.#last = digest;
  }

  get revision(): number {
    return this.#revision;
  }

  get isFull(): boolean {
    return this.#bytes >= PENDING_BYTES_MAX;
  }

  /** Watches, and waits until a revision has arrived. Returns false after `waitMs`; throws if the watch has failed. */
  async reach(revision: number, waitMs: number): Promise<boolean> {
    if (this.#revision >= revision || this.isFull) this.#activeMs = performance.now();
    if (performance.now() - this.#activeMs > STALL_MS) this.stop();
    if (!this.#watch && this.ending === undefined) this.#start();
    for (const endMs = performance.now() + waitMs; ; await delay(POLL_MS)) {
      const failure = this.#failure;
      this.#failure = undefined;
      if (failure !== undefined) throw failure;
      if (this.ending !== undefined || !this.#watch) return false;
      if (this.#revision >= revision && performance.now() >= this.#recognizedByMs) return true;
      if (this.isFull || performance.now() > endMs) return false;
    }
  }

  take(): Batch {
    const batch = { pieces: this.#pieces, leases: this.#leases, hasDeletions: this.#hasDeletions };
    this.#pieces = [];
    this.#bytes = 0;
    this.#leases = new Set();
    this.#hasDeletions = false;
    return { ...batch, revision: this.#revision, digest: this.#digestOf(this.#last) };
  }

  stop(): void {
    this.#watch?.abort();
    this.#watch = undefined;
  }

  #start(): void {
    const watch = new AbortController();
    this.#watch = watch;
    this.#activeMs = performance.now();
    this.#recognizedByMs = this.#last === "" ? 0 : this.#activeMs + RECOGNITION_WAIT_MS;
    const stop = (): void => {
      if (this.#watch === watch) this.stop();
    };
    const follow = async (): Promise<void> => {
      const request = { ...EVERY_KEY, startRevision: this.#revision, fragment: true };
      // The client would resume by itself, perhaps on a restored cluster.
      for await (const response of this.#client.kv.watch(request, { signal: watch.signal, onReconnect: stop })) {
        if (watch.signal.aborted) return;
        this.#receive(response);
        if (this.ending !== undefined) return;
        while (this.isFull) await delay(POLL_MS, undefined, { signal: watch.signal });
      }
    };
    void follow()
      .catch((error: unknown) => {
        if (!watch.signal.aborted) this.#failure = error;
      })
      .finally(stop);
  }

  #receive(response: WatchResponse): void {
    const { events, compactRevision } = response;
    if (compactRevision > 0) {
      this.ending = `the cluster has compacted up to revision ${compactRevision}, while the backup was at ${this.#revision}`;
      return;
    }
    throwIfCanceled(response);
    const timeMs = Date.now();
    for (let start = 0, end = 0; start < events.length && this.ending === undefined; start = end) {
      const revision = events[start]!.kv!.modRevision;
      while (events[end]?.kv?.modRevision === revision) end++;
      this.#add(revision, timeMs, events.slice(start, end));
      this.#recognizedByMs = 0;
      this.#activeMs = performance.now();
    }
  }

  #add(revision: number, timeMs: number, events: readonly Event[]): void {
    if (revision === this.#revision && this.#isLast(events)) {
      this.#last = events;
      return;
    }
    if (revision !== this.#revision + 1) {
      this.ending = `the cluster has another history at revision ${this.#revision}, as after a restore`;
      return;
    }
    const encoded = events.map(({ type, kv }) => {
      const isDeletion = type === EventType.Delete;
      const stored = KeyValue.encode(isDeletion ? { key: kv!.key } : kv!);
      this.#bytes += stored.length;
      this.#hasDeletions ||= isDeletion;
      if (kv!.lease !== 0n) this.#leases.add(kv!.lease);
      return { isDeletion, stored };
    });
    addChange(this.#pieces, { kind: "change", revision, timeMs, events: encoded });
    this.#revision = revision;
    this.#last = events;
  }

  #isLast(events: readonly Event[]): boolean {
    const last = this.#last;
    if (typeof last === "string") return last === "" || last === this.#digestOf(events);
    return this.#digestOf(last, false) === this.#digestOf(events, false);
  }

  #digestOf(events: readonly Event[] | string, hidesValues = this.#hidesValues): string {
    if (typeof events === "string") return events;
    const hash = createHash("sha256");
    for (const { kv } of events) {
      hash.update(KeyValue.encode(hidesValues ? { ...kv, value: Buffer.from(String(kv!.value.length)) } : kv!));
    }
    return hash.digest("hex").substring(0, 16);
  }
}
