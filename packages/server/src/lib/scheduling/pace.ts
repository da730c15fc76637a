/**
 * Pauses long work between two slices while clients send short requests. Without a pause, the event loop would serve
 * the requests that are already waiting, but each request that arrives later would wait for a whole slice.
 */
import type { Clock } from "../clock.ts";
import { yieldToEventLoop } from "../wait.ts";

/** Time after a latency-sensitive request during which slices are followed by pauses, in milliseconds. */
const BUSY_MS = 5;

/**
 * Time after a latency-sensitive request during which each slice at least yields to the event loop. Otherwise, requests
 * that arrive during a garbage collection or a slow sync would not be noticed until the long work ends.
 */
const RECENT_MS = 100;

/** Length of a pause in milliseconds. With slices of 0.25 ms, other work gets four fifths of the time. */
const PAUSE_MS = 1;

export class Pace {
  readonly #clock: Clock;
  #lastRequestMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Records a latency-sensitive request. */
  recordRequest(): void {
    this.#lastRequestMs = this.#clock.monotonicMs();
  }

  /** Pauses if there were latency-sensitive requests recently; otherwise returns undefined. */
  pauseIfBusy(): Promise<void> | undefined {
    const idleMs = this.#clock.monotonicMs() - this.#lastRequestMs;
    if (idleMs < BUSY_MS) return this.#clock.sleep(PAUSE_MS);
    return idleMs < RECENT_MS ? yieldToEventLoop() : undefined;
  }

  /** Pauses between two slices. */
  nextTurn(): Promise<void> {
    return this.pauseIfBusy() ?? yieldToEventLoop();
  }
}
