// Tells restored objects from those that the API server has created. etcd records no times, but the objects do: a
// restored object is older than the write that created its key.
import { toBytes } from "@etcd-ts/cli";
import { storedObject } from "../object.ts";
import { textAt } from "../values.ts";
import { type Cluster, type PlacedKey, READ_KEYS } from "./cluster.ts";

/** The keys before a revision whose times are read. */
const WITNESSES_MAX = 4 * READ_KEYS;

const secondsOf = (text: string): number => Math.floor(Date.parse(text) / 1000) || 0;

/** Returns a second that had begun when a revision was written; 0 if no object tells. */
async function clockAt(cluster: Cluster, revision: number, prefix: string): Promise<number> {
  const { reader, encryption } = cluster;
  const earlier = [...cluster.keys].filter(({ createRevision }) => createRevision < revision);
  const created = earlier.sort((a, b) => b.createRevision - a.createRevision).slice(0, WITNESSES_MAX);
  let clock = Math.max(
    0,
    ...(await cluster.objects(created.map(({ key }) => key))).map((each) => secondsOf(each.created)),
  );
  // The control plane renews its leases every few seconds.
  const leases = cluster
    .keysOf({ prefix, resource: "leases" })
    .filter(({ place }) => place.namespace === "kube-system")
    .slice(0, READ_KEYS);
  const then = await reader.readAt(
    leases.map(({ key }) => key),
    revision - 1,
  );
  const now = then ?? (await reader.read(leases.map(({ key }) => key)));
  for (const [at, { key, modRevision }] of leases.entries()) {
    const value = then || modRevision < revision ? now[at] : undefined;
    clock = Math.max(
      clock,
      secondsOf(textAt(value && storedObject(encryption.opened(toBytes(key), value)), "spec", "renewTime")),
    );
  }
  return clock;
}

/**
 * Returns those of the keys that are not shown to be restored. An encrypted object counts as restored among others that are.
 * @param keys were created at about the same time; in the order of their creation
 */
export async function notRestored(cluster: Cluster, keys: readonly PlacedKey[]): Promise<PlacedKey[]> {
  const [first] = keys;
  if (!first) return [];
  const clock = await clockAt(cluster, first.createRevision, first.place.prefix);
  const objects = new Map((await cluster.objects(keys.map(({ key }) => key))).map((each) => [each.key, each]));
  const hasReadable = [...objects.values()].some(({ isOpaque }) => !isOpaque);
  return keys.filter(({ key }) => {
    const object = objects.get(key);
    return object?.isOpaque ? !hasReadable : !object?.created || secondsOf(object.created) >= clock;
  });
}
