// One host makes the plan of a restore, but the new revision must exceed that of every host.
import type { DataSummary, PlanAnswer } from "@etcd-ts/cli/operations";
import type { Machine } from "../../../hosts/machine.ts";
import { makePlan, type NewPlan, plannedFlag } from "../job/member.ts";

/** As much as etcdutl adds to the old data of the host that makes the plan. */
const LEAD_REVISIONS = 1_000_000_000;

/**
 * Returns the flag for a higher bump if a host has passed the plan's revision, as when the planning host has missed an
 * earlier restore. If the user has chosen the bump or the token, that host refuses the plan instead.
 */
export function raisedBump(
  { anyMachine, snapshotData }: PlanAnswer,
  typedFlags: readonly string[],
  hosts: readonly { readonly data: DataSummary }[],
): string | undefined {
  if (typedFlags.some((flag) => /^--(?:bump-revision|initial-cluster-token)\b/.test(flag))) return undefined;

  const bump = Number(plannedFlag(anyMachine, "bump-revision") || Number.NaN);
  const needed = Math.max(...hosts.map(({ data }) => data.revision ?? 0)) - (snapshotData.revision ?? 0);
  return bump <= needed ? `--bump-revision=${needed + LEAD_REVISIONS}` : undefined;
}

/**
 * Makes a plan whose revision exceeds that of all these hosts.
 * @param planner has the snapshot
 * @param file the operator's name for that
 */
export async function planAbove(
  machines: readonly Machine[],
  planner: Machine,
  flags: readonly string[],
  file?: string,
): Promise<NewPlan> {
  const first = await makePlan(planner, flags, file);
  const raised = raisedBump(first.plan, flags, machines);
  return raised ? makePlan(planner, [...flags, raised]) : first;
}
