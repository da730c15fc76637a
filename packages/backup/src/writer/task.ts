// Work that runs beside the rounds of a backup, which look at its result from time to time.

/** Pause after a failure. */
const RETRY_MS = 10_000;

export class Task<T> {
  #controller: AbortController | undefined;
  #failure: unknown;
  #retryAtMs = 0;
  /** Stays until {@link reset}. */
  result: T | undefined;
  /** Resolves when the work has ended, however it does. */
  ended: Promise<void> = Promise.resolve();

  /** Whether work may be started: there is none, no result is waiting, and the last one has not just failed. */
  get isIdle(): boolean {
    return !this.#controller && !this.isPausing;
  }

  get isRunning(): boolean {
    return this.#controller !== undefined && this.result === undefined;
  }

  get isPausing(): boolean {
    return performance.now() < this.#retryAtMs;
  }

  start(work: (signal: AbortSignal) => Promise<T>): void {
    const controller = new AbortController();
    this.#controller = controller;
    this.ended = work(controller.signal).then(
      (result) => {
        if (!controller.signal.aborted) this.result = result;
      },
      (error: unknown) => {
        if (controller.signal.aborted) return;
        this.#controller = undefined;
        this.#failure = error;
        this.#retryAtMs = performance.now() + RETRY_MS;
      },
    );
  }

  /** Returns the error of the last work, once. */
  takeFailure(): unknown {
    const failure = this.#failure;
    this.#failure = undefined;
    return failure;
  }

  /** Stops the work and drops its result. */
  reset(): void {
    this.#controller?.abort();
    this.#controller = undefined;
    this.#retryAtMs = 0;
    this.result = undefined;
  }
}
