// The leases of a moment, from those of the base, the writer's records, and the keys themselves.
import type { LeaseRecord } from "@etcd-ts/backup";
import type { StoredLease } from "@etcd-ts/server/storage";
import { KeyTable } from "@etcd-ts/formats/key-table";

/** For a lease that had ended before the writer could ask for it. Its keys were deleted within a second or two. */
const UNKNOWN_TTL_SECONDS = 60;

export class Leases {
  /** Every lease that was ever recorded, because a record may call one ended while keys still have it. */
  readonly #known = new Map<bigint, StoredLease>();
  readonly #alive = new Set<bigint>();
  /** For each key that has had a lease: the number of its lease, or 0. */
  readonly #attached = new KeyTable(1);
  /** Numbers the leases that have had keys, from 1. */
  readonly #withKeys = new Map<bigint, number>();
  #later: LeaseRecord | undefined;

  constructor(ofBase: readonly StoredLease[]) {
    for (const lease of ofBase) {
      this.#known.set(lease.id, lease);
      this.#alive.add(lease.id);
    }
  }

  /** Applies a record from before the moment. */
  apply(record: LeaseRecord, concerns: (id: bigint) => boolean = () => true): void {
    const all = record.all && new Set(record.all.map(BigInt));
    const ended = all ? [...this.#alive].filter((id) => !all.has(id)) : record.ended.map(BigInt);
    for (const id of ended) if (concerns(id)) this.#alive.delete(id);
    for (const [text, ttl] of Object.entries(record.granted)) {
      const id = BigInt(text);
      if (!concerns(id)) continue;
      if (this.#known.get(id)?.ttl !== ttl) this.#known.set(id, { id, ttl, remainingTtl: 0 });
      this.#alive.add(id);
    }
  }

  /** Notes the record of the frame within which the moment lies. It applies to the leases that have had keys. */
  applyLater(record: LeaseRecord): void {
    this.#later = record;
  }

  /** Call it for every change of a key up to the moment, in order. A deletion has the lease 0. */
  keyChanged(key: Uint8Array, lease: bigint): void {
    const table = this.#attached;
    if (lease === 0n && (table.size === 0 || !table.has(key))) return;
    const at = table.at(key);
    if (lease !== 0n && !this.#withKeys.has(lease)) this.#withKeys.set(lease, this.#withKeys.size + 1);
    table.numbers[at] = this.#withKeys.get(lease) ?? 0;
  }

  /** Returns the leases that have keys now. */
  #ofKeys(): bigint[] {
    const numbers = new Set(this.#attached.numbers);
    return [...this.#withKeys].flatMap(([id, number]) => (numbers.has(number) ? id : []));
  }

  /** Returns the leases of keys whose time to live no record has given. */
  unknown(): bigint[] {
    const later = this.#later?.granted ?? {};
    return this.#ofKeys().filter((id) => !this.#known.has(id) && !(String(id) in later));
  }

  /** Takes only the times to live from a record after the moment. */
  learn({ granted }: LeaseRecord): void {
    for (const [text, ttl] of Object.entries(granted)) {
      if (!this.#known.has(BigInt(text))) this.#known.set(BigInt(text), { id: BigInt(text), ttl, remainingTtl: 0 });
    }
  }

  /** Includes every lease that a key has: etcd would keep a key without its lease for ever. */
  result(): StoredLease[] {
    if (this.#later) this.apply(this.#later, (id) => this.#withKeys.has(id));
    const ids = new Set([...this.#alive, ...this.#ofKeys()]);
    return [...ids].map((id) => this.#known.get(id) ?? { id, ttl: UNKNOWN_TTL_SECONDS, remainingTtl: 0 });
  }
}
