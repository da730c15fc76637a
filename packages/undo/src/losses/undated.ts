// What the user must know about the entries that come from a comparison of two states, and not from a history.
import { fromBytes } from "@etcd-ts/cli";
import { listText } from "@etcd-ts/kubernetes";
import { eachListedKey, errorText, findCompaction } from "@etcd-ts/sources";
import type { Connection } from "../connection.ts";
import { type Deletion, isOpen } from "./entry.ts";
import { isCompared } from "./find.ts";
import type { Deletions } from "./request.ts";

export const DELIBERATE_NOTE =
  "comes from a comparison, so it may include deliberate deletions. " +
  "revert shows its keys with --dry-run, and restores a part with --only or --exclude.";

/** Returns whether the cluster has deleted a key of the entry after its oldest revision. */
async function isInHistory(
  { keys: cluster }: Connection,
  { keys, revision }: Deletion,
  oldest: number,
): Promise<boolean> {
  const lost = keys.filter(({ state, isEssential }) => isEssential && (state === "missing" || state === "replaced"));
  const missing = new Set(lost.filter(({ state }) => state === "missing").map(({ key }) => fromBytes(key)));
  const names = lost.map(({ key }) => key);
  for await (const { key, createRevision } of eachListedKey(cluster, names, Math.max(oldest, revision - 1)))
    if (createRevision < revision || missing.has(fromBytes(key))) return true;
  return false;
}

/**
 * Returns a line that names the entries for which the cluster's own history is the better source.
 * @param command lists the deletions in that history
 */
export async function historyAdvice(
  connection: Connection,
  found: Pick<Deletions, "entries" | "compared">,
  command: string,
): Promise<string | undefined> {
  const entries = found.entries.filter((each) => each.isUndated && !each.isInGap && !each.isRoutine && isOpen(each));
  const [key, latest] = [entries[0]?.keys[0]?.key, found.compared?.revision];
  if (!key || !latest || !isCompared(found)) return undefined;
  const { client, timeoutMs } = connection;
  const kept: string[] = [];
  try {
    const oldest = (await findCompaction(client, { known: undefined, latest, key }, { timeoutMs })) ?? 1;
    for (const each of entries) if (await isInHistory(connection, each, oldest)) kept.push(each.id);
  } catch (error) {
    return `Whether the cluster's own history has newer values is unknown (${errorText(error)}). To search it, run: ${command}`;
  }
  if (kept.length === 0) return undefined;
  return `The cluster's own history still has deletions of ${listText(kept)}, with the latest values. To use it, first run: ${command}`;
}
