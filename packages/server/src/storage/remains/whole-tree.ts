/**
 * Decides whether a tree has all of its keys, for `salvage`, `verify` and the restore.
 *
 * A child page must begin with its parent's key, but nothing ties the root of the keys to its commit. After a lost write
 * or a slow copy, any branch or leaf can be in its place, and a compaction then seems to have removed all other rows.
 * The lost leaves are still in the file. So a tree is whole if no *orphan* lies beyond its ends: a key that other pages
 * have, and whose deletion nothing shows. Free pages also keep deleted keys, so a tree with such orphans needs a witness.
 */
import { compareRevisions, type Revision } from "../schema/revision.ts";
import { appliedOf, compactRevisionOf, finishedCompactionOf } from "./tree-facts.ts";
import type { DatabaseRemains, Tree } from "./types.ts";

export interface TreeCase {
  readonly database: DatabaseRemains;
  readonly tree: Tree;
  /** Its first and last row; undefined if it has none. */
  readonly ends: readonly [first: Revision, last: Revision] | undefined;
  /** The last known row of each orphan, ascending. */
  readonly orphans: readonly Revision[];
  /** Whether the tree ends where its commit did; undefined if that is unknown. */
  readonly hasRightEnd?: boolean | undefined;
  /** Whether other pages have rows of a later commit. */
  readonly hasLaterRows: boolean;
  /** The last index of the WAL; undefined unless that reaches the tree. */
  readonly lastIndex: number | undefined;
}

export interface TreeFlaw {
  /** Whether the files show that the tree lacks keys. Otherwise, they cannot decide. */
  readonly isShown: boolean;
  /** A sentence about the database. */
  readonly problem: string;
}

const START: Revision = { main: 0, sub: 0 };
const END: Revision = { main: Number.MAX_SAFE_INTEGER, sub: 0 };
const UNREACHED = "it has keys that its root does not reach";

export const isOutside = (row: Revision, ends: TreeCase["ends"]): boolean =>
  !ends || compareRevisions(row, ends[0]) < 0 || compareRevisions(row, ends[1]) > 0;

/** Reads a few pages for each run of rows that the tree lacks. */
function hasAnyOf(tree: Tree, rows: readonly Revision[]): boolean {
  let near: Revision | undefined = START;
  for (const row of rows) {
    if (compareRevisions(near, row) < 0) near = tree.rowNear?.(row);
    if (!near || compareRevisions(near, row) < 0) return false;
    if (compareRevisions(near, row) === 0) return true;
  }
  return false;
}

const compareAges = (a: Tree, b: Tree): number =>
  appliedOf(a).index - appliedOf(b).index || finishedCompactionOf(a.tables) - finishedCompactionOf(b.tables);

/** Returns NaN if the end of the tree is damaged. */
const headOf = (tree: Tree): number =>
  Math.max(tree.rowNear?.(END)?.main ?? Number.NaN, compactRevisionOf(tree.tables), 1);

/** Returns whether one tree can follow the other: each entry makes at most one revision, and only a compaction removes the first row. */
export function canFollowEachOther(a: Tree, b: Tree): boolean {
  const [earlier, later] = compareAges(a, b) < 0 ? [a, b] : [b, a];
  const revisions = headOf(later) - headOf(earlier);
  const first = earlier.rowNear?.(START)?.main;
  const mayBeginElsewhere = first === 0 || finishedCompactionOf(earlier.tables) < compactRevisionOf(later.tables);
  const endsFit = revisions >= 0 && revisions <= appliedOf(later).index - appliedOf(earlier).index;
  return endsFit && (mayBeginElsewhere || first === later.rowNear?.(START)?.main);
}

/** Returns undefined if the tree is whole. */
export function flawOf(treeCase: TreeCase): TreeFlaw | undefined {
  const { database, tree, ends, orphans, hasRightEnd, hasLaterRows, lastIndex } = treeCase;
  if (!orphans.some((row) => isOutside(row, ends))) return undefined;
  if (hasRightEnd === false)
    return { isShown: true, problem: "its tree ends at the wrong revision, and other pages have keys outside of it" };
  if (!tree.rowNear) return undefined;

  // etcd's restore leaves roots of the old cluster, which may lead anywhere. Their indexes are beyond the WAL.
  const roots = database.searchTrees(lastIndex ?? Number.POSITIVE_INFINITY, Number.POSITIVE_INFINITY, "meta");
  const isAsCompacted = (other: Tree): boolean => finishedCompactionOf(other.tables) >= compactRevisionOf(tree.tables);
  if (roots.some((other) => isAsCompacted(other) && hasAnyOf(other, orphans)))
    return { isShown: true, problem: "its tree lacks keys that another root leads to" };

  // A root with the same end may lead to the same wrong page. It counts only if a stop or a kill would have left it.
  const isNewest = tree.origin === "newest";
  const next = roots.findLast((other) => compareAges(other, tree) > 0);
  const neighbours = { newest: [database.trees[1], next], older: database.trees.slice(0, -1), search: [] }[tree.origin];
  const agrees = (other: Tree | undefined): boolean =>
    other !== undefined && canFollowEachOther(other, tree) && !hasAnyOf(other, orphans);
  const hasWitness =
    hasRightEnd || neighbours.some(agrees) || roots.some((other) => headOf(other) !== headOf(tree) && agrees(other));
  const hasLog = lastIndex !== undefined;
  // A slow copy has later rows. Without those, two meta pages that agree are what a stop leaves, and need no WAL.
  const isAtRest = isNewest && !hasLaterRows && agrees(database.trees[1]);
  if (isAtRest || (hasWitness && hasLog)) return undefined;
  if (hasWitness || (hasLog && isNewest))
    return { isShown: false, problem: `${UNREACHED}, and nothing shows whether they were deleted` };
  return { isShown: true, problem: `${UNREACHED}, and no other root agrees with that one` };
}
