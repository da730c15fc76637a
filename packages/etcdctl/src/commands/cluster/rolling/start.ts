// Starts the members that are down as their diagnosis says, so that no acknowledged write is overwritten.
import { commandLine, type Report, sentence, warning } from "@etcd-ts/cli";
import type { View } from "../../../agent/view.ts";
import type { Machine } from "../../../hosts/machine.ts";
import type { Session } from "../../../hosts/session.ts";
import { HostError, onAll, orHostError } from "../../../hosts/steps.ts";
import type { HostOptions, Inventory } from "../common/connect.ts";
import { copyMember, lackOfRoom, RESTART_OTHERS } from "../common/data-copy.ts";
import { idOf, memberOf, requireLogin } from "../common/members.ts";
import { titleOf, votersOf } from "../common/quorum.ts";
import { stopMember } from "../common/stop-start.ts";
import { type Diagnosis, diagnose } from "../diagnosis/diagnose.ts";
import { hasAnyStarted } from "../diagnosis/examine.ts";
import { type HostState, isRunning, machinesOf, type Outage } from "../diagnosis/facts.ts";
import { nextStep, stepReport, uncomparedText } from "../diagnosis/next-step.ts";
import { examineWithPeers } from "../diagnosis/peers.ts";
import { canStart, hasPrecautions, type Start, startBesideLeader } from "../diagnosis/start.ts";

export interface StartOptions extends HostOptions {
  /** Copies the data of each stopped member before its start. */
  readonly keepsCopy: boolean;
  /** A command runs on each stopped host, and may be the fix for its data. */
  readonly mayRepair: boolean;
}

export interface StartPlan {
  /** They have lost their data. They are stopped, and are no part of the restart. */
  readonly leftStopped: readonly Machine[];
  /** They are stopped before any other member starts. */
  readonly stoppedFirst: readonly Machine[];
  readonly toCopy: readonly Machine[];
  /** They start together, and elect the leader. Empty if the cluster has one. */
  readonly together: readonly Machine[];
  /** No fact shows that they have the leader's history, so their hashes are compared after their start. */
  readonly unproven: readonly Machine[];
  /** Hosts that the plan must change, but that the operator has not listed. */
  readonly unlisted: readonly Machine[];
  readonly report: Report;
  /** Comes before "Continue?". */
  readonly condition: string;
}

export const NO_START: StartPlan = {
  leftStopped: [],
  stoppedFirst: [],
  toCopy: [],
  together: [],
  unproven: [],
  unlisted: [],
  report: undefined,
  condition: "",
};

/** A leader may serve beside these, but the members that are down need not be part of its cluster. */
const NO_START_BESIDE: readonly Diagnosis["kind"][] = ["unmounted", "finish restore", "finish recovery"];

export const addresses = (machines: readonly Machine[]): string => machines.map(({ address }) => address).join(", ");

interface Examined {
  readonly outage: Outage;
  readonly diagnosis: Diagnosis;
  readonly listed: readonly HostState[];
  /** As the restart sees the cluster. */
  readonly view: View;
}

/** Returns undefined if the diagnosis has another step for a listed host. */
function startIn({ outage, diagnosis, listed }: Examined, { mayRepair }: StartOptions): Start | undefined {
  if (diagnosis.kind === "split brain") {
    // The choice of a cluster that has a leader may begin with the start of its own members.
    const starts = diagnosis.choices.flatMap(({ next }) => (next.kind === "start" ? next : []));
    return starts.find(({ hosts }) => hosts.length === listed.length && hosts.every((host) => listed.includes(host)));
  }
  const [cluster, second] = outage.clusters;
  if (!cluster?.hasLeader) return diagnosis.kind === "start" ? diagnosis : undefined;
  const isBehind = diagnosis.kind === "unexamined" && diagnosis.reason === "behind";
  if (second || isBehind || NO_START_BESIDE.includes(diagnosis.kind)) return undefined;

  const stopped = listed.filter((host) => !isRunning(host));
  const isAnyLost = stopped.some((host) => !host.readError && !canStart(host, cluster));
  return isAnyLost && !mayRepair ? undefined : startBesideLeader(cluster, stopped);
}

/** Only a person may let a member start that could overwrite a running one. */
function riskReport(session: Session, start: Start, { access }: Inventory): Report {
  const saves = start.uncompared.map(({ member, status }) => {
    const name = titleOf(member);
    if (!status) return sentence(`${name} answers no client, so first stop it, and copy its data directory.`);
    const command = access.textAt(status.endpoint, ["snapshot", "save", `${name}-before-restart.db`]);
    return [sentence(`To save the data of ${name} first, run ${access.laterLocation}:`), commandLine(command)];
  });
  if (!session.isUnattended) return [warning(uncomparedText(start)), saves];
  throw new HostError(
    "a start could overwrite the writes of a member that runs",
    sentence(`${uncomparedText(start)} List that host too, or repeat this command without --yes.`),
    saves,
  );
}

function planWithLeader(start: Start, { view }: Examined): StartPlan {
  const stopped = start.hosts;
  const toCopy = stopped.filter((host) => start.toCopy.includes(host) || host.readError);
  return {
    ...NO_START,
    toCopy: machinesOf(toCopy),
    // Its own host may be the only route to the cluster.
    together: view.leader === undefined ? machinesOf(stopped) : [],
    unproven: machinesOf(start.uncompared.length > 0 ? stopped : toCopy),
    report:
      start.uncompared.length > 0 &&
      sentence(
        `${uncomparedText(start)} The start may overwrite writes that only ${addresses(machinesOf(stopped))} has, and its hash is compared afterwards.`,
      ),
  };
}

function planWithoutLeader(start: Start, { listed }: Examined): StartPlan {
  const { cluster, hosts, toStop, toCopy, first } = start;
  const lost = listed.filter(
    (host) => toStop.includes(host) || (host.copy !== undefined && !isRunning(host) && !canStart(host, cluster)),
  );
  const rest = listed.filter((host) => !lost.includes(host));
  const mayRun = (host: HostState): boolean => isRunning(host) || host.machine.runner.unit.isRunning;
  const needed = hasPrecautions(start) ? [...toStop, ...hosts] : hosts.filter((host) => !isRunning(host));
  const together = (first.length > 0 ? first : hosts).filter((host) => listed.includes(host));
  const later = rest.filter((host) => !together.includes(host) && (hasPrecautions(start) || !isRunning(host)));
  return {
    ...NO_START,
    leftStopped: machinesOf(lost),
    stoppedFirst: hasPrecautions(start) ? machinesOf(rest.filter(mayRun)) : [],
    toCopy: machinesOf([...toCopy, ...rest.filter((host) => host.readError && !isRunning(host))]),
    together: machinesOf(together),
    unlisted: machinesOf(needed.filter((host) => !listed.includes(host))),
    report: [
      lost.length > 0 &&
        sentence(
          `etcd on ${addresses(machinesOf(lost))} has lost its data, and could elect a member that lacks writes. It is stopped first, and stays stopped.`,
        ),
      later.length > 0 &&
        sentence(`etcd on ${addresses(machinesOf(later))} starts when the others have elected a leader.`),
    ],
  };
}

/** @throws HostError if an unfinished recovery or restore keeps one of them from starting */
function requireUnblocked(hosts: readonly HostState[]): void {
  const blocked = hosts.filter((host) => !isRunning(host) && host.record?.isBlocked);
  if (blocked.length === 0) return;
  const command = blocked.some(({ record }) => record?.restore) ? "restore" : "recover";
  throw new HostError(
    `an unfinished \`cluster ${command}\` keeps etcd from starting on ${addresses(machinesOf(blocked))}`,
    sentence("`etcdctl cluster doctor` on all hosts says how to end it."),
  );
}

/** A leader's cluster serves without these members, so beside one, only --keep-copy makes a lack of room an error. */
async function withCopies(plan: StartPlan, { listed }: Examined, { keepsCopy }: StartOptions): Promise<StartPlan> {
  const stopped = machinesOf(listed.filter((host) => !isRunning(host)));
  const wanted = [...new Set([...plan.toCopy, ...(keepsCopy ? stopped : [])])].filter(
    (machine) => !plan.leftStopped.includes(machine),
  );
  const lacks = await onAll(wanted, lackOfRoom);
  const lack = lacks.find((fact, i) => fact && (keepsCopy || !plan.unproven.includes(wanted[i] as Machine)));
  if (lack) {
    const risk =
      "The start may overwrite writes that only this host has. Free disk space there, and repeat this command.";
    throw new HostError(lack, sentence(risk), sentence(RESTART_OTHERS));
  }

  const toCopy = wanted.filter((_, i) => !lacks[i]);
  const report = [
    plan.report,
    toCopy.length > 0 &&
      sentence(`The start may overwrite writes that only ${addresses(toCopy)} has, so that data is copied first.`),
    lacks.map((fact) => fact !== undefined && warning(`${fact}, so the start may overwrite writes that only it has.`)),
  ];
  return { ...plan, toCopy, report };
}

/** It changes nothing. @throws HostError with doctor's step, unless that is the start of the listed members */
export async function planStart(
  session: Session,
  inventory: Inventory,
  options: StartOptions,
  view: View,
): Promise<StartPlan> {
  const outage = await examineWithPeers(session, inventory);
  const listed = outage.hosts.slice(0, inventory.machines.length);
  const examined = { outage, diagnosis: diagnose(outage), listed, view };
  requireUnblocked(listed);
  requireLogin(view);

  const start = startIn(examined, options);
  if (!start || start.mayBeServing) {
    if (await hasAnyStarted(outage))
      throw new HostError("a member has started while its data was read", sentence("Repeat this command."));
    const { operands, invocation } = options;
    throw new HostError(
      start
        ? "the members run, and may be serving"
        : "a start of these members could lose writes, or would not be enough",
      stepReport(nextStep(examined.diagnosis, { operands, invocation, outage, access: inventory.access })),
      sentence("`etcdctl cluster doctor` on all hosts also lists the causes."),
    );
  }
  if (start.cluster.hasLeader) return withCopies(planWithLeader(start, examined), examined, options);

  const plan = await withCopies(planWithoutLeader(start, examined), examined, options);
  if (start.uncompared.length === 0) return plan;
  const names = start.uncompared.map(({ member }) => titleOf(member)).join(", ");
  const condition = `If ${names} was restored meanwhile, this start can overwrite its writes. `;
  return { ...plan, report: [plan.report, riskReport(session, start, inventory)], condition };
}

export async function prepareStart(session: Session, { leftStopped, stoppedFirst, toCopy }: StartPlan): Promise<void> {
  session.requireLocks();
  await onAll([...leftStopped, ...stoppedFirst], (machine) => stopMember(session, machine));
  await onAll(toCopy, async (machine) => {
    session.say(sentence(`Copying the member's data on ${machine.address}`));
    session.say(sentence(`The copy is in ${machine.address}:${await copyMember(machine)}.`));
  });
}

/**
 * Compares a started member with a follower, because a member applies nothing while it hashes.
 * @throws HostError if their data is proven to differ. The member is stopped then.
 */
export async function requireSameData(
  session: Session,
  { access }: Inventory,
  machine: Machine,
  { invocation }: HostOptions,
): Promise<void> {
  const view = await access.view();
  if (memberOf(view, machine)?.isLearner)
    return session.say(
      warning(`the data on ${machine.address} could not be compared, because a learner tells no hash.`),
    );
  const serving = votersOf(view).flatMap(({ id, name, status }) => (status?.isServing ? { id, name, ...status } : []));
  const own = serving.find(({ id }) => id === idOf(machine));
  const follower = serving.find((each) => each !== own && each.id !== view.leader);
  const differsFrom = async (other: typeof own): Promise<boolean | undefined> => {
    const request = own && other && { members: [own, other] };
    const pairs = request && (await orHostError(access.ask("differentHashes", "cannot compare the hashes", request)));
    return Array.isArray(pairs) ? pairs.length > 0 : undefined;
  };
  const differs = await differsFrom(follower);
  if (differs === false)
    return session.say(sentence(`The hash of ${machine.address} equals that of ${follower?.name}.`));
  const leader = serving.find((each) => each !== own && each.id === view.leader);
  if (!differs || (await differsFrom(leader)) === false) {
    const fact = differs
      ? `the data on ${machine.address} equals the leader's, but not that of ${follower?.name}`
      : `the data on ${machine.address} could not be compared with the cluster's`;
    return session.say(warning(`${fact}. To compare all members, run \`etcdctl doctor --hashes\` as root.`));
  }

  await stopMember(session, { ...machine, host: machine.host.uninterrupted });
  const endpoints = serving.filter((each) => each !== own).map(({ endpoint }) => endpoint);
  session.stateOnFailure = [
    sentence(
      `etcd on ${machine.address} was stopped again. If the other members have the data that you want, replace it:`,
    ),
    commandLine(invocation.with({ command: "join", hosts: [machine], flags: ["--replace"], endpoints })),
  ];
  throw new HostError(`the member on ${machine.address} has other data than ${follower?.name}`);
}
