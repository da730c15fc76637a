/** The rules by which all members refuse a committed configuration change. */
import { assertNever } from "../../lib/assert.ts";
import { EMPTY_BYTES } from "../../lib/bytes.ts";
import { type ConfChange, ConfChangeType } from "../../pb/raftpb.ts";
import { decodeConfChangeContext, type V2Content } from "../schema/index.ts";

type Refusal = "MemberNotFound" | "MemberNotLearner" | "MemberExist" | "PeerURLExist" | "TooManyLearners";

/** Returns the kind of the error, or undefined if the change is accepted. Throws if its context is malformed. */
export function refusalOfConfChange(
  { members, removed }: Pick<V2Content, "members" | "removed">,
  { type, nodeId, context = EMPTY_BYTES }: ConfChange,
  learnersMax: number,
): Refusal | undefined {
  if (removed.has(nodeId)) return "MemberNotFound";
  const existing = members.get(nodeId);
  const others = [...members.values()].filter(({ id }) => id !== nodeId);
  const isTaken = (url: string): boolean => others.some(({ peerUrls }) => peerUrls.includes(url));
  switch (type) {
    case ConfChangeType.ConfChangeAddNode:
    case ConfChangeType.ConfChangeAddLearnerNode: {
      const { member, isPromote } = decodeConfChangeContext(context);
      if (isPromote) {
        if (!existing) return "MemberNotFound";
        return existing.isLearner ? undefined : "MemberNotLearner";
      }
      if (existing) return "MemberExist";
      if (member.peerUrls.some(isTaken)) return "PeerURLExist";
      const learners = others.filter(({ isLearner }) => isLearner).length;
      return member.isLearner && learners >= learnersMax ? "TooManyLearners" : undefined;
    }
    case ConfChangeType.ConfChangeRemoveNode:
      return existing ? undefined : "MemberNotFound";
    case ConfChangeType.ConfChangeUpdateNode:
      if (!existing) return "MemberNotFound";
      return decodeConfChangeContext(context).member.peerUrls.some(isTaken) ? "PeerURLExist" : undefined;
    default:
      return assertNever(type as never, "ConfChange type");
  }
}
