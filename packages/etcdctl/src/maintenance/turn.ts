// Decides what happens at a voter's turn, for `defrag` and for `space recover`.
import { flag, type Flags, humanBytes } from "@etcd-ts/cli";
import type { StatusResponse } from "@etcd-ts/client/wire";
import { isTight, mayExceed, mayOutgrow } from "../members/quota.ts";
import type { MemberFacts } from "./plan.ts";

/** While etcd's leader is defragmented, no member can renew a lease. Beyond either limit, its turn counts as long. */
const LONG_TURN_MS = 1_000;
const LONG_TURN_BYTES = 100_000_000;

export interface TurnPolicy {
  /** `release` frees disk space. `recover` must leave each member below its quota, or below a share of it in an alarm. */
  readonly goal: { readonly kind: "release" } | { readonly kind: "recover"; readonly alarmPercent: number | undefined };
  readonly handover: "always" | "never" | "before a long turn";
}

export interface TurnFacts extends Pick<MemberFacts, "quota" | "isOwnServer"> {
  readonly status: StatusResponse;
  /** etcd overstates its size in use until a compaction has ended, which can take minutes. `settled`: not to be judged again. */
  readonly sizes: "rough" | "exact" | "settled";
  /** It leads, and there is another voter. */
  readonly canHandOver: boolean;
  /** The longest defragmentation of another member so far. */
  readonly slowestMs: number;
}

export type Turn =
  | { readonly kind: "skip"; readonly reason: string }
  /** Hands over, and then defragments. Without a reason, the user has asked for it. */
  | { readonly kind: "hand over"; readonly reason?: string }
  | { readonly kind: "defragment" };

export function decideTurn(facts: TurnFacts, { goal, handover }: TurnPolicy): Turn {
  const { status, isOwnServer, canHandOver, slowestMs } = facts;
  const reason = isOwnServer || facts.sizes === "settled" ? undefined : reasonToSkip(facts, goal);
  if (reason !== undefined) return { kind: "skip", reason };
  if (canHandOver && handover === "always") return { kind: "hand over" };
  // A member of etcd-ts keeps answering.
  if (!canHandOver || handover === "never" || isOwnServer) return { kind: "defragment" };
  if (slowestMs > LONG_TURN_MS) {
    return { kind: "hand over", reason: `another member took ${(slowestMs / 1000).toFixed(1)} s` };
  }
  if (status.dbSizeInUse > LONG_TURN_BYTES) {
    return { kind: "hand over", reason: `it has ${humanBytes(status.dbSizeInUse)} in use` };
  }
  return { kind: "defragment" };
}

/** An unknown quota makes every comparison with it false. */
function reasonToSkip({ status, sizes, quota = Number.NaN }: TurnFacts, goal: TurnPolicy["goal"]): string | undefined {
  const little = "it has little to release";
  const growth = "etcd's defragmentation can enlarge a tightly packed database beyond";
  if (goal.kind === "release") return mayOutgrow(status, quota) ? `${little}, and ${growth} its quota` : undefined;
  const percent = goal.alarmPercent ?? 100;
  const limit = (quota * percent) / 100;
  // An outage does not wait for the exact sizes of a member that has enough room.
  if (sizes === "rough" && !(goal.alarmPercent !== undefined && status.dbSize < limit)) return undefined;
  // A member beyond its quota has nothing to lose, and may gain from the gaps in its pages.
  if (status.dbSize >= Math.max(limit, quota)) return undefined;
  if (!mayExceed(status, limit)) return isTight(status) ? little : undefined;
  const share = percent === 100 ? "" : `${percent}% of `;
  return `${isTight(status) ? little : "it has enough room"}, and ${growth} ${share}its quota`;
}

export const moveLeaderFlag = () =>
  flag.bool(
    "move-leader",
    "transfer leadership before the leader's turn; if not set, only before a long turn, and if all leases are short",
    {
      isExtra: true,
    },
  );

export function handoverOf(flags: Flags): TurnPolicy["handover"] {
  if (!flags.changed("move-leader")) return "before a long turn";
  return flags.bool("move-leader") ? "always" : "never";
}
