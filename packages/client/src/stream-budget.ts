/**
 * Limits the streams that a client's renewals open after a failure or a late answer. Behind a proxy, each costs a
 * connection. So the lanes take turns at trying, at the pace of a single one, and all follow once a try has helped.
 */
import { RENEWAL_PATIENCE_MS, RENEWAL_STREAMS_MAX } from "./limits.ts";

export class StreamBudget {
  #hasReplaced = false;
  #triedMs = Number.NEGATIVE_INFINITY;
  #helpedMs = Number.NEGATIVE_INFINITY;
  /** For each of the latest tries, the function that ends it if it is still unanswered. */
  readonly #tries: (() => void)[] = [];

  tick(): void {
    this.#hasReplaced = false;
  }

  /** Notes that a new stream has answered before any older one of its lane. */
  noteHelped(): void {
    this.#helpedMs = performance.now();
  }

  /** Returns whether a lane that opened its last stream at this time can expect more of a new one. */
  isPromising(openedMs: number): boolean {
    return this.#helpedMs > Math.max(openedMs, performance.now() - 2 * RENEWAL_PATIENCE_MS);
  }

  /** Takes the turn to replace a stream that has ended, if it is free. */
  takeReplacement(): boolean {
    if (this.#hasReplaced) return false;
    this.#hasReplaced = true;
    return true;
  }

  /** Takes the turn to open a stream beside an overdue one, if it is free. */
  takeTry(patienceMs: number, giveUp: () => void): boolean {
    if (performance.now() - this.#triedMs < patienceMs) return false;
    this.#triedMs = performance.now();
    if (this.#tries.push(giveUp) >= RENEWAL_STREAMS_MAX) this.#tries.shift()?.();
    return true;
  }
}
