/**
 * Finds lease revocations that are committed but not applied yet. Another member may already have acknowledged one, so
 * its lease must not be renewed. All other leases can be renewed, no matter how far apply lags.
 */
import { InternalRaftRequest } from "../../pb/etcdserverpb.ts";
import { EntryType } from "../../pb/raftpb.ts";
import type { RawNode } from "../../raft/index.ts";
import { asV2Request } from "../apply/v2-request.ts";
import type { IndexWaiters } from "../consensus/waiters.ts";

/** Larger entries are not decoded: a revocation contains only the lease ID and the name of a user. */
const REVOCATION_BYTES_MAX = 4096;

export class PendingRevocations {
  readonly #log: Pick<RawNode, "committedEntries">;
  readonly #applied: IndexWaiters;
  /** Index of the last revocation of each lease, among the entries up to {@link #scannedIndex}. */
  readonly #indexes = new Map<bigint, number>();
  #scannedIndex = 0;

  constructor(log: Pick<RawNode, "committedEntries">, applied: IndexWaiters) {
    this.#log = log;
    this.#applied = applied;
  }

  has(leaseId: bigint): boolean {
    const appliedIndex = this.#applied.reached;
    // The map is in the order of the log.
    for (const [id, index] of this.#indexes) {
      if (index > appliedIndex) break;
      this.#indexes.delete(id);
    }
    for (const { index, type, data } of this.#log.committedEntries(Math.max(appliedIndex, this.#scannedIndex) + 1)) {
      this.#scannedIndex = index;
      if (type !== EntryType.EntryNormal || !data || data.length > REVOCATION_BYTES_MAX || asV2Request(data)) continue;
      const id = InternalRaftRequest.decode(data).leaseRevoke?.id;
      if (id === undefined) continue;
      this.#indexes.delete(id);
      this.#indexes.set(id, index);
    }
    return this.#indexes.has(leaseId);
  }
}
