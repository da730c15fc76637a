// From 3.6 on, etcd lists the members of its database. A restore by etcd 3.4 has left those of the old cluster there.
import { hexId } from "@etcd-ts/cli";
import { type Connection, readDebugVars } from "../debug-vars.ts";
import { DATA_DIR, type Finding } from "../finding.ts";
import type { Examination, MemberMeasurements } from "../measurements.ts";

/** A current member may answer at the URL of a former one. */
const answersItself = ({ id, status }: MemberMeasurements): boolean => status?.last.header?.memberId === id;

/** Returns the newest version among the members, such as `3.6`; undefined if it is older than that. */
function affectedVersion(members: readonly MemberMeasurements[]): string | undefined {
  const minor = Math.max(...members.map(({ status }) => Number(status?.last.version.split(".")[1] ?? 0)));
  return minor >= 6 ? `3.${minor}` : undefined;
}

/** Returns none if the leader does not tell. */
export async function findFormerMembers(
  members: readonly MemberMeasurements[],
  connection: Connection,
): Promise<bigint[]> {
  const absent = members.flatMap((member) => (answersItself(member) ? [] : (member.id ?? [])));
  const leader = members.find(({ id, status }) => status && status.last.leader === id);
  if (!leader || absent.length === 0 || !affectedVersion(members)) return [];
  const { raftIds = [] } = (await readDebugVars(leader, connection).catch(() => undefined)) ?? {};
  return raftIds.length === 0 ? [] : absent.filter((id) => !raftIds.includes(hexId(id)));
}

export function checkFormerMembers({ members, formerIds = [] }: Examination): readonly Finding[] {
  if (formerIds.length === 0) return [];
  const former = members.filter(({ id = 0n }) => formerIds.includes(id));
  const names = former.map(({ name, id = 0n }) => `${name} (${hexId(id)})`).join(", ");
  const version = affectedVersion(members);
  return [
    {
      step: "cluster",
      severity: former.every(({ status, answeredBy }) => status ?? answeredBy) ? "notice" : "problem",
      text: `the member list has former members, which do not vote: ${names}. Do not start them. A migration removes them from the database. Start each migrated member again before you stop the next`,
      source: "member list; /debug/vars of the leader: raft.status",
      next: `etcdutl migrate --data-dir ${DATA_DIR} --target-version ${version}`,
      nextOn: `each member of ${version} in turn, with etcd stopped`,
    },
  ];
}
