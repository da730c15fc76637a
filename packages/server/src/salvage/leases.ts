/** Compares the leases of the tables with the log and the keys, and takes them back to the index of the keys. */
import { asBuffer } from "../lib/bytes.ts";
import { Lease } from "../pb/leasepb.ts";
import { type Base, haveRulesChanged } from "./base.ts";

/** For a lease of which only its keys are left. An owner that is still there has this long to renew it. */
const UNKNOWN_TTL_SECONDS = 3600;
/** etcd refuses longer ones. */
const TTL_SECONDS_MAX = 9_000_000_000;

function leaseKey(id: bigint): Buffer {
  const key = Buffer.alloc(8);
  key.writeBigInt64BE(id);
  return key;
}

export class Leases {
  readonly ids = new Set<bigint>();
  /** Leases that are presumed to exist only because a later entry revokes them. */
  readonly presumed = new Set<bigint>();
  readonly #base: Base;

  /** @param isIndexExact false for etcd 3.4, which does not store its index with a change of leases */
  constructor(base: Base, isIndexExact: boolean) {
    this.#base = base;
    const { evidence, scratch, tablesIndex, keysIndex, doubts } = base;
    const { log } = evidence.remains;
    scratch.backend.scan("lease", { keysOnly: true }, (key) => void this.ids.add(asBuffer(key).readBigInt64BE(0)));
    for (const [id, events] of evidence.requests.leaseEvents) {
      const last = events.findLast(({ index }) => index <= tablesIndex);
      const isDecisive =
        last && (isIndexExact || last === events.at(-1)) && log.isUnbroken(last.index - 1, tablesIndex);
      if (isDecisive && this.ids.has(id) === (last.ttl === undefined)) {
        const mayBeRefused =
          last.ttl === undefined
            ? scratch.auth.isEnabled || haveRulesChanged(base, last.index)
            : last.ttl > TTL_SECONDS_MAX || evidence.requests.alarmChanges.length > 0;
        if (!mayBeRefused && !scratch.alarms.isAnyActive) {
          this.#set(id, last.ttl);
          doubts.reasons.add("the leases of the database differ from those of the WAL, which were used");
        }
      }
      const isRevoked = events.some(({ index, ttl }) => ttl === undefined && index > keysIndex && index <= tablesIndex);
      if (!isRevoked || this.ids.has(id)) continue;
      const before = events.findLast(({ index }) => index <= keysIndex);
      const next = events.find(({ index }) => index > keysIndex);
      if (before ? before.ttl === undefined : next?.ttl !== undefined) continue;
      this.#set(id, before?.ttl ?? UNKNOWN_TTL_SECONDS);
      if (!before) this.presumed.add(id);
    }
  }

  #set(id: bigint, ttl: number | undefined): void {
    this.#base.scratch.backend.write((tx) => {
      if (ttl === undefined) tx.delete("lease", leaseKey(id));
      else tx.put("lease", leaseKey(id), Lease.encode({ id, ttl: Math.max(1, ttl), remainingTtl: 0 }));
    });
    if (ttl === undefined) this.ids.delete(id);
    else this.ids.add(id);
  }

  /**
   * Gives each key its lease: without it, etcd would keep the key for ever. Returns the keys whose lease the log has
   * revoked, and takes them out of `base.newest`.
   */
  matchKeys(): Set<number> {
    const revoked = new Set<number>();
    const { newest, history, evidence, doubts, tablesIndex, keysIndex } = this.#base;
    for (const [keyId, row] of newest.entries()) {
      if (!history.rows.isPut(row) || history.rows.lease[row] === 0) continue;
      const id = evidence.keys.leaseOf(history.rows.lease[row] as number);
      this.presumed.delete(id);
      if (this.ids.has(id)) continue;
      const events = evidence.requests.leaseEvents.get(id) ?? [];
      // The replay grants it.
      if (events.some(({ index, ttl }) => ttl !== undefined && index > tablesIndex && index <= keysIndex)) continue;
      const last = events.findLast(({ index }) => index <= keysIndex);
      if (last && last.ttl === undefined) {
        revoked.add(keyId);
        newest[keyId] = -1;
        doubts.reasons.add("the database lacks the deletions of a revoked lease, which were taken from the WAL");
        continue;
      }
      this.#set(id, events.findLast(({ ttl }) => ttl !== undefined)?.ttl ?? UNKNOWN_TTL_SECONDS);
      doubts.addKey(keyId, "revived", "some keys have a lease that was not found, so it was created again");
    }
    return revoked;
  }
}
