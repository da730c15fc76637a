// Calls off a restore or a recovery that has replaced no member.
import { commandLine, type Report, sentence } from "@etcd-ts/cli";
import { isStopped, type Machine } from "../../../hosts/machine.ts";
import type { Session } from "../../../hosts/session.ts";
import { HostError, onAll, orHostError } from "../../../hosts/steps.ts";
import { inactiveOf } from "../../../hosts/systemd.ts";
import type { HostOptions } from "../common/connect.ts";
import { type Start, startLines, startMembers } from "../common/stop-start.ts";
import { hasIntactData } from "../common/traces.ts";
import { cleanHost, liftBlocks, uninterrupted } from "./blocks.ts";
import { heldReport, unblockCommand } from "./end.ts";
import { discardBuilt } from "./member.ts";
import { type Exchange, readRecord } from "./record.ts";
import { isBuilding, type Job, type JobHost, judgeJob, unlistedHosts } from "./state.ts";

/** For a started etcd to open its database. */
const OPEN_WAIT_MS = 30_000;

export const UNCHANGED = sentence("No member was stopped or restored.");

export interface RolledBack {
  readonly report: Report;
  /** The job is gone from all of its hosts, and each member that was started runs. */
  readonly isDone: boolean;
  /** The hosts on which etcd was started again. */
  readonly started: readonly string[];
}

export function unfinishedReport(command: Job["command"]): Report {
  const job = command === "restore" ? "restore" : "recovery";
  return sentence(
    `The ${job} is not finished, and keeps etcd from starting. A member may have been replaced, so it cannot be called off. ` +
      `Run \`cluster ${command}\` again.`,
  );
}

interface Released {
  readonly machine: Machine;
  /** Empty unless its member is to run again. */
  readonly units: readonly string[];
  readonly wasStopped: boolean;
  /** Those that the operator must start. */
  readonly left: readonly string[];
}

/** A damaged member stays stopped, because a start can remove its last writes. An empty one could elect a member that lacks some. */
async function release(session: Session, { machine, record }: JobHost): Promise<Released> {
  const { ran = [], restarted = [], held = [] } = record?.isBlocked ? record.units : {};
  // A plan of release 0.17.0 has no hosts, and does not say whether etcd ran.
  const mayHaveRun = record?.isBlocked && !record.hosts ? [machine.runner.unit.name] : [];
  const units = [...new Set([...ran, ...mayHaveRun, ...restarted])].filter((name) => !held.includes(name));
  const wasStopped = ran.length > 0 && (await isStopped(machine));
  const isStarted = ran.length > 0 && (!wasStopped || (await hasIntactData(session, machine)));
  await liftBlocks(machine, undefined);
  const inactive = await inactiveOf(machine.host, units);
  if (isStarted) return { machine, units: wasStopped ? units : inactive, wasStopped, left: [] };
  return { machine, units: [], wasStopped: false, left: inactive };
}

/** Returns whether etcd runs. */
async function awaitRunning(session: Session, machine: Machine): Promise<boolean> {
  const awaited = (stopped: boolean): string | false => stopped && `etcd on ${machine.address}`;
  return !(await session.wait(() => isStopped(machine), awaited, { timeoutMs: OPEN_WAIT_MS, isUninterrupted: true }));
}

/** Takes a step on all, and returns the results of those on which it has worked. */
async function onReachable<Each, T>(all: readonly Each[], step: (each: Each) => Promise<T>): Promise<T[]> {
  const results = await onAll(all, (each) => orHostError(step(each)));
  return results.filter((result): result is Awaited<T> => !(result instanceof HostError));
}

const addressesOf = (hosts: readonly Pick<JobHost, "machine">[]): string =>
  hosts.map(({ machine }) => machine.address).join(", ");

const stoppedReport = (starts: readonly Start[]): Report =>
  starts.length > 0 && [
    sentence(
      "These units are still stopped. A start can remove the last writes of a damaged member, so first run `etcdctl cluster doctor`:",
    ),
    startLines(starts),
  ];

/**
 * Removes what was built. If it is proven that no member has been replaced, it also lifts the blocks, starts the intact
 * members that ran, and ends the job. Neither Ctrl-C nor a lost host keeps it from the others.
 * @param unsent an exchange that this run has recorded, but has asked no host to carry out
 */
export async function rollBack(
  session: Session,
  listed: readonly Machine[],
  { invocation }: HostOptions,
  unsent?: Exchange,
): Promise<RolledBack> {
  const machines = listed.map(uninterrupted);
  const hosts = await onReachable(machines, async (machine): Promise<JobHost> => {
    await discardBuilt(machine);
    return { machine, record: await readRecord(machine) };
  });
  const job = await judgeJob(hosts, unsent);
  if (job?.phase === "irreversible" || job?.phase === "superseded") {
    const needless = hosts.filter(({ record }) => !record || isBuilding(record));
    await onReachable(needless, ({ machine }) => cleanHost(machine));
    return { report: unfinishedReport(job.command), isDone: false, started: [] };
  }

  const wasBlocked = hosts.some(({ record }) => record?.isBlocked);
  if (wasBlocked) session.say(sentence("Rolling back"));
  const held = job && (await heldReport(job));
  const released = await onReachable(hosts, (host) => release(session, host));
  const failedStarts = await startMembers(
    session,
    released.filter(({ units }) => units.length > 0),
  );
  const cleaned = await onReachable(released, async (each) => {
    const failure = failedStarts.get(each.machine);
    if (failure) throw failure;
    await cleanHost(each.machine);
    return { ...each, isRunning: each.wasStopped && (await awaitRunning(session, each.machine)) };
  });

  const started = cleaned.filter(({ isRunning }) => isRunning);
  const exited = cleaned.filter(({ wasStopped, isRunning }) => wasStopped && !isRunning);
  const failed = machines.filter((machine) => !cleaned.some((each) => each.machine === machine));
  const rest = [...new Set([...failed.map(({ text }) => text), ...(job ? unlistedHosts(job) : [])])];
  const report = [
    wasBlocked ? sentence("No member was restored.") : hosts.length > 0 && UNCHANGED,
    started.length > 0 && sentence(`etcd was started again on ${addressesOf(started)}.`),
    exited.length > 0 &&
      sentence(`etcd was started on ${addressesOf(exited)}, but does not run. \`etcdctl cluster doctor\` says why.`),
    stoppedReport(
      released.flatMap(({ machine, left }) => (left.length > 0 ? { host: machine.address, units: left } : [])),
    ),
    held,
    rest.length > 0 && [
      sentence(
        `etcd may be blocked on ${rest.join(", ")}. To finish the job, repeat its command. To call it off, run:`,
      ),
      commandLine(unblockCommand(invocation, [...new Set([...machines.map(({ text }) => text), ...rest])])),
    ],
  ];
  const isDone = rest.length + exited.length === 0;
  return { report, isDone, started: started.map(({ machine }) => machine.address) };
}
