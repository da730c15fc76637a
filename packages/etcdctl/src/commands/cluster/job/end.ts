// The end of a restore or a recovery: it cleans the hosts, and says how to start the units that it has held.
import { commandLine, type Report, report, sentence, warning } from "@etcd-ts/cli";
import { type Machine, parseOperand } from "../../../hosts/machine.ts";
import { findPatronis, type Patroni } from "../../../hosts/patroni.ts";
import type { Session } from "../../../hosts/session.ts";
import { HostError, onAll, orHostError } from "../../../hosts/steps.ts";
import { showUnit } from "../../../hosts/systemd.ts";
import { connectHosts, type HostOptions } from "../common/connect.ts";
import type { Invocation } from "../common/invocation.ts";
import { cleanHost, liftBlocks, uninterrupted } from "./blocks.ts";
import { planRestart, restartReport, stillStopped } from "./dependents.ts";
import { heldIn, type JobRecord, readRecord, recordedFacts, saveRecord } from "./record.ts";
import { examineJob, type Job, type JobHost, unlistedHosts } from "./state.ts";

/** @param hosts as operands */
export const unblockCommand = (invocation: Invocation, hosts: readonly string[]): string[] =>
  invocation.with({ command: "unblock", hosts: hosts.map((text) => parseOperand(text, "")) });

async function patronisOn({ machine, record }: JobHost): Promise<Patroni[]> {
  const held = heldIn(record);
  if (held.length === 0) return [];
  const units = await onAll(held, (name) => showUnit(machine.host, name));
  return (await findPatronis(machine, units)).filter(({ unit }) => held.includes(unit.name));
}

/** Returns the start lines of the held units that are stopped. Only all hosts together show which has the last primary. */
export async function heldReport(job: Job): Promise<Report> {
  const hosts = job.hosts.map(({ machine, record }) => ({ machine, held: heldIn(record), patronis: [] }));
  const ranking = onAll(job.hosts, patronisOn).then((found) =>
    planRestart(hosts.map((host, i) => ({ ...host, patronis: found[i] ?? [] }))),
  );
  const ranked = await orHostError(ranking);
  const restart = ranked instanceof HostError ? await planRestart(hosts) : ranked;

  const isWhole = unlistedHosts(job).length === 0 && job.hosts.every(({ record }) => record?.hosts);
  const mayBeElsewhere = job.record.isPatroniElsewhere === true || (restart.hasPatroni && !isWhole);
  const machines = hosts.map(({ machine }) => machine);
  return restartReport(await stillStopped(restart, machines), { mayBeElsewhere, hasOldLeaderKeys: false });
}

/** A host that has yet to join keeps only the block of etcd. */
async function release(machine: Machine): Promise<void> {
  const earlier = await readRecord(machine);
  if (!earlier) return cleanHost(machine);
  const record = { ...earlier, hosts: undefined, units: { ...earlier.units, held: [] } };
  await liftBlocks(machine, record);
  await saveRecord(machine, record);
}

/**
 * Call it when the start lines of the held units are printed. The members serve already, so a failure is only a warning.
 * Returns whether all is done.
 */
export async function endJob(
  session: Session,
  invocation: Invocation,
  { done, toJoin = [] }: { readonly done: readonly Machine[]; readonly toJoin?: readonly Machine[] },
): Promise<boolean> {
  const failing = async (machines: readonly Machine[], step: (machine: Machine) => Promise<void>) => {
    const results = await onAll(machines, (machine) => orHostError(step(uninterrupted(machine))));
    return machines.filter((_, i) => results[i] instanceof HostError).map(({ text }) => text);
  };
  const [left, held] = await Promise.all([failing(done, cleanHost), failing(toJoin, release)]);
  report(
    session.context.io.err,
    left.length > 0 && [
      warning(`the job's files and blocks may be left on ${left.join(", ")}. To remove them, run:`),
      commandLine(unblockCommand(invocation, left)),
    ],
    held.length > 0 &&
      warning(`the units that were stopped on ${held.join(", ")} may stay blocked until etcd has joined there.`),
  );
  return left.length + held.length === 0;
}

/** Ends a job whose result nobody has printed. Returns the start lines of its held units. */
export async function endInterruptedJob(session: Session, invocation: Invocation, job: Job) {
  const lines = await heldReport(job);
  const isToJoin = ({ record }: JobHost): boolean => job.phase !== "finished" && record?.isBlocked === true;
  const done = job.hosts.filter((host) => !isToJoin(host)).map(({ machine }) => machine);
  const toJoin = job.hosts.filter(isToJoin).map(({ machine }) => machine);
  return { lines, isDone: await endJob(session, invocation, { done, toJoin }) };
}

/** Ends the job of which a host has a record, if its join was the last step. Returns what the operator must know. */
export async function endAfterJoin(
  session: Session,
  { invocation }: HostOptions,
  { machine, record }: JobHost & { readonly record: JobRecord },
): Promise<Report> {
  const all = record.hosts ?? [];
  const { isUnverified = false } = machine;
  const others = all.filter(({ member }) => member !== record.units.member);
  const operands = others.map(({ text }) => ({ ...parseOperand(text, ""), isUnverified }));
  const examineAll = async (): Promise<Job | undefined> => {
    const hooks = { isDown: true, afterLogin: recordedFacts };
    const { machines } = await connectHosts(session, { operands, unit: undefined, invocation }, hooks);
    return examineJob([machine, ...machines]);
  };
  const job = await orHostError(others.length > 0 ? examineAll() : examineJob([machine]));
  if (job instanceof HostError) {
    const texts = all.map(({ text }) => text);
    return [
      warning(`an interrupted job may have left files and blocked units on other hosts, but ${job.message}.`),
      sentence("When all hosts have joined, remove them with:"),
      commandLine(unblockCommand(invocation, texts.length > 0 ? texts : [machine.text])),
    ];
  }
  if (!job) return undefined;

  const waiting = job.hosts.filter(({ record }) => record?.isBlocked && record.planned?.role !== "learner");
  if (waiting.length === 0) return (await endInterruptedJob(session, invocation, job)).lines;
  const addresses = waiting.map((each) => each.machine.address).join(", ");
  return sentence(`An unfinished job still keeps etcd from starting on ${addresses}. Join those hosts too.`);
}
