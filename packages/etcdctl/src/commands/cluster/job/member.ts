// The steps of `etcdutl snapshot restore` on a host.
import { sentence, shellCommand } from "@etcd-ts/cli";
import {
  type AnyMachinePlan,
  type BuiltAnswer,
  type MemberState,
  type PlanAnswer,
  type ReplacedAnswer,
  type RestoreStep,
  type SnapshotOutline,
  STEP_ARGUMENT,
} from "@etcd-ts/cli/operations";
import { answerOf, linesOf } from "../../../hosts/execute.ts";
import { chownNewDirectories, type Machine } from "../../../hosts/machine.ts";
import { errorsOf, HostError } from "../../../hosts/steps.ts";
import { flagsOf } from "../../../members/etcd-flags.ts";
import { COPY, WORK } from "./snapshot-copy.ts";

export const OTHER_MEMBERS = sentence(
  "List one host for each member. For other members, add: -- --initial-cluster NAME=PEER_URL,...",
);
const OWN_ARGUMENTS = sentence("Fix the cause above, and repeat this command. Do not restore a member by hand.");

export interface Target extends Omit<MemberState, "dataDir"> {
  readonly machine: Machine;
  /** Of its check. */
  readonly warnings: readonly string[];
}

/** Returns the value of one of a plan's flags. */
export const plannedFlag = ({ flags }: AnyMachinePlan, name: string): string => new Map(flagsOf(flags)).get(name) ?? "";

export const isOld = ({ state }: Pick<Target, "state">): boolean => state === "old" || state === "none";

/** The lock makes a step that writes wait for one that has outlived a lost connection. */
function wordsOf({ tools }: Machine, step: RestoreStep): string[] {
  const lock = step.name === "state" || step.name === "check" ? [] : ["flock", WORK];
  return [...lock, ...tools.etcdutl, STEP_ARGUMENT, JSON.stringify(step)];
}

/** @param failure its `file` is the operator's name for the snapshot, which advice must use, because the copy is deleted */
async function takeStep<T>(
  machine: Machine,
  step: RestoreStep,
  flags: readonly string[],
  failure: { readonly text: string; readonly file?: string | undefined },
) {
  const args = ["--write-out=json", "snapshot", "restore", COPY, ...flags, `--data-dir=${machine.dataDir}`];
  const result = await machine.host.run([...wordsOf(machine, step), ...args]);
  const answer = result.code === 0 ? answerOf<T>(result) : undefined;
  if (answer !== undefined) return { answer, warnings: linesOf(result.stderr) };
  const stderr = result.stderr.replaceAll(COPY, () => shellCommand([failure.file ?? COPY]));
  throw new HostError(`${failure.text} on ${machine.address}`, errorsOf({ ...result, stderr }), OWN_ARGUMENTS);
}

/** The hosts may have their WALs in different places. */
const hostFlags = ({ flags, walDir: planned = "" }: AnyMachinePlan, { name, walDir = planned }: Machine): string[] => [
  ...flags,
  ...(walDir === planned ? [] : [`--wal-dir=${walDir}`]),
  ...(name ? [`--name=${name}`] : []),
];

export interface NewPlan {
  readonly plan: PlanAnswer;
  readonly outline: SnapshotOutline;
  readonly warnings: readonly string[];
}

/** Reads and checks the host's copy of the snapshot. */
export async function makePlan(machine: Machine, flags: readonly string[], file?: string): Promise<NewPlan> {
  // The dry run compares the snapshot with the quota. The user's own flag comes later, and wins.
  const quota = machine.settings.flag("quota-backend-bytes");
  const own = [
    ...["--replace", "--print-commands", "--any-machine"],
    ...(/^-?\d+$/.test(quota) ? [`--quota-backend-bytes=${quota}`] : []),
    ...(machine.walDir ? [`--wal-dir=${machine.walDir}`] : []),
  ];
  type Answer = PlanAnswer & Pick<NewPlan, "outline">;
  const failure = { text: "the dry run has failed", file };
  const { answer, warnings } = await takeStep<Answer>(machine, { name: "plan" }, [...own, ...flags], failure);
  const { anyMachine, snapshotData, oldData, outline } = answer;
  return { plan: { anyMachine, snapshotData, oldData }, outline, warnings };
}

export async function stateOf(machine: Machine, plan: AnyMachinePlan): Promise<MemberState> {
  const failure = { text: "cannot read the member" };
  return (await takeStep<MemberState>(machine, { name: "state" }, hostFlags(plan, machine), failure)).answer;
}

/** Finds the host's member, and checks its old data and its room. It needs no copy of the snapshot. */
export async function checkMember(
  machine: Machine,
  plan: AnyMachinePlan,
  sizes: Omit<RestoreStep & { readonly name: "check" }, "name">,
): Promise<Target> {
  try {
    const step = { name: "check", ...sizes } as const;
    const flags = hostFlags(plan, machine);
    const { answer, warnings } = await takeStep<MemberState>(machine, step, flags, { text: "the dry run has failed" });
    return { ...answer, machine, warnings };
  } catch (error) {
    if (!(error instanceof HostError)) throw error;
    const members = sentence(
      `If the error is about a member's name: the restore has the members ${plan.members.join(" ")}.`,
    );
    throw new HostError(error.message, error.details, members, OTHER_MEMBERS);
  }
}

/** Writes the new database beside the old member, which also verifies the host's copy of the snapshot. */
export async function buildMember(
  machine: Machine,
  plan: AnyMachinePlan,
  { isBeforeStop }: { readonly isBeforeStop: boolean },
): Promise<BuiltAnswer> {
  await chownNewDirectories(machine, machine.walDir ?? plan.walDir ?? "");
  const step = { name: "build", isBeforeStop } as const;
  const failure = { text: "cannot build the new member" };
  return (await takeStep<BuiltAnswer>(machine, step, hostFlags(plan, machine), failure)).answer;
}

export async function exchangeMember(machine: Machine, plan: AnyMachinePlan): Promise<ReplacedAnswer> {
  const failure = { text: "the restore has failed" };
  return (await takeStep<ReplacedAnswer>(machine, { name: "exchange" }, hostFlags(plan, machine), failure)).answer;
}

/** Once it has returned, no exchange that an earlier call has asked for can still happen. */
export async function discardBuilt(machine: Machine): Promise<void> {
  const { host, dataDir, walDir = "" } = machine;
  // flock would create a file in its place.
  await host.must(["mkdir", "-pm", "700", WORK], `cannot create ${WORK}`);
  await host.must(
    wordsOf(machine, { name: "discard", dataDir, walDir }),
    `cannot remove the new member from ${dataDir}`,
  );
}
