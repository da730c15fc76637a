import { humanBytes } from "@etcd-ts/cli";
import { type Examination, increase, isLeader } from "../measurements.ts";
import type { Finding } from "../finding.ts";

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
    findings.push({ step: "big requests", severity, member: undefined, text, source, next: "etcdctl space" });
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
