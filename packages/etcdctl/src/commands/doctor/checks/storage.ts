// Checks for alarms, damaged or full databases and large values.
import { hexId, humanBytes, percent } from "@etcd-ts/cli";
import { alarmsIn } from "../../../cluster/alarms.ts";
import { DISK_ADVICE, diskOf, diskText, FREE_METRIC, mayRaiseAlarm } from "../../../cluster/disk.ts";
import { isOwnServer } from "../../../cluster/member-metrics.ts";
import { parseRule } from "@etcd-ts/formats/defrag-rule";
import { disarmIsEnough, haveRoom, quotaText, ROOM_PERCENT } from "../../../cluster/quota.ts";
import { DATA_DIR, type Finding } from "../finding.ts";
import {
  type Examination,
  increase,
  isLeader,
  isUnlisted,
  type MemberMeasurements,
  quotaOf,
  REPAIRS_METRIC,
  reportedQuotaOf,
  wasRepaired,
} from "../measurements.ts";

export function checkAlarms(examination: Examination): readonly Finding[] {
  const { members } = examination;
  return alarmsIn(members.flatMap(({ status }) => status?.last ?? [])).map(({ memberId, alarm }): Finding => {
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
    const cramped = members.filter((each) => mayRaiseAlarm(diskOf(each.metrics?.last)));
    if (owner && cramped.includes(owner) && isBelowQuota(owner)) {
      const text =
        `${refusal}. ${usageText(owner)}. ${DISK_ADVICE}. ` +
        "If the database file itself fills the disk, run `etcdctl space recover`, which deletes the history";
      const source = `Status: errors and size; metrics page: ${FREE_METRIC}`;
      return { ...finding, text, source, cause: "space", next: "df -h", nextOn: owner.name };
    }
    const answering = members.filter(({ status }) => status);
    const enough = cramped.length === 0 && answering.every(isBelowQuota) ? `. ${disarmIsEnough(ROOM_PERCENT)}` : "";
    const down = members.filter(({ status, isLearner }) => !status && !isLearner).map(({ name }) => name);
    const first =
      down.length > 0 && !enough
        ? `. \`etcdctl space recover\` needs every voter, so first start or remove ${down.join(", ")}`
        : "";
    const text = `${refusal}${enough}${first}${owner ? unseenDiskText(owner) : ""}`;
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

const usageText = (member: MemberMeasurements): string =>
  `Its database takes ${humanBytes(member.status?.last.dbSize ?? 0)} ${quotaText(reportedQuotaOf(member))}, and ${diskText(diskOf(member.metrics?.last))}`;

/** Returns a hint if a disk that the member does not report may have raised the alarm. etcd raises none for a disk. */
function unseenDiskText(owner: MemberMeasurements): string {
  const { status, metrics } = owner;
  const isQuotaFull = reportedQuotaOf(owner) !== undefined && !isBelowQuota(owner);
  if (!status || isQuotaFull || (metrics && !isOwnServer(metrics.last))) return "";
  return `. ${usageText(owner)}. If the alarm comes back, check its disks: ${DISK_ADVICE}`;
}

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

/**
 * etcd counts compacted pages as in use until later commits. So a learner, which is not defragmented with the voters, is
 * also compared with those that run the same server.
 */
function isMostlyFree(member: MemberMeasurements, members: readonly MemberMeasurements[]): boolean {
  if (!member.status) return false;
  const { dbSize, dbSizeInUse } = member.status.last;
  const isModel = ({ isLearner, metrics }: MemberMeasurements): boolean =>
    member.isLearner &&
    !isLearner &&
    metrics !== undefined &&
    isOwnServer(metrics.last) === isOwnServer(member.metrics?.last);
  const sizes = members.filter(isModel).flatMap(({ status }) => status?.last.dbSize ?? []);
  return Math.min(dbSizeInUse, ...sizes) < dbSize / 2;
}

/** A learner refuses a defragmentation while it runs. */
const learnerRemedy = (name: string, text: string, then = ""): Pick<Finding, "text" | "next" | "nextOn"> => ({
  text: `${text}; a learner cannot be defragmented while it runs: stop it, defragment its directory and start it${then}`,
  next: `etcdutl defrag --data-dir ${DATA_DIR}`,
  nextOn: name,
});

const DAMAGE = /database of this member is damaged; ([^`]*`([^`]+)`.*)/;
const DIVERGENCE = /(?<=etcdserver: )the data of this member may differ.*/;
const DISAGREEMENT = /\bmembers disagree\b/;

/** Finds members of etcd-ts whose database is damaged, is being repaired, or has been. */
export const checkDamage = ({ members }: Examination): readonly Finding[] =>
  members.flatMap(({ name: member, status, metrics, outage }): Finding[] => {
    const finding = { step: "damage", member, nextOn: member } as const;
    if (outage?.step === "repair") {
      const repair = { step: "damage", member, severity: "problem", text: outage.problem, source: "/readyz" } as const;
      // Its advice is then about another member, and it does not know which.
      if (DISAGREEMENT.test(outage.problem)) return [{ ...repair, next: "etcdctl doctor --hashes" }];
      return [{ ...repair, next: /`([^`]+)`/.exec(outage.problem)?.[1] ?? "journalctl -u etcd -n 50", nextOn: member }];
    }
    const [, advice, next] = DAMAGE.exec(status?.last.errors.join("\n") ?? "") ?? [];
    if (next !== undefined) {
      const text = `its database is damaged, and its log names the key; ${advice}`;
      return [{ ...finding, severity: "problem", text, source: "Status: errors", next }];
    }
    const [difference] = DIVERGENCE.exec(status?.last.errors.join("\n") ?? "") ?? [];
    if (difference !== undefined) {
      const data = {
        step: "data",
        severity: "problem",
        source: "Status: errors",
        next: "etcdctl endpoint hashkv --cluster",
      } as const;
      if (!DISAGREEMENT.test(difference)) return [{ ...data, member, text: difference }];
      return [{ ...data, text: `it is unknown which member is wrong. ${member} reports that ${difference}` }];
    }
    if (!wasRepaired({ metrics })) return [];
    const text = "its database was damaged or had diverged, and has been repaired: its disk or memory may be failing";
    return [
      { ...finding, severity: "notice", text, source: `metrics page: ${REPAIRS_METRIC}`, next: "dmesg --level=err" },
    ];
  });

const FULL = "size > 95%";
const NEARLY_FULL = "size > 80%";
const MOSTLY_FREE = "free > 200MiB && free > 50%";

/** Finds databases near their quota, and those that a defragmentation would shrink considerably. */
export const checkSpace = ({ members }: Examination): readonly Finding[] =>
  members.flatMap((member): Finding[] => {
    if (!member.status) return [];
    const { dbSize: size, dbSizeInUse: used } = member.status.last;
    const quota = quotaOf(member) ?? Number.NaN;
    const applies = (rule: string): boolean => parseRule(rule)({ size, used, free: size - used, quota });
    const finding = { step: "quota", member: member.name, source: "Status: size; metrics page: quota" } as const;
    if (applies(NEARLY_FULL)) {
      const severity = applies(FULL) ? "problem" : "notice";
      const text = `the database takes ${humanBytes(size)}, ${percent(size, quota)} of its quota (${humanBytes(size - used)} free): at 100% the cluster refuses writes`;
      const next = isMostlyFree(member, members) ? "etcdctl defrag --cluster --dry-run" : "etcdctl space";
      const remedy = member.isLearner && isMostlyFree(member, members) && learnerRemedy(member.name, text);
      return [{ ...finding, cause: "space", severity, text, next, ...remedy }];
    }
    if (!applies(MOSTLY_FREE)) return [];
    const text = `${humanBytes(size - used)} of the database are free, and could be returned to the disk`;
    const next = `etcdctl defrag --cluster --when '${MOSTLY_FREE}' --dry-run`;
    const remedy = member.isLearner && learnerRemedy(member.name, text);
    return [{ ...finding, severity: "notice", text, next, source: "Status: size and size in use", ...remedy }];
  });

const PUT_BYTES = "etcd_debugging_mvcc_total_put_size_in_bytes";
const SENT_BYTES = "etcd_network_client_grpc_sent_bytes_total";
/** By default etcd refuses requests above 1.5 MiB; each value is written to the log of every member. */
const PUT = { notice: 64_000, problem: 256_000 };
const RESPONSE = { notice: 1_000_000, problem: 4_000_000 };

const severityOf = (bytes: number, limits: typeof PUT): Finding["severity"] | undefined =>
  bytes >= limits.problem ? "problem" : bytes >= limits.notice ? "notice" : undefined;

/** Finds large values that are written, and large responses. */
export function checkRequests({ members }: Examination): readonly Finding[] {
  const findings: Finding[] = [];
  // All members apply the same writes.
  const writer = members.find(isLeader) ?? members.find(({ metrics }) => metrics !== undefined);
  const puts = (writer && increase(writer, "etcd_mvcc_put_total")) || 0;
  const putBytes = puts > 0 && writer ? (increase(writer, PUT_BYTES) ?? 0) / puts : 0;
  const severity = severityOf(putBytes, PUT);
  if (severity) {
    const text = `clients write ${humanBytes(Math.round(putBytes))} per key on average (${puts} puts)`;
    const source = `metrics page: ${PUT_BYTES}`;
    findings.push({ step: "big requests", severity, text, source, next: "etcdctl space" });
  }
  for (const member of members) {
    const sent = increase(member, "grpc_server_msg_sent_total") ?? 0;
    const sentBytes = sent > 0 ? (increase(member, SENT_BYTES) ?? 0) / sent : 0;
    const grade = severityOf(sentBytes, RESPONSE);
    if (!grade) continue;
    const text = `clients read ${humanBytes(Math.round(sentBytes))} per response on average (${sent} responses): they should read in pages`;
    const source = `metrics page: ${SENT_BYTES}`;
    findings.push({ step: "big requests", severity: grade, member: member.name, text, source, next: "etcdctl space" });
  }
  return findings;
}
