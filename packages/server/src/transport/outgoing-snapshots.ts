// Opens snapshots for peers, and limits how many are sent at once to all of them.
import { SNAPSHOTS_IN_FLIGHT_MAX } from "./limits.ts";
import type { TransportDeps } from "./types.ts";

export class OutgoingSnapshots {
  readonly open: TransportDeps["openSnapshot"];
  #inFlight = 0;

  constructor(open: TransportDeps["openSnapshot"]) {
    this.open = open;
  }

  get inFlight(): number {
    return this.#inFlight;
  }

  /** Counts one more snapshot until {@link release}; returns false at the limit. */
  tryAcquire(): boolean {
    if (this.#inFlight >= SNAPSHOTS_IN_FLIGHT_MAX) return false;
    this.#inFlight++;
    return true;
  }

  release(): void {
    this.#inFlight--;
  }
}
