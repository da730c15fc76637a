// The time that the writer records. It follows the wall clock, but takes over a step of it only when it is told to, so
// that a step always falls between two periods of the repository.

/** A smaller difference from the monotonic clock is no step. */
const STEP_MS_MIN = 1_000;

export class Clock {
  /** The recorded time minus the monotonic clock. */
  #offsetMs: number;
  #lastMs: number;

  /** @param earliestMs where the chain's times end; a wall clock before that has been set back */
  constructor(earliestMs = 0) {
    this.#lastMs = Math.max(Date.now(), earliestMs + 1);
    this.#offsetMs = this.#lastMs - performance.now();
  }

  /** Never goes back. */
  now(): number {
    const stepMs = this.#differenceMs();
    if (Math.abs(stepMs) < STEP_MS_MIN && stepMs > 0) this.#offsetMs += stepMs;
    this.#lastMs = Math.max(
      this.#lastMs,
      this.hasStepped ? Math.floor(performance.now() + this.#offsetMs) : Date.now(),
    );
    return this.#lastMs;
  }

  #differenceMs(): number {
    return Date.now() - performance.now() - this.#offsetMs;
  }

  get hasStepped(): boolean {
    return Math.abs(this.#differenceMs()) >= STEP_MS_MIN;
  }

  /** Takes over the wall clock, and returns the size of the step. */
  follow(): number {
    const stepMs = this.#differenceMs();
    this.#offsetMs += stepMs;
    this.#lastMs = Date.now();
    return stepMs;
  }
}
