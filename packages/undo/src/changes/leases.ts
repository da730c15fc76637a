// Applies --ended-leases to keys whose lease has expired or was revoked.
import { hex16, keyCountText } from "@etcd-ts/cli";
import { Lease } from "@etcd-ts/client/wire";
import { kindOf } from "@etcd-ts/sources";
import type { Caller } from "../connection.ts";
import type { WantedValue } from "./wanted.ts";

/** Maximum number of ended leases that a message lists. */
const LEASES_LISTED_MAX = 5;

/** Returns false for the lease 0, which is none. */
export const hasEnded = async ({ client, timeoutMs }: Caller, id: bigint): Promise<boolean> =>
  id !== 0n && (await client.call(Lease.methods.leaseTimeToLive, { id }, { timeoutMs })).ttl < 0;

export class Leases {
  readonly #connected: Caller;
  readonly #choice: string;
  readonly #isLive = new Map<bigint, boolean>();
  /** Times to live of the leases that may be granted again. */
  readonly #ttls = new Map<bigint, number>();
  readonly #ended = new Set<bigint>();
  #endedKeys = 0;

  constructor(connected: Caller, choice: string) {
    this.#connected = connected;
    this.#choice = choice;
  }

  /** Asks for each lease by itself, because listing all needs permission for their keys. */
  async isLive(id: bigint): Promise<boolean> {
    const known = this.#isLive.get(id);
    if (known !== undefined) return known;
    const isLive = !(await hasEnded(this.#connected, id));
    this.#isLive.set(id, isLive);
    return isLive;
  }

  /** Makes the next question about this lease go to the cluster. */
  forget(id: bigint): void {
    this.#isLive.delete(id);
  }

  /** Returns the lease to attach a key to, 0 for none; undefined if the key is to be skipped. Changes nothing. */
  async choose({ lease, grantedTtl }: Omit<WantedValue, "value">): Promise<bigint | undefined> {
    if (lease === 0n) return lease;
    if (this.#choice === "grant" && grantedTtl !== undefined) this.#ttls.set(lease, grantedTtl);
    if (this.#ttls.has(lease) || (await this.isLive(lease))) return lease;
    this.#ended.add(lease);
    this.#endedKeys++;
    return this.#choice === "detach" ? 0n : undefined;
  }

  /** Like `choose`, right before the write: grants the lease again if that was chosen. */
  async prepare(id: bigint): Promise<bigint | undefined> {
    const ttl = this.#ttls.get(id);
    if (ttl === undefined) return this.choose({ lease: id });
    if (await this.isLive(id)) return id;
    const { client, timeoutMs } = this.#connected;
    await client.call(Lease.methods.leaseGrant, { id, ttl }, { timeoutMs }).catch((error: unknown) => {
      if (kindOf(error) !== "LeaseExist") throw error;
    });
    this.#isLive.set(id, true);
    return id;
  }

  /** Returns a line that lists the ended leases found since the last call; empty if there are none. */
  takeWarning(): string {
    const ids = [...this.#ended];
    const keys = keyCountText(this.#endedKeys);
    this.#ended.clear();
    this.#endedKeys = 0;
    if (ids.length === 0) return "";
    const names = ids.slice(0, LEASES_LISTED_MAX).map(hex16).join(", ");
    const more = ids.length > LEASES_LISTED_MAX ? ` and ${ids.length - LEASES_LISTED_MAX} more` : "";
    const consequence = this.#choice === "detach" ? "written without a lease" : "skipped (see --ended-leases)";
    return `Leases that this cluster does not have: ${names}${more}; ${keys} ${consequence}.`;
  }
}
