// Gathers the facts of an outage. It changes nothing.
import { sentence } from "@etcd-ts/cli";
import type { ComparedCluster } from "@etcd-ts/cli/operations";
import { askHost } from "../../../agent/ask.ts";
import type { MemberStatus, MemberView, View } from "../../../agent/view.ts";
import { isStopped, type Machine } from "../../../hosts/machine.ts";
import { missingMountsOn } from "../../../hosts/mounts.ts";
import type { Session, Unreached } from "../../../hosts/session.ts";
import { HostError, onAll, orHostError } from "../../../hosts/steps.ts";
import { type Inventory, openUrls } from "../common/connect.ts";
import { idOf, memberOf } from "../common/members.ts";
import { compareTraces, traceOf } from "../common/traces.ts";
import { readRecord } from "../job/record.ts";
import { judgeJob } from "../job/state.ts";
import {
  type FoundCluster,
  type HostState,
  isRunning,
  type Member,
  type MissingMember,
  type Outage,
  standsFor,
} from "./facts.ts";
import { mayBeEdited } from "../../../hosts/systemd.ts";
import { isLoopback } from "../../../members/member-urls.ts";
import { knowsLeader, votersOf } from "../common/quorum.ts";

/** Several election timeouts of etcd's default. */
const ELECTION_WAIT_MS = 5_000;
/** Time for three reads to fail by etcd's default timeout. */
const STALL_WAIT_MS = 12_000;
const DEFRAGMENTATION_WAIT_MS = 600_000;

type MemberReply = Pick<HostState, "machine" | "view" | "status" | "hasDamagedWal">;

const memberFrom = ({ id, name, isLearner, peerUrls, clientUrls }: MemberView): Member => ({
  id,
  name,
  isLearner,
  peerURLs: peerUrls,
  clientURLs: clientUrls,
});

/** A learner starts no election, so it keeps naming a leader that is gone. */
function statusIn(view: View, member: MemberView | undefined): MemberStatus | undefined {
  const isStale = member?.isLearner && !votersOf(view).some(knowsLeader);
  return member?.status && isStale ? { ...member.status, leader: undefined } : member?.status;
}

async function askMember({ access }: Inventory, machine: Machine): Promise<MemberReply> {
  const view = machine.data.isRunning ? await access.viewOf(machine) : undefined;
  if (!view || machine.data.member)
    return { machine, view, status: view && statusIn(view, memberOf(view, machine)), hasDamagedWal: false };

  // Only the WAL has the member's own ID.
  const own = view.members.find((each) => each.status && standsFor(machine, memberFrom(each)));
  if (!own) return { machine, view, status: undefined, hasDamagedWal: false };
  const data = { ...machine.data, member: memberFrom(own) };
  return { machine: { ...machine, data }, view, status: own.status, hasDamagedWal: true };
}

const isElecting = ({ view, status }: MemberReply): boolean => {
  const voters = view ? votersOf(view) : [];
  const leaders = voters.flatMap((each) => (each.status ? [each.status.leader] : []));
  const isSettled = status?.leader !== undefined && leaders.every((leader) => leader === status.leader);
  return status !== undefined && 2 * leaders.length > voters.length && !isSettled;
};

/** Returns the endpoints of the members that name a leader, but do not serve. */
function silentEndpoints({ view }: MemberReply): string[] {
  const statuses = view?.members.flatMap((member) => statusIn(view, member) ?? []) ?? [];
  return statuses.flatMap((each) => (each.leader && !each.isServing ? each.endpoint : []));
}

/** A member tells nothing while it is defragmented, so this waits for the end. @throws HostError if that does not come */
async function askWhenIdle(session: Session, inventory: Inventory): Promise<MemberReply[]> {
  const awaited = (replies: readonly MemberReply[]): string | false => {
    const endpoints = new Set(replies.flatMap(({ view }) => view?.defragmenting ?? []));
    return endpoints.size > 0 && `the defragmentation of ${[...endpoints].join(", ")}`;
  };
  const look = () => onAll(inventory.machines, (machine) => askMember(inventory, machine));
  const replies = await session.wait(look, awaited, { timeoutMs: DEFRAGMENTATION_WAIT_MS });
  const subject = awaited(replies);
  if (!subject) return replies;
  throw new HostError(
    `${subject} has not ended`,
    sentence("Its disk may be stalled. Look at it, and repeat this command."),
  );
}

/** Neither an election nor a busy member is an outage, so this looks again. Also returns the endpoints that never serve. */
async function askMembers(session: Session, inventory: Inventory) {
  const startMs = session.context.io.now();
  let stalled: ReadonlySet<string> | undefined;
  const look = async (): Promise<MemberReply[]> => {
    const replies = await askWhenIdle(session, inventory);
    const silent = new Set(replies.flatMap(silentEndpoints));
    stalled = stalled?.intersection(silent) ?? silent;
    return replies;
  };
  const awaited = (replies: readonly MemberReply[]): string | false => {
    if (stalled?.size) return `a read from ${[...stalled].join(", ")}`;
    return session.context.io.now() - startMs < ELECTION_WAIT_MS && replies.some(isElecting) && "an election";
  };
  const replies = await session.wait(look, awaited, { timeoutMs: STALL_WAIT_MS });
  return {
    replies,
    isStalled: (status: MemberStatus | undefined): boolean => stalled?.has(status?.endpoint ?? "") === true,
  };
}

/** Members that serve one revision at one raft index under one leader need no comparison, which would read their whole WALs. */
function asOneCluster(replies: readonly MemberReply[]): ComparedCluster | undefined {
  const [first] = replies;
  const stateOf = ({ view, status }: MemberReply): string =>
    JSON.stringify([
      view?.clusterId,
      status?.leader,
      status?.revision,
      status?.raftIndex,
      view?.members.map(({ id }) => id).sort(),
    ]);
  if (!first?.view || !first.status || !knowsLeader(first)) return undefined;
  const ids = new Set(replies.map(({ machine }) => idOf(machine)));
  if (ids.size < replies.length || replies.some((each) => stateOf(each) !== stateOf(first))) return undefined;

  const unread = { isUnproven: false, lastTerm: 0, lastIndex: 0, alarms: [], isAuthEnabled: false };
  return {
    id: first.view.clusterId,
    source: 0,
    hasKeys: first.status.revision > 1,
    members: first.view.members.map(memberFrom),
    copies: replies.map(({ status }, at) => ({ ...unread, at, sizeBytes: status?.dbSize ?? 0 })),
  };
}

/**
 * Members that have lost entries may have elected one of their own, and then continue another history. A trace alone does
 * not show that, because the hosts are read at different times, unless the member that is ahead has stopped.
 */
function splitAtOutdatedLeader(cluster: ComparedCluster, traced: readonly MemberReply[]): ComparedCluster[] {
  const machineAt = (at: number): Machine => (traced[at] as MemberReply).machine;
  const behind = cluster.copies.filter(
    ({ at, problem, isUnproven }) => problem === "outdated" || (isUnproven && knowsLeader(traced[at] as MemberReply)),
  );
  const stopped = cluster.copies.map(({ at }) => machineAt(at).data).filter(({ isRunning }) => !isRunning);
  const isSourceStopped = !machineAt(cluster.source).data.isRunning;
  const leader = behind.find(({ at, problem }) => {
    const isBehind = (status: MemberStatus): boolean =>
      !status.isCaughtUp ||
      (problem === "outdated" && isSourceStopped) ||
      stopped.some(({ revision = 0 }) => revision > status.revision);
    const statuses = traced.flatMap(({ view }) => (view && memberOf(view, machineAt(at))?.status) ?? []);
    return statuses.some((status) => status.leader === idOf(machineAt(at)) && isBehind(status));
  });
  if (!leader) return [cluster];
  const { base, ...facts } = cluster;
  return [
    { ...cluster, copies: cluster.copies.filter((copy) => !behind.includes(copy)) },
    { ...facts, source: leader.at, copies: behind.map(({ problem, ...copy }) => copy) },
  ];
}

async function compare(session: Session, replies: readonly MemberReply[]) {
  const one = asOneCluster(replies);
  if (one) return { traced: replies, clusters: [one], traces: [] };

  const revisions = replies.flatMap(({ machine }) => machine.data.revision?.toString() ?? []);
  const traces = await onAll(replies, ({ machine }) => orHostError(traceOf(machine, revisions)));
  const isTrace = (trace: unknown): trace is string => typeof trace === "string" && trace !== "";
  const traced = replies.filter((_, i) => isTrace(traces[i]));
  if (traced.length === 0) return { traced, clusters: [], traces };

  const commits = traced.map(({ status }) => (status?.leader ? status.raftIndex : Number.POSITIVE_INFINITY));
  const machines = traced.map(({ machine }) => machine);
  const answer = await compareTraces(session, traces.filter(isTrace), { machines, commits, signal: session.signal });
  return { traced, clusters: answer.clusters.flatMap((each) => splitAtOutdatedLeader(each, traced)), traces };
}

/** Settings that differ from the member list are common after `member update`, so the old URLs must be seen to fail. */
async function newPeerUrlsOf(machine: Machine, members: readonly Member[]): Promise<string[] | undefined> {
  const { settings } = machine;
  const stored = members.find(({ id }) => id === idOf(machine))?.peerURLs ?? [];
  const own = settings.list("initial-advertise-peer-urls");
  const isListed = members.some(({ peerURLs }) => peerURLs.some((url) => own.includes(url)));
  if (stored.length === 0 || own.length === 0 || isListed) return undefined;

  // A restore without --initial-cluster stores the default URL.
  if (stored.every(isLoopback) && !own.some(isLoopback)) return own;

  const [areOwn, errors] = await Promise.all([
    askHost(machine, "areOwnUrls", { urls: stored }),
    askHost(machine, "dial", { urls: stored }),
  ]);
  const ports = settings.list("listen-peer-urls").map((url) => URL.parse(url)?.port);
  const listensAt = (url: string): boolean => ports.length === 0 || ports.includes(URL.parse(url)?.port);
  const mayWork = stored.some((url, i) => errors[i] === null || (areOwn[i] && listensAt(url)));
  return mayWork ? undefined : own;
}

/** Unreachable is not lost, so each host and this machine ask for the members that none of the hosts has. */
async function findMissing(
  { machines, access }: Inventory,
  { id, members }: Pick<FoundCluster, "id" | "members">,
  own: readonly MemberReply[],
): Promise<Omit<MissingMember, "isStalled">[]> {
  const missing = members.filter((member) => !machines.some((machine) => standsFor(machine, member)));
  if (missing.length === 0) return [];
  const urls = missing.flatMap(({ peerURLs }) => peerURLs);
  const [open, far] = await Promise.all([
    openUrls({ machines, access }, urls),
    access.viewFromHere(missing.flatMap(({ clientURLs }) => clientURLs)),
  ]);
  const describe = (member: Member, views: readonly (View | undefined)[]) => {
    const [status] = views.flatMap((view) => {
      if (!view || view.clusterId !== id) return [];
      const found = view.members.find((each) => each.id === member.id);
      return statusIn(view, found) ?? [];
    });
    return { member, status, answers: status !== undefined || member.peerURLs.some((url) => open.includes(url)) };
  };
  const views = [far, ...own.map(({ view }) => view)];
  const found = missing.map((member) => describe(member, views));
  if (own.some(({ status }) => status) || !found.some(({ status, answers }) => !status && (answers || access.hasRoute)))
    return found;

  // They may answer only at the operator's endpoints, or only with the certificates of a host.
  if (!access.hasRoute) {
    if (!access.hasGivenEndpoints) access.addEndpoints(missing.flatMap(({ clientURLs }) => clientURLs));
    await access.chooseRoute();
  }
  const routed = access.hasRoute ? await orHostError(access.view()) : undefined;
  return routed instanceof HostError ? found : missing.map((member) => describe(member, [...views, routed]));
}

/** etcd applies nothing while it hashes its database, but under this alarm it takes no writes anyway. */
async function differentHashesIn({ access }: Inventory, view: View | undefined) {
  if (!view?.alarms.some(({ alarm }) => alarm === "CORRUPT") || view.leader === undefined) return undefined;
  const voters = votersOf(view);
  const members = voters.flatMap(({ id, name, status }) => (status ? { id, name, ...status } : []));
  await access.chooseRoute();
  const pairs = await orHostError(access.ask("differentHashes", "cannot compare the hashes", { members }));
  return pairs instanceof HostError ? undefined : (pairs ?? undefined);
}

/** It verifies the data of each stopped member, and compares all as `etcdutl inspect` does. */
export async function examineOutage(
  session: Session,
  inventory: Inventory,
  unexamined: readonly Unreached[] = [],
): Promise<Outage> {
  const { replies, isStalled } = await askMembers(session, inventory);
  const { traced, clusters: compared, traces } = await compare(session, replies);
  const repliesIn = ({ copies }: ComparedCluster): MemberReply[] =>
    replies.filter((reply) => copies.some(({ at }) => traced[at] === reply));
  /** A member that serves has a newer list than any directory. */
  const viewOf = (cluster: ComparedCluster): View | undefined => {
    const serving = repliesIn(cluster).filter(knowsLeader);
    return (serving.find(({ machine, status }) => status?.leader === idOf(machine)) ?? serving[0])?.view;
  };
  const membersOf = (cluster: ComparedCluster): readonly Member[] =>
    viewOf(cluster)?.members.map(memberFrom) ?? cluster.members;

  const hosts = await onAll([...replies.entries()], async ([i, reply]): Promise<HostState> => {
    const { machine } = reply;
    const cluster = compared.find((each) => repliesIn(each).includes(reply));
    const members = cluster ? membersOf(cluster) : [];
    // The only member needs its peer URL just for another host to join it.
    const hasPeers = members.length > 1 || (knowsLeader(reply) && replies.length > 1);
    return {
      ...reply,
      isStalled: isStalled(reply.status),
      copy: cluster?.copies.find(({ at }) => traced[at] === reply),
      readError: traces[i] instanceof HostError ? traces[i] : undefined,
      missingMounts: await missingMountsOn(machine),
      lastLog: machine.data.isRunning ? "" : await machine.runner.lastLog(machine.host),
      newPeerUrls: hasPeers ? await newPeerUrlsOf(machine, members) : undefined,
      isUnitEdited: "unit" in machine.runner.source && (await mayBeEdited(machine.host, machine.runner.unit)),
      record: await readRecord(machine),
    };
  });

  const hostAt = (position: number): HostState => hosts.find(({ copy }) => copy?.at === position) as HostState;
  const describe = async (cluster: ComparedCluster): Promise<FoundCluster> => {
    const { id, hasKeys, base } = cluster;
    const members = membersOf(cluster);
    const own = hosts.filter(({ copy }) => copy !== undefined && cluster.copies.includes(copy));
    const unlisted = await findMissing(inventory, { id, members }, own);
    const missing = unlisted.map((each) => ({ ...each, isStalled: isStalled(each.status) }));
    // A member may follow the leader of another history that has the same IDs.
    const isForeign = (leader: string): boolean =>
      !own.some((each) => idOf(each.machine) === leader) &&
      hosts.some(({ machine }) => machine.data.isRunning && idOf(machine) === leader);
    const leaders = [...own, ...missing].flatMap(({ status }) => status?.leader ?? []);
    return {
      id,
      hasKeys,
      members,
      hosts: own,
      source: hostAt(cluster.source),
      base: base && { machine: hostAt(base.copy).machine, database: base.database },
      missing,
      hasLeader: !leaders.every(isForeign),
      alarms: [...new Set(own.flatMap(({ view }) => view?.alarms.map(({ alarm }) => alarm) ?? []))],
      differentHashes: await differentHashesIn(inventory, viewOf(cluster)),
    };
  };
  const withKeys = compared.filter(({ hasKeys }) => hasKeys);
  const keyless = compared.find(viewOf) ?? compared[0];
  const clusters = await onAll(withKeys.length > 0 || !keyless ? withKeys : [keyless], describe);
  return { hosts, unexamined, clusters, job: await judgeJob(hosts) };
}

/** The data of a member that starts while it is read would pass for damaged, or for newer than the cluster's. */
export async function hasAnyStarted({ hosts }: Outage): Promise<boolean> {
  const stopped = hosts.filter((host) => host.copy && !isRunning(host));
  return (await onAll(stopped, ({ machine }) => orHostError(isStopped(machine)))).includes(false);
}
