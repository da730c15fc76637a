// Finds the mistakes of a restore: a machine that was forgotten, and commands that come from different outputs.
import { hexId } from "@etcd-ts/cli";
import { computeClusterId } from "@etcd-ts/formats/cluster-id";
import { type Finding, IF_LOST, INSPECT, JOIN, restoreCommands } from "../finding.ts";
import { type Examination, isLeader, type MemberMeasurements } from "../measurements.ts";
import { serviceCommands } from "../service-commands.ts";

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

export function checkRestore(examination: Examination): readonly Finding[] {
  const { members } = examination;
  if (areApart(members)) {
    const names = members.flatMap((member) => (isUnstarted(member) ? [] : member.name)).join(", ");
    const differ = members.some(({ outage }) => outage?.step === "cluster");
    const outputs =
      "restore commands from different outputs make different clusters. Then stop all members, and take all commands from one new output";
    const text = differ
      ? `${names} run, but belong to different clusters, and none has a quorum: ${outputs}`
      : `${names} run, but have no quorum. Their log says whether they reach their peers: check the firewall and the peer certificates. ` +
        `Start any other members. ${IF_LOST}. ` +
        `If the log says "cluster ID mismatch" after a restore: ${outputs}`;
    const next = differ
      ? { next: restoreCommands("SNAPSHOT"), nextOn: "one machine" }
      : { next: serviceCommands(examination).recentLog, nextOn: "each member" };
    return [{ step: "quorum", severity: "problem", text, source: "a request to each endpoint", ...next }];
  }
  if (!members.some(isLeader) || !hasFirstMembers(members)) return [];
  const { header, raftIndex = 0 } = members.find(isLeader)?.status?.last ?? {};
  // An entry adds at most one revision, so only a restore takes the revision above the index.
  const isRestored = (header?.revision ?? 0) > raftIndex;
  return members.filter(isUnstarted).map(({ id = 0n, name, peerUrls }): Finding => {
    const finding = { step: "connection", severity: "problem", member: name, source: "member list" } as const;
    if (!isRestored) {
      const text =
        `the machine at ${peerUrls.join(",")} has never joined this cluster, which is at revision ${header?.revision ?? "unknown"}. ` +
        "If that machine is new, start etcd there. If it has data, a restore may have forgotten it, or the others may have started on " +
        "empty disks, and it has the only copy. Then stop all members, and give all their directories to this command";
      return { ...finding, text, next: INSPECT, nextOn: "that machine, with etcd stopped" };
    }
    const text =
      `the machine at ${peerUrls.join(",")} has never joined this cluster: start etcd there. After a restore, that machine may have been ` +
      "forgotten, or have run the command of another output. Then stop etcd there, and run its command from the output that restored the others. " +
      `If that output is lost, run ${JOIN}, or without SSH replace the member, and start it on an empty data directory`;
    const next = `etcdctl member replace ${hexId(id)}${name === hexId(id) ? " --name NAME" : ""} --dry-run`;
    return { ...finding, text, next };
  });
}
