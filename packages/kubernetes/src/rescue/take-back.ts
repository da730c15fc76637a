// An object that is only terminating has lost nothing. Its earlier content could undo what the operator has done since,
// such as the reclaim policy Retain that saves a disk.
import { toBytes } from "@etcd-ts/cli";
import { shortName } from "../keys.ts";
import type { Outcome } from "./outcome.ts";
import { describe, listText, unmarked } from "./stored.ts";

/** Plans the current value of each terminating object, without the marks of its deletion. Returns those values by key. */
export async function takeBack({ cluster, puts, warnings }: Outcome): Promise<Map<string, Uint8Array>> {
  const { reader, encryption } = cluster;
  const values = new Map<string, Uint8Array>();
  const edited: string[] = [];
  for (const { key, place, uid, isTerminating } of await cluster.objects([...puts.keys()])) {
    const old = puts.get(key);
    if (!isTerminating || old?.uid !== uid || old.isTerminating) continue;
    const [marked] = await reader.read([key]);
    const value = marked && unmarked(toBytes(key), marked, encryption);
    const current = value && describe(key, place, value, encryption);
    if (!current) continue;
    values.set(key, value);
    puts.set(key, current);
    if (current.content !== old.content) edited.push(shortName(place));
  }
  if (edited.length > 0)
    warnings.push(`only terminating, so they keep their current content, which the source lacks: ${listText(edited)}`);
  return values;
}
