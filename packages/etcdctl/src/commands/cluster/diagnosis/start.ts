// Decides which members may start, and what keeps their election from overwriting acknowledged writes.
import { quorumOf } from "../../../members/members.ts";
import { idOf } from "../common/members.ts";
import { knowsLeader } from "../common/quorum.ts";
import {
  type FoundCluster,
  type HostState,
  hasExitedOnLostEntries,
  isRunning,
  memberFor,
  type MissingMember,
  missingVoters,
  type Outage,
  standsFor,
  votersIn,
} from "./facts.ts";

interface Precautions {
  /** They run without their data, and could elect a member that lacks writes. They stay stopped. */
  readonly toStop: readonly HostState[];
  /** The start may overwrite their data, and nothing shows that another member has it. */
  readonly toCopy: readonly HostState[];
  /** Exactly a quorum, started first, so that only the most up-to-date log can win. Empty if any quorum has that log. */
  readonly first: readonly HostState[];
}

export interface Start extends Precautions {
  readonly kind: "start";
  readonly cluster: FoundCluster;
  /** Those to start, or to restart. */
  readonly hosts: readonly HostState[];
  /** They run without answering, and are enough for a quorum, so only the operator may stop them together. */
  readonly mayBeServing: boolean;
  /** They run, and no fact shows that they have the history of the members that start. */
  readonly uncompared: readonly MissingMember[];
}

export const hasPrecautions = ({ toStop, toCopy, first }: Precautions): boolean =>
  toStop.length + toCopy.length + first.length > 0;

/** Returns whether a host has its member's data, so that a start is all that it needs. */
export function canStart(host: HostState, { hosts, members }: FoundCluster): boolean {
  const { machine, copy, newPeerUrls } = host;
  if (!hosts.includes(host) || hasExitedOnLostEntries(host)) return false;
  // A member that was down has not heard of its removal.
  const own = members.find(({ id }) => id === idOf(machine));
  if (!own) return false;

  // Its disk may be a copy of another member's.
  const urls = machine.settings.list("initial-advertise-peer-urls");
  const named = memberFor(machine, members);
  if (named && named !== own && named.peerURLs.some((url) => urls.includes(url))) return false;
  return knowsLeader(host) || (!newPeerUrls && (copy?.problem === undefined || copy.problem === "learner"));
}

/** Returns the hosts that would vote for a member which lacks writes that they have acknowledged. */
function votersWithDataLoss(cluster: FoundCluster, outage: Outage): HostState[] {
  const hasLostData = (host: HostState): boolean =>
    !cluster.hosts.includes(host) || host.copy?.problem === "outdated" || hasExitedOnLostEntries(host);
  const mayVote = ({ machine }: HostState): boolean => votersIn(cluster).some((voter) => standsFor(machine, voter));
  return cluster.hasKeys ? outage.hosts.filter((host) => hasLostData(host) && mayVote(host)) : [];
}

const compareLogs = ({ copy: a }: HostState, { copy: b }: HostState): number =>
  (a?.lastTerm ?? 0) - (b?.lastTerm ?? 0) || (a?.lastIndex ?? 0) - (b?.lastIndex ?? 0);

/** Returns the voters that can start, with the log that raft prefers first. */
const startableVoters = (cluster: FoundCluster): HostState[] =>
  cluster.hosts
    .filter((host) => canStart(host, cluster) && votersIn(cluster).some(({ id }) => id === idOf(host.machine)))
    .sort((a, b) => compareLogs(b, a));

const unexaminedRunningCount = (cluster: FoundCluster): number =>
  missingVoters(cluster).filter(({ answers }) => answers).length;

function precautionsFor(cluster: FoundCluster, outage: Outage): Precautions {
  const voters = startableVoters(cluster);
  const [longest] = voters;
  const needed = quorumOf(votersIn(cluster).length) - unexaminedRunningCount(cluster);
  // A member stores its commit index late, so the end of the longest log may have been acknowledged.
  const behind = voters.filter((each) => longest && compareLogs(each, longest) < 0);
  const isAtRisk = (host: HostState): boolean =>
    host !== longest && Boolean(host.copy?.isUnproven || longest?.copy?.isUnproven);
  return {
    // A unit that keeps failing starts etcd again by itself.
    toStop: votersWithDataLoss(cluster, outage).filter((host) => isRunning(host) || host.machine.runner.unit.isRunning),
    toCopy: cluster.hosts.filter((host) => canStart(host, cluster) && isAtRisk(host)),
    first: needed > 0 && behind.length >= needed ? voters.slice(0, needed) : [],
  };
}

/** Returns undefined if the members that can start are no quorum. */
export function startWithoutLeader(cluster: FoundCluster, outage: Outage): Start | undefined {
  const quorum = quorumOf(votersIn(cluster).length);
  const voters = startableVoters(cluster);
  if (voters.length === 0 || voters.length + unexaminedRunningCount(cluster) < quorum) return undefined;

  const precautions = precautionsFor(cluster, outage);
  const startable = cluster.hosts.filter((host) => canStart(host, cluster));
  const stopped = startable.filter((host) => !isRunning(host));
  const unresponsive = voters.filter((host) => isRunning(host) && !host.status);
  // Those that run may only be waiting for the others, and the cluster could not do without them afterwards.
  const hosts = stopped.length > 0 && !hasPrecautions(precautions) ? stopped : startable;
  const mayBeServing = hosts.some(isRunning) && unresponsive.length + unexaminedRunningCount(cluster) >= quorum;
  const uncompared = stopped.length > 0 ? cluster.missing.filter(({ answers }) => answers) : [];
  return { kind: "start", cluster, hosts, mayBeServing, uncompared, ...precautions };
}

/** Returns the start of these hosts beside a leader. */
export function startBesideLeader(cluster: FoundCluster, hosts: readonly HostState[]): Start {
  // The leader overwrites whatever differs. `isUnproven` compares each copy with the newest, which may be stopped.
  const isLeaderProven = cluster.hosts.every((host) => !knowsLeader(host) || !host.copy?.isUnproven);
  const toCopy = hosts.filter(({ copy }) => copy?.isUnproven || !isLeaderProven);
  const uncompared = cluster.hosts.some(knowsLeader) ? [] : cluster.missing.filter(knowsLeader);
  return { kind: "start", cluster, hosts, toStop: [], toCopy, first: [], mayBeServing: false, uncompared };
}

/** Returns undefined if no member waits for a start. */
export function startWithLeader(cluster: FoundCluster): Start | undefined {
  const idle = cluster.hosts.filter((host) => canStart(host, cluster) && !knowsLeader(host) && !host.record?.isBlocked);
  const stopped = idle.filter((host) => !isRunning(host));
  return idle.length > 0 ? startBesideLeader(cluster, stopped.length > 0 ? stopped : idle) : undefined;
}

/**
 * Returns whether a host has more than the members that have a leader, whose hosts were not examined. Those may have been
 * restored, or have lost their data. In one history, only uncommitted entries of an earlier term can reach further.
 */
export function isAhead({ hosts, missing }: FoundCluster): boolean {
  const statuses = missing.filter(knowsLeader).flatMap(({ status }) => status ?? []);
  const highest = (field: "revision" | "raftTerm" | "raftIndex"): number =>
    Math.max(...statuses.map((status) => status[field]));
  const hasMore = ({ machine, copy }: HostState): boolean =>
    (copy && (copy.lastTerm - highest("raftTerm") || copy.lastIndex - highest("raftIndex")) > 0) ||
    (machine.data.revision ?? 0) > highest("revision");
  return statuses.length > 0 && !hosts.some(knowsLeader) && hosts.some(hasMore);
}
