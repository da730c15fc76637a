import { hexId } from "@etcd-ts/cli";
import type { Examination } from "../measurements.ts";
import { type Finding, formatMs } from "../finding.ts";

/** Finds members that have not applied what was committed at the first sample, and learners that can be promoted. */
export function checkLag({ members, intervalMs }: Examination): readonly Finding[] {
  const committed = Math.max(...members.map(({ status }) => status?.first.raftIndex ?? 0));
  return members.flatMap(({ name, id, status, isLearner }): Finding[] => {
    if (!status) return [];
    const finding = { step: "lag", member: name, source: "Status: raft applied index" } as const;
    const missing = committed - status.last.raftAppliedIndex;
    if (missing > 0) {
      const applied = status.last.raftAppliedIndex - status.first.raftAppliedIndex;
      const subject = isLearner ? "the learner" : "it";
      const progress = applied > 0 ? `applied ${applied} since then` : "applied none of them";
      const text = `${subject} lacks ${missing} entries that were committed ${formatMs(intervalMs)} ago, and has ${progress}`;
      const next = { next: "journalctl -u etcd -n 50", nextOn: name };
      return [{ ...finding, severity: applied > missing ? "notice" : "problem", text, ...next }];
    }
    if (!isLearner || id === undefined) return [];
    const text = "the learner has caught up, but does not vote yet";
    return [{ ...finding, severity: "notice", text, next: `etcdctl member promote ${hexId(id)}` }];
  });
}
