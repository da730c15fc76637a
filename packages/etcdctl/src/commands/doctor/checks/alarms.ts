import { alarmsIn } from "../../../alarms.ts";
import type { Examination } from "../measurements.ts";
import type { Finding } from "../finding.ts";

export function checkAlarms({ members }: Examination): readonly Finding[] {
  return alarmsIn(members.flatMap(({ status }) => status?.last ?? [])).map(({ memberId, alarm }): Finding => {
    const member = members.find(({ id }) => id === memberId)?.name ?? String(memberId);
    const isFull = alarm === "NOSPACE";
    const effect = isFull ? "the cluster refuses writes" : "its data differs from that of the others";
    const next = isFull ? "etcdctl space recover --dry-run" : "etcdctl endpoint hashkv --cluster";
    const text = `the alarm ${alarm} is raised: ${effect}`;
    return { step: "alarm", severity: "problem", member, text, source: "Status: errors", next };
  });
}
