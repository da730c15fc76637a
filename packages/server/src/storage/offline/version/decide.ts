/** Decides what `migrate --target-version` does. It reads nothing, and neither logs nor writes. */
import { schemaProblem, unknownVersionIn, type Version, versionText } from "../../members/version.ts";
import { type FirstRound, findObstacles, firstRoundOf, type Goal, type Obstacle } from "./obstacles.ts";
import type { MemberState } from "./state.ts";

export interface MigrationFacts {
  readonly storageVersion: Version;
  readonly walDir: string;
  /** Undefined if that directory has no WAL. */
  readonly state: MemberState | undefined;
}

interface Findings {
  readonly obstacles: readonly Obstacle[];
  readonly v2Keys: readonly string[];
  readonly firstRound: FirstRound | undefined;
}

type Action =
  /** The operator can remove the obstacles of a refusal, whereas a failure has none to list. */
  | { readonly action: "fail" | "refuse"; readonly reason: string }
  | { readonly action: "none" | "setVersion" }
  | { readonly action: "prepare"; readonly state: MemberState; readonly findings: Findings };

export type Decision = Action & {
  readonly findings?: Findings;
  /** Why there are no findings. */
  readonly unchecked?: string;
  /** The refusal that `force` has overruled. */
  readonly overruled?: string;
};

export function decideMigration(
  { storageVersion, walDir, state }: MigrationFacts,
  goal: Goal & { readonly force: boolean },
): Decision {
  const to = versionText(goal.target);
  const isAtTarget = versionText(storageVersion) === to;
  if (!state) {
    const reason = `${walDir} has no WAL: name the member's WAL with --wal-dir`;
    // The storage version does not show whether the member has obstacles.
    return isAtTarget && goal.force ? { action: "none", unchecked: reason } : { action: "fail", reason };
  }

  const unsupported = schemaProblem(storageVersion, goal.target, state.log.entries);
  if (unsupported !== undefined && !goal.force) return { action: "fail", reason: unsupported };

  const withoutPreparing = isAtTarget ? "none" : "setVersion";
  if (unknownVersionIn(to) !== undefined) {
    const unchecked = `this release does not know etcd ${to}, nor what would keep it from starting`;
    return { action: withoutPreparing, unchecked, ...(unsupported !== undefined && { overruled: unsupported }) };
  }
  // The legacy `backup` of etcd removes the members from the log. Only --force-new-cluster starts such a copy.
  if (state.at && state.membership.members.size === 0)
    return { action: withoutPreparing, unchecked: "the WAL has no members" };

  const obstacles = findObstacles(state, goal);
  const findings = { obstacles, v2Keys: state.v2.keys, firstRound: firstRoundOf(state, goal, obstacles) };
  const reason = unsupported ?? refusalOf(obstacles, to);
  if (reason !== undefined)
    return goal.force
      ? { action: withoutPreparing, findings, overruled: reason }
      : { action: "refuse", findings, reason };
  return isAtTarget && obstacles.length === 0 ? { action: "none", findings } : { action: "prepare", findings, state };
}

function refusalOf(obstacles: readonly Obstacle[], to: string): string | undefined {
  const lines = obstacles
    .filter(({ isRemovable }) => !isRemovable)
    .map(({ problem, remedy }) => `${problem}.\n${remedy}.`);
  return lines.length > 0 ? `cannot migrate to ${to}: ${lines.join("\nAlso, ")}` : undefined;
}
