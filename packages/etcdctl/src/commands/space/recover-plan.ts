// What `space recover` is going to do, and how it shows that.
import { ERROR, ExitError, humanBytes } from "@etcd-ts/cli";
import { alarmsIn } from "../../members/alarms.ts";
import { allVotersAnswer, type MaintainedCluster, type MemberFacts, type Requirement } from "../../maintenance/plan.ts";
import { type Answering, latestRevision, type Survey } from "../../maintenance/survey.ts";
import { haveRoom, quotaText } from "../../members/quota.ts";
import { fullLearnerWarnings } from "./recover-advice.ts";

export const canRecover: Requirement = (cluster) => {
  allVotersAnswer(cluster);
  if (alarmsIn(cluster.voters.map(({ status }) => status)).some(({ alarm }) => alarm === "CORRUPT")) {
    throw new ExitError(ERROR, "the CORRUPT alarm is raised too, and prevents a compaction: see `etcdctl doctor`");
  }
};

export interface Goal {
  readonly hasAlarm: boolean;
  /** The percentage of its quota below which a database has room. */
  readonly share: number;
}

export interface RecoveryPlan extends Goal {
  readonly found: Survey;
  /** The history is compacted up to this revision. */
  readonly revision: number;
  /** The free pages seem to be enough, so the compaction follows only if a defragmentation has made no room. */
  readonly mayKeepHistory: boolean;
  readonly facts: ReadonlyMap<bigint, MemberFacts>;
  /** About learners that will raise the alarm again. */
  readonly warnings: readonly string[];
  readonly notChecked: readonly string[];
}

export const quotaIn = ({ facts }: Pick<RecoveryPlan, "facts">, { member }: Answering): number | undefined =>
  facts.get(member.id)?.quota;

async function factsOfAll(cluster: MaintainedCluster): Promise<RecoveryPlan["facts"]> {
  const { voters, learners } = cluster.initial;
  const entries = [...voters, ...learners].map(
    async (each) => [each.member.id, await cluster.firstFactsOf(each)] as const,
  );
  return new Map(await Promise.all(entries));
}

/** Returns whether the alarm can simply go. `alarm disarm` clears every alarm, so there must be no other. */
export async function isDisarmEnough(cluster: MaintainedCluster, { hasAlarm, share }: Goal): Promise<boolean> {
  const answering = [...cluster.latest.voters, ...cluster.latest.learners];
  const hasOtherAlarm = alarmsIn(answering.map(({ status }) => status)).some(({ alarm }) => alarm !== "NOSPACE");
  if (!hasAlarm || hasOtherAlarm) return false;

  const facts = await factsOfAll(cluster);
  return haveRoom(
    answering.map((each) => ({ size: each.status.dbSize, quota: quotaIn({ facts }, each) })),
    share,
  );
}

export async function planRecovery(
  cluster: MaintainedCluster,
  found: Survey,
  { hasAlarm, share }: Goal,
  mustCompact: boolean,
): Promise<RecoveryPlan> {
  const facts = await factsOfAll(cluster);
  // A learner that the history fills would raise the alarm again, even after its own defragmentation.
  const used = [...found.voters, ...found.learners].map((each) => ({
    size: each.status.dbSizeInUse || each.status.dbSize,
    quota: quotaIn({ facts }, each),
  }));
  return {
    hasAlarm,
    share,
    found,
    facts,
    revision: latestRevision(found),
    mayKeepHistory: hasAlarm && !mustCompact && haveRoom(used, share),
    warnings: fullLearnerWarnings(found, (learner) => quotaIn({ facts }, learner)),
    notChecked: [...facts.values()].flatMap(({ unchecked }) => unchecked ?? []),
  };
}

export function planLines(plan: RecoveryPlan): readonly string[] {
  const { found, revision, hasAlarm, share } = plan;
  const lines = found.voters.map((voter) => {
    const { endpoint, isLeader, status } = voter;
    const size = `${humanBytes(status.dbSize)} ${quotaText(quotaIn(plan, voter))}`;
    return `${endpoint}: ${size}, ${humanBytes(status.dbSizeInUse)} in use${isLeader ? ", leader" : ""}`;
  });

  const loss = `up to revision ${revision}: earlier values can no longer be read or restored.`;
  if (plan.mayKeepHistory) {
    lines.push("1. Defragment the members in this order, which keeps the history.");
    lines.push(`2. Only if that makes no room, repeat it after a compaction ${loss}`);
  } else lines.push(`1. Compact ${loss}`, "2. Defragment the members in this order.");
  if (hasAlarm) lines.push(`3. Disarm the alarm if each database then takes less than ${share}% of its quota.`);
  if (hasAlarm && found.voters.some((voter) => quotaIn(plan, voter) === undefined)) {
    lines.push("   Where the quota is unknown, disarm it in any case, and check that the member accepts a write.");
  }
  return lines;
}

export const membersJson = (plan: RecoveryPlan) =>
  plan.found.voters.map((voter) => {
    const { endpoint, isLeader } = voter;
    const { dbSize, dbSizeInUse } = voter.status;
    const quota = quotaIn(plan, voter);
    return { endpoint, isLeader, dbSize, dbSizeInUse, quota: Number.isFinite(quota) ? quota : undefined };
  });
