// Compares the end of a snapshot or a backup with the cluster. Each difference becomes a change in one further revision,
// so that a loss after that end is found like any other; only its time is unknown.
import { fromBytes } from "@etcd-ts/cli";
import { KV } from "@etcd-ts/client/wire";
import {
  type Change,
  eachKey,
  eachListedKey,
  type KeySpan,
  pairedKeys,
  type Source,
  type StateSource,
  type StoredKey,
} from "@etcd-ts/sources";
import type { Connection } from "../connection.ts";

export interface LiveCluster {
  readonly keys: StateSource;
  readonly id: bigint;
  readonly revision: number;
}

/** Reads the cluster's ID and its latest revision. @param span keys that the user may read */
export async function liveCluster({ client, timeoutMs, keys }: Connection, { key }: KeySpan): Promise<LiveCluster> {
  const { header } = await client.call(KV.methods.range, { key, countOnly: true }, { timeoutMs });
  return { keys, id: BigInt.asUintN(64, header?.clusterId ?? 0n), revision: header?.revision ?? 0 };
}

/** Whether the cluster has the source's history. A restore gives it another ID, but keeps the revisions of its keys. */
export type Kinship = "same" | "other" | "unknown";

export interface Comparison {
  readonly kinship: Kinship;
  /** The keys of the source that the cluster has deleted, even if it has created them again. */
  readonly gone: readonly Uint8Array[];
  /** The keys whose values in the cluster are needed. */
  readonly written: readonly Uint8Array[];
}

interface Interest {
  /** Returns whether the source's history has a deletion of the key that has not been undone. */
  isOpen(key: Uint8Array): boolean;
  mayLinger(key: string): boolean;
  /** Gets each key at the end of the source, without its value. */
  onKey(stored: StoredKey): void;
}

/** Reads the names of the keys on both sides, and no values. */
export async function compare(
  source: Source,
  cluster: LiveCluster,
  span: KeySpan,
  interest: Interest,
): Promise<Comparison> {
  const { last } = await source.revisions();
  const [missing, gone, written]: [Uint8Array[], Uint8Array[], Uint8Array[]] = [[], [], []];
  const { clusterId } = source.about;
  let [agrees, contradicts] = [false, cluster.revision < last];
  const pairs = pairedKeys(
    eachKey(source, span, { revision: last, keysOnly: true }),
    eachKey(cluster.keys, span, { revision: cluster.revision, keysOnly: true }),
  );
  for await (const { key, earlier, later } of pairs) {
    if (earlier) interest.onKey(earlier);
    if (!later) missing.push(Buffer.from(key));
    const isKept = later !== undefined && later.createRevision <= last;
    if (earlier && !isKept) gone.push(Buffer.from(key));
    if (!later) continue;
    const isUnchanged = later.modRevision <= last;
    if (isKept) {
      const isSame =
        earlier?.createRevision === later.createRevision && (!isUnchanged || earlier.modRevision === later.modRevision);
      [agrees, contradicts] = [agrees || isSame, contradicts || !isSame];
    }
    const matters = isKept ? !isUnchanged && interest.mayLinger(fromBytes(key)) : earlier !== undefined;
    if (matters || (!isUnchanged && interest.isOpen(key))) written.push(Buffer.from(key));
  }
  const hasId = clusterId === undefined ? undefined : BigInt(`0x${clusterId}`) === cluster.id;
  if (contradicts || (!agrees && hasId === false)) return { kinship: "other", gone: missing, written: [] };
  return { kinship: agrees || hasId ? "same" : "unknown", gone, written };
}

/** Yields the differences as the changes of the revision after the source's last. */
export async function* changesSince(
  source: Source,
  cluster: LiveCluster,
  { gone, written }: Comparison,
): AsyncGenerator<Change> {
  const { last } = await source.revisions();
  const revision = last + 1;
  for await (const previous of eachListedKey(source, gone, last))
    yield { revision, key: previous.key, stored: undefined, previous };
  for await (const stored of eachListedKey(cluster.keys, written, cluster.revision))
    yield { revision, key: stored.key, stored: { ...stored, modRevision: revision } };
}
