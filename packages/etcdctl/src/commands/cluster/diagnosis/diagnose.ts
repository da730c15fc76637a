// Decides what an outage needs. `cluster doctor` words the result, and `cluster recover` and `cluster restart` act on it.
import { EMPTY_REVISION } from "@etcd-ts/cli";
import { UnreachableHostError } from "../../../hosts/network.ts";
import { quorumOf } from "../../../members/members.ts";
import { toleratesDownVoters } from "../../../members/versions.ts";
import { idOf } from "../common/members.ts";
import { clusterIdOf, type SourceRestore } from "../job/record.ts";
import { isUnfinished, type Job } from "../job/state.ts";
import { knowsLeader } from "../common/quorum.ts";
import {
  type FoundCluster,
  type HostState,
  isRunning,
  type Member,
  memberFor,
  type MissingMember,
  missingVoters,
  type Outage,
  positionOf,
  votersIn,
} from "./facts.ts";
import { canStart, isAhead, type Start, startWithLeader, startWithoutLeader } from "./start.ts";

export interface Join {
  readonly kind: "join";
  readonly cluster: FoundCluster;
  readonly host: HostState;
  /** `learner`: it serves, but etcd adds no second learner. `different`: a majority has another hash. */
  readonly reason: "lost" | "learner" | "different" | "damaged WAL";
  readonly replaces: boolean;
}

export interface Recover {
  readonly kind: "recover";
  readonly cluster: FoundCluster;
  /** What would be possible if an interrupted recovery did not keep etcd from starting. */
  readonly start?: Start | undefined;
}

/** The source is restored, and the other hosts have yet to join it. */
export interface FinishRecovery {
  readonly kind: "finish recovery";
  readonly cluster: FoundCluster;
  readonly restore: SourceRestore;
  readonly toJoin: readonly HostState[];
}

export type Diagnosis =
  | { readonly kind: "healthy" }
  | Start
  | Join
  | Recover
  | FinishRecovery
  /** Several clusters have keys. Each choice has the step that continues one, and the first is one that serves. */
  | { readonly kind: "split brain"; readonly choices: readonly Choice[] }
  /** etcd would refuse a new member while this one is down. */
  | { readonly kind: "remove"; readonly cluster: FoundCluster; readonly member: Member; readonly isExamined: boolean }
  | { readonly kind: "new address"; readonly cluster: FoundCluster; readonly host: HostState }
  | { readonly kind: "alarm"; readonly cluster: FoundCluster; readonly state: "full" | "resolved" | "undecided" }
  | { readonly kind: "unmounted" | "unreadable" | "login refused"; readonly hosts: readonly HostState[] }
  /** A recovery was cut off while it exchanged the data directory of its source. */
  | { readonly kind: "restore source"; readonly host: HostState; readonly restore: SourceRestore }
  | { readonly kind: "finish restore"; readonly job: Job }
  /** They name a leader, but do not serve. */
  | { readonly kind: "stalled"; readonly hosts: readonly HostState[]; readonly members: readonly MissingMember[] }
  | { readonly kind: "election" | "no keys" }
  /** Hosts or members that were not examined decide what to do. */
  | {
      readonly kind: "unexamined";
      readonly reason: "may have keys" | "still running" | "behind" | "down" | "not checked";
      readonly members: readonly MissingMember[];
    };

export interface Choice {
  readonly cluster: FoundCluster;
  readonly next: Diagnosis;
}

/** Returns whether the join must be told to give up that member, or which of the members that answer to copy. */
function needsReplace({ cluster, host, reason }: Omit<Join, "replaces">, outage: Outage): boolean {
  // An etcd that has started without settings is a cluster of one, which a join recognizes by itself.
  const isInOtherCluster = (each: HostState): boolean =>
    isRunning(each) && !canStart(each, cluster) && (each !== host || each.machine.data.members.length > 1);
  const isOfEmptyCluster =
    host.copy?.problem === "damaged" &&
    cluster.hosts.includes(host) &&
    cluster.hosts.some(({ status }) => status?.revision === EMPTY_REVISION);
  const isInUse = reason === "different" || reason === "damaged WAL";
  return isInUse || isOfEmptyCluster || outage.clusters.length > 1 || outage.hosts.some(isInOtherCluster);
}

/** Returns the join, or what etcd needs before it accepts one. */
function joinOf(cluster: FoundCluster, outage: Outage, host: HostState, reason: Join["reason"]): Diagnosis {
  const old = memberFor(host.machine, cluster.members);
  const hostOf = (member: Member): HostState | undefined =>
    outage.hosts.find((each) => memberFor(each.machine, cluster.members) === member);
  const join = (facts: Pick<Join, "host" | "reason">): Join => {
    const found = { kind: "join", cluster, ...facts } as const;
    return { ...found, replaces: needsReplace(found, outage) };
  };
  const removalOf = (member: Member): Diagnosis => {
    return { kind: "remove", cluster, member, isExamined: hostOf(member) !== undefined };
  };

  const statusOf = (member: Member) =>
    cluster.hosts.find((each) => idOf(each.machine) === member.id && knowsLeader(each))?.status ??
    cluster.missing.find((each) => each.member.id === member.id && knowsLeader(each))?.status;
  const others = votersIn(cluster).filter((member) => member !== old);
  const serving = others.flatMap((member) => statusOf(member) ?? []);
  const down = others.filter((member) => !statusOf(member));
  const stopsQuorum = old !== undefined && !old.isLearner && serving.length < quorumOf(others.length + 1);
  if (stopsQuorum || serving.length < quorumOf(others.length)) {
    // A restart of a member that runs would cost the quorum too. Members start one at a time, and each needs a quorum.
    const isOneShort = serving.length + 1 >= quorumOf(votersIn(cluster).length);
    const start = startWithLeader(cluster);
    return start && isOneShort && !start.hosts.some(isRunning) ? start : recoveryOf(cluster, outage);
  }

  const learner = old?.isLearner ? undefined : cluster.members.find(({ isLearner }) => isLearner);
  if (learner) {
    const own = hostOf(learner);
    const hasCorruptAlarm = own?.view?.alarms.some(
      ({ alarm, memberId }) => alarm === "CORRUPT" && memberId === learner.id,
    );
    const canPromote = own !== undefined && cluster.hosts.includes(own) && knowsLeader(own) && !hasCorruptAlarm;
    return canPromote ? join({ host: own, reason: "learner" }) : (startWithLeader(cluster) ?? removalOf(learner));
  }

  const acceptsDownVoter =
    serving.length >= quorumOf(others.length + 1) && serving.every(({ version }) => toleratesDownVoters(version));
  const obstacle = down.find(hostOf) ?? down[0];
  if (obstacle && !acceptsDownVoter) return startWithLeader(cluster) ?? removalOf(obstacle);
  return join({ host, reason });
}

/** Returns the hosts whose hashes differ from that of a quorum that agrees. */
export function hostsWithMinorityHash(cluster: FoundCluster): HostState[] {
  const { hosts, differentHashes = [] } = cluster;
  const differingFrom = (id: string): string[] =>
    differentHashes.flatMap((pair) => (pair.includes(id) ? pair.filter((each) => each !== id) : []));
  return hosts.filter(({ machine }) => {
    const differing = differingFrom(idOf(machine));
    const agreeingWith = (id: string): string[] => differing.filter((other) => !differingFrom(id).includes(other));
    return differing.some((id) => agreeingWith(id).length >= quorumOf(votersIn(cluster).length));
  });
}

function withLeader(cluster: FoundCluster, outage: Outage): Diagnosis {
  const { hosts, missing, alarms, differentHashes } = cluster;
  if (isAhead(cluster)) return { kind: "unexamined", reason: "behind", members: missing.filter(knowsLeader) };
  const moved = hosts.find(({ newPeerUrls }) => newPeerUrls);
  if (moved) return { kind: "new address", cluster, host: moved };

  // A host that runs outside the cluster may be taking writes, so it comes first.
  const lost = outage.hosts.filter(
    (host) => !canStart(host, cluster) || (host.record?.isBlocked && !knowsLeader(host)),
  );
  const foreign = lost.find((host) => isRunning(host) && !hosts.includes(host));
  if (foreign) return joinOf(cluster, outage, foreign, "lost");
  const start = startWithLeader(cluster);
  if (start) return start;
  const urgent = lost.find((host) => memberFor(host.machine, cluster.members)?.isLearner === false) ?? lost[0];
  if (urgent) return joinOf(cluster, outage, urgent, "lost");

  const [inMinority] = hostsWithMinorityHash(cluster);
  if (inMinority) return joinOf(cluster, outage, inMinority, "different");
  const down = missing.filter((each) => !knowsLeader(each));
  if (alarms.includes("CORRUPT")) {
    if (down.length > 0) return { kind: "unexamined", reason: "down", members: down };
    return { kind: "alarm", cluster, state: differentHashes?.length === 0 ? "resolved" : "undecided" };
  }
  if (alarms.length > 0) return { kind: "alarm", cluster, state: "full" };
  const damaged = hosts.find(({ hasDamagedWal }) => hasDamagedWal);
  if (damaged) return joinOf(cluster, outage, damaged, "damaged WAL");

  if (down.length > 0) return { kind: "unexamined", reason: "down", members: down };
  if (missing.length > 0 || outage.unexamined.length > 0)
    return { kind: "unexamined", reason: "not checked", members: missing };
  return { kind: new Set(hosts.map(({ status }) => status?.leader)).size === 1 ? "healthy" : "election" };
}

/** Any data that is not compared may be the newest, and a voter that is left out could go on serving. */
export function recoveryOf(cluster: FoundCluster, { hosts, unexamined }: Outage, start?: Start): Diagnosis {
  const unreadable = hosts.filter(({ readError }) => readError);
  if (unreadable.length > 0) return { kind: "unreadable", hosts: unreadable };
  const running = missingVoters(cluster).filter(({ answers }) => answers);
  if (running.length > 0) return { kind: "unexamined", reason: "still running", members: running };
  if (unexamined.some(({ error }) => !(error instanceof UnreachableHostError)))
    return { kind: "unexamined", reason: "may have keys", members: [] };
  return { kind: "recover", cluster, start };
}

function withoutLeader(cluster: FoundCluster, outage: Outage): Diagnosis {
  const start = startWithoutLeader(cluster, outage);
  if (start && !start.hosts.some(({ record }) => record?.isBlocked)) return start;
  return recoveryOf(cluster, outage, outage.job?.phase === "irreversible" ? undefined : start);
}

/** Returns the restore in this host's record, if its result is that cluster. */
function plannedRestoreOf({ record }: HostState, { id }: FoundCluster): SourceRestore | undefined {
  const restore = record?.planned?.restore;
  return restore && clusterIdOf(restore.plan) === id ? restore : undefined;
}

/** Like {@link plannedRestoreOf}, but only while the recovery has something left to do for this host. */
function restoreOf(host: HostState, cluster: FoundCluster): SourceRestore | undefined {
  const isVoter = votersIn(cluster).some(({ id }) => id === idOf(host.machine));
  const isUnderWay = cluster.hosts.includes(host) && (!isVoter || votersIn(cluster).length === 1);
  return host.record?.isBlocked || isUnderWay ? plannedRestoreOf(host, cluster) : undefined;
}

/** Returns whether the host has a member of the cluster that its record has planned. */
export const isRecovered = (host: HostState, { clusters }: Outage): boolean =>
  clusters.some((cluster) => cluster.hosts.includes(host) && plannedRestoreOf(host, cluster));

/** Returns whether the recovery has compared this host's data, as it is now, and has restored the newest. */
function isSuperseded(host: HostState, recovered: FoundCluster, outage: Outage): boolean {
  const position = positionOf(host, outage);
  return restoreOf(host, recovered) !== undefined && position === host.record?.planned?.position;
}

function finishRecovery(cluster: FoundCluster, outage: Outage): Diagnosis {
  const isVoter = (host: HostState): boolean =>
    canStart(host, cluster) && votersIn(cluster).some(({ id }) => id === idOf(host.machine));
  const recorded = outage.hosts.filter((host) => restoreOf(host, cluster) && host.record?.planned?.role !== "learner");
  // A learner that an interrupted join has left must be promoted before another can be added.
  const isAdded = (host: HostState): number => Number(memberFor(host.machine, cluster.members) !== undefined);
  // A repeated run may list further hosts. If they had keys, this would be a split brain.
  const further = outage.hosts.filter(
    (host) => !restoreOf(host, cluster) && !host.record?.isBlocked && !host.readError,
  );
  const toJoin = [...recorded, ...further].filter((host) => !isVoter(host)).sort((a, b) => isAdded(b) - isAdded(a));
  const [restore] = recorded.flatMap((host) => restoreOf(host, cluster) ?? []);

  const next = cluster.hasLeader ? withLeader(cluster, outage) : withoutLeader(cluster, outage);
  const isUnstarted = cluster.members.length === 1 && recorded.some((host) => isVoter(host) && host.record?.isBlocked);
  const doAllVotersServe = votersIn(cluster).every(({ id }) =>
    cluster.hosts.some((host) => knowsLeader(host) && idOf(host.machine) === id),
  );
  const canJoin = doAllVotersServe && toJoin.length > 0 && ["join", "start", "healthy"].includes(next.kind);
  return restore && (isUnstarted || canJoin) ? { kind: "finish recovery", cluster, restore, toJoin } : next;
}

/** Members that refuse the login do not tell whether they have a leader. That matters only if they could have one. */
function mayHaveUnseenLeader(cluster: FoundCluster, { hosts }: Outage): boolean {
  const voters = votersIn(cluster);
  const running = hosts.filter((host) => isRunning(host) && voters.some(({ id }) => id === idOf(host.machine)));
  const answering = missingVoters(cluster).filter(({ answers }) => answers);
  const isRefused = cluster.hosts.some(({ view }) => view?.isLoginRefused);
  return isRefused && running.length + answering.length >= quorumOf(voters.length);
}

export function diagnose(outage: Outage): Diagnosis {
  const { hosts, unexamined, job } = outage;
  const unmounted = hosts.filter(({ missingMounts }) => missingMounts.length > 0);
  if (unmounted.length > 0) return { kind: "unmounted", hosts: unmounted };
  if (isUnfinished(job) && job.command === "restore") return { kind: "finish restore", job };
  if (outage.clusters.some((cluster) => mayHaveUnseenLeader(cluster, outage)))
    return { kind: "login refused", hosts: hosts.filter(({ view }) => view?.isLoginRefused) };

  const source = hosts.find(({ record, copy }) => record?.isBlocked && record.planned?.role === "source" && !copy);
  if (source?.readError) return { kind: "unreadable", hosts: [source] };
  if (source?.record?.planned) return { kind: "restore source", host: source, restore: source.record.planned.restore };

  const recovered = outage.clusters.find((cluster) => hosts.some((host) => restoreOf(host, cluster)));
  const clusters = outage.clusters.filter(
    (cluster) =>
      !recovered || cluster === recovered || !cluster.hosts.every((host) => isSuperseded(host, recovered, outage)),
  );
  if (clusters.length > 1) {
    const nextFor = (cluster: FoundCluster): Diagnosis =>
      cluster.hasLeader ? withLeader(cluster, outage) : recoveryOf(cluster, outage);
    const rankOf = ({ hasLeader, hosts }: FoundCluster): number => (hasLeader ? hosts.length : 0);
    const ranked = clusters.toSorted((a, b) => rankOf(b) - rankOf(a));
    return { kind: "split brain", choices: ranked.map((cluster) => ({ cluster, next: nextFor(cluster) })) };
  }

  const [cluster] = clusters;
  // A disk that stalls usually comes back, with all its data.
  const stalled = cluster?.hosts.filter(({ isStalled }) => isStalled) ?? [];
  const members = cluster?.missing.filter(({ isStalled }) => isStalled) ?? [];
  if (cluster && stalled.length + members.length > 0) {
    const next = cluster.hasLeader ? withLeader(cluster, outage) : withoutLeader(cluster, outage);
    const isPlainStart = next.kind === "start" && cluster !== recovered && !next.hosts.some(isRunning);
    return isPlainStart ? next : { kind: "stalled", hosts: stalled, members };
  }

  if (cluster && cluster === recovered) return finishRecovery(cluster, outage);
  // A join keeps whatever a stopped host has, but an empty cluster must not pass for the one that is missing.
  const unreadable = hosts.filter((host) => host.readError && (isRunning(host) || !cluster?.hasKeys));
  if (unreadable.length > 0) return { kind: "unreadable", hosts: unreadable };
  if (!cluster?.hasKeys && unexamined.length > 0) return { kind: "unexamined", reason: "may have keys", members: [] };
  if (!cluster) return { kind: "no keys" };

  const next = cluster.hasLeader ? withLeader(cluster, outage) : withoutLeader(cluster, outage);
  return next.kind === "recover" && !cluster.hasKeys && !cluster.hasLeader ? { kind: "no keys" } : next;
}
