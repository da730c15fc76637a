/**
 * The undo. `losses/` finds what a source has and the cluster has lost. `restore/` turns a choice of the user into a wanted
 * state. `changes/` makes a plan for that state, writes it, and returns a verdict. Nothing here prints or asks.
 */
export { hasEnded } from "./changes/leases.ts";
export { type Change, isDelete, type Plan } from "./changes/plan.ts";
export { type ChangeOptions, type Outcome, Run } from "./changes/run.ts";
export { SavedKeys } from "./changes/saved-keys.ts";
export { Transactions } from "./changes/transactions.ts";
export { inGroups, isFulfilled, type Verdict, type WantedState } from "./changes/wanted.ts";
export type { Connection, Listener } from "./connection.ts";
export { type LiveCluster, liveCluster } from "./losses/comparison.ts";
export {
  adjacentGroups,
  type DeletedKey,
  type Deletion,
  diskWarnings,
  encryptionWarning,
  isOpen,
} from "./losses/entry.ts";
export { findDeletions, isCompared } from "./losses/find.ts";
export type { Deletions } from "./losses/request.ts";
export { DELIBERATE_NOTE, historyAdvice } from "./losses/undated.ts";
export { deletedKeys } from "./restore/deletion.ts";
export { earlierKeys, type OpenSource, snapshotAdvice } from "./restore/keys.ts";
export {
  CannotCheckError,
  checkChanges,
  type KubernetesOptions,
  readCluster,
  withChecks,
} from "./restore/kubernetes.ts";
export { missingObjects } from "./restore/rescue.ts";
export { warnOfVolumes } from "./restore/restore.ts";
export { parseRevisions, withoutRevisions } from "./restore/revisions.ts";
export { parseRescueRecord, withoutRescue } from "./restore/undo.ts";
