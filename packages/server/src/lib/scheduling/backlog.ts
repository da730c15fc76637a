/**
 * Shares the event loop among connections and streams that have many requests to handle. Each one handles requests for
 * one time slice, then waits in the backlog. So an event-loop turn takes about as long no matter how many clients
 * flood the member. Occasional calls wait only if the turn is already full; see {@link InputGate}. Small inputs have
 * a queue of their own. TLS handshakes and large groups of linearizable reads also wait in the backlog.
 */
import { type Clock, systemClock } from "../clock.ts";
import { yieldToEventLoop } from "../wait.ts";

/** Time in ms for which one connection or stream may handle requests before it waits. */
export const INPUT_SLICE_MS = 1;

/** Time in ms that all waiting connections share per turn of the event loop. */
export const BACKLOG_TURN_MS = 4;

/** In each turn of the event loop, input is handled immediately for this many ms after the turn's first input. */
export const INPUT_TURN_MS = 10;

/** Input of this size holds a few requests at most. */
export const SMALL_INPUT_BYTES = 512;

export class Backlog {
  readonly #clock: Clock;
  /** Waiting callers by connection, in the order of the connections' turns. No set is empty. */
  readonly #waiting = new Map<unknown, Set<() => void>>();
  #isRunning = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Resolves when the caller may run its next slice. All callers with the same `connection` share its turns. Also
   * resolves when `signal` is aborted, so that cancelled requests do not pile up.
   */
  next(connection: unknown, signal?: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      if (signal?.aborted) return resolve();
      const callers = this.#waiting.get(connection) ?? new Set();
      const resume = () => {
        signal?.removeEventListener("abort", resume);
        callers.delete(resume);
        if (callers.size === 0) this.#waiting.delete(connection);
        resolve();
      };
      signal?.addEventListener("abort", resume);
      this.#waiting.set(connection, callers.add(resume));
      if (!this.#isRunning) void this.#run();
    });
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    while (this.#waiting.size > 0) {
      await yieldToEventLoop();
      const untilMs = this.#clock.monotonicMs() + BACKLOG_TURN_MS;
      for (const [connection, callers] of this.#waiting) {
        this.#waiting.delete(connection);
        this.#waiting.set(connection, callers);
        callers.values().next().value?.();
        // nextTick() fires after all pending microtasks, so time spent in async handlers is counted too.
        await new Promise((resolve) => process.nextTick(resolve));
        if (this.#clock.monotonicMs() >= untilMs) break;
      }
    }
    this.#isRunning = false;
  }
}

/** Shared by the whole process, like the event loop. */
export const backlog = new Backlog(systemClock);

/**
 * Decides whether input is handled when it arrives. Thousands of connections can have input in the same turn of the
 * event loop, and even one slice for each would take seconds.
 */
export class InputGate {
  readonly #clock: Clock;
  readonly #large: Backlog;
  /** A backlog of its own, so that a single request does not wait for a slice of every flooding connection. */
  readonly #small: Backlog;
  /** Undefined until the first input of a turn. */
  #turnEndMs: number | undefined;

  constructor(clock: Clock, large: Backlog) {
    this.#clock = clock;
    this.#large = large;
    this.#small = new Backlog(clock);
  }

  /** Returns whether input that arrives now must wait for {@link next}. */
  isTurnFull(): boolean {
    const nowMs = this.#clock.monotonicMs();
    if (this.#turnEndMs !== undefined) return nowMs > this.#turnEndMs;
    this.#turnEndMs = nowMs + INPUT_TURN_MS;
    setImmediate(() => {
      this.#turnEndMs = undefined;
    });
    return false;
  }

  /** Resolves when `connection` may handle one slice of the `bytes` that it has received. */
  next(connection: unknown, bytes: number): Promise<void> {
    return (bytes > SMALL_INPUT_BYTES ? this.#large : this.#small).next(connection);
  }

  /** Handles an event without data, such as the end of a connection: now, or later if the turn is full. */
  run(connection: unknown, handle: () => void): void {
    if (this.isTurnFull()) void this.#large.next(connection).then(handle);
    else handle();
  }
}

export const inputGate = new InputGate(systemClock, backlog);
