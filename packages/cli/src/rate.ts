import { setTimeout as delay } from "node:timers/promises";

/** Keeps a command at or below a number of keys per second. */
export class Rate {
  readonly #keysPerSecond: number;
  #nextMs = 0;

  /** @param keysPerSecond 0 means no limit */
  constructor(keysPerSecond: number) {
    this.#keysPerSecond = keysPerSecond || Number.POSITIVE_INFINITY;
  }

  /** Keys for one request: those of a tenth of a second, so that the load is even. */
  get stepKeys(): number {
    return Math.ceil(this.#keysPerSecond / 10);
  }

  /** Waits until the keys of earlier calls have had their time, and counts these. */
  async wait(keys: number, signal?: AbortSignal): Promise<void> {
    const nowMs = performance.now();
    const waitMs = this.#nextMs - nowMs;
    this.#nextMs = Math.max(nowMs, this.#nextMs) + (keys / this.#keysPerSecond) * 1000;
    if (waitMs > 0) await delay(waitMs, undefined, signal ? { signal } : {});
  }
}
