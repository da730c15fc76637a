/** Judges the keys whose last known row seems to have been removed. Such a key was deleted, unless a later row is lost. */
import type { Chosen } from "./choose-rows.ts";
import { type KeyDoubt, overlaps } from "./doubts.ts";
import { LOOSE, type Rows, SPANNED, STRAY, TOMBSTONE } from "./rows.ts";

export interface Judged {
  /** The rows to use, by revision. */
  readonly order: readonly number[];
  /** What loose leaves say about keys, with the revision of the row in question. */
  readonly keyDoubts: readonly { readonly keyId: number; readonly doubt: KeyDoubt; readonly revision: number }[];
  /** The last known puts of keys, if a compaction has removed them and the log is damaged after them. */
  readonly removedByLostEntries: readonly number[];
  /** The last known puts of keys, if nothing but their absence between two leaves of the tree speaks for a removal. */
  readonly orphans: readonly number[];
}

export interface RemovalSigns {
  readonly compactRevision: number;
  readonly hasHoles: boolean;
  isLogged(row: number): boolean;
  /** Returns whether the log has a deletion of the row's key. */
  isDeleted(row: number): boolean;
  /** Returns the state of the log from a revision on; `later` if it begins after that revision. */
  logSince(revision: number): "whole" | "damaged" | "later";
}

export function judgeRemovedKeys(rows: Rows, chosen: Chosen, signs: RemovalSigns): Judged {
  const newest = rows.newestOfEachKey(chosen.order);
  const lasts = rows.newestOfEachKey(chosen.removed).filter((removed, keyId) => {
    const row = newest[keyId] as number;
    return removed >= 0 && (row < 0 || (rows.compare(removed, row) >= 0 && rows.isPut(row)));
  });
  const deleted = new Set<number>();
  const keyDoubts: Judged["keyDoubts"][number][] = [];
  for (const removed of lasts) {
    const [keyId, revision] = [rows.keyIdOf(removed), rows.mainOf(removed)];
    const row = newest[keyId] as number;
    const isInTree = row >= 0 && !rows.has(row, LOOSE);
    if (isInTree && revision <= signs.compactRevision) keyDoubts.push({ keyId, doubt: "revived", revision });
    if (row >= 0 && (!isInTree || signs.isLogged(removed) || signs.hasHoles)) deleted.add(keyId);
    const isLaterRowLost = overlaps(chosen.uncovered, { from: revision, to: Number.POSITIVE_INFINITY });
    if (
      isLaterRowLost &&
      signs.logSince(revision) !== "whole" &&
      !rows.has(removed, TOMBSTONE | STRAY) &&
      !signs.isDeleted(removed)
    )
      keyDoubts.push({ keyId, doubt: "missing", revision });
  }
  const puts = [...lasts].filter((row) => rows.isPut(row));
  return {
    order: deleted.size > 0 ? chosen.order.filter((row) => !deleted.has(rows.keyIdOf(row))) : chosen.order,
    keyDoubts,
    removedByLostEntries: puts.filter((row) => signs.logSince(rows.mainOf(row)) === "damaged"),
    orphans: puts.filter((row) => !rows.has(row, SPANNED | STRAY) && !signs.isDeleted(row)),
  };
}
