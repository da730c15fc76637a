// What a restart does before it starts members that are down, so that no acknowledged write is overwritten.
import { type Report, sentence } from "@etcd-ts/cli";
import type { MemberStatus, View } from "../../../agent/view.ts";
import type { Machine } from "../../../hosts/machine.ts";
import type { Session } from "../../../hosts/session.ts";
import { HostError, onAll } from "../../../hosts/steps.ts";
import type { HostOptions, Inventory } from "../common/connect.ts";
import { copyMember, lackOfRoom, RESTART_OTHERS } from "../common/data-copy.ts";
import { stopMember } from "../common/stop-start.ts";
import { diagnose, type Diagnosis } from "../diagnosis/diagnose.ts";
import { examineOutage, hasAnyStarted } from "../diagnosis/examine.ts";
import { type HostState, isRunning, isServing, machinesOf, type Outage } from "../diagnosis/facts.ts";
import { nextStep, stepReport } from "../diagnosis/next-step.ts";
import { canStart, votersWithDataLoss, hasPrecautions, precautionsFor } from "../diagnosis/start.ts";
import { readRecords } from "../job/state.ts";

export interface Preparation {
  /** They have lost their data. They are stopped, and are no part of the restart. */
  readonly leftStopped: readonly Machine[];
  /** They are stopped before any other member starts, and start with those. */
  readonly stoppedFirst: readonly Machine[];
  readonly toCopy: readonly Machine[];
  /** They start only when the others have a leader. */
  readonly later: readonly Machine[];
}

export const NO_PREPARATION: Preparation = { leftStopped: [], stoppedFirst: [], toCopy: [], later: [] };

const addresses = (machines: readonly Machine[]): string => machines.map(({ address }) => address).join(", ");

/** Returns the refusal, unless the facts that it rests on have changed. */
async function unlessStarted(outage: Outage, refusal: HostError): Promise<HostError> {
  if (!(await hasAnyStarted(outage))) return refusal;
  return new HostError("a member has started while its data was read", sentence("Repeat this command."));
}

/** @throws HostError with doctor's step, if a start of these hosts could lose writes */
export async function prepareWithoutLeader(
  session: Session,
  inventory: Inventory,
  { operands, invocation }: HostOptions,
): Promise<Preparation> {
  const outage = await examineOutage(session, inventory);
  const diagnosis = diagnose(outage);
  const [cluster] = outage.clusters;
  const isUnsafe =
    ["split brain", "finish restore", "finish recovery", "restore source"].includes(diagnosis.kind) ||
    (diagnosis.kind !== "start" &&
      cluster !== undefined &&
      votersWithDataLoss(cluster, outage).some((host) => host.copy || isRunning(host)));
  if (isUnsafe) {
    const next = nextStep(diagnosis, { operands, invocation, outage, access: inventory.access });
    throw await unlessStarted(outage, new HostError("a start of these members could lose writes", stepReport(next)));
  }

  const unreadable = outage.hosts.filter((host) => host.readError && !isRunning(host));
  if (!cluster || cluster.hasLeader || diagnosis.kind === "login refused") return NO_PREPARATION;
  const precautions = precautionsFor(cluster, outage);
  const { toStop, toCopy, first } = precautions;
  const listed = outage.hosts.filter((host) => !toStop.includes(host));
  const startsFirst = (host: (typeof listed)[number]): boolean =>
    canStart(host, cluster) && (first.length === 0 || first.includes(host));
  const stopsAll = hasPrecautions(precautions) && !(diagnosis.kind === "start" && diagnosis.mayBeServing);
  if (hasPrecautions(precautions) && !stopsAll) {
    const next = nextStep(diagnosis, { operands, invocation, outage, access: inventory.access });
    throw new HostError("the members must be stopped before they start together", stepReport(next));
  }
  return {
    leftStopped: machinesOf(toStop),
    stoppedFirst: stopsAll
      ? machinesOf(listed.filter((host) => isRunning(host) || host.machine.runner.unit.isRunning))
      : [],
    toCopy: machinesOf([...toCopy, ...unreadable]),
    later: diagnosis.kind === "start" ? machinesOf(listed.filter((host) => !startsFirst(host))) : [],
  };
}

/** In one history, only the uncommitted entries of an earlier term can reach further than the cluster that serves. */
function isAhead({ machine, copy }: HostState, statuses: readonly MemberStatus[]): boolean {
  const highest = (field: "revision" | "raftTerm" | "raftIndex"): number =>
    Math.max(...statuses.map((status) => status[field]));
  const hasNewerLog = copy && (copy.lastTerm - highest("raftTerm") || copy.lastIndex - highest("raftIndex")) > 0;
  return hasNewerLog || (machine.data.revision ?? 0) > highest("revision");
}

/**
 * A stopped member with the IDs of a cluster that serves may be from before its restore, and would take that cluster over.
 * @throws HostError with doctor's step, if the comparison shows that, or if the member is ahead of the cluster
 */
export async function requireSameHistory(
  session: Session,
  inventory: Inventory,
  { operands, invocation }: HostOptions,
  view: View,
): Promise<void> {
  const { machines, access } = inventory;
  const stopped = machines.filter(({ data }) => !data.isRunning);
  if (stopped.length === 0) return;

  const outage = await examineOutage(session, inventory);
  const refusal = (diagnosis: Diagnosis, more?: Report): HostError =>
    new HostError(
      `a start of etcd on ${addresses(stopped)} could lose writes`,
      stepReport(nextStep(diagnosis, { operands, invocation, outage, access })),
      more,
    );
  const diagnosis = diagnose(outage);
  if (diagnosis.kind === "split brain") throw await unlessStarted(outage, refusal(diagnosis));
  if (outage.hosts.some(isServing)) return;

  const isAnyAhead = ({ members }: View): boolean => {
    const statuses = members.flatMap(({ status }) => status ?? []);
    return outage.hosts.some((host) => isAhead(host, statuses));
  };
  // A member that keeps restarting may have got further entries since the first view.
  if (isAnyAhead(view) && isAnyAhead(await access.view()))
    throw refusal(
      { kind: "unexamined", reason: "serve less", members: outage.clusters.flatMap(({ missing }) => missing) },
      sentence("If that advises this start, repeat this command with all hosts."),
    );
}

/** @throws HostError if an unfinished recovery or restore keeps one of them from starting */
export async function requireUnblocked(machines: readonly Machine[]): Promise<void> {
  const hosts = (await readRecords(machines)).filter(({ record }) => record?.isBlocked);
  if (hosts.length === 0) return;
  const command = hosts.some(({ record }) => record?.restore) ? "restore" : "recover";
  const blocked = hosts.map(({ machine }) => machine);
  throw new HostError(
    `an unfinished \`cluster ${command}\` keeps etcd from starting on ${addresses(blocked)}`,
    sentence("`etcdctl cluster doctor` on all hosts says how to end it."),
  );
}

/** @throws HostError unless each host has the disk space for its copy */
export async function requireRoomForCopies({ toCopy }: Preparation): Promise<void> {
  await onAll(toCopy, async (machine) => {
    const fact = await lackOfRoom(machine);
    if (!fact) return;
    throw new HostError(
      fact,
      sentence(
        "The start may overwrite writes that only this host has. Free disk space there, and repeat this command.",
      ),
      sentence(RESTART_OTHERS),
    );
  });
}

export const preparationReport = ({ leftStopped, toCopy, later }: Preparation): Report => [
  leftStopped.length > 0 &&
    sentence(
      `etcd on ${addresses(leftStopped)} has lost its data, and could elect a member that lacks writes. It is stopped first, and stays stopped.`,
    ),
  toCopy.length > 0 &&
    sentence(`The start may overwrite writes that only ${addresses(toCopy)} has, so that data is copied first.`),
  later.length > 0 && sentence(`etcd on ${addresses(later)} starts when the others have elected a leader.`),
];

export async function prepare(session: Session, { leftStopped, stoppedFirst, toCopy }: Preparation): Promise<void> {
  session.requireLocks();
  await onAll([...leftStopped, ...stoppedFirst], (machine) => stopMember(session, machine));
  await onAll(toCopy, async (machine) => {
    session.say(sentence(`Copying the member's data on ${machine.address}`));
    session.say(sentence(`The copy is in ${machine.address}:${await copyMember(machine)}.`));
  });
}
