/**
 * Renews the leases of one client. A few leases share one stream, and many are spread over several, because a stream is
 * slow: grpc-js sends one message for each turn of the event loop, and a member answers them one after the other.
 */
import type { Client } from "./client.ts";
import type { KeptLease } from "./kept-lease.ts";
import { LEASES_PER_LANE, RENEWAL_LANES_MAX, RENEWAL_TICK_MS } from "./limits.ts";
import { RenewalLane } from "./renewal-lane.ts";
import { StreamBudget } from "./stream-budget.ts";

export class Renewals {
  readonly #client: Client;
  readonly #budget = new StreamBudget();
  #lanes: RenewalLane[] = [];
  #timer: NodeJS.Timeout | undefined;

  constructor(client: Client) {
    this.#client = client;
  }

  add(lease: KeptLease): void {
    (this.#laneOf(lease) ?? this.#laneWithRoom()).add(lease);
    if (this.#timer) return;
    this.#timer = setInterval(() => this.#tick(), RENEWAL_TICK_MS);
    this.#tick();
  }

  remove(lease: KeptLease): void {
    lease.finish({});
    this.#laneOf(lease)?.remove(lease);
    this.#lanes = this.#lanes.filter(({ size }) => size > 0);
    if (this.#lanes.length === 0) this.stop();
  }

  /** Closes the streams and ends all consumers. */
  stop(): void {
    clearInterval(this.#timer);
    this.#timer = undefined;
    for (const lane of this.#lanes.splice(0)) lane.stop();
  }

  #laneOf({ id }: KeptLease): RenewalLane | undefined {
    return this.#lanes.find((lane) => lane.has(id));
  }

  #laneWithRoom(): RenewalLane {
    const open = this.#lanes.find(({ size }) => size < LEASES_PER_LANE);
    if (open) return open;
    if (this.#lanes.length >= RENEWAL_LANES_MAX) return this.#lanes.reduce((a, b) => (b.size < a.size ? b : a));

    const lane = new RenewalLane(this.#client, this.#budget);
    this.#lanes.push(lane);
    return lane;
  }

  #tick(): void {
    this.#budget.tick();
    // Only a lane with a due renewal can show that a new stream helps. They take turns, as one may always be refused.
    const needy = this.#lanes.filter((lane) => lane.needsStream);
    needy.sort((a, b) => Number(b.hasDue) - Number(a.hasDue) || (a.openedMs ?? 0) - (b.openedMs ?? 0));
    for (const lane of needy) lane.open();
    for (const lane of this.#lanes) lane.sendDue();
  }
}
