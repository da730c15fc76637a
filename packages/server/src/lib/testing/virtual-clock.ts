import { Clock, type Timer } from "../clock.ts";

interface VirtualTimer {
  readonly at: number;
  readonly fn: () => void;
}

/** A clock that moves only in {@link advance}; for tests and simulations. */
export class VirtualClock extends Clock {
  #nowMs: number;
  readonly #startMs: number;
  /** In the order of creation. */
  readonly #timers = new Set<VirtualTimer>();

  constructor(startMs = 1_700_000_000_000) {
    super();
    this.#startMs = startMs;
    this.#nowMs = startMs;
  }

  nowMs(): number {
    return this.#nowMs;
  }

  monotonicMs(): number {
    return this.#nowMs - this.#startMs;
  }

  after(delayMs: number, fn: () => void): Timer {
    const timer: VirtualTimer = { at: this.#nowMs + Math.max(0, delayMs), fn };
    this.#timers.add(timer);
    return { cancel: () => this.#timers.delete(timer) };
  }

  /** Advances the time and fires due timers, ordered by due time and then by creation. */
  advance(ms: number): void {
    const end = this.#nowMs + ms;
    for (;;) {
      let due: VirtualTimer | undefined;
      for (const timer of this.#timers) {
        if (timer.at <= end && (!due || timer.at < due.at)) due = timer;
      }
      if (!due) break;
      this.#timers.delete(due);
      this.#nowMs = Math.max(this.#nowMs, due.at);
      due.fn();
    }
    this.#nowMs = end;
  }
}
