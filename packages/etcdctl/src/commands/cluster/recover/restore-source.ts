// Restores the host with the newest data as a cluster of one.
import { sentence } from "@etcd-ts/cli";
import type { Machine } from "../../../hosts/machine.ts";
import type { Session } from "../../../hosts/session.ts";
import { HostError, onAll } from "../../../hosts/steps.ts";
import type { Diagnosis, FinishRecovery } from "../diagnosis/diagnose.ts";
import { type FoundCluster, type HostState, machinesOf, positionOf, revisionOf } from "../diagnosis/facts.ts";
import { type AllDependents, elsewhereReport, findDependents, stopDependents, withEarlier } from "../job/dependents.ts";
import { buildMember } from "../job/member.ts";
import { type JobRecord, recordFileOf, type SourceRestore } from "../job/record.ts";
import { unfinishedReport } from "../job/roll-back.ts";
import { type Built, earlierUnits, exchangeOn, type JobRun } from "../job/run.ts";
import { removeCopy } from "../job/snapshot-copy.ts";
import { planAbove } from "../restore/bump.ts";
import { checkSecrets, type Secrets } from "../restore/encryption.ts";
import { conditionsOf } from "../restore/plan.ts";
import { refuseRunningPatroni } from "../restore/unattended.ts";
import { confirmFurther, type Described, initialClusterOf, requireSourceStart, votersFor } from "./confirm.ts";
import { decide, type Examined, examineAgain, type RecoverOptions, runFor, withName } from "./examine.ts";
import { keepSnapshot, mayLackKeys, objectionToLoss, reuseSnapshot, salvageNewest } from "./snapshot.ts";

/** A host that is, or is to become, a voter of the recovered cluster. */
export interface Voter {
  readonly machine: Machine;
  readonly stateBefore: "old" | "none" | "restored" | "served";
  /** Undefined if an earlier run has finished with this host. */
  readonly record: JobRecord | undefined;
  readonly keptDir?: string | undefined;
}

/** The result of all steps up to the start of the source. */
export interface Restored {
  readonly examined: Examined;
  readonly restore: SourceRestore;
  readonly isResumed: boolean;
  /** The members of the recovered cluster, the source first, and the hosts that have yet to join. */
  readonly members: readonly Voter[];
  readonly toJoin: readonly Voter[];
  readonly dependents: AllDependents;
  readonly secrets: Secrets;
}

/** The result of all steps that can still be taken back. */
interface Prepared extends Pick<Restored, "examined" | "restore" | "dependents" | "secrets"> {
  /** The source first. */
  readonly voters: readonly HostState[];
  readonly built: Built;
}

/** Both checks read the snapshot on the first host, and the settings of all. */
async function checkClients(hosts: readonly HostState[], { inventory, outage }: Examined, options: RecoverOptions) {
  const machines = machinesOf(hosts);
  const [found, secrets] = await Promise.all([
    findDependents(machines, options.stopUnits, inventory.access),
    checkSecrets(machines, options.allowsUnreadableSecrets, machines[0] as Machine),
  ]);
  const dependents = {
    ...found,
    hosts: found.hosts.map((each) => withEarlier(each, earlierUnits(outage.job, each.machine))),
  };
  return { dependents, secrets };
}

async function buildSource(session: Session, source: Machine, { plan }: Pick<SourceRestore, "plan">): Promise<Built> {
  const machine = withName(source);
  session.say(sentence(`Building the new member on ${machine.address}`));
  const { droppedKeys } = await buildMember(machine, plan.anyMachine, { isBeforeStop: false });
  return { machine, oldId: machine.data.member?.id, droppedKeys };
}

/** Two clusters that ran may look like one once they are stopped. The source must still be in the chosen one. */
function asChosen(cluster: FoundCluster, { examined, decision }: Described): FoundCluster {
  const isGivenUp = ({ machine }: HostState): boolean =>
    examined.outage.clusters.some(
      (other) => other !== decision.cluster && other.hosts.some((each) => each.machine.text === machine.text),
    );
  if (!isGivenUp(cluster.source)) return cluster;
  const hosts = cluster.hosts.filter((host) => !isGivenUp(host));
  const [source] = hosts.toSorted((a, b) => (revisionOf(b) ?? 0) - (revisionOf(a) ?? 0));
  if (!source) throw new HostError("the data of the chosen cluster cannot be read any more");
  return { ...cluster, hosts, source, base: undefined };
}

/** Writes the snapshot, checks it, and builds the source's new member. */
export async function prepareRestore(
  session: Session,
  stopped: Examined,
  confirmed: Described,
  options: RecoverOptions,
): Promise<Prepared> {
  const decision = decide(stopped, options);
  if (!decision) throw new HostError("the members still serve, although their units were stopped");
  const cluster = asChosen(decision.cluster, confirmed);
  const source = cluster.source.machine;
  const voters = votersFor(stopped, cluster);
  const hosts = [...new Set([...voters, ...stopped.outage.hosts])];
  await confirmFurther(session, decision.objections, confirmed.decision.objections);
  await requireSourceStart(source, voters.length > 1);

  const salvaged = await salvageNewest(session, cluster);
  const doubtful = mayLackKeys(salvaged) ? await keepSnapshot(source) : undefined;
  if (doubtful)
    await confirmFurther(session, [await objectionToLoss(salvaged, cluster, doubtful, options.invocation)], []);

  // The lost majority may have continued, so old leader keys must go even if this is the newest data that is left.
  const flags = [`--initial-cluster=${initialClusterOf([source])}`, "--drop-short-leases"];
  const planning = planAbove(stopped.inventory.machines, source, flags);
  const checking = checkClients(hosts, stopped, options);
  await onAll<Promise<unknown>, unknown>([planning, checking], (step) => step);
  const { dependents, secrets } = await checking;
  const conditions = conditionsOf({ clients: dependents, secrets });
  if (session.isUnattended) refuseRunningPatroni({ clients: dependents });
  session.say(secrets.warnings, elsewhereReport(dependents));
  if (conditions !== "") await session.confirm(`${conditions}Continue?`);

  const { plan } = await planning;
  const built = await buildSource(session, source, { plan });
  const restore: SourceRestore = {
    plan,
    source: source.address,
    revision: salvaged.revision,
    snapshot: doubtful ?? (await keepSnapshot(source)),
    leftOut: cluster.missing.map(({ member }) => member.name || member.id),
    loss: doubtful && salvaged.loss,
  };
  return { examined: stopped, restore, dependents, secrets, voters, built };
}

/** Stops the clients, and exchanges the source's member. */
export async function restoreSource(session: Session, run: JobRun, prepared: Prepared): Promise<Restored> {
  const { examined, restore, dependents, secrets, voters, built } = prepared;
  const { outage } = examined;
  await run.hold(dependents);
  await stopDependents(dependents.hosts, (line) => session.say(line));

  const plannedFor = ({ text }: Machine): JobRecord["planned"] => {
    const host = outage.hosts.find(({ machine }) => machine.text === text) as HostState;
    const role = host === voters[0] ? "source" : voters.includes(host) ? "voter" : "learner";
    return { restore, role, position: positionOf(host, outage) };
  };
  const [keptDir] = await run.exchange({ plan: restore.plan }, [built], plannedFor);
  session.stateOnFailure = unfinishedReport("recover");
  await removeCopy(built.machine.host);

  const [source, ...toJoin] = voters.map(
    ({ machine, copy }): Voter => ({ machine, stateBefore: copy ? "old" : "none", record: run.recordOf(machine) }),
  );
  const members = [{ ...(source as Voter), keptDir }];
  return { examined, restore, isResumed: false, members, toJoin, dependents, secrets };
}

/** Finishes a restore that was cut off between moving the old member away and moving the new one in. */
export async function redoRestore(
  session: Session,
  examined: Examined,
  { host, restore }: Diagnosis & { readonly kind: "restore source" },
): Promise<Examined> {
  const { machine } = host;
  if (!(await reuseSnapshot(machine, restore.snapshot))) {
    throw new HostError(
      `${machine.address} has no member, and the snapshot ${restore.snapshot} of the unfinished recovery is gone`,
      sentence(`Put that file back. To recover without this host's data, delete ${recordFileOf(machine)} there.`),
    );
  }
  session.stateOnFailure = unfinishedReport("recover");
  await exchangeOn(session, await buildSource(session, machine, restore), restore);
  await removeCopy(machine.host);
  const now = await examineAgain(session, examined);
  if (now.diagnosis.kind === "restore source")
    throw new HostError(`the restored member on ${machine.address} cannot be read`);
  return now;
}

/** Returns what `restoreSource` has returned to an earlier run, from what the hosts have now. */
export async function resumeRestored(
  session: Session,
  examined: Examined,
  { cluster, restore, toJoin }: FinishRecovery,
  options: RecoverOptions,
): Promise<Restored> {
  const isSource = ({ machine }: HostState): number => Number(machine.address === restore.source);
  const members = cluster.hosts.filter((host) => !toJoin.includes(host)).sort((a, b) => isSource(b) - isSource(a));
  const hosts = [...new Set([...members, ...examined.outage.hosts])];
  const first = (hosts[0] as HostState).machine;
  session.stateOnFailure = unfinishedReport("recover");
  session.say(sentence(`Resuming the recovery from ${restore.source}`));

  // The operator has accepted the findings of these checks.
  await reuseSnapshot(first, restore.snapshot);
  const { dependents, secrets } = await checkClients(hosts, examined, { ...options, allowsUnreadableSecrets: true });
  await removeCopy(first.host);
  const run = runFor(session, examined, options);
  if (!cluster.hasLeader) {
    await run.hold(dependents);
    await stopDependents(dependents.hosts, (line) => session.say(line));
  }

  const voterOf = ({ machine }: HostState, stateBefore: Voter["stateBefore"]): Voter => ({
    machine,
    record: run.recordOf(machine),
    stateBefore,
  });
  return {
    examined,
    restore,
    isResumed: true,
    members: members.map((host) => voterOf(host, cluster.hasLeader ? "served" : "restored")),
    toJoin: toJoin.map((host) => voterOf(host, host.copy ? "old" : "none")),
    dependents,
    secrets,
  };
}
