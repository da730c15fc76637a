// A snapshot or a backup may end in the middle of an accident. Its entry then lacks what was deleted afterwards.
import { fromBytes } from "@etcd-ts/cli";
import { holdsOthers, placeOf, prefixesOf } from "@etcd-ts/kubernetes";
import type { KeySpan } from "@etcd-ts/sources";
import type { DeletedKey, Deletion } from "@etcd-ts/sources/deletions";
import { currentHeader } from "../../bulk/current-header.ts";
import type { CommandContext, Connected } from "../../context.ts";
import { keysInScope } from "./rescued-keys.ts";

/** A deletion that ends so close to the end of its source may have gone on. */
const NEAR_END_REVISIONS = 30;

/** Adds what a terminating namespace or definition still held at the end of the source: Kubernetes deletes it too. */
export async function withHeldKeys(entry: Deletion, span: KeySpan): Promise<Deletion> {
  if (entry.part.about.kind === "cluster" || entry.etcdPrefix === undefined) return entry;
  const prefixes = prefixesOf(entry.etcdPrefix);
  const keys = new Map<string, DeletedKey>(entry.keys.map((each) => [fromBytes(each.key), each]));
  for (const holder of entry.keys.filter(({ state }) => state === "terminating")) {
    const place = placeOf(fromBytes(holder.key), prefixes);
    if (!place || !holdsOthers(place)) continue;
    for (const key of await keysInScope(entry.part, place, holder.stateRevision, span)) {
      const { resource, namespace } = placeOf(fromBytes(key), prefixes) ?? {};
      const isHeld = (place.resource === "namespaces" ? namespace : resource) === place.name;
      if (isHeld && !keys.has(fromBytes(key)))
        keys.set(fromBytes(key), { ...holder, key, namespace, state: "missing" });
    }
  }
  return { ...entry, keys: [...keys.values()].sort((a, b) => Buffer.compare(a.key, b.key)) };
}

/** Returns a warning if the cluster has changed since a source that ends with the entry. */
export async function unfinishedWarning(
  context: CommandContext,
  connected: Connected,
  { part, lastRevision, keys: [first] }: Deletion,
): Promise<string | undefined> {
  if (part.about.kind === "cluster" || !first) return undefined;
  const { last } = await part.revisions();
  if (last - lastRevision > NEAR_END_REVISIONS) return undefined;
  if ((await currentHeader(context, connected, first.key)).revision <= last) return undefined;
  return (
    `Warning: ${part.about.name} ends at revision ${last}, when this deletion may not have been over. ` +
    "Afterwards, run etcdctl deletions without --from to see whether more keys are missing."
  );
}
