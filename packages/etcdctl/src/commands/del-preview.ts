// `del --dry-run`: prints the keys of a range, as `revert --dry-run` prints deletions.
import { type DeleteRangeRequest, Event, EventType, type Init } from "@etcd-ts/client/wire";
import { eachKey, restartIfCompacted, warnOfFolder } from "@etcd-ts/sources";
import { type KeyRange, keyCountText, listableRange } from "../args/keys.ts";
import type { CommandContext } from "../context.ts";
import { memberKeys } from "../sources/cluster-keys.ts";

export async function previewDeletion(
  context: CommandContext,
  range: KeyRange & Init<DeleteRangeRequest>,
): Promise<void> {
  await using connected = await context.connect({ isProbe: true });
  const { printer } = connected;
  printer.require("preview");
  const print = async (): Promise<number> => {
    let count = 0;
    const keys = eachKey(memberKeys(connected), listableRange(range), { revision: 0, keysOnly: !range.prevKv });
    for await (const stored of keys) {
      const prevKv = range.prevKv ? stored : undefined;
      printer.print("preview", Event.create({ type: EventType.Delete, kv: { key: stored.key }, prevKv }));
      count++;
    }
    return count;
  };
  const count = await restartIfCompacted(0, () => printer.holding(print));
  if (count === 0 && range.rangeEnd.length === 0)
    await warnOfFolder(context.io.err, memberKeys(connected), { key: range.key, verb: "delete" });
  context.io.err.write(`This would delete ${keyCountText(count)}.\n`);
}
