/**
 * Shares the event loop among connections and streams that have many requests to handle. Each one handles requests for
 * one slice, and then waits in the backlog. So the length of a turn hardly depends on the number of clients that flood
 * the member. Occasional gRPC calls do not wait here.
 */
import { type Clock, systemClock } from "./clock.ts";
import { yieldToEventLoop } from "./wait.ts";

/** Time in ms for which one connection or stream may handle requests before it waits. */
export const INPUT_SLICE_MS = 1;

/** Time in ms that all waiting connections share per turn of the event loop. */
export const BACKLOG_TURN_MS = 4;

export class Backlog {
  readonly #clock: Clock;
  /** Waiting callers by connection, in the order of the connections' turns. No set is empty. */
  readonly #waiting = new Map<unknown, Set<() => void>>();
  #isRunning = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Resolves when the caller may run its next slice. All callers with the same `connection` share its turns. */
  next(connection: unknown): Promise<void> {
    return new Promise((resolve) => {
      this.#waiting.set(connection, (this.#waiting.get(connection) ?? new Set()).add(resolve));
      if (!this.#isRunning) void this.#run();
    });
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    while (this.#waiting.size > 0) {
      await yieldToEventLoop();
      const untilMs = this.#clock.monotonicMs() + BACKLOG_TURN_MS;
      for (const [connection, callers] of this.#waiting) {
        const resume = callers.values().next().value as () => void;
        callers.delete(resume);
        this.#waiting.delete(connection);
        if (callers.size > 0) this.#waiting.set(connection, callers);
        resume();
        // A tick follows all pending microtasks, so the time of async handlers counts too.
        await new Promise((resolve) => process.nextTick(resolve));
        if (this.#clock.monotonicMs() >= untilMs) break;
      }
    }
    this.#isRunning = false;
  }
}

/** Shared by the whole process, like the event loop. */
export const backlog = new Backlog(systemClock);
