// Examines the hosts for `cluster recover`, and decides by their diagnosis whether it may go ahead.
import { commandLine, type Report, sentence } from "@etcd-ts/cli";
import { reexamine } from "../../../hosts/examine.ts";
import type { Machine } from "../../../hosts/machine.ts";
import type { Session, Unreached } from "../../../hosts/session.ts";
import { HostError, onAll } from "../../../hosts/steps.ts";
import { connectHosts, type HostOptions, type Inventory } from "../common/connect.ts";
import { identityOf, idOf } from "../common/members.ts";
import { knowsLeader } from "../common/quorum.ts";
import { type Diagnosis, diagnose, type Recover, recoveryOf } from "../diagnosis/diagnose.ts";
import { examineOutage } from "../diagnosis/examine.ts";
import { machinesOf, type Outage } from "../diagnosis/facts.ts";
import { nextStep, stepReport } from "../diagnosis/next-step.ts";
import { addressesOf } from "../diagnosis/report.ts";
import { recordedFacts } from "../job/record.ts";
import { JobRun, type NamedMachine } from "../job/run.ts";
import { isReinstalled } from "../restore/missing-hosts.ts";
import type { PreviewOptions } from "../restore/plan.ts";
import { requireDirectories } from "../restore/preflight.ts";

export interface RecoverOptions extends HostOptions, Pick<PreviewOptions, "stopUnits" | "allowsUnreadableSecrets"> {
  /** The host whose cluster is kept; empty if the user has not chosen. */
  readonly from: string;
}

export interface Examined {
  readonly inventory: Inventory;
  /** Reinstalled nodes of kubeadm, which only `kubeadm join` can add. They are in neither of the other fields. */
  readonly reinstalled: readonly Machine[];
  readonly outage: Outage;
  readonly diagnosis: Diagnosis;
}

/** Something that a person may accept, and --yes may not. */
export interface Objection {
  readonly kind: "quorum" | "serving" | "corrupt" | "loss";
  readonly fact: string;
  readonly betterWay: Report;
  /** Comes before "Continue?". */
  readonly condition: string;
}

export interface Decision extends Recover {
  readonly objections: readonly Objection[];
}

function doctorsStep(
  diagnosis: Diagnosis,
  { inventory, outage }: Examined,
  { operands, invocation }: HostOptions,
): Report {
  return stepReport(nextStep(diagnosis, { operands, invocation, outage, access: inventory.access }));
}

export const withName = (machine: Machine): NamedMachine => ({ ...machine, name: identityOf(machine).name });

export const runFor = (session: Session, { inventory, outage }: Examined, options: HostOptions): JobRun =>
  new JobRun(session, inventory.machines.map(withName), outage.job, options);

/** @throws HostError if a listed host cannot be examined */
export async function examineHosts(session: Session, options: RecoverOptions): Promise<Examined> {
  const left: { reinstalled: Machine[]; unreached: readonly Unreached[] } = { reinstalled: [], unreached: [] };
  const inventory = await connectHosts(session, options, {
    isDown: true,
    afterLogin: recordedFacts,
    requireHosts(machines, unreached) {
      Object.assign(left, { unreached, reinstalled: machines.filter((machine) => isReinstalled(machine, machines)) });
      return machines.filter((machine) => !left.reinstalled.includes(machine));
    },
  });
  const { reinstalled, unreached } = left;
  await requireDirectories(inventory.machines);

  const outage = await examineOutage(session, inventory, unreached);
  const examined = { inventory, reinstalled, outage, diagnosis: diagnose(outage) };
  if (unreached.length === 0) return examined;
  throw new HostError(
    `cannot log in to ${unreached.map(({ operand }) => operand.address).join(", ")}`,
    unreached.map(({ error }) => error.details),
    doctorsStep(examined.diagnosis, examined, options),
  );
}

export async function examineAgain(session: Session, { inventory, reinstalled }: Examined): Promise<Examined> {
  const now = { machines: await onAll(inventory.machines, reexamine), access: inventory.access };
  const outage = await examineOutage(session, now);
  return { inventory: now, reinstalled, outage, diagnosis: diagnose(outage) };
}

function objectionsTo({ cluster, start }: Recover, { clusters }: Outage, { invocation }: HostOptions): Objection[] {
  const objections: Objection[] = [];
  if (start) {
    const restart = invocation.with({ command: "restart", hosts: machinesOf([...start.hosts, ...start.toStop]) });
    objections.push({
      kind: "quorum",
      fact: "these hosts have the intact data of a quorum",
      betterWay: [sentence("A start keeps the members' IDs, the history and the leases:"), commandLine(restart)],
      condition: "Recover only if those members cannot start.",
    });
  }

  const serving = clusters.filter(({ hasLeader }) => hasLeader).flatMap(({ hosts, hasKeys }) => (hasKeys ? hosts : []));
  if (serving.length > 0) {
    objections.push({
      kind: "serving",
      fact: `the recovery would stop the cluster that serves on ${addressesOf(serving)}`,
      betterWay: sentence("Stop its clients first. `etcdctl cluster doctor` lists the choices."),
      condition: "The cluster that serves is given up.",
    });
  }

  const { machine, copy, view } = cluster.source;
  // Some releases raise the alarm without naming a member.
  const hasCorruptAlarm = [...(view?.alarms ?? []), ...(copy?.alarms ?? [])].some(
    ({ alarm, memberId }) => alarm === "CORRUPT" && [idOf(machine), "0"].includes(memberId),
  );
  if (hasCorruptAlarm) {
    objections.push({
      kind: "corrupt",
      fact: `a CORRUPT alarm is raised against ${machine.address}, which has the newest data`,
      betterWay: sentence("Its data differed from that of its peers. Consider restoring a backup instead."),
      condition: "The recovered data may be corrupt.",
    });
  }
  return objections;
}

/** Returns undefined if all listed hosts serve as one cluster. @throws HostError with doctor's step, unless that is a recovery */
export function decide(examined: Examined, options: RecoverOptions): Decision | undefined {
  const { outage, diagnosis } = examined;
  const { from } = options;
  const [only, second] = outage.clusters;
  if (only?.hasLeader && !second && outage.hosts.every((host) => only.hosts.includes(host) && knowsLeader(host)))
    if (diagnosis.kind !== "recover" && diagnosis.kind !== "stalled") return undefined;

  const chosen = outage.clusters.find(({ hosts }) => hosts.some(({ machine }) => machine.address === from));
  if (from !== "" && !chosen && only) {
    const withKeys = addressesOf(outage.clusters.flatMap(({ hosts }) => hosts));
    throw new HostError(
      `${from} is not among the hosts that have keys`,
      sentence(`Give --from one of these: ${withKeys}`),
    );
  }
  const choice = diagnosis.kind === "split brain" && diagnosis.choices.find(({ cluster }) => cluster === chosen);
  const found = choice ? choice.next : diagnosis;
  const next = found.kind === "start" && !found.cluster.hasLeader ? recoveryOf(found.cluster, outage, found) : found;
  if (next.kind === "recover") return { ...next, objections: objectionsTo(next, outage, options) };

  const hasLeader = (chosen ?? (second ? undefined : only))?.hasLeader;
  const reason =
    hasLeader && next.kind !== "stalled"
      ? "the cluster has a leader, so it needs no recovery"
      : "a recovery is not the next step";
  throw new HostError(reason, doctorsStep(next, examined, options));
}
