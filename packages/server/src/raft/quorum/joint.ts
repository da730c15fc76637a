/**
 * Joint quorums (thesis 4.3): during a configuration change, majorities of both the incoming and the outgoing voters
 * must agree. Without a change in progress, the outgoing half is empty.
 */
import { majorityCommittedIndex, majorityText, majorityVoteResult, type VoteResult } from "./majority.ts";

export interface JointVoters {
  readonly incoming: ReadonlySet<bigint>;
  readonly outgoing: ReadonlySet<bigint>;
}

export function jointCommittedIndex(voters: JointVoters, ackedIndex: (id: bigint) => number | undefined): number {
  const incoming = majorityCommittedIndex(voters.incoming, ackedIndex);
  return voters.outgoing.size === 0
    ? incoming
    : Math.min(incoming, majorityCommittedIndex(voters.outgoing, ackedIndex));
}

export function jointVoteResult(voters: JointVoters, votes: ReadonlyMap<bigint, boolean>): VoteResult {
  const incoming = majorityVoteResult(voters.incoming, votes);
  const outgoing = majorityVoteResult(voters.outgoing, votes);
  if (incoming === outgoing) return incoming;
  return incoming === "lost" || outgoing === "lost" ? "lost" : "pending";
}

/** Returns the voters of both halves. */
export function jointIds(voters: JointVoters): Set<bigint> {
  return new Set([...voters.incoming, ...voters.outgoing]);
}

export function isJointVoter(voters: JointVoters, id: bigint): boolean {
  return voters.incoming.has(id) || voters.outgoing.has(id);
}

/** Formats voters as `(1 2)&&(1 2 3)`, or as a single half if the other one is empty. */
export function jointText(voters: JointVoters): string {
  const incoming = majorityText(voters.incoming);
  return voters.outgoing.size > 0 ? `${incoming}&&${majorityText(voters.outgoing)}` : incoming;
}
