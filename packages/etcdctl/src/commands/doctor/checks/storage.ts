// Checks for damaged or full databases and large values.
import { hexId, humanBytes, percent, shellCommand } from "@etcd-ts/cli";
import { COMPACT_COMMAND, keptRevisions, longHistoryText } from "../../../members/history.ts";
import { isOwnServer } from "../../../members/member-metrics.ts";
import { parseRule } from "@etcd-ts/formats/defrag-rule";
import { DATA_DIR, type Finding, JOIN } from "../finding.ts";
import {
  type Examination,
  increase,
  isLeader,
  type MemberMeasurements,
  quotaOf,
  REPAIRS_METRIC,
  reportedQuotaOf,
  wasRepaired,
} from "../measurements.ts";
import { databaseStateOf } from "../database-state.ts";
import { serviceCommands } from "../service-commands.ts";

/**
 * etcd counts compacted pages as in use until later commits. So a learner, which is not defragmented with the voters, is
 * also compared with those that run the same server.
 */
export function isMostlyFree(member: MemberMeasurements, members: readonly MemberMeasurements[]): boolean {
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
export const learnerRemedy = (name: string, text: string, then = ""): Pick<Finding, "text" | "next" | "nextOn"> => ({
  text: `${text}; a learner cannot be defragmented while it runs: stop it, defragment its directory and start it${then}`,
  next: `etcdutl defrag --data-dir ${DATA_DIR}`,
  nextOn: name,
});

/** Returns the member's own account of its database, to be quoted. Its other errors are alarms, or a lack of a leader. */
const accountOf = ({ status }: MemberMeasurements): string =>
  status?.last.errors.findLast((text) => text.startsWith("etcdserver: "))?.replace("etcdserver: ", "") ??
  "its log has the details";

/** A member does not know the names under which the tools are installed, and what it sends is not to be pasted. */
const withoutCommands = (text: string): string =>
  text.replaceAll(/`[^`]*`/g, (command) => {
    if (command === "`df -h`") return command;
    return command.includes("member replace") ? "`etcdctl member replace`" : "the command in its log";
  });

/** The member's state selects the remedy: only it knows its disk and its log, and a learner lists no members. */
function damageRemedy(
  measured: MemberMeasurements,
  members: readonly MemberMeasurements[],
  state: string,
): Pick<Finding, "text" | "next" | "nextOn"> {
  const text = "its database is damaged, and its log names the key";
  const { id, name, status } = measured;
  if (state === "needs_space") {
    // Only the member knows the sizes. Its first clause and its command are said here already.
    const shortage = withoutCommands(accountOf(measured)).replace(/^[^;]*; | \(.*?\)/g, "");
    return { text: `${text}; ${shortage}`, next: "df -h", nextOn: name };
  }
  if (state === "needs_rebuild") {
    return {
      text: `${text}. It can rebuild it from the WAL, and loses nothing: stop it, run this in its data directory, and start it again`,
      next: "mv member/snap/db.lmdb member/snap/db.lmdb.damaged",
      nextOn: name,
    };
  }
  const ownId = id ?? status?.last.header?.memberId;
  const listsVoter = members.some((other) => other.id !== undefined && other.id !== ownId && !other.isLearner);
  if (ownId !== undefined && (listsVoter || state === "needs_leader")) {
    return {
      text: `${text}. It repairs itself as soon as a member with an intact database leads. Otherwise run ${JOIN}, or without SSH replace it`,
      next: `etcdctl member replace ${hexId(ownId)}`,
    };
  }
  return {
    text:
      `${text}. It is the only voter. Stop it; if \`etcdutl verify\` finds damage only in the index, a restart is enough. ` +
      "Otherwise, write a snapshot of what its files still have, and restore that",
    next: `etcdutl salvage ${DATA_DIR} --output salvaged.db`,
    nextOn: `${name}, with etcd stopped`,
  };
}

/** Finds members of etcd-ts whose database is damaged, is being repaired, or has been. */
export const checkDamage = (examination: Examination): readonly Finding[] =>
  examination.members.flatMap((measured): Finding[] => {
    const { name: member, metrics, outage } = measured;
    const state = databaseStateOf(measured);
    const finding = { step: "damage", member, nextOn: member } as const;
    if (outage?.step === "repair") {
      const repair = {
        step: "damage",
        member,
        severity: "problem",
        text: withoutCommands(outage.problem),
        source: "/readyz",
      } as const;
      // Its advice is then about another member, and it does not know which.
      if (state === "disputed") return [{ ...repair, next: "etcdctl doctor --hashes" }];
      const next = state === "needs_space" ? "df -h" : serviceCommands(examination).recentLog;
      return [{ ...repair, next, nextOn: member }];
    }
    if (state === "damaged" || state.startsWith("needs_"))
      return [
        {
          ...finding,
          severity: "problem",
          source: "Status: errors",
          ...damageRemedy(measured, examination.members, state),
        },
      ];
    if (state === "diverged" || state === "disputed") {
      const difference = withoutCommands(accountOf(measured));
      const data = {
        step: "data",
        severity: "problem",
        source: "Status: errors",
        next: "etcdctl endpoint hashkv --cluster",
      } as const;
      if (state === "diverged") return [{ ...data, member, text: difference }];
      return [{ ...data, text: `it is unknown which member is wrong. ${member} reports that ${difference}` }];
    }
    if (!wasRepaired({ metrics })) return [];
    const text =
      "its database has been repaired, and its log says why: keys that differ from the majority's can come from a " +
      "restore from another file, while damage points to the hardware";
    const source = `metrics page: ${REPAIRS_METRIC}`;
    const next = serviceCommands(examination).recentLog;
    return [{ ...finding, severity: "notice", text, source, next, nextOn: member }];
  });

/** etcd-ts counts only a part of its free space towards the quota. */
const COUNTED_METRIC = "etcd_ts_quota_used_bytes";
const FULL = "size > 95%";
const NEARLY_FULL = "size > 80%";
const MOSTLY_FREE = "free > 200MiB && free > 50%";

/** Returns the remedy for a database without much free space. */
function contentRemedy({ metrics, status }: MemberMeasurements, text: string): Pick<Finding, "text" | "next"> {
  const counts = longHistoryText(status?.last, metrics?.last);
  if (counts !== undefined) return { text: `${text}; its history has ${counts}, so compact it`, next: COMPACT_COMMAND };
  const otherwise = `; if the current keys take much less, compact the history with \`${COMPACT_COMMAND}\``;
  return { text: keptRevisions(status?.last, metrics?.last) > 0 ? text + otherwise : text, next: "etcdctl space" };
}

/** Finds databases near their quota, and those that a defragmentation would shrink considerably. */
export const checkSpace = ({ members }: Examination): readonly Finding[] =>
  members.flatMap((member): Finding[] => {
    if (!member.status) return [];
    const { dbSize: size, dbSizeInUse: used } = member.status.last;
    const quota = quotaOf(member) ?? Number.NaN;
    const counted = Math.max(used, member.metrics?.last.value(COUNTED_METRIC) ?? size);
    const applies = (rule: string, bytes = counted): boolean =>
      parseRule(rule)({ size: bytes, used, free: bytes - used, quota });
    const finding = { step: "quota", member: member.name, source: "Status: size; metrics page: quota" } as const;
    if (applies(NEARLY_FULL)) {
      const severity = applies(FULL) ? "problem" : "notice";
      const text = `the database takes ${humanBytes(counted)}, ${percent(counted, quota)} of its quota (${humanBytes(counted - used)} free): at 100% the cluster refuses writes`;
      if (!isMostlyFree(member, members))
        return [{ ...finding, cause: "space", severity, ...contentRemedy(member, text) }];
      const next = "etcdctl defrag --cluster --dry-run";
      const remedy = member.isLearner && learnerRemedy(member.name, text);
      return [{ ...finding, cause: "space", severity, text, next, ...remedy }];
    }
    if (!applies(MOSTLY_FREE, size)) return [];
    const text = `${humanBytes(size - used)} of the database are free, and could be returned to the disk`;
    const next = `etcdctl defrag --cluster --when ${shellCommand([MOSTLY_FREE])} --dry-run`;
    const remedy = member.isLearner && learnerRemedy(member.name, text);
    return [{ ...finding, severity: "notice", text, next, source: "Status: size and size in use", ...remedy }];
  });

/** Finds unequal quotas, as after a misspelt variable. The alarm of any member stops the writes of all. */
export function checkQuotas(examination: Examination): readonly Finding[] {
  const known = examination.members.flatMap((member) => {
    const quota = reportedQuotaOf(member);
    return quota === undefined ? [] : [{ name: member.name, quota }];
  });
  const lowest = Math.min(...known.map(({ quota }) => quota));
  const smallest = known.filter(({ quota }) => quota === lowest);
  if (smallest.length === known.length) return [];

  const list = known.map(({ name, quota }) => `${name} has ${Number.isFinite(quota) ? humanBytes(quota) : "none"}`);
  return [
    {
      step: "quota",
      severity: "notice",
      text: `the quotas differ: ${list.join(", ")}. The cluster refuses writes at the smallest, so give all members the same quota-backend-bytes`,
      source: "metrics page: quota",
      next: `${serviceCommands(examination).wholeLog} | grep -i quota`,
      nextOn: smallest.map(({ name }) => name).join(", "),
    },
  ];
}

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
