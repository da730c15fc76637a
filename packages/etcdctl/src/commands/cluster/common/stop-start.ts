// Stops and starts a member, and waits until it is healthy.
import { commandLine, type Report, sentence, shellCommand, terminalText } from "@etcd-ts/cli";
import type { MemberView, View } from "../../../agent/view.ts";
import { awaitApiServer, hasApiServer } from "../../../hosts/api-server.ts";
import type { ClusterAccess } from "../../../hosts/cluster-access.ts";
import { isStopped, type Machine } from "../../../hosts/machine.ts";
import type { StartWatch } from "../../../hosts/runner.ts";
import type { Session } from "../../../hosts/session.ts";
import { HostError, onAll, orHostError } from "../../../hosts/steps.ts";
import { dependentsOf, inactiveOf, namesOf, startUnits, type Unit } from "../../../hosts/systemd.ts";
import { isPatroni } from "../../../hosts/patroni.ts";
import { reasonNotServing } from "./quorum.ts";
import { requireLogin } from "./members.ts";

/** For a member, its API server and its other units, each. */
const START_WAIT_MS = 300_000;
/** For a lost connection to a host whose member is stopped. */
const RECONNECT_WAIT_MS = 60_000;
/** A kubelet starts etcd within seconds. If it does not, the others go on without it. */
const KUBELET_WAIT_MS = 7_000;

/** A member that is stopped and started again. */
export interface RestartTarget {
  readonly machine: Machine;
  /** systemd stops these together with etcd. */
  readonly dependents: readonly Unit[];
}

export const unitsOf = ({ machine, dependents }: RestartTarget): string[] =>
  namesOf([machine.runner.unit, ...dependents]);

/** @param otherWay how to do the job without a stop @throws HostError if Patroni would stop too */
export async function restartTargetOf(machine: Machine, otherWay?: Report): Promise<RestartTarget> {
  const { address, host, runner } = machine;
  const dependents = await dependentsOf(host, [runner.unit], "stopped");
  const patroni = dependents.find(isPatroni);
  if (!patroni) return { machine, dependents };

  throw new HostError(
    `systemd would stop ${patroni.name} together with ${runner.unit.name} on ${address}, and PostgreSQL would fail over`,
    otherWay ?? sentence(`Let ${patroni.name} only want that unit, and not require it.`),
  );
}

/** @throws HostError if etcd has outlived the stop */
export async function stopMember(
  session: Session,
  machine: Machine,
  { keepsData = true }: { readonly keepsData?: boolean } = {},
): Promise<void> {
  const { address, host, runner, data } = machine;
  if (runner.unit.isRunning || data.isRunning) session.say(sentence(`Stopping ${runner.title} on ${address}`));
  await runner.stop(host, { keepsData });
  if (await isStopped(machine)) return;
  throw new HostError(`etcd still runs on ${address}, so the unit that was stopped is not etcd's. Name it with --unit`);
}

/**
 * Starts members that are all stopped, also after Ctrl-C. A peer that is still down costs a starting member no time, unlike
 * one that is starting too. Returns the errors of the hosts on which that has failed.
 */
export async function startMembers(
  session: Session,
  hosts: readonly { readonly machine: Machine; readonly units: readonly string[] }[],
): Promise<ReadonlyMap<Machine, HostError>> {
  const failures = new Map<Machine, HostError>();
  const alone = hosts.filter(({ machine }) => machine.runner.startsAlone);
  const start = async (each: (typeof hosts)[number]): Promise<void> => {
    const machine = { ...each.machine, host: each.machine.host.uninterrupted };
    session.say(sentence(`Starting ${each.units.join(", ")} on ${machine.address}`));
    await startUnits(machine.host, each.units);
    if (!alone.slice(0, -1).includes(each)) return;
    const awaited = (stopped: boolean): string | false => stopped && `etcd on ${machine.address}`;
    await session.wait(() => isStopped(machine), awaited, { timeoutMs: KUBELET_WAIT_MS, isUninterrupted: true });
  };
  const attempt = async (each: (typeof hosts)[number]): Promise<void> => {
    const result = await orHostError(start(each));
    if (result instanceof HostError) failures.set(each.machine, result);
  };

  await onAll(
    hosts.filter((each) => !alone.includes(each)),
    attempt,
  );
  for (const each of alone) await attempt(each);
  return failures;
}

/** Keeps trying, because the member is down. */
export async function startAgain(session: Session, machine: Machine, units: readonly string[]): Promise<StartWatch> {
  const { address, host, runner, dataDir } = machine;
  const attempt = async (): Promise<StartWatch> => {
    // A job may have outlived a lost connection.
    if (!(await host.succeeds(["flock", "-n", dataDir, "true"]))) {
      session.say(sentence(`Waiting for a job that still uses ${dataDir} on ${address}`));
      await host.run(["flock", dataDir, "true"]);
    }
    const watch = await runner.watchStart(host);
    await startUnits(host, units);
    return watch;
  };
  const result = await session.wait(
    () => orHostError(attempt()),
    (last) => last instanceof HostError && `a start on ${address} to succeed`,
    { timeoutMs: RECONNECT_WAIT_MS, isUninterrupted: true },
  );
  if (result instanceof HostError) throw result;
  return result;
}

/** A member that was started, on a host or in a pod. */
export interface Watched {
  readonly machine: Pick<Machine, "address">;
  readonly id: string;
  readonly watch: StartWatch;
}

export type Started = RestartTarget & Watched;

/**
 * Waits until `look` returns no reason to go on waiting.
 * @throws HostError with the end of the member's log, if it exits or the time is up
 */
export async function awaitWhileRunning(
  session: Session,
  { machine, watch }: Watched,
  look: () => Promise<string | undefined>,
): Promise<void> {
  const attempt = async () => {
    const reason = await look();
    return { reason, hasExited: reason !== undefined && (await watch.hasExited()) };
  };
  const { reason, hasExited } = await session.wait(
    attempt,
    (last) => last.reason !== undefined && !last.hasExited && `etcd on ${machine.address}, which ${last.reason}`,
    { timeoutMs: START_WAIT_MS },
  );
  if (reason === undefined) return;

  const text = hasExited ? "has exited" : `${reason} after ${START_WAIT_MS / 60_000} minutes`;
  throw new HostError(`etcd on ${machine.address} ${text}`, await watch.log());
}

/** The old process was seen to end, so any answer of that member comes from a new one. */
export async function awaitServing(
  session: Session,
  access: ClusterAccess,
  started: Watched,
  onView: (view: View) => void = () => {},
): Promise<MemberView> {
  let member: MemberView | undefined;
  await awaitWhileRunning(session, started, async () => {
    if (!access.hasRoute) await access.chooseRoute();
    const view = await orHostError(access.view());
    const isSeen = !(view instanceof HostError) && view.members.some(({ id, status }) => id === started.id && status);
    if (!isSeen && access.hasNewSettings(started.machine.address)) await access.chooseRoute();
    if (view instanceof HostError) return `cannot be checked, because this command ${view.message}`;
    requireLogin(view);
    onView(view);
    member = view.members.find(({ id }) => id === started.id);
    if (!member?.status) return member?.silence ?? `does not answer ${access.location}`;
    return member.status.leader === view.leader ? reasonNotServing(member.status) : "has no leader";
  });
  return member as MemberView;
}

/** Returns the units that are still not active when the time is up. */
export const awaitUnits = (session: Session, { host }: Machine, names: readonly string[], timeoutMs: number) =>
  session.wait(
    () => inactiveOf(host, names),
    (inactive) => inactive.length > 0 && `${inactive.join(", ")} on ${host.address}`,
    { timeoutMs },
  );

/** Waits for the API server, and for the units that were active before the stop. */
export async function awaitDependents(session: Session, { machine, dependents }: RestartTarget): Promise<void> {
  if (hasApiServer(machine)) await awaitApiServer(session, machine, START_WAIT_MS);

  const awaited = namesOf(dependents.filter(({ isActive }) => isActive));
  const inactive = await awaitUnits(session, machine, awaited, START_WAIT_MS);
  if (inactive.length > 0) throw new HostError(`started on ${machine.address}, but not active: ${inactive.join(", ")}`);
}

export interface Start {
  readonly host: string;
  readonly units: readonly string[];
}

export const startLines = (starts: readonly Start[]): Report =>
  starts.map(({ host, units }) =>
    commandLine(shellCommand(["systemctl", "start", ...units]), `  on ${terminalText(host)}: `),
  );
