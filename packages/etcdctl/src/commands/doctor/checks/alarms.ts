// Checks for alarms, and says what ends each.
import { hexId } from "@etcd-ts/cli";
import { alarmsIn } from "../../../members/alarms.ts";
import { disarmIsEnough, haveRoom, ROOM_PERCENT } from "../../../members/quota.ts";
import type { Finding } from "../finding.ts";
import { type Examination, isUnlisted, type MemberMeasurements, reportedQuotaOf } from "../measurements.ts";
import { connectedPeer } from "./peer-links.ts";
import { isMostlyFree, learnerRemedy } from "./storage.ts";

export function checkAlarms(examination: Examination): readonly Finding[] {
  const { members } = examination;
  const alarms = alarmsIn(members.flatMap(({ status }) => status?.last ?? []));
  return alarms.map(({ memberId, alarm }): Finding => {
    const owner = members.find(({ id }) => id === memberId);
    const member = owner?.name ?? (memberId === 0n ? undefined : hexId(memberId));
    const isGone = member !== undefined && !owner && !isUnlisted(members);
    const raised = `the alarm ${alarm} is raised${isGone ? ", although that member is no longer in the cluster" : ""}`;
    const finding = { step: "alarm", severity: "problem", member, source: "Status: errors" } as const;
    if (alarm !== "NOSPACE") {
      const { advice, next } = corruptionAdvice(examination);
      return { ...finding, text: `${raised}: the cluster refuses reads and writes. ${advice}`, next };
    }
    const refusal = `${raised}: the cluster refuses writes`;
    // `alarm disarm` would clear that one too, and `space recover` refuses to run beside it.
    const other = alarms.find((each) => each.alarm !== "NOSPACE");
    if (other) {
      const text = `${refusal}. Deal with the alarm ${other.alarm} first`;
      return { ...finding, text, next: "etcdctl doctor --hashes", cause: "space" };
    }
    const answering = members.filter(({ status }) => status);
    const silent = members.filter(({ status, isLearner }) => !status && !isLearner);
    const hidden = silent.filter(({ id = 0n, answeredBy }) => answeredBy ?? connectedPeer(examination, hexId(id)));
    const enough = answering.every(isBelowQuota) ? `. ${disarmIsEnough(ROOM_PERCENT, hidden.length > 0)}` : "";
    const down = silent.filter((each) => !hidden.includes(each)).map(({ name }) => name);
    const first =
      down.length > 0 && !enough
        ? `. \`etcdctl space recover\` needs every voter, so first start ${down.join(", ")}. Remove a member only if it is lost for good`
        : "";
    const text = `${refusal}${enough}${first}`;
    const next = enough && down.length > 0 ? "etcdctl alarm disarm" : "etcdctl space recover --dry-run";
    // It cannot shrink a learner, which would raise the alarm again.
    const remedy =
      owner?.isLearner &&
      isMostlyFree(owner, members) &&
      learnerRemedy(owner.name, text, ", then run `etcdctl space recover`");
    return { ...finding, text, next, cause: "space", ...remedy };
  });
}

const isBelowQuota = (member: MemberMeasurements): boolean =>
  haveRoom(member.status ? [{ size: member.status.last.dbSize, quota: reportedQuotaOf(member) }] : [], ROOM_PERCENT);

/** The alarm outlasts its cause, and even its member. */
function corruptionAdvice({ members, differences, areHashesEqual }: Examination): { advice: string; next: string } {
  if (differences.length > 0) {
    const advice = "The data of the members differs. Repair that first, and then run `etcdctl alarm disarm`";
    return { advice, next: "etcdctl endpoint hashkv --cluster" };
  }
  if (areHashesEqual && members.every(({ status, isLearner }) => status || isLearner)) {
    return { advice: "The hashes of all voters agree now, so the alarm can go", next: "etcdctl alarm disarm" };
  }
  const advice = "Compare the data of all voters. If their hashes agree, run `etcdctl alarm disarm`";
  return { advice, next: "etcdctl doctor --hashes" };
}
