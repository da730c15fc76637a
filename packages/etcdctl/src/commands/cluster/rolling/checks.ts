// The checks before a member stops: the cluster must keep its quorum, and the member must be able to start again.
import { type Report, sentence } from "@etcd-ts/cli";
import type { MemberView, View } from "../../../agent/view.ts";
import { isApiServerReady } from "../../../hosts/api-server.ts";
import type { ClusterAccess } from "../../../hosts/cluster-access.ts";
import { dataDirIn, reexamine } from "../../../hosts/examine.ts";
import type { Machine } from "../../../hosts/machine.ts";
import { editedUnit, checkDataDirSetting } from "../../../hosts/next-start.ts";
import { checkObstacles, type Obstacle } from "../../../hosts/obstacles.ts";
import { HostError, onAll } from "../../../hosts/steps.ts";
import type { Inventory } from "../common/connect.ts";
import { reasonsNotToStop, knowsLeader, votersOf } from "../common/quorum.ts";
import { idOf, memberOf, endpointErrors } from "../common/members.ts";
import { obstaclesToRestart } from "../common/preflight.ts";

/** @throws HostError unless each host has another member of the cluster */
export function requireMembers(view: View, machines: readonly Machine[], access: ClusterAccess): void {
  for (const machine of machines) {
    const { address, dataDir, data } = machine;
    if (!data.member) {
      throw new HostError(
        `there is no member in ${dataDir} of ${address}`,
        sentence(
          "Name etcd's own data directory. If the member has lost its data, use `etcdctl cluster join`, and if most members have, `etcdctl cluster recover`.",
        ),
      );
    }
    const title = `member ${data.member.name} on ${address}`;
    if (machines.find((each) => idOf(each) === idOf(machine)) !== machine)
      throw new HostError(`${title} is listed twice`);
    if (view.members.length > 0 && !memberOf(view, machine))
      throw new HostError(`${title} is not a member of the cluster at ${access.endpoints}`);
  }
}

/** @throws HostError if a restart has changed the members, as force-new-cluster does */
export function requireSameMembers(before: readonly Pick<MemberView, "id" | "name">[], view: View): void {
  const listOf = (members: typeof before): string => members.map(({ id, name }) => `${name} (${id})`).join(", ");
  const idsOf = (members: typeof before): string =>
    members
      .map(({ id }) => id)
      .sort()
      .join();
  if (view.leader === undefined || idsOf(before) === idsOf(view.members)) return;
  throw new HostError(
    `the members have changed from ${listOf(before)} to ${listOf(view.members)}`,
    sentence(
      "Unless somebody has changed them meanwhile, look for force-new-cluster in the settings, and run `etcdctl doctor`.",
    ),
  );
}

/**
 * Looks again at a host whose member is stopped, and follows data that has been moved together with its setting.
 * @throws HostError if etcd would start without the member's data, and so fail, or found an empty cluster
 */
export async function findMemberAgain(before: Machine): Promise<Machine> {
  const inPlace = await reexamine(before);
  const isMoved = (await checkDataDirSetting(inPlace)).length > 0;
  const now = isMoved ? await reexamine({ ...inPlace, dataDir: dataDirIn(inPlace.runner, inPlace.settings) }) : inPlace;
  const start = `etcd on ${now.address} would start on ${now.dataDir}`;
  const advice = sentence("Put the member's data there, or correct the settings.");
  if (idOf(now) !== idOf(before))
    throw new HostError(`${start}, and the member ${before.data.member?.name} is not there`, advice);
  if (isMoved && (now.data.revision ?? 0) < (inPlace.data.revision ?? before.data.revision ?? 0))
    throw new HostError(`${start}, which is an older copy of ${before.dataDir}`, advice);
  return now;
}

/** Like {@link obstaclesToRestart}, beside the voters that serve. @param view from before its stop */
export function obstaclesBeside(view: View, machine: Machine): Promise<Obstacle[]> {
  const peers = votersOf(view).filter((member) => member.id !== idOf(machine) && knowsLeader(member));
  const [oldest] = peers.map(({ status }) => status?.version).sort();
  return obstaclesToRestart(machine, peers, memberOf(view, machine)?.status?.version ?? oldest);
}

/** For a job that leaves the hosts as they are. Returns warnings. @throws HostError unless each can stop and start again */
export async function requireRestartable(view: View, machines: readonly Machine[]): Promise<Report> {
  const found = await onAll(machines, (each) => obstaclesBeside(view, each));
  const ofThose = (isRunning: boolean) => found.filter((_, i) => machines[i]?.data.isRunning === isRunning).flat();
  // An edit that systemd has not loaded may be the fix already.
  const advice = machines.flatMap(editedUnit).map(({ text, details }) => [sentence(text), details]);
  const warnings = [
    checkObstacles(ofThose(true), "running", advice),
    checkObstacles(ofThose(false), "stopped", advice),
  ];

  // While a member is down, these checks wait until it has been started, because that may satisfy them.
  const isWhole = machines.length > 1 && view.members.length > 0 && votersOf(view).every(knowsLeader);
  for (const machine of isWhole ? machines : []) {
    const reasons = await reasonsToWait(view, machine, machines);
    if (reasons.length > 0)
      throw new HostError("the cluster could lose its quorum", quorumRiskReport(machine, reasons));
  }
  return warnings;
}

/** Returns the machines in the order of their restarts: those that are down first, and the leader last. */
export function inOrder<Each extends { readonly machine: Machine }>(view: View, all: readonly Each[]): Each[] {
  const rankOf = ({ machine }: Each): number => {
    const member = memberOf(view, machine);
    if (!member || !knowsLeader(member)) return 0;
    return member.id === view.leader ? 2 : 1;
  };
  return all.toSorted((a, b) => rankOf(a) - rankOf(b));
}

/** Returns why a member must not stop now. @param machines all that are listed */
async function reasonsToWait(view: View, machine: Machine, machines: readonly Machine[]): Promise<string[]> {
  const member = memberOf(view, machine);
  if (!member || (!machine.data.isRunning && !member.status)) return [];
  const reasons = reasonsNotToStop(view, member);
  if (reasons.length > 0) return reasons;

  const readiness = await onAll(machines, isApiServerReady);
  const unready = machines.filter((_, i) => readiness[i] === false).map(({ address }) => address);
  const isMissed = readiness[machines.findIndex(({ address }) => address === machine.address)] === true;
  return isMissed ? unready.map((address) => `the API server on ${address} is not ready`) : [];
}

/** Returns the one member that goes next, or else the refusal. */
export async function nextTarget<Each extends { readonly machine: Machine }>(
  view: View,
  left: readonly Each[],
  { machines, access }: Inventory,
): Promise<Each[] | HostError> {
  const unhealthy = `the cluster at ${access.endpoints} is not healthy, as seen ${access.location}`;
  const advice = sentence("`etcdctl cluster doctor` finds the cause on the hosts.");
  if (view.leader === undefined) return new HostError(unhealthy, endpointErrors(view), advice);

  const refusals: Report[] = [];
  for (const each of inOrder(view, left)) {
    const reasons = await reasonsToWait(view, each.machine, machines);
    if (reasons.length === 0) return [each];
    refusals.push(refusals.length === 0 && quorumRiskReport(each.machine, reasons));
  }
  return new HostError(unhealthy, refusals, advice);
}

const quorumRiskReport = ({ address }: Machine, reasons: readonly string[]): Report => [
  sentence(`Stopping ${address} could cost the quorum:`),
  reasons.map((reason) => sentence(`${reason}.`, { lead: "- " })),
];
