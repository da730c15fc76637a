// The size of a loss, in one sentence.
import { humanBytes } from "@etcd-ts/cli";
import type { Salvaged } from "@etcd-ts/server/salvage";

export const counted = (count: number, noun: string): string => `${count} ${noun}${count === 1 ? "" : "s"}`;

function unreadableParts({ databaseBytes, unreadableBytes, lostEntries }: Salvaged): string[] {
  const parts: string[] = [];
  if (databaseBytes === 0) parts.push("the whole database");
  else if (unreadableBytes > 0)
    parts.push(`at least ${humanBytes(unreadableBytes)} of the database's ${humanBytes(databaseBytes)}`);
  const entries = lostEntries.reduce((sum, { from, to }) => sum + to - from + 1, 0);
  if (entries > 0) parts.push(`${entries} of the WAL's entries`);
  return parts;
}

export function lossSentence(found: Salvaged): string {
  const { doubtfulKeys, v2Keys } = found;
  const saved = `${counted(found.keys, "key")} could be read`;
  if (found.isComplete) return `Nothing is lost: ${saved}.`;
  if (found.isLossKnown) {
    const losses = [
      ...(doubtfulKeys.length > 0 ? [`${counted(doubtfulKeys.length, "key")} may be wrong`] : []),
      ...(v2Keys > 0 ? [`${counted(v2Keys, "key")} of the v2 API cannot be kept`] : []),
    ];
    if (found.isOnlyUncommitted && found.damage.length === 0)
      return `No loss was found, and nothing is damaged: ${saved}. You can go on.`;
    if (losses.length === 0) return `No loss was found: ${saved}, but ${found.doubts[0]}.`;
    return `${losses.join(", ")}, and no other loss was found: ${saved}.`;
  }
  const parts = unreadableParts(found);
  const cause = parts.length > 0 ? `${parts.join(" and ")} could not` : found.doubts[0];
  return `The size of the loss is unknown: ${saved}, but ${cause}.`;
}
