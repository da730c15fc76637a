/**
 * Answers the progress requests of one client stream. Its watchers get their events from different watches of the
 * cluster, so each of these is asked, and the answer is sent when all have reported.
 */
import type { ResponseHeader } from "@etcd-ts/client/wire";
import type { Clock } from "../../lib/clock.ts";
import { PROGRESS_ATTEMPTS_MAX, PROGRESS_RETRY_MS } from "./limits.ts";

/** Watch ID of a response that concerns all watchers of a stream. */
export const ALL_WATCHERS = -1n;

export interface ProgressWatcher {
  readonly id: bigint;
  /** All events before this revision have been sent. */
  readonly nextRevision: number;
  /** The highest revision that the client has been told of. */
  readonly sentRevision: number;
}

export interface ProgressDeps<Watcher> {
  readonly clock: Clock;
  watchers(): Iterable<Watcher>;
  /** Asks the cluster for the progress of these watchers; the answers arrive through {@link Progress.report}. */
  ask(watchers: ReadonlySet<Watcher>): void;
  /** Returns the cluster's current header, or undefined if it cannot be read. */
  currentHeader(watcher: Watcher): Promise<ResponseHeader | undefined>;
  send(watchId: bigint, header: ResponseHeader): void;
}

export class Progress<Watcher extends ProgressWatcher> {
  readonly #deps: ProgressDeps<Watcher>;
  /** The watchers that have not reported yet; undefined while no request is being answered. */
  #waiting: Set<Watcher> | undefined;
  /** Whether a request has arrived since the cluster was asked. */
  #isAskedAgain = false;
  #header: ResponseHeader | undefined;

  constructor(deps: ProgressDeps<Watcher>) {
    this.#deps = deps;
  }

  request(): void {
    this.#isAskedAgain = this.#waiting !== undefined;
    if (this.#waiting) return;
    const waiting = new Set(this.#deps.watchers());
    const [first] = waiting;
    if (!first) return;
    this.#waiting = waiting;
    this.#header = undefined;
    this.#ask(waiting, 1);
    // etcd reports no progress of a watch that starts after its current revision, as the proxy's watches do at first.
    void this.#deps.currentHeader(first).then((header) => {
      for (const watcher of [...waiting]) {
        if (this.#waiting === waiting && header?.revision === watcher.nextRevision - 1) this.report(watcher, header);
      }
    });
  }

  /** Includes a new watcher in the request that is being answered, as the answer will cover it too. */
  add(watcher: Watcher): void {
    this.#waiting?.add(watcher);
  }

  /** Notes that a watcher has sent all events up to the header's revision, or without a header that it has ended. */
  report(watcher: Watcher, header: ResponseHeader | undefined): void {
    if (!this.#waiting?.delete(watcher)) return;
    this.#header = header ?? this.#header;
    if (this.#waiting.size > 0) return;
    if (this.#header) this.#answer(this.#header);
    this.#finish();
  }

  /** A member ignores the request while a watch catches up. If one never does, the client gets no answer either. */
  #ask(waiting: Set<Watcher>, attempt: number): void {
    if (this.#waiting !== waiting) return;
    if (attempt > PROGRESS_ATTEMPTS_MAX) {
      this.#finish();
      return;
    }
    this.#deps.ask(waiting);
    this.#deps.clock.after(PROGRESS_RETRY_MS, () => this.#ask(waiting, attempt + 1), { unref: true });
  }

  #finish(): void {
    this.#waiting = undefined;
    if (this.#isAskedAgain) this.request();
  }

  /**
   * A revision for the whole stream must not be lower than one that was sent, or the client would repeat events when it
   * resumes. Under writes, one watcher may be ahead of another; each then gets its own notification.
   */
  #answer(header: ResponseHeader): void {
    const watchers = [...this.#deps.watchers()];
    const revision = watchers.reduce((least, each) => Math.min(least, each.nextRevision - 1), Number.POSITIVE_INFINITY);
    if (watchers.some(({ sentRevision }) => sentRevision > revision)) {
      for (const { id, nextRevision } of watchers) this.#deps.send(id, { ...header, revision: nextRevision - 1 });
    } else if (watchers.length > 0) this.#deps.send(ALL_WATCHERS, { ...header, revision });
  }
}
