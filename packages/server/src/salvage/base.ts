/** The state from which the log is replayed. */
import type { InternalRaftRequest } from "../pb/etcdserverpb.ts";
import { OWN_RULES, refusalBy } from "../etcdserver/internal.ts";
import type { Doubts } from "./doubts.ts";
import type { Evidence } from "./evidence.ts";
import type { History } from "./history.ts";
import { countBetween } from "./requests.ts";
import type { Scratch } from "./scratch.ts";
import type { Substitutes } from "./substitutes.ts";
import type { Span } from "./timeline.ts";

export interface Base {
  readonly evidence: Evidence;
  readonly history: History;
  readonly scratch: Scratch;
  readonly doubts: Doubts;
  /** The keys are those after this entry, */
  readonly keysIndex: number;
  /** which is this revision. */
  readonly revision: number;
  /** The leases, users and alarms are those after this entry. */
  readonly tablesIndex: number;
  readonly compactRevision: number;
  /** The holes of the history. If `revision` is an estimate, all revisions after the tree are one too. */
  readonly holes: readonly Span[];
  readonly substitutes: Substitutes;
  /** Whether the users, roles and alarms of the tables can be relied on. */
  readonly hasRules: boolean;
  /** For each key, its last row up to `revision`, or -1. */
  readonly newest: Int32Array;
}

/** Returns whether the permissions or alarms at an entry may have differed from those of the tables. */
export function haveRulesChanged({ evidence, scratch, tablesIndex, hasRules }: Base, index: number): boolean {
  if (!hasRules) return true;
  const { authChanges, authDisables, alarmChanges } = evidence.requests;
  // A lost entry may have ended an alarm, or authentication, that the log has begun.
  const mayHaveEnded = alarmChanges.length > 0 || (authChanges.length > 0 && !scratch.auth.isEnabled);
  if (mayHaveEnded && !evidence.remains.log.isUnbroken(index, tablesIndex)) return true;
  const hasAny = (indexes: readonly number[]): boolean => countBetween(indexes, index, tablesIndex) > 0;
  return hasAny(alarmChanges) || hasAny(scratch.auth.isEnabled ? authChanges : authDisables);
}

/** Returns whether an applied request has passed the permissions and alarms; undefined if that is unknown. */
export function wasAdmitted(base: Base, index: number, request: InternalRaftRequest): boolean | undefined {
  const { auth, alarms } = base.scratch;
  if (haveRulesChanged(base, index)) return undefined;
  // Another release may have admitted what this one refuses.
  return refusalBy({ auth, alarms }, request, OWN_RULES) ? undefined : true;
}
