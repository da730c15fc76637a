/**
 * Limits watch output per turn of the event loop, so that other requests are not starved. Each turn has a budget of
 * units; callers that exceed it wait for a later turn in FIFO order. A thousand watchers thus delay a write by a few
 * milliseconds at a time, not until all their output has been sent.
 */
import { yieldToEventLoop } from "../../lib/wait.ts";

export class OutputBudget {
  readonly #unitsMax: number;
  #left: number;
  #isRefilling = false;
  readonly #waiting = new Set<PromiseWithResolvers<void>>();

  constructor(unitsMax: number) {
    this.#unitsMax = unitsMax;
    this.#left = unitsMax;
  }

  /** Whether the caller must await {@link next} before it does more work. */
  get isSpent(): boolean {
    return this.#left <= 0 || this.#waiting.size > 0;
  }

  /** Charges work that was done. */
  pay(units: number): void {
    this.#left -= units;
    if (!this.#isRefilling) void this.#refill();
  }

  /** Resolves in a turn with budget left. The caller must do its work, and pay for it, without waiting in between. */
  next(): Promise<void> {
    const waiter = Promise.withResolvers<void>();
    this.#waiting.add(waiter);
    if (!this.#isRefilling) void this.#refill();
    return waiter.promise;
  }

  /** Renews the budget once per turn while callers are waiting. */
  async #refill(): Promise<void> {
    this.#isRefilling = true;
    do {
      await yieldToEventLoop();
      this.#left = this.#unitsMax;
      for (const waiter of this.#waiting) {
        this.#waiting.delete(waiter);
        waiter.resolve();
        // The resumed caller runs, and pays, before this function continues.
        await undefined;
        if (this.#left <= 0) break;
      }
    } while (this.#waiting.size > 0);
    this.#isRefilling = false;
  }
}
