// The calls of `etcdutl snapshot restore` on a host.
import { sentence } from "@etcd-ts/cli";
import type { AnyMachinePlan, MemberState, PlanAnswer, ReplacedAnswer } from "@etcd-ts/cli/operations";
import { flagsOf } from "../../../members/etcd-flags.ts";
import { linesOf } from "../../../hosts/execute.ts";
import { askEtcdutl, chownNewDirectories, type Machine } from "../../../hosts/machine.ts";
import { errorsOf, HostError } from "../../../hosts/steps.ts";
import { COPY, WORK } from "../common/state-files.ts";

export const OTHER_MEMBERS = sentence(
  "List one host for each member, and a reinstalled host last. For other members, add: -- --initial-cluster NAME=PEER_URL,...",
);
const OWN_ARGUMENTS = sentence("Fix the cause above, and repeat this command. Do not restore a member by hand.");
const ONLY_A_COPY = sentence(
  `${COPY} is only this run's copy of the snapshot. If a command above names it, use your own file instead.`,
);

export interface Target extends Pick<MemberState, "name" | "state"> {
  readonly machine: Machine;
  /** Of its dry run. */
  readonly warnings: readonly string[];
}

/** Returns the value of one of a plan's flags. */
export const plannedFlag = ({ flags }: AnyMachinePlan, name: string): string => new Map(flagsOf(flags)).get(name) ?? "";

export const isOld = ({ state }: Pick<Target, "state">): boolean => state === "old" || state === "none";

async function restore<T>(machine: Machine, flags: readonly string[], failure: string) {
  const args = ["snapshot", "restore", COPY, ...flags, `--data-dir=${machine.dataDir}`];
  try {
    // The lock makes it wait for a restore that has outlived a lost connection.
    const { answer, result } = await askEtcdutl<T>(machine, args, { failure, lock: WORK });
    if (result.code !== 0) throw new HostError(`${failure} on ${machine.address}`, errorsOf(result));
    return { answer, warnings: linesOf(result.stderr) };
  } catch (error) {
    if (!(error instanceof HostError)) throw error;
    throw new HostError(error.message, error.details, ONLY_A_COPY, OWN_ARGUMENTS);
  }
}

/** The hosts may have their WALs in different places. */
const hostFlags = ({ flags, walDir: planned = "" }: AnyMachinePlan, { name, walDir = planned }: Machine): string[] => [
  ...flags,
  ...(walDir === planned ? [] : [`--wal-dir=${walDir}`]),
  ...(name ? [`--name=${name}`] : []),
];

export async function makePlan(
  machine: Machine,
  flags: readonly string[],
): Promise<{ plan: PlanAnswer; warnings: string[] }> {
  // The dry run compares the snapshot with the quota. The user's own flag comes later, and wins.
  const quota = machine.settings.flag("quota-backend-bytes");
  const own = [
    ...["--replace", "--print-commands", "--any-machine"],
    ...(/^-?\d+$/.test(quota) ? [`--quota-backend-bytes=${quota}`] : []),
    ...(machine.walDir ? [`--wal-dir=${machine.walDir}`] : []),
  ];
  const { answer, warnings } = await restore<PlanAnswer>(machine, [...own, ...flags], "the dry run has failed");
  const { anyMachine, snapshotData, oldData } = answer;
  return { plan: { anyMachine, snapshotData, oldData }, warnings };
}

/** The host's own dry run finds its member, and tells whether that is restored already. */
export async function targetOf(machine: Machine, plan: AnyMachinePlan): Promise<Target> {
  try {
    const flags = [...hostFlags(plan, machine), "--dry-run"];
    const { answer, warnings } = await restore<MemberState>(machine, flags, "the dry run has failed");
    return { machine, name: answer.name, state: answer.state, warnings };
  } catch (error) {
    if (!(error instanceof HostError)) throw error;
    const members = sentence(
      `If the error is about a member's name: the restore has the members ${plan.members.join(" ")}.`,
    );
    throw new HostError(error.message, error.details, members, OTHER_MEMBERS);
  }
}

export async function replaceMember(machine: Machine, plan: AnyMachinePlan): Promise<ReplacedAnswer> {
  await chownNewDirectories(machine, machine.walDir ?? plan.walDir ?? "");
  return (await restore<ReplacedAnswer>(machine, [...hostFlags(plan, machine), "--yes"], "the restore has failed"))
    .answer;
}
