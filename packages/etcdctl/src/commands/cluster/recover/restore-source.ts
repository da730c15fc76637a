// Restores the host with the newest data as a cluster of one.
import { keyCountText, sentence } from "@etcd-ts/cli";
import type { Machine } from "../../../hosts/machine.ts";
import type { Session } from "../../../hosts/session.ts";
import { HostError, onAll } from "../../../hosts/steps.ts";
import { identityOf } from "../common/members.ts";
import { recordFileOf, type RecoveryRecord, saveRecord, type SourceRestore } from "../common/recovery-record.ts";
import { removeCopy } from "../common/state-files.ts";
import type { Diagnosis, FinishRecovery } from "../diagnosis/diagnose.ts";
import { type HostState, machinesOf, positionOf } from "../diagnosis/facts.ts";
import { raisedBump } from "../restore/bump.ts";
import {
  type AllDependents,
  elsewhereReport,
  findDependents,
  stopDependents,
  withEarlier,
} from "../restore/dependents.ts";
import { checkSecrets, type Secrets } from "../restore/encryption.ts";
import { conditionsOf } from "../restore/index.ts";
import { makePlan, replaceMember, targetOf } from "../restore/member.ts";
import { refuseRunningPatroni } from "../restore/unattended.ts";
import { confirmFurther, type Described, initialClusterOf, requireSourceStart, votersFor } from "./confirm.ts";
import { decide, type Examined, examineAgain, type RecoverOptions } from "./examine.ts";
import { keepSnapshot, mayLackKeys, objectionToLoss, reuseSnapshot, salvageNewest } from "./snapshot.ts";

/** A host that is, or is to become, a voter of the recovered cluster. */
export interface Voter {
  readonly machine: Machine;
  readonly stateBefore: "old" | "none" | "restored" | "served";
  /** Undefined if an earlier run has finished with this host. */
  readonly record: RecoveryRecord | undefined;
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

const withName = (machine: Machine): Machine => ({ ...machine, name: identityOf(machine).name });

/** Both checks read the snapshot on the first host, and the settings of all. */
async function checkClients(hosts: readonly HostState[], { inventory }: Examined, options: RecoverOptions) {
  const machines = machinesOf(hosts);
  const [found, secrets] = await Promise.all([
    findDependents(machines, options.stopUnits, inventory.access),
    checkSecrets(machines, options.allowsUnreadableSecrets, machines[0]),
  ]);
  const dependents = { ...found, hosts: found.hosts.map((each, i) => withEarlier(each, hosts[i]?.record?.units)) };
  return { dependents, secrets };
}

/** Makes all checks of a restore on the source. The new revision must exceed that of every host. */
async function planFor(source: Machine, machines: readonly Machine[]) {
  // The lost majority may have continued, so old leader keys must go even if this is the newest data that is left.
  const flags = [`--initial-cluster=${initialClusterOf([source])}`, "--drop-short-leases"];
  const first = await makePlan(source, flags);
  const raised = raisedBump(first.plan, flags, machines);
  const { plan } = raised ? await makePlan(source, [...flags, raised]) : first;
  await targetOf(withName(source), plan.anyMachine);
  return plan;
}

/** Takes all steps that can still be taken back: the snapshot, the checks, the records, and the stop of the clients. */
export async function prepareRestore(
  session: Session,
  stopped: Examined,
  confirmed: Described,
  options: RecoverOptions,
): Promise<Restored> {
  const decision = decide(stopped, options);
  if (!decision) throw new HostError("the members still serve, although their units were stopped");
  const { cluster } = decision;
  const source = cluster.source.machine;
  const voters = votersFor(stopped, cluster);
  const hosts = [...new Set([...voters, ...stopped.outage.hosts])];
  await confirmFurther(session, decision.objections, confirmed.decision.objections);
  await requireSourceStart(source, voters.length > 1);

  const salvaged = await salvageNewest(session, cluster);
  const doubtful = mayLackKeys(salvaged) ? await keepSnapshot(source) : undefined;
  if (doubtful)
    await confirmFurther(session, [await objectionToLoss(salvaged, cluster, doubtful, options.invocation)], []);

  const planning = planFor(source, stopped.inventory.machines);
  const checking = checkClients(hosts, stopped, options);
  await onAll<Promise<unknown>, unknown>([planning, checking], (step) => step);
  const { dependents, secrets } = await checking;
  const conditions = conditionsOf({ clients: dependents, secrets });
  if (session.isUnattended) refuseRunningPatroni({ clients: dependents });
  session.say(secrets.warnings, elsewhereReport(dependents));
  if (conditions !== "") await session.confirm(`${conditions}Continue?`);

  session.requireLocks();
  const restore: SourceRestore = {
    plan: await planning,
    source: source.address,
    revision: salvaged.revision,
    snapshot: doubtful ?? (await keepSnapshot(source)),
    leftOut: cluster.missing.map(({ member }) => member.name || member.id),
    loss: doubtful && salvaged.loss,
  };
  const all = await onAll(hosts, async (host): Promise<Voter> => {
    const role = host === cluster.source ? "source" : voters.includes(host) ? "voter" : "learner";
    if (!host.record)
      throw new HostError(`${host.machine.address}:${recordFileOf(host.machine)} has been deleted during this run`);
    const record = { ...host.record, planned: { restore, role, position: positionOf(host, stopped.outage) } } as const;
    await saveRecord(host.machine, record);
    return { machine: host.machine, stateBefore: host.copy ? "old" : "none", record };
  });
  await stopDependents(dependents.hosts, (line) => session.say(line));
  const members = all.slice(0, 1);
  return {
    examined: stopped,
    restore,
    isResumed: false,
    members,
    toJoin: all.slice(1, voters.length),
    dependents,
    secrets,
  };
}

async function replaceSource(session: Session, source: Machine, { plan }: SourceRestore): Promise<string | undefined> {
  const { address } = source;
  session.stateOnFailure = sentence(
    "The recovery is not finished, and etcd cannot start on these hosts. Run the same command again.",
  );
  session.say(sentence(`Restoring ${address}`));
  const { earlierKeptDir, keptDir, droppedKeys } = await replaceMember(withName(source), plan.anyMachine);
  await removeCopy(source.host);

  const kept = earlierKeptDir ?? keptDir;
  const dropped = droppedKeys ? `, without ${keyCountText(droppedKeys)} with short leases` : "";
  session.say(sentence(`Restored ${address}${dropped}.${kept ? ` The old data is in ${kept}.` : ""}`));
  return kept;
}

export async function restoreSource(session: Session, prepared: Restored): Promise<Restored> {
  const source = prepared.members[0] as Voter;
  const keptDir = await replaceSource(session, source.machine, prepared.restore);
  return { ...prepared, members: [{ ...source, keptDir }] };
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
  await replaceSource(session, machine, restore);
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
  session.say(sentence(`Resuming the recovery from ${restore.source}`));

  // The operator has accepted the findings of these checks. A reboot may have started the clients again.
  await reuseSnapshot(first, restore.snapshot);
  const { dependents, secrets } = await checkClients(hosts, examined, { ...options, allowsUnreadableSecrets: true });
  await removeCopy(first.host);
  if (!cluster.hasLeader) await stopDependents(dependents.hosts, (line) => session.say(line));

  const voterOf = ({ machine, record }: HostState, stateBefore: Voter["stateBefore"]): Voter => ({
    machine,
    record,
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
