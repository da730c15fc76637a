/**
 * Linearizable reads. A read may be served once this member has applied everything that was committed when the read
 * began. Raft's ReadIndex returns that index after the leader has confirmed its leadership (thesis 6.4).
 *
 * All reads that arrive during a round share the next one. If no response comes, the request is repeated with a new ID.
 * A leader of etcd 3.5 or 3.6 takes any heartbeat response with that ID as proof that it still leads, so with a reused
 * ID, a late response would confirm a deposed leader's newer reads (etcd issue 20418).
 */
import { EtcdError } from "@etcd-ts/client/wire";
import { backlog } from "../../lib/scheduling/backlog.ts";
import { goDuration } from "../../lib/go-format.ts";
import type { ReadState } from "../../raft/index.ts";
import { READ_INDEX_RETRY_MS, READS_PER_ROUND_MAX, READS_RELEASED_AT_ONCE } from "../limits.ts";
import { traceIfLong } from "../trace.ts";
import type { IndexWaiters } from "./waiters.ts";
import type { Environment } from "../environment.ts";

export interface ReadIndexDeps extends Pick<Environment, "clock" | "logger" | "observer"> {
  readonly timeoutMs: number;
  readonly applied: IndexWaiters;
  /** Returns a new ID for a request's context. */
  nextId(): bigint;
  /** Sends the request to raft; the response arrives in {@link ReadIndex.receive}. */
  request(context: Uint8Array): void;
}

interface Round {
  /** IDs of the requests so far. A response to any of them counts, or a slow link would fail every read. */
  readonly ids: bigint[];
  readonly index: PromiseWithResolvers<number>;
}

/** Reads that wait for one round. They are released in groups, so that thousands do not block the event loop. */
class Readers {
  readonly #groups: PromiseWithResolvers<void>[] = [];
  #count = 0;

  add(): Promise<void> {
    if (this.#count === READS_PER_ROUND_MAX) return Promise.reject(new EtcdError("TooManyRequests"));
    if (this.#count++ % READS_RELEASED_AT_ONCE === 0) this.#groups.push(Promise.withResolvers<void>());
    return (this.#groups.at(-1) as PromiseWithResolvers<void>).promise;
  }

  resolve(): void {
    void this.#release((group) => group.resolve());
  }

  reject(error: unknown): void {
    void this.#release((group) => group.reject(error));
  }

  async #release(settle: (group: PromiseWithResolvers<void>) => void): Promise<void> {
    for (const group of this.#groups) {
      if (group !== this.#groups[0]) await backlog.next(this);
      settle(group);
    }
  }
}

export class ReadIndex {
  readonly #deps: ReadIndexDeps;
  /** Waiters of the next round; undefined if there are none. */
  #next: Readers | undefined;
  /** Resolved when the next round confirms the leader, for callers that do not wait for apply. */
  #nextConfirmation: PromiseWithResolvers<void> | undefined;
  /** Starts the next round early, while the readers of the last one still wait for apply. */
  #startNextRound: (() => void) | undefined;
  #round: Round | undefined;
  #isRunning = false;
  #stopError: Error | undefined;

  constructor(deps: ReadIndexDeps) {
    this.#deps = deps;
  }

  /** Resolves when a read that starts now may be served from the applied state. */
  wait(): Promise<void> {
    if (this.#stopError) return Promise.reject(this.#stopError);
    this.#next ??= new Readers();
    const promise = this.#next.add();
    if (!this.#isRunning) void this.#run();
    return promise;
  }

  /** Resolves when a quorum has confirmed the leader, however far apply lags. */
  confirmLeader(): Promise<void> {
    if (this.#stopError) return Promise.reject(this.#stopError);
    this.#nextConfirmation ??= Promise.withResolvers<void>();
    const { promise } = this.#nextConfirmation;
    this.#startNextRound?.();
    if (!this.#isRunning) void this.#run();
    return promise;
  }

  receive(states: readonly ReadState[]): void {
    for (const state of states) {
      const round = this.#round;
      const received = state.context.length === 8 ? Buffer.from(state.context).readBigUInt64BE() : 0n;
      if (round?.ids.includes(received)) {
        round.index.resolve(state.index);
      } else {
        this.#deps.logger.warn(
          "ignored out-of-date read index response; local node read indexes queueing up and waiting to be in sync with leader",
          { "sent-request-id": round?.ids.at(-1) ?? 0n, "received-request-id": received },
        );
      }
    }
  }

  /** Fails the current round, because it is unknown whether the old leader confirmed it. Clients may retry. */
  leaderChanged(): void {
    this.#round?.index.reject(new EtcdError("LeaderChanged"));
  }

  /** Resends the request, because a leader answers no ReadIndex request until it has committed an entry of its term. */
  firstCommitInTerm(): void {
    if (!this.#round) return;
    this.#deps.logger.info("first commit in current term: resending ReadIndex request");
    this.#request(this.#round);
  }

  stop(error: Error = new EtcdError("Stopped")): void {
    this.#stopError = error;
    this.#round?.index.reject(error);
    this.#next?.reject(error);
    this.#next = undefined;
    this.#nextConfirmation?.reject(error);
    this.#nextConfirmation = undefined;
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    while ((this.#next || this.#nextConfirmation) && !this.#stopError) {
      const readers = this.#next;
      const confirmation = this.#nextConfirmation;
      this.#next = undefined;
      this.#nextConfirmation = undefined;
      const startMs = this.#deps.clock.monotonicMs();
      try {
        const index = await this.#confirmedIndex();
        confirmation?.resolve();
        if (!readers) continue;
        const released = this.#releaseWhenApplied(readers, index, startMs);
        if (this.#nextConfirmation) continue;
        await new Promise<void>((resolve) => {
          this.#startNextRound = resolve;
          void released.then(resolve);
        });
      } catch (error) {
        confirmation?.reject(error);
        readers?.reject(error);
      }
    }
    this.#isRunning = false;
  }

  async #releaseWhenApplied(readers: Readers, index: number, startMs: number): Promise<void> {
    const { applied, clock } = this.#deps;
    const confirmedMs = clock.monotonicMs();
    const appliedIndex = applied.reached;
    try {
      await applied.wait(index);
    } catch (error) {
      return readers.reject(error);
    }
    readers.resolve();
    traceIfLong(this.#deps, {
      operation: "linearizableReadLoop",
      startMs,
      detail: { readStateIndex: index, appliedIndex },
      steps: [
        { text: "read index received", endMs: confirmedMs },
        { text: "applied index is now lower than readState.Index", endMs: clock.monotonicMs() },
      ],
      hasAllSteps: true,
    });
  }

  #request(round: Round): void {
    const id = BigInt.asUintN(64, this.#deps.nextId());
    const context = Buffer.allocUnsafe(8);
    context.writeBigUInt64BE(id);
    round.ids.push(id);
    this.#deps.request(context);
  }

  async #confirmedIndex(): Promise<number> {
    const { clock, logger, observer, timeoutMs } = this.#deps;
    const round: Round = { ids: [], index: Promise.withResolvers<number>() };
    this.#round = round;
    this.#request(round);

    const retry = (): void => {
      observer?.slowRead?.();
      logger.warn("waiting for ReadIndex response took too long, retrying", {
        "sent-request-id": round.ids.at(-1),
        "retry-timeout": goDuration(READ_INDEX_RETRY_MS),
      });
      this.#request(round);
      retryTimer = clock.after(READ_INDEX_RETRY_MS, retry, { unref: true });
    };
    let retryTimer = clock.after(READ_INDEX_RETRY_MS, retry, { unref: true });
    const timeoutTimer = clock.after(
      timeoutMs,
      () => {
        observer?.readFailed?.();
        logger.warn("timed out waiting for read index response (local node might have slow network)", {
          timeout: goDuration(timeoutMs),
        });
        round.index.reject(new EtcdError("Timeout"));
      },
      { unref: true },
    );
    try {
      return await round.index.promise;
    } finally {
      retryTimer.cancel();
      timeoutTimer.cancel();
      this.#round = undefined;
    }
  }
}
