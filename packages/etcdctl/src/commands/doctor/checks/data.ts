// Checks that the members have the same data.
import { hexId, shellCommand } from "@etcd-ts/cli";
import { quorumOf } from "../../../members/members.ts";
import { type Finding, JOIN_SERVING } from "../finding.ts";
import { type Examination, type MemberMeasurements, wasRepaired } from "../measurements.ts";
import type { Difference } from "../../../members/hashes.ts";
import { isContested } from "./sides.ts";

const SOURCES = { revision: "Status: revision and raft applied index", hash: "HashKV" } as const;

const namesOf = (members: readonly MemberMeasurements[]): string => members.map(({ name }) => name).join(", ");

const isPair = (ids: Difference["ids"], a: MemberMeasurements, b: MemberMeasurements): boolean =>
  a !== b && ids.every((id) => id === a.id || id === b.id);

/**
 * Names a member only if it differs from a quorum of voters that were seen to agree. A voter that has repaired itself does
 * not count: it may have copied the wrong member while the right one was down.
 */
export function checkData(examination: Examination): readonly Finding[] {
  const { members, differences, undecided = [] } = examination;
  const [first] = differences;
  if (!first || isContested(examination)) return [];
  const finding = { step: "data", severity: "problem", source: SOURCES[first.by] } as const;
  const between = (a: MemberMeasurements, b: MemberMeasurements): Difference | undefined =>
    differences.find(({ ids }) => isPair(ids, a, b));
  const agree = (a: MemberMeasurements, b: MemberMeasurements): boolean =>
    !between(a, b) && !undecided.some((ids) => isPair(ids, a, b));
  const voters = members.filter(({ id, isLearner }) => id !== undefined && !isLearner);
  const outliers = members.flatMap((member): Finding[] => {
    const { id, name } = member;
    const others = voters.filter((other) => between(member, other) && !wasRepaired(other));
    const agreeing = others.filter(
      (one) => others.filter((other) => agree(one, other)).length >= quorumOf(voters.length),
    );
    const proof = between(member, agreeing[0] ?? member);
    if (!proof || id === undefined) return [];
    const differs = `its data differs from that of ${namesOf(agreeing)}: ${proof.evidence}. `;
    const replace = `etcdctl member replace ${hexId(id)} --dry-run`;
    if (proof.by === "hash") {
      const text = `${differs}Save a snapshot of this member, which may have writes that the others lack. Then run ${JOIN_SERVING}, or without SSH replace it`;
      return [{ ...finding, member: name, text, next: replace }];
    }
    const text =
      `${differs}Each side may have writes that the other lacks, so you must choose. Save a snapshot of it and of another member, and compare them. ` +
      `If the others have lost data, as on empty disks, restore its snapshot. Otherwise run ${JOIN_SERVING}, or without SSH replace it: \`${replace}\``;
    const next = shellCommand(["etcdctl", "snapshot", "save", `${hexId(id)}.db`, "--endpoints", member.endpoint ?? ""]);
    return [{ ...finding, member: name, text, next }];
  });
  if (outliers.length > 0) return outliers;
  const text =
    `the data of the members differs, and no majority is known to agree: ${differences.map(({ evidence }) => evidence).join("; ")}. ` +
    `It is unknown which member is wrong. ${adviceWithoutMajority(voters)}`;
  return [{ ...finding, text, next: "etcdutl diff ONE.db OTHER.db --keys" }];
}

function adviceWithoutMajority(voters: readonly MemberMeasurements[]): string {
  const repairing = voters.filter(({ outage }) => outage?.step === "repair");
  const silent = voters.filter((voter) => !(voter.status ?? voter.answeredBy) && !repairing.includes(voter));
  const repaired = voters.filter(wasRepaired);
  return [
    ...(repaired.length > 0
      ? [`The data of ${namesOf(repaired)} does not count, because a repair may have copied it from the wrong member`]
      : []),
    ...(silent.length > 0 ? [`Start ${namesOf(silent)} if you can, and run this again: that may decide it`] : []),
    "Save a snapshot of each member and compare them",
    repairing.length > 0
      ? `Then stop the wrong member, so that ${namesOf(repairing)} can copy the right data. When that repair has ended, replace the stopped member`
      : "Then restore the cluster from the right one",
  ].join(". ");
}
