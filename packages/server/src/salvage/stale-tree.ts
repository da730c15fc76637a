/**
 * Checks a tree against the other evidence. A lost write can leave an earlier page in its place that looks valid. If that
 * is the root of the keys, the tree is any old branch or leaf, and a compaction seems to have removed all other rows.
 *
 * Rows outside of the tree prove nothing alone: free pages keep the keys of a deletion that is older than the log.
 */
import { mainOfRevisionKey, subOfRevisionKey } from "../storage/index.ts";
import type { RowSink, Tree } from "../storage/internal.ts";
import type { Base } from "./base.ts";
import { appliedOf, type Candidate, compactRevisionOf, finishedCompactionOf } from "./candidate.ts";
import type { Replayed } from "./replay.ts";
import { countBetween } from "./requests.ts";
import { TOMBSTONE } from "./rows.ts";

/** Each start of etcd makes a few commits, whose roots hide that of the last intact tree. */
const EARLIER_ROOTS_MAX = 12;

interface Result {
  readonly candidate: Candidate;
  readonly base: Base;
  readonly replayed: Replayed;
}

/** Returns whether the entries that a tree claims to contain lead to a later revision than its own. */
export function lacksLastWrites({ candidate, base: { history, tablesIndex }, replayed }: Result): boolean {
  const match = history.timeline.lastMatch({ revision: Number.POSITIVE_INFINITY, index: tablesIndex });
  return candidate.tree !== undefined && Math.max(replayed.revisionOfTables, match?.revision ?? 0) > history.treeHead;
}

/** Returns whether the entries up to an index seem too few to have made the last row of the tree. */
function endsAfter({ history: { timeline, lastOfTree }, evidence, compactRevision }: Base, index: number): boolean {
  // That row itself matches no entry if it is a deletion, or has a value that clients write again and again.
  const [last] = timeline.around(lastOfTree);
  if (!last || lastOfTree <= compactRevision) return false;
  return last.revision + evidence.requests.revisionsMax(last.index, index) < lastOfTree;
}

/**
 * Returns whether the log can have written the rows of the tree that follow its last match. Otherwise, that match may be
 * an entry that merely repeats the value of an old row.
 */
function hasLoggedEnd(base: Base): boolean {
  const { rows, treeCount, timeline, lastOfTree } = base.history;
  const { requests, keys, remains, lastIndex } = base.evidence;
  const [last] = timeline.around(lastOfTree);
  if (!last || endsAfter(base, lastIndex)) return false;
  if (!remains.log.isUnbroken(last.index, lastIndex)) return true;

  const deletes = requests.deletionTest(keys);
  // A tombstone does not name the lease that its key had.
  const revokes = countBetween(requests.revocations, last.index, lastIndex) > 0;
  for (let row = treeCount - 1; row >= 0 && rows.mainOf(row) > last.revision; row--) {
    if (requests.lacksPut(rows, row)) return false;
    if (rows.has(row, TOMBSTONE) && !revokes && !deletes(rows.keyIdOf(row), 0n)) return false;
  }
  return true;
}

/** Returns whether another tree has one of the orphans, and a deletion since its commit would have left a trace. */
async function hasAnyOf(other: Tree, orphans: readonly number[], base: Base): Promise<boolean> {
  const { history, evidence, tablesIndex, compactRevision } = base;
  const isCompactedSince = compactRevisionOf(other.tables) < compactRevision;
  if (isCompactedSince && !evidence.remains.log.isUnbroken(appliedOf(other).index, tablesIndex)) return false;
  const wanted = new Set(orphans.map((row) => `${history.rows.mainOf(row)}.${history.rows.sub[row]}`));
  let [isFound, isIntact] = [false, true];
  const damage = (): void => {
    isIntact = false;
  };
  const row: RowSink["row"] = ({ key }) => {
    try {
      isFound ||= wanted.has(`${mainOfRevisionKey(key)}.${subOfRevisionKey(key)}`);
    } catch {
      damage();
    }
  };
  for (const _ of other.walk({ row, damage, endLeaf: () => {} }))
    await evidence.pace.pause("comparing the trees", 0, 0);
  return isFound && (isIntact || finishedCompactionOf(other.tables) === compactRevision);
}

/** Returns what shows that a tree may lack rows where it looks whole; undefined if nothing does. */
export async function contradictionOf(result: Result): Promise<string | undefined> {
  const { base, candidate } = result;
  const { rows, treeCount, orphans } = base.history;
  if (!candidate.tree) return undefined;
  if (base.doubts.hasHiddenHoles) return "its tree lacks keys that the log has written";
  if (orphans.length === 0) return undefined;
  const seemsAhead = endsAfter(base, base.tablesIndex);
  const isAhead = seemsAhead && hasLoggedEnd(base);
  const hasWrongEnd = isAhead || lacksLastWrites(result) || base.holes.at(-1)?.to === Number.POSITIVE_INFINITY;
  const isOutside = (row: number): boolean =>
    treeCount === 0 || rows.compare(row, 0) < 0 || rows.compare(row, treeCount - 1) > 0;
  if (hasWrongEnd && orphans.some(isOutside))
    return "its tree ends at the wrong revision, and other pages have keys outside of it";
  const { database } = candidate;
  const rootsUpTo = (index: number): Tree[] =>
    (orphans.some(isOutside) && database?.searchTrees(index, EARLIER_ROOTS_MAX)) || [];
  // If the log was copied before the database, only the later roots show that the copy is torn.
  const searched = [...rootsUpTo(base.tablesIndex), ...(seemsAhead ? rootsUpTo(Number.POSITIVE_INFINITY) : [])];
  const sinceCompaction = searched.filter(({ tables }) => finishedCompactionOf(tables) === base.compactRevision);
  for (const other of [...(database?.trees ?? []), ...sinceCompaction]) {
    if (other !== candidate.tree && (await hasAnyOf(other, orphans, base)))
      return "its tree lacks keys that another root leads to";
  }
  return undefined;
}
