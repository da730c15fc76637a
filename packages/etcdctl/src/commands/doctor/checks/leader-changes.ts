import { type Examination, increase } from "../measurements.ts";
import { type Finding, formatMs } from "../finding.ts";

const CHANGES = "etcd_server_leader_changes_seen_total";
const HOUR_SECONDS = 3_600;
/** Number of changes that are normal, because starts and upgrades cause them. */
const USUAL_CHANGES = 3;

/** Finds elections between the two samples, and frequent ones since the start of a member. */
export function checkLeaderChanges({ members, intervalMs, nowMs }: Examination): readonly Finding[] {
  const finding = { step: "leader changes", member: undefined } as const;
  const next = "journalctl -u etcd | grep -i leader | tail";
  for (const { name, status } of members) {
    const terms = status ? status.last.raftTerm - status.first.raftTerm : 0;
    if (terms <= 0) continue;
    const text = `${terms === 1 ? "an election" : `${terms} elections`} in ${formatMs(intervalMs)}: writes are blocked during an election`;
    return [{ ...finding, severity: "problem", text, source: `Status of ${name}: raft term`, next, nextOn: name }];
  }
  for (const member of members) {
    const changes = member.metrics?.last.value(CHANGES) ?? 0;
    const startSeconds = member.metrics?.last.value("process_start_time_seconds") ?? 0;
    const hours = (nowMs / 1000 - startSeconds) / HOUR_SECONDS;
    const isRecent = (increase(member, CHANGES) ?? 0) > 0;
    if (!isRecent && (changes <= USUAL_CHANGES || changes < hours)) continue;
    const severity = isRecent ? "problem" : "notice";
    const text = `${member.name} has seen ${changes} changes of leader in ${Math.max(1, Math.round(hours))} h`;
    return [{ ...finding, severity, text, source: `metrics page: ${CHANGES}`, next, nextOn: member.name }];
  }
  return [];
}
