/**
 * Notices that a cluster was restored from a snapshot. Its revisions then stand for other changes than before, and a
 * watch that simply resumed would miss changes or stay silent.
 */
import { crc32 } from "node:zlib";
import { hasKind } from "./errors.ts";
import type { Keyspace } from "./keyspace.ts";
import { HISTORY_CHECK_TIMEOUT_MS } from "./limits.ts";
import type { CallOptions } from "./options.ts";
import { EtcdError, type Event, EventType, type KeyValue, KV, type ResponseHeader } from "./wire/index.ts";

/** Returns a short text that differs for different states of one key; empty for a key that does not exist. */
export function fingerprintOf(kv: Pick<KeyValue, "modRevision" | "version" | "value"> | undefined): string {
  return kv ? `${kv.modRevision} ${kv.version} ${crc32(kv.value)}` : "";
}

interface Change {
  readonly key: Uint8Array;
  readonly revision: number;
  /** Returns whether the key can have had this state at the end of that revision. */
  allows(then: KeyValue | undefined): boolean;
}

/** What one watched range has seen of the cluster's history. */
export class SeenHistory {
  #clusterId = 0n;
  /** The highest revision that is known to have existed. */
  #revision = 0;
  #lastChange: Change | undefined;

  noteHeader(header: ResponseHeader | undefined): void {
    // etcd's gRPC proxy makes up headers, with revisions that may not exist yet. They have no cluster ID.
    if (!header?.clusterId) return;
    this.#clusterId = header.clusterId;
    this.#revision = Math.max(this.#revision, header.revision);
  }

  /** `isFiltered`: the watch gets only puts, or only deletions. */
  noteEvent({ type, kv }: Event, isFiltered: boolean): void {
    if (!kv) return;
    const revision = kv.modRevision;
    const isPut = type === EventType.Put;
    const fingerprint = fingerprintOf(isPut ? kv : undefined);
    // One transaction can put and delete a key, in either order. A filter then hides the change that came last.
    const mayBeUndone = (then: KeyValue | undefined) => (isPut ? !then : then?.createRevision === revision);
    const allows = (then: KeyValue | undefined) =>
      fingerprintOf(then) === fingerprint || (isFiltered && mayBeUndone(then));
    this.#lastChange = { key: new Uint8Array(kv.key), revision, allows };
  }

  /**
   * Throws Restored unless the cluster that has sent `header` continues this history. A member that merely lags passes,
   * because the read is linearizable. `range` has a key that the user may read, and the last revision delivered.
   */
  async verify(
    client: Pick<Keyspace, "call">,
    header: ResponseHeader | undefined,
    range: { readonly key: Uint8Array; readonly revision: number },
    options: CallOptions,
  ): Promise<void> {
    if (this.#clusterId === 0n) return;
    const seenRevision = Math.min(this.#revision, range.revision);
    const isOtherCluster = Boolean(header?.clusterId) && header?.clusterId !== this.#clusterId;
    const change = isOtherCluster ? undefined : this.#lastChange;
    if (!isOtherCluster && !change && (header?.revision ?? 0) >= seenRevision) return;
    const read = async (key: Uint8Array, revision: number) => {
      // The answer waits behind the events that the watch has missed.
      const limited = {
        ...options,
        timeoutMs: HISTORY_CHECK_TIMEOUT_MS,
        timesOutOnSilence: true,
        waitsBehindOthers: true,
      };
      return client.call(KV.methods.range, { key, revision }, limited).catch((error: unknown) => {
        if (hasKind(error, "Compacted")) return undefined;
        throw hasKind(error, "FutureRevision") ? new EtcdError("Restored") : error;
      });
    };
    const then = change && (await read(change.key, change.revision));
    if (then && !change.allows(then.kvs[0])) throw new EtcdError("Restored");
    // If the revision is compacted, as after `snapshot restore --mark-compacted`, the watch itself reports that.
    if ((await read(range.key, seenRevision)) && isOtherCluster) throw new EtcdError("Restored");
  }
}
