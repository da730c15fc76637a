// Follows all changes of one history with a watch, and notices when the cluster no longer continues that history.
//
// Every revision changes a key, so the revisions must arrive without a gap. Each watch starts at revisions that are
// already known, not after them: they must still have the same changes, which a restored cluster's have not.
// It also avoids starting at a compacted revision, of which older releases of etcd omit the deletions.
import { createHash } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import type { Client } from "@etcd-ts/client";
import { type Event, EventType, KeyValue, type WatchResponse } from "@etcd-ts/client/wire";
import {
  ALL_KEYS,
  bytesOf,
  type Change,
  type Source,
  type WatchClient,
  WatchCompactedError,
  watchRevisions,
} from "@etcd-ts/sources";
import { ContentWriter } from "../index.ts";
import { catchUp, type Revision } from "./catch-up.ts";
import type { Clock } from "./clock.ts";

/** Further behind, a watch would block the member's writes. The backup then has to {@link catchUp}. */
const WATCHED_REVISIONS_MAX = 2_000;
/** Above this, the watch is not read until the changes have been taken. */
const PENDING_BYTES_MAX = 8 * 2 ** 20;
/**
 * A watch that delivers nothing for this long, although the cluster is ahead, is opened again. The time then doubles,
 * because a member may need long for one response, and each new watch makes it start over.
 */
const STALL_MS = 30_000;
/** Above this rate, a response is arriving, and the time does not count as a stall. Answers to the rounds are far less. */
const ARRIVING_BYTES_PER_MS = 8;
/** A compaction may have removed all changes of the known revision, so the wait for them ends. */
const RECOGNITION_WAIT_MS = 2_000;
/** A watch fails when a member stops, is a learner, or has forgotten the token. The next one usually works. */
const SILENT_FAILURES_MAX = 2;
/** How much a new watch reads again. A restored cluster may well repeat the last few revisions, such as heartbeats. */
const RECENT = { revisionsMax: 1_000, bytesMax: 4 * 2 ** 20 };
const POLL_MS = 5;
/** Pause before the watch of a catch-up is opened again after a failure. */
const REOPEN_MS = 250;

export interface Position {
  readonly revision: number;
  /** Of the changes of `revision`; empty if they are unknown. */
  readonly digest: string;
}

export interface Batch extends Position {
  readonly content: ContentWriter;
  /** The leases of the keys that were put. */
  readonly leases: ReadonlySet<bigint>;
  readonly hasDeletions: boolean;
}

export interface FollowerOptions {
  readonly client: WatchClient & Pick<Client, "bytesRead">;
  /** Opens the history of all keys, which is read without harm to the member however long it is. */
  openHistory(): Pick<Source, "changes"> & AsyncDisposable;
  readonly clock: Pick<Clock, "now">;
  /** Whether the digest must not reveal values, because it is stored unencrypted. */
  readonly hidesValues: boolean;
  /** Called once with the changes of each new revision. A buffered one was made at `timeMs`; others may be older. */
  onRevision?(events: readonly Event[], timeMs: number, wasBuffered: boolean): void;
  log(line: string): void;
}

export class Follower {
  readonly #options: FollowerOptions;
  #revision: number;
  /** The changes of `#revision`, until their digests are needed. `exact` covers the values, and is never stored. */
  #last: readonly Event[] | { readonly stored: string; readonly exact?: string };
  /** The revisions up to `#revision`, without a gap. */
  readonly #recent: { readonly revision: number; readonly exact: string; readonly bytes: number }[] = [];
  #recentBytes = 0;
  #content = new ContentWriter();
  #leases = new Set<bigint>();
  #hasDeletions = false;
  #watch: AbortController | undefined;
  #isAnswered = false;
  #isReadingHistory = false;
  #target = 0;
  /** The cluster's revision according to the current watch. */
  #latest = 0;
  /** Since when the watch has been behind and silent. */
  #waitingMs: number | undefined;
  #stallMs = STALL_MS;
  /** The client's count of bytes at the last `reach`. */
  #received = { bytes: 0, atMs: 0 };
  #recognizedByMs = 0;
  #failures = 0;
  #failure: unknown;
  /** Why this history cannot be followed further. */
  ending: string | undefined;
  /** Whether that reason is a compaction. */
  isCompacted = false;

  constructor(options: FollowerOptions, { revision, digest }: Position) {
    this.#options = options;
    this.#revision = revision;
    this.#last = { stored: digest };
  }

  get revision(): number {
    return this.#revision;
  }

  get isWatching(): boolean {
    return this.#watch !== undefined;
  }

  /** Whether the hole of a catch-up is being read. */
  get isReadingHistory(): boolean {
    return this.#isReadingHistory;
  }

  get isFull(): boolean {
    return this.#content.bytes >= PENDING_BYTES_MAX;
  }

  /** Watches, and waits until a revision has arrived. Returns false after `waitMs`; throws if the watch has failed. */
  async reach(revision: number, waitMs: number): Promise<boolean> {
    this.#target = revision;
    // A snapshot must arrive whole before its first change does. The history ends by itself if its member is silent.
    if (this.isFull || this.#isReadingHistory) this.#waitingMs = undefined;
    const received = { bytes: this.#options.client.bytesRead, atMs: performance.now() };
    const passedMs = received.atMs - this.#received.atMs;
    const isArriving = received.bytes - this.#received.bytes > ARRIVING_BYTES_PER_MS * passedMs;
    if (isArriving && this.#waitingMs !== undefined) this.#waitingMs += passedMs;
    this.#received = received;
    this.#waitingMs ??= performance.now();
    if (performance.now() - this.#waitingMs > this.#stallMs) {
      this.stop();
      this.#stallMs *= 2;
    }
    if (!this.#watch && this.ending === undefined) this.#start();
    for (const endMs = performance.now() + waitMs; ; await delay(POLL_MS)) {
      const failure = this.#failure;
      this.#failure = undefined;
      if (failure !== undefined) throw failure;
      if (this.ending !== undefined || !this.#watch) return false;
      if (this.#revision >= revision && this.#isAnswered && performance.now() >= this.#recognizedByMs) {
        [this.#waitingMs, this.#stallMs, this.#failures] = [undefined, STALL_MS, 0];
        return true;
      }
      if (this.isFull || performance.now() > endMs) return false;
    }
  }

  take(): Batch {
    const batch = { content: this.#content, leases: this.#leases, hasDeletions: this.#hasDeletions };
    this.#content = new ContentWriter();
    this.#leases = new Set();
    this.#hasDeletions = false;
    return { ...batch, revision: this.#revision, digest: this.#digests().stored };
  }

  stop(): void {
    this.#watch?.abort();
    this.#watch = undefined;
  }

  #start(): void {
    const watch = new AbortController();
    this.#watch = watch;
    this.#isAnswered = false;
    this.#waitingMs = performance.now();
    this.#recognizedByMs = this.#digests().stored === "" ? 0 : performance.now() + RECOGNITION_WAIT_MS;
    void this.#follow(watch.signal)
      .catch((error: unknown) => {
        if (watch.signal.aborted) return;
        if (error instanceof WatchCompactedError) {
          if (this.ending !== undefined) return;
          this.ending = `the cluster has compacted up to revision ${error.revision}, while the backup was at ${this.#revision}`;
          this.isCompacted = true;
          return;
        }
        if (++this.#failures > SILENT_FAILURES_MAX) this.#failure = error;
      })
      .finally(() => {
        if (this.#watch === watch) this.stop();
      });
  }

  async #follow(signal: AbortSignal): Promise<void> {
    let startRevision = this.#recent[0]?.revision ?? this.#revision;
    this.#latest = 0;
    /** Returns false if following has ended. */
    const addAll = async (revisions: AsyncIterable<Revision | readonly Event[]>): Promise<boolean> => {
      for await (const each of revisions) {
        if (signal.aborted) return false;
        const revision = "events" in each ? each : { events: each };
        this.#waitingMs = undefined;
        this.#add(revision);
        if (this.ending !== undefined) return false;
        startRevision = revision.events[0]!.kv!.modRevision;
        this.#recognizedByMs = startRevision < this.#revision ? performance.now() + RECOGNITION_WAIT_MS : 0;
        while (this.isFull) await delay(POLL_MS, undefined, { signal });
      }
      return true;
    };
    for (;;) {
      const [from, to] = [startRevision, Math.max(this.#target, this.#latest)];
      try {
        if (to - from > WATCHED_REVISIONS_MAX) {
          if (!(await addAll(this.#catchUp(from, to, signal)))) return;
          // Without progress the first revision is compacted, which the watch reports exactly.
          if (startRevision > from) continue;
        }
        if (!(await addAll(this.#watchOnce(startRevision, () => false, signal)))) return;
      } catch (error) {
        if (!(error instanceof WatchCompactedError) || error.revision > this.#revision) throw error;
        if (startRevision === this.#revision) throw error;
        startRevision = Math.min(error.revision + 1, this.#revision);
      }
    }
  }

  /** Ends without an error if it should be opened again, or if it has fallen far behind. */
  #watchOnce(startRevision: number, isBuffered: () => boolean, signal: AbortSignal): AsyncGenerator<readonly Event[]> {
    const onResponse = (): boolean => {
      this.#isAnswered = true;
      this.#waitingMs = undefined;
      return true;
    };
    // A watch falls behind while the repository does not take the changes.
    const endsAfter = ({ fragment, events, header }: WatchResponse): boolean => {
      this.#latest = header?.revision ?? this.#latest;
      const behind = this.#latest - (events.at(-1)?.kv?.modRevision ?? this.#latest);
      return !fragment && behind > WATCHED_REVISIONS_MAX && !isBuffered();
    };
    return watchRevisions(this.#options.client, { ...ALL_KEYS, startRevision, signal, onResponse, endsAfter });
  }

  /** Opens the watch of a catch-up again for as long as it is buffered: a new catch-up could cost another snapshot. */
  async *#watchBuffered(
    from: number,
    isBuffered: () => boolean,
    signal: AbortSignal,
  ): AsyncGenerator<readonly Event[]> {
    let startRevision = from;
    do {
      try {
        for await (const events of this.#watchOnce(startRevision, isBuffered, signal)) {
          startRevision = events[0]!.kv!.modRevision;
          yield events;
        }
      } catch (error) {
        // Once the hole is filled, a lasting failure has to be reported.
        if (error instanceof WatchCompactedError || !this.#isReadingHistory) throw error;
        await delay(REOPEN_MS, undefined, { signal });
      }
    } while (isBuffered());
  }

  #catchUp(from: number, to: number, signal: AbortSignal): AsyncGenerator<Revision> {
    const { clock, log } = this.#options;
    log(`catching up on the revisions ${this.#revision + 1} to ${to}`);
    return catchUp({
      hole: this.#history(from, to, signal),
      watch: (isBuffered, own) => this.#watchBuffered(to, isBuffered, own),
      now: () => clock.now(),
      onNoRoom: (reason) => log(`new changes cannot be buffered while the backup catches up: ${reason}`),
      onCaughtUp: () => log(`caught up at revision ${this.#revision}`),
      signal,
    });
  }

  async *#history(from: number, to: number, signal: AbortSignal): AsyncGenerator<readonly Change[]> {
    this.#isReadingHistory = true;
    try {
      await using source = this.#options.openHistory();
      yield* source.changes({ ...ALL_KEYS, from, to, signal });
    } finally {
      this.#isReadingHistory = false;
    }
  }

  #add({ events, timeMs = this.#options.clock.now(), wasBuffered = false }: Revision): void {
    const revision = events[0]!.kv!.modRevision;
    const known = revision < this.#revision ? this.#recent.at(revision - this.#revision - 1) : undefined;
    if (known && known.exact === digestOf(events, false)) return;
    if (revision === this.#revision && this.#isLast(events)) {
      this.#last = events;
      return;
    }
    if (revision !== this.#revision + 1) {
      this.ending = `the cluster has another history at revision ${known?.revision ?? this.#revision}, as after a restore`;
      return;
    }
    this.#content.addRevision(revision, timeMs);
    this.#options.onRevision?.(events, timeMs, wasBuffered);
    for (const { type, kv } of events) {
      const isDeletion = type === EventType.Delete;
      this.#content.addChange({ isDeletion, stored: KeyValue.encode(isDeletion ? { key: kv!.key } : kv!) });
      this.#hasDeletions ||= isDeletion;
      if (kv!.lease !== 0n) this.#leases.add(kv!.lease);
    }
    this.#revision = revision;
    this.#last = events;
    this.#remember(events);
  }

  #remember(events: readonly Event[]): void {
    const bytes = bytesOf(events);
    // One that is too large is dropped at once, and needs no digest.
    const exact = bytes > RECENT.bytesMax ? "" : digestOf(events, false);
    this.#recent.push({ revision: this.#revision, exact, bytes });
    this.#recentBytes += bytes;
    while (this.#recent.length > RECENT.revisionsMax || this.#recentBytes > RECENT.bytesMax) {
      this.#recentBytes -= this.#recent.shift()!.bytes;
    }
  }

  #isLast(events: readonly Event[]): boolean {
    const { stored, exact } = this.#digests();
    if (exact !== undefined) return exact === digestOf(events, false);
    return stored === "" || stored === digestOf(events, this.#options.hidesValues);
  }

  #digests(): { readonly stored: string; readonly exact?: string } {
    const last = this.#last;
    if ("stored" in last) return last;
    const exact = digestOf(last, false);
    this.#last = { exact, stored: this.#options.hidesValues ? digestOf(last, true) : exact };
    return this.#last;
  }
}

function digestOf(events: readonly Event[], hidesValues: boolean): string {
  const hash = createHash("sha256");
  for (const { kv } of events) {
    hash.update(KeyValue.encode(hidesValues ? { ...kv, value: Buffer.from(String(kv!.value.length)) } : kv!));
  }
  return hash.digest("hex").substring(0, 16);
}
