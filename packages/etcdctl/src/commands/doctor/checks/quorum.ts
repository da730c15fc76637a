import { quorumOf } from "../../../members.ts";
import type { Examination } from "../measurements.ts";
import type { Finding } from "../finding.ts";

/** Finds a lost quorum, and members without a leader. */
export function checkQuorum({ members }: Examination): readonly Finding[] {
  const findings: Finding[] = [];
  const voters = members.filter(({ isLearner, id }) => !isLearner && id !== undefined);
  const answering = voters.filter(({ status }) => status !== undefined);
  const needed = quorumOf(voters.length);
  const silent = members.filter(({ status }) => status === undefined);
  const withLeader = members.filter(({ status }) => status !== undefined && status.last.leader !== 0n);
  const leaderless = members.filter(({ status }) => status?.last.leader === 0n);
  if (withLeader.length === 0 && leaderless.length > 0) {
    const isLost = answering.length < needed;
    const text = isLost
      ? `no leader: ${answering.length} of ${voters.length} voters answer, ${needed} are needed`
      : `no leader, although ${answering.length} of ${voters.length} voters answer: they cannot reach each other, or cannot agree on a leader`;
    const [first] = isLost ? silent : leaderless;
    const command = isLost ? "systemctl status etcd" : "journalctl -u etcd -n 50";
    const next = { next: command, nextOn: first?.name ?? "a member" };
    findings.push({ step: "quorum", severity: "problem", member: undefined, text, source: "Status: leader", ...next });
  } else {
    for (const { name } of leaderless) {
      const text = `no leader, unlike ${withLeader.map((member) => member.name).join(", ")}: it is isolated from the cluster`;
      const next = { next: "journalctl -u etcd -n 50", nextOn: name };
      findings.push({ step: "quorum", severity: "problem", member: name, text, source: "Status: leader", ...next });
    }
  }
  return findings;
}
