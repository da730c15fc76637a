/** Reads the keys of a snapshot without a server. */
import { toText } from "@etcd-ts/client";
import type { KeyValue } from "@etcd-ts/client/wire";
import { isTombstoneKey, openBolt, readKeyValue, storedLeases } from "@etcd-ts/server/storage";

/** Throws if the file fails bbolt's check. */
export function readSnapshot(file: string): { readonly pairs: Map<string, KeyValue>; readonly leases: bigint[] } {
  using bolt = openBolt(file);
  const problems = bolt.check();
  if (problems.length > 0) throw new Error(problems.join("\n"));
  const pairs = new Map<string, KeyValue>();
  for (const [revision, stored] of bolt.rows("key")) {
    const pair = readKeyValue(stored);
    if (isTombstoneKey(revision)) pairs.delete(toText(pair.key));
    else if (stored.length > 0) pairs.set(toText(pair.key), pair);
  }
  return { pairs, leases: storedLeases(bolt).map(({ id }) => id) };
}
