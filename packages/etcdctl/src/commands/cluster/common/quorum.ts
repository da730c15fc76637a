// Whether the cluster keeps its quorum without a member.
import { quorumOf } from "../../../members/members.ts";
import type { MemberStatus, MemberView, View } from "../../../agent/view.ts";

/** With fewer, stopping one costs the quorum. */
export const VOTERS_MIN = 3;
/** Time for an election, and for a member that has started to connect and to answer. */
export const SETTLE_WAIT_MS = 30_000;

export const titleOf = ({ id, name }: Pick<MemberView, "id" | "name">): string => name || id;
export const votersOf = ({ members }: Pick<View, "members">): MemberView[] =>
  members.filter(({ isLearner }) => !isLearner);
export const knowsLeader = ({ status }: Pick<MemberView, "status">): boolean => status?.leader !== undefined;

/** A majority of the voters answers, and none of them leads. */
export const mayBeElecting = (view: View): boolean =>
  view.leader === undefined && votersOf(view).filter(({ status }) => status).length >= quorumOf(votersOf(view).length);

/** Returns undefined if the metrics of neither member show its connections. */
function areLinked(a: MemberView, b: MemberView): boolean | undefined {
  const told = [a.status?.peers?.includes(b.id), b.status?.peers?.includes(a.id)];
  return told.includes(true) || (told.includes(false) ? false : undefined);
}

export const isConnected = (view: View, member: MemberView): boolean =>
  view.members.some((other) => other.status?.peers?.includes(member.id));

/** Returns the end of a sentence about the member; undefined if it serves. */
export function reasonNotServing({ leader, isCaughtUp, isServing }: MemberStatus): string | undefined {
  if (leader === undefined) return "has no leader";
  if (!isCaughtUp) return "has not caught up";
  return isServing ? undefined : "answers no read";
}

function stateText(view: View, voter: MemberView): string | undefined {
  const title = `voter ${titleOf(voter)}`;
  if (!voter.status) {
    const advice = isConnected(view, voter)
      ? ". Its peers are connected to it, so add its own client URL to --endpoints"
      : "";
    return `${title} ${voter.silence}${advice}`;
  }
  const reason = reasonNotServing(voter.status);
  return reason && `${title} ${reason}`;
}

/** Returns why the others might have no quorum without this member. Any reason counts, even if a majority is left. */
export function reasonsNotToStop(view: View, member: MemberView): string[] {
  if (member.isLearner) return [];
  const voters = votersOf(view);
  const others = voters.filter(({ id }) => id !== member.id);
  const sound = others.filter((voter) => stateText(view, voter) === undefined);
  // Stopping a member that is already down is safe if the healthy voters form a quorum.
  const isOut = !knowsLeader(member) && sound.length >= quorumOf(voters.length);
  const states = isOut ? [] : others.flatMap((voter) => stateText(view, voter) ?? []);

  const links = sound.flatMap((a, i) =>
    sound
      .slice(i + 1)
      .filter((b) => areLinked(a, b) === false)
      .map(
        (b) =>
          `${titleOf(a)} and ${titleOf(b)} are not connected to each other. Check their peer URLs, certificates and firewalls`,
      ),
  );
  const alarms = view.alarms
    .filter(({ alarm, memberId }) => alarm !== "NOSPACE" && memberId !== member.id && !isOut)
    .map(({ alarm }) => `the alarm ${alarm} is raised. Run etcdctl doctor`);
  return [...states, ...links, ...new Set(alarms)];
}

export const haveUnknownLinks = (view: View): boolean =>
  votersOf(view).some((a) =>
    votersOf(view).some((b) => a !== b && knowsLeader(a) && knowsLeader(b) && areLinked(a, b) === undefined),
  );
