import { EMPTY_BYTES } from "../../lib/bytes.ts";
import { decodeConfChangeContext, decodeV2Store, type Member } from "../../membership/index.ts";
import { ConfChange, ConfChangeType, type Entry, EntryType, type Snapshot } from "../../pb/raftpb.ts";

/** Returns the members after a snapshot and its entries. Changes that apply would refuse are included. */
export function membersOfLog(snapshot: Snapshot | undefined, entries: readonly Entry[]): Member[] {
  const members = new Map(snapshot?.data ? decodeV2Store(snapshot.data).members : []);
  for (const { type, data } of entries) {
    if (type !== EntryType.EntryConfChange) continue;
    const change = ConfChange.decode(data ?? EMPTY_BYTES);
    if (change.type === ConfChangeType.ConfChangeRemoveNode) {
      members.delete(change.nodeId);
      continue;
    }
    const { member, isPromote } = decodeConfChangeContext(change.context ?? EMPTY_BYTES);
    const known = members.get(change.nodeId);
    if (change.type === ConfChangeType.ConfChangeUpdateNode) {
      if (known) members.set(known.id, { ...known, peerUrls: member.peerUrls });
    } else if (!isPromote) members.set(member.id, known ?? member);
    else if (known) members.set(known.id, { ...known, isLearner: false });
  }
  return [...members.values()];
}
