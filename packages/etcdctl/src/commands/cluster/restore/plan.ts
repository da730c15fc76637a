// The plan of a restore, and the checks of each host against it.
import {
  alignColumns,
  blankLine,
  commandLine,
  type Report,
  sentence,
  table,
  terminalText,
  warning,
} from "@etcd-ts/cli";
import { type DataSummary, MEMBER_STATES, type PlanAnswer, type SnapshotOutline } from "@etcd-ts/cli/operations";
import { lacksKubectl } from "../../../hosts/api-server.ts";
import type { ClusterAccess } from "../../../hosts/cluster-access.ts";
import { warningsAbout } from "../../../hosts/examine.ts";
import type { Machine } from "../../../hosts/machine.ts";
import { HostError, onAll } from "../../../hosts/steps.ts";
import type { HostOptions } from "../common/connect.ts";
import {
  type AllDependents,
  dependentsReport,
  elsewhereReport,
  findDependents,
  withEarlier,
} from "../job/dependents.ts";
import { checkMember, isOld, OTHER_MEMBERS, plannedFlag, type Target } from "../job/member.ts";
import { type Exchange, recordFileOf } from "../job/record.ts";
import { earlierUnits, type NamedMachine } from "../job/run.ts";
import { requireRoomForCopy, type Snapshot } from "../job/snapshot-copy.ts";
import type { Job } from "../job/state.ts";
import { planAbove } from "./bump.ts";
import { checkSecrets, type Secrets } from "./encryption.ts";
import { requireLeftOutStopped } from "./left-out.ts";
import { requireStart } from "./preflight.ts";
import { finishedReport } from "./unattended.ts";

export interface PreviewOptions {
  readonly snapshot: Snapshot;
  /** The values of --stop. */
  readonly stopUnits: readonly string[];
  readonly allowsUnreadableSecrets: boolean;
  /** For `etcdutl snapshot restore`. */
  readonly flags: readonly string[];
}

export interface NamedTarget extends Target {
  readonly machine: NamedMachine;
  readonly lacksCopy: boolean;
}

interface Planned {
  /** A plan belongs to one snapshot and one set of flags. */
  readonly key: string;
  readonly since: string;
  readonly plan: PlanAnswer;
  /** Undefined if an earlier run has made the plan, and has checked the room. */
  readonly outline: SnapshotOutline | undefined;
  readonly warnings: readonly string[];
  readonly isResumed: boolean;
  /** An earlier restore with the same key, on whose result etcd has run, as after a reboot. */
  readonly finished?: Exchange | undefined;
}

export interface Preview extends Planned {
  readonly targets: readonly NamedTarget[];
  readonly clients: AllDependents;
  readonly secrets: Secrets;
  /** About the members' next start. */
  readonly doubts: Report;
}

/** Returns what a person must confirm, apart from the loss of writes. */
export function conditionsOf({ clients, secrets: { unchecked } }: Pick<Preview, "clients" | "secrets">): string {
  const byHand = terminalText(clients.elsewhere.map(({ name }) => name).join(", "));
  const where = clients.search.isIncomplete ? "all other hosts" : byHand;
  return `${unchecked ? `${unchecked} ` : ""}${where ? `Is Patroni stopped on ${where}? ` : ""}`;
}

/**
 * The old data gives the members, and the revision that the new one must exceed. A damaged database hides that, and a
 * reinstalled host may have started as a cluster of its own.
 */
export function plannerAmong(machines: readonly Machine[]): Machine {
  const first = machines[0] as Machine;
  const readable = machines.filter(({ data }) => data.revision !== undefined);
  const inCluster = readable.filter(({ data }) => data.members.length > 1);
  const hasAllVoters = ({ data }: Machine): boolean =>
    data.members.filter(({ isLearner }) => !isLearner).length === machines.length;
  if (inCluster.includes(first)) return first;
  return readable.find(hasAllVoters) ?? inCluster[0] ?? first;
}

interface Context {
  /** It has the snapshot. */
  readonly planner: Machine;
  readonly job: Job | undefined;
  readonly access: ClusterAccess;
}

async function choosePlan(
  machines: readonly Machine[],
  { snapshot, flags }: PreviewOptions,
  { planner, job }: Context,
): Promise<Planned> {
  const key = JSON.stringify([snapshot.sha256, ...flags]);
  const same = job?.exchanges.filter(({ exchange }) => exchange.key === key) ?? [];
  const unfinished = same.findLast(({ phase }) => phase !== "finished")?.exchange;
  if (unfinished) {
    const { since = "", plan } = unfinished;
    return { key, since, plan, outline: undefined, warnings: [], isResumed: true };
  }

  const since = new Date().toISOString().replace(/\.\d+/, "");
  const finished = same.find(({ hasServed }) => hasServed)?.exchange;
  return { key, since, ...(await planAbove(machines, planner, flags, snapshot.file)), isResumed: false, finished };
}

/** @throws HostError if the restore must not begin */
export async function preview(
  machines: readonly Machine[],
  options: PreviewOptions,
  context: Context,
): Promise<Preview> {
  const { planner, job, access } = context;
  const { snapshot } = options;
  const planning = choosePlan(machines, options, context);
  const finding = findDependents(machines, options.stopUnits, access, planner);
  const checking = checkSecrets(machines, options.allowsUnreadableSecrets, planner);
  const measuring = onAll(machines, async (machine) => machine !== planner && requireRoomForCopy(machine, snapshot));
  // The dry run comes first, because it explains a damaged snapshot best.
  await onAll<Promise<unknown>, unknown>([planning, finding, checking, measuring], (step) => step);
  const planned = await planning;
  const clients = await finding;
  const lackCopies = await measuring;

  const { anyMachine } = planned.plan;
  const targets = await onAll([...machines.entries()], async ([i, machine]): Promise<NamedTarget> => {
    const lacksCopy = lackCopies[i] === true;
    const sizes = { outline: planned.outline, copyBytes: lacksCopy ? snapshot.bytes : 0 };
    const target = await checkMember(machine, anyMachine, sizes);
    return { ...target, machine: { ...machine, name: target.name }, lacksCopy };
  });
  const found = targets.map(({ name }) => name).sort();
  if (JSON.stringify(found) !== JSON.stringify(anyMachine.members))
    throw new HostError(
      `the plan has the members ${anyMachine.members.join(" ")}, but the hosts have ${found.join(" ")}`,
      OTHER_MEMBERS,
    );

  await requireLeftOutStopped(machines, anyMachine, access);
  const doubts = await requireStart(targets, plannedFlag(anyMachine, "initial-cluster"));
  const hosts = clients.hosts.map((each) => withEarlier(each, earlierUnits(job, each.machine)));
  return { ...planned, targets, clients: { ...clients, hosts }, secrets: await checking, doubts };
}

export function previewReport(
  previewed: Preview,
  { snapshot: { file }, invocation }: PreviewOptions & HostOptions,
  access: ClusterAccess,
): Report {
  const { plan, targets, warnings, clients, secrets, since, isResumed, finished } = previewed;
  const first = plannerAmong(targets.map(({ machine }) => machine));
  const row = (data: DataSummary | undefined, title: string): string[] =>
    data
      ? [`${data.revision ?? "unknown"}`, `${data.currentKeys ?? "unknown"}`, title]
      : ["-", "-", `${first.address} has no member`];
  const rows = [row(plan.snapshotData, `the snapshot, ${file}`), row(plan.oldData, `the old data on ${first.address}`)];

  const recordFiles = [...new Set(targets.map(({ machine }) => recordFileOf(machine)))].join(" or ");
  const hostReport = ({ machine, name, state, warnings: own, needsStopToBuild }: Target, i: number): Report => [
    sentence(`${machine.address}: member ${name} in ${machine.dataDir} ${MEMBER_STATES[state]}`),
    // Most hosts only repeat the warnings of the plan.
    own.some((line) => !warnings.includes(line)) && own.map((line) => commandLine(line)),
    needsStopToBuild &&
      sentence("Its disk has room for the new member only once etcd has stopped, so that is built during the outage.", {
        lead: "  ",
      }),
    warningsAbout(machine).map((text) => warning(text, { lead: "  " })),
    isOld({ state }) && machine.runner.notes && sentence(machine.runner.notes.restore, { lead: "  " }),
    lacksKubectl(machine) &&
      warning("root cannot run kubectl there, so this run will not know whether its API server is ready.", {
        lead: "  ",
      }),
    dependentsReport(clients.hosts[i]!),
  ];

  return [
    table(alignColumns([["REVISION", "CURRENT KEYS", "DATA"], ...rows])),
    table(warnings),
    blankLine,
    targets.map(hostReport),
    blankLine,
    secrets.warnings,
    previewed.doubts,
    elsewhereReport(clients),
    finished && [
      sentence(
        `The restore of ${finished.since} is complete, so this is a new one. To keep the earlier one, answer no.`,
      ),
      finishedReport(finished, access, invocation),
    ],
    isResumed && [
      sentence(`This run resumes the unfinished restore of ${since}, and leaves the restored members as they are.`),
      sentence(`For a new restore of all members, answer no, and delete ${recordFiles} on each host.`),
    ],
    sentence(`The final check runs ${access.location}. Its endpoints: ${access.endpoints}`),
  ];
}
