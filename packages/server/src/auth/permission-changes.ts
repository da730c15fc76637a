/** Tells open streams that users, roles or the state of auth have changed. */
import type { Clock, Timer } from "../lib/clock.ts";
import { PERMISSIONS_SETTLE_MS } from "./limits.ts";

export class PermissionChanges {
  readonly #clock: Clock;
  readonly #listeners = new Set<() => void>();
  #timer: Timer | undefined;
  /** Increases with each change. A stream must compare it before it sends data. */
  count = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Calls the listener after changes have settled, so that quiet streams notice them too. Returns its removal. */
  subscribe(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  record(): void {
    this.count++;
    this.#timer?.cancel();
    if (this.#listeners.size === 0) return;
    const notify = () => {
      for (const listener of this.#listeners) listener();
    };
    this.#timer = this.#clock.after(PERMISSIONS_SETTLE_MS, notify, { unref: true });
  }
}
