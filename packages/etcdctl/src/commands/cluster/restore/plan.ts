// All that a restore does before its confirmation prompt. The cluster keeps running, and only the copies are written.
import { alignColumns, blankLine, commandLine, type Report, sentence, table, warning } from "@etcd-ts/cli";
import { type DataSummary, MEMBER_STATES } from "@etcd-ts/cli/operations";
import { lacksKubectl } from "../../../hosts/api-server.ts";
import type { ClusterAccess } from "../../../hosts/cluster-access.ts";
import { warningsAbout } from "../../../hosts/examine.ts";
import type { Machine } from "../../../hosts/machine.ts";
import { HostError, onAll } from "../../../hosts/steps.ts";
import { type AllDependents, dependentsReport, elsewhereReport, findDependents, withEarlier } from "./dependents.ts";
import { requireLeftOutStopped } from "./left-out.ts";
import { isOld, makePlan, OTHER_MEMBERS, plannedFlag, type Target, targetOf } from "./member.ts";
import { raisedBump } from "./bump.ts";
import { requireStart } from "./preflight.ts";
import { checkSecrets, type Secrets } from "./encryption.ts";
import { type SavedPlan, PLAN, type Snapshot } from "../common/state-files.ts";

export interface PreviewOptions {
  readonly snapshot: Snapshot;
  /** The values of --stop. */
  readonly stopUnits: readonly string[];
  readonly allowsUnreadableSecrets: boolean;
  /** For `etcdutl snapshot restore`. */
  readonly flags: readonly string[];
}

interface Planned extends Omit<SavedPlan, "units"> {
  readonly targets: readonly Target[];
  readonly warnings: readonly string[];
  readonly isResumed: boolean;
  /** A kept plan that is outdated, because etcd has run on its result on all hosts, as after their reboot. */
  readonly finished?: SavedPlan | undefined;
}

export interface Preview extends Planned {
  readonly clients: AllDependents;
  readonly secrets: Secrets;
  /** About the members' next start. */
  readonly doubts: Report;
  /** Whether an unfinished restore has another snapshot, or other flags. */
  readonly replacesPlan: boolean;
}

/** The old data gives the members, and the revision that the new one must exceed. A damaged database hides that. */
function plannerAmong(machines: readonly Machine[]): Machine {
  const first = machines[0] as Machine;
  const isSound = ({ data }: Machine): boolean =>
    data.revision !== undefined && data.members.filter(({ isLearner }) => !isLearner).length === machines.length;
  return first.data.revision === undefined ? (machines.find(isSound) ?? first) : first;
}

async function choosePlan(
  machines: readonly Machine[],
  options: PreviewOptions,
  kept: readonly SavedPlan[],
): Promise<Planned> {
  const key = JSON.stringify([options.snapshot.sha256, ...options.flags]);
  const same = kept.find((each) => each.key === key);
  if (same) {
    const targets = await onAll(machines, (machine) => targetOf(machine, same.plan.anyMachine));
    if (targets.some(({ state }) => state !== "served"))
      return { key, since: same.since, plan: same.plan, targets, warnings: [], isResumed: true };
  }

  const planner = plannerAmong(machines);
  const first = await makePlan(planner, options.flags);
  const raised = raisedBump(first.plan, options.flags, machines);
  const { plan, warnings } = raised ? await makePlan(planner, [...options.flags, raised]) : first;
  const targets = await onAll(machines, (machine) => targetOf(machine, plan.anyMachine));
  const since = new Date().toISOString().replace(/\.\d+/, "");
  return { key, since, plan, targets, warnings, isResumed: false, finished: same };
}

/**
 * @param kept the plans that the hosts have, the newest first
 * @param stopped the units that are stopped already
 * @throws HostError if the restore must not begin
 */
export async function preview(
  machines: readonly Machine[],
  options: PreviewOptions,
  {
    kept,
    stopped,
    access,
  }: { readonly kept: readonly SavedPlan[]; readonly stopped: SavedPlan["units"]; readonly access: ClusterAccess },
): Promise<Preview> {
  const planning = choosePlan(machines, options, kept);
  // Each host reads its copy for one call at a time, so the plan and the searches run on different hosts.
  const finding = findDependents(machines, options.stopUnits, access, machines[1]);
  const checking = checkSecrets(machines, options.allowsUnreadableSecrets);
  // The dry run comes first, because it explains a damaged snapshot best.
  await onAll<Promise<unknown>, unknown>([planning, finding, checking], (step) => step);
  const planned = await planning;
  const clients = await finding;

  const { members } = planned.plan.anyMachine;
  const found = planned.targets.map(({ name }) => name).sort();
  if (JSON.stringify(found) !== JSON.stringify(members))
    throw new HostError(
      `the plan has the members ${members.join(" ")}, but the hosts have ${found.join(" ")}`,
      OTHER_MEMBERS,
    );

  await requireLeftOutStopped(machines, planned.plan.anyMachine);
  const doubts = await requireStart(planned.targets, plannedFlag(planned.plan.anyMachine, "initial-cluster"));

  const earlierOf = (i: number) => stopped.find(({ member }) => member === planned.targets[i]?.name);
  const hosts = clients.hosts.map((each, i) => withEarlier(each, earlierOf(i)));
  const replacesPlan = kept.some(({ key }) => key !== planned.key);
  return { ...planned, clients: { ...clients, hosts }, secrets: await checking, doubts, replacesPlan };
}

export function previewReport(previewed: Preview, { file }: Snapshot, access: ClusterAccess): Report {
  const { plan, targets, warnings, clients, secrets, since, isResumed, finished } = previewed;
  const first = plannerAmong(targets.map(({ machine }) => machine));
  const row = (data: DataSummary | undefined, title: string): string[] =>
    data
      ? [`${data.revision ?? "unknown"}`, `${data.currentKeys ?? "unknown"}`, title]
      : ["-", "-", `${first.address} has no member`];
  const rows = [row(plan.snapshotData, `the snapshot, ${file}`), row(plan.oldData, `the old data on ${first.address}`)];

  const hostReport = ({ machine, name, state, warnings: own }: Target, i: number): Report => [
    sentence(`${machine.address}: member ${name} in ${machine.dataDir} ${MEMBER_STATES[state]}`),
    // Most hosts only repeat the warnings of the plan.
    own.some((line) => !warnings.includes(line)) && own.map((line) => commandLine(line)),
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
      sentence(`The restore of ${finished.since} is complete, so this is a new one.`),
      sentence(`To only check the earlier one, answer no, and run ${access.laterLocation}:`),
      commandLine(access.text("doctor", "--restored", finished.plan.anyMachine.restored)),
    ],
    isResumed && [
      sentence(`This run resumes the unfinished restore of ${since}, and leaves the restored members as they are.`),
      sentence(`For a new restore of all members, answer no, and delete ${PLAN} on each host.`),
    ],
    sentence(`The final check runs ${access.location}. Its endpoints: ${access.endpoints}`),
  ];
}
