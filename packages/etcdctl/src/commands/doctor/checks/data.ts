// Checks that the members have the same data.
import { hexId } from "@etcd-ts/cli";
import { quorumOf } from "../../../cluster/members.ts";
import type { Finding } from "../finding.ts";
import type { Difference, Examination } from "../measurements.ts";

const SOURCES = { revision: "Status: revision and raft applied index", hash: "HashKV" } as const;

interface Listed {
  readonly id: bigint;
}

/** Names a member only if it differs from a quorum of voters that do not differ from each other. */
export function checkData({ members, differences }: Examination): readonly Finding[] {
  const [first] = differences;
  if (!first) return [];
  const finding = { step: "data", severity: "problem", source: SOURCES[first.by] } as const;
  const between = (a: Listed, b: Listed): Difference | undefined =>
    differences.find(({ ids }) => a !== b && ids.includes(a.id) && ids.includes(b.id));
  const listed = members.flatMap(({ id, name, isLearner }) => (id === undefined ? [] : { id, name, isLearner }));
  const voters = listed.filter(({ isLearner }) => !isLearner);
  const outliers = listed.flatMap((member): Finding[] => {
    const { id, name } = member;
    const others = voters.filter((other) => between(member, other));
    const agreeing = others.filter(
      (one) => others.filter((other) => !between(one, other)).length >= quorumOf(voters.length),
    );
    const proof = between(member, agreeing[0] ?? member);
    if (!proof) return [];
    const text =
      `its data differs from that of ${agreeing.map((voter) => voter.name).join(", ")}: ${proof.evidence}. Save a snapshot of this member, which may ` +
      "have writes that the others lack. Then replace it";
    return [{ ...finding, member: name, text, next: `etcdctl member replace ${hexId(id)} --dry-run` }];
  });
  if (outliers.length > 0) return outliers;
  const text =
    `the data of the members differs, and no majority is known to agree: ${differences.map(({ evidence }) => evidence).join("; ")}. ` +
    "Save a snapshot of each member and compare them. Then restore the cluster from the right one";
  return [{ ...finding, text, next: "etcdutl diff ONE.db OTHER.db --keys" }];
}
