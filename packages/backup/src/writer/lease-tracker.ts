// Leases have no revisions and no watch. So the backup asks for each new lease that a key has, and lists all of them
// after deletions and every few seconds.
import { setTimeout as delay } from "node:timers/promises";
import type { LeaseRecord } from "../index.ts";
import { mapBounded } from "@etcd-ts/cli";
import type { Client } from "@etcd-ts/client";
import { Lease } from "@etcd-ts/client/wire";
import type { Batch } from "./follower.ts";

/** With more than LISTED_OFTEN_MAX leases it grows in proportion, so that the cost for the member does not. */
const LIST_INTERVAL_MS = 5_000;
/** With more leases than this, a deletion does not cause a listing. */
const LISTED_OFTEN_MAX = 10_000;
const PARALLEL_CALLS = 32;
/** The changes wait for these calls. What is left is asked in the next round. */
const ROUND_MS_MAX = 500;
const RETRY_MS = 20;

export class LeaseTracker {
  readonly #client: Pick<Client, "call">;
  readonly #recorded = new Set<bigint>();
  readonly #unasked = new Set<bigint>();
  #listedMs: number | undefined;

  constructor(client: Pick<Client, "call">) {
    this.#client = client;
  }

  get isComplete(): boolean {
    return this.#listedMs !== undefined && this.#unasked.size === 0;
  }

  /**
   * Returns what has changed; undefined if nothing has. A call that fails is made again in a later round.
   * @param patienceMs for how long a call may be silent, if that is more than a round's usual time
   */
  async update(
    batch: Batch,
    {
      isFinal,
      timeMs,
      patienceMs,
    }: { readonly isFinal: boolean; readonly timeMs: number; readonly patienceMs: number },
  ): Promise<LeaseRecord | undefined> {
    const timeoutMs = Math.max(2 * ROUND_MS_MAX, patienceMs);
    const intervalMs = LIST_INTERVAL_MS * Math.max(1, this.#recorded.size / LISTED_OFTEN_MAX);
    const sinceListMs = performance.now() - (this.#listedMs ?? Number.NEGATIVE_INFINITY);
    const isDue =
      isFinal || sinceListMs >= intervalMs || (batch.hasDeletions && this.#recorded.size <= LISTED_OFTEN_MAX);
    const alive = isDue ? await this.#list(batch.revision, timeoutMs) : undefined;
    const all = alive && this.#listedMs === undefined ? [...alive].map(String) : undefined;
    const ended = alive ? [...this.#recorded].filter((id) => !alive.has(id)) : [];
    for (const id of ended) this.#recorded.delete(id);
    if (alive) this.#listedMs = performance.now();
    // The leases of keys come first: a restore needs them most.
    const wanted = [...new Set([...batch.leases, ...this.#unasked, ...(alive ?? [])])].filter(
      (id) => !this.#recorded.has(id),
    );
    const granted = await this.#askTtls(wanted, timeoutMs);
    if (!all && ended.length === 0 && Object.keys(granted).length === 0) return undefined;
    return { kind: "leases", timeMs, granted, ended: ended.map(String), all };
  }

  async #list(revision: number, timeoutMs: number): Promise<Set<bigint> | undefined> {
    const options = { timeoutMs, timesOutOnSilence: true };
    for (const endMs = performance.now() + ROUND_MS_MAX; performance.now() < endMs; await delay(RETRY_MS)) {
      const answer = await this.#client.call(Lease.methods.leaseLeases, {}, options).catch(() => undefined);
      // A member that lags would not list the newest leases.
      if (answer && answer.header!.revision >= revision) return new Set(answer.leases.map(({ id }) => id));
    }
    return undefined;
  }

  async #askTtls(ids: readonly bigint[], timeoutMs: number): Promise<Record<string, number>> {
    for (const id of ids) this.#unasked.add(id);
    const granted: Record<string, number> = {};
    const endMs = performance.now() + ROUND_MS_MAX;
    let failures = 0;
    await mapBounded(ids, PARALLEL_CALLS, async (id) => {
      if (performance.now() >= endMs || failures >= PARALLEL_CALLS) return;
      const lease = await this.#client
        .call(Lease.methods.leaseTimeToLive, { id }, { timeoutMs })
        .catch(() => void failures++);
      if (!lease) return;
      this.#unasked.delete(id);
      if (lease.grantedTtl <= 0) return;
      this.#recorded.add(id);
      granted[String(id)] = lease.grantedTtl;
    });
    return granted;
  }
}
