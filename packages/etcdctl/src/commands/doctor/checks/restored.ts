// Finds the mistakes of a restore: a machine that was forgotten, and commands that come from different outputs.
import { hexId } from "@etcd-ts/cli";
import { computeClusterId } from "@etcd-ts/formats/cluster-id";
import { type Finding, restoreCommands } from "../finding.ts";
import { type Examination, isLeader, type MemberMeasurements } from "../measurements.ts";

const isUnstarted = ({ endpoint }: MemberMeasurements): boolean => endpoint === undefined;
const isNotServing = ({ outage }: MemberMeasurements): boolean => outage?.silence === "not serving";

/** Returns whether the cluster has just the members with which it was restored or founded, and its ID shows that. */
export function hasFirstMembers(members: readonly MemberMeasurements[]): boolean {
  const ids = members.flatMap(({ id }) => id ?? []);
  return members.some(({ status }) => status?.last.header?.clusterId === computeClusterId(ids));
}

/** Returns whether several members run, none is known to be down, and they have never formed a cluster. */
export function areApart(members: readonly MemberMeasurements[]): boolean {
  const asked = members.filter((member) => !isUnstarted(member));
  if (asked.length < 2 || members.some(isLeader)) return false;
  // etcd serves nothing before it has joined a quorum. etcd-ts tells its cluster.
  return (
    asked.every(isNotServing) || (members.some(isUnstarted) && asked.some(({ outage }) => outage?.step === "cluster"))
  );
}

export function checkRestore({ members }: Examination): readonly Finding[] {
  if (areApart(members)) {
    const names = members.flatMap((member) => (isUnstarted(member) ? [] : member.name)).join(", ");
    const text =
      `${names} run, but have no quorum. If other members are down, start them. ` +
      "If you have just restored these, compare the cluster IDs that the restores have printed: commands from different outputs " +
      "make different clusters. Then stop all members, and take all commands from one new output";
    const next = { next: restoreCommands("SNAPSHOT"), nextOn: "one machine, if the IDs differ" };
    return [{ step: "quorum", severity: "problem", text, source: "a request to each endpoint", ...next }];
  }
  if (!members.some(isLeader) || !hasFirstMembers(members)) return [];
  return members.filter(isUnstarted).map(({ id = 0n, name, peerUrls }): Finding => {
    const text =
      `the machine at ${peerUrls.join(",")} has never joined this cluster. After a restore, it was forgotten or not started, or it ` +
      "ran the command of another output. Stop etcd there, run its command from the output that restored the others, and start etcd. " +
      "Without that output, replace the member, and start it on an empty data directory";
    const next = `etcdctl member replace ${hexId(id)}${name === hexId(id) ? " --name NAME" : ""} --dry-run`;
    return { step: "connection", severity: "problem", member: name, text, source: "member list", next };
  });
}
