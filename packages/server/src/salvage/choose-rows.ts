/**
 * Chooses the rows of the history among all that were found.
 *
 * A row never changes, so a copy in any page is a true part of the history. But a compaction may have removed it since,
 * together with the later deletion of its key. Loose rows are therefore used only where the tree has a hole, and only
 * if no leaf shows that they were removed: a leaf has all rows between its first and last one that existed at its time.
 */
import { appendSpan } from "./doubts.ts";
import { type FoundRows, hasGap } from "./holes.ts";
import { FOLLOWS, LOOSE, type Rows, SPANNED, STRAY, UNSURE } from "./rows.ts";
import type { Span } from "./timeline.ts";

export interface Chosen {
  /** The rows to use, by revision. */
  readonly order: readonly number[];
  /** The rows that a compaction seems to have removed, by revision. */
  readonly removed: readonly number[];
  /** The parts of the holes that no loose leaf covers either. */
  readonly uncovered: Span[];
}

interface Choice {
  readonly holesBefore: ReadonlySet<number>;
  /** Whether loose rows go on after the last revision of the tree. */
  readonly isLonger: boolean;
  readonly compactRevision: number;
  isLogged(row: number): boolean;
}

/** Returns for each position in `sorted` how many leaves reach from there to the next position. */
function countLeavesAcross(rows: Rows, sorted: readonly number[]): Int32Array {
  const groupOf = new Int32Array(rows.count);
  for (let i = 0, first = 0; i < sorted.length; i++) {
    if (rows.compare(sorted[first] as number, sorted[i] as number) !== 0) first = i;
    groupOf[sorted[i] as number] = first;
  }
  const across = new Int32Array(sorted.length + 1);
  const add = (at: number, change: number): void => {
    across[at] = (across[at] as number) + change;
  };
  for (let row = 1; row < rows.count; row++) {
    if (!rows.has(row, FOLLOWS)) continue;
    add(groupOf[row - 1] as number, 1);
    add(groupOf[row] as number, -1);
  }
  for (let i = 1; i < across.length; i++) add(i, across[i - 1] as number);
  return across;
}

/** Returns the position in `sorted` after the copies of the row at `at`, and how many of them are not first in a leaf. */
function copiesAt({ rows, sorted }: FoundRows, at: number): { readonly end: number; readonly followers: number } {
  let [end, followers] = [at, 0];
  for (; end < sorted.length && rows.compare(sorted[at] as number, sorted[end] as number) === 0; end++) {
    if (rows.has(sorted[end] as number, FOLLOWS)) followers++;
  }
  return { end, followers };
}

function appendGap(spans: Span[], rows: Rows, previous: number, row: number): void {
  if (!hasGap(rows, previous, row, 0)) return;
  const main = rows.mainOf(row);
  const from = previous < 0 ? 2 : Math.min(rows.mainOf(previous) + 1, main);
  appendSpan(spans, { from, to: rows.sub[row] === 0 ? main - 1 : main });
}

export function chooseRows(found: FoundRows, { holesBefore, isLonger, compactRevision, isLogged }: Choice): Chosen {
  const { rows, treeCount, sorted } = found;
  const across = countLeavesAcross(rows, sorted);
  const order: number[] = [];
  const removed: number[] = [];
  const uncovered: Span[] = [];
  for (let at = 0, nextOfTree = 0; at < sorted.length;) {
    const first = sorted[at] as number;
    const { end, followers } = copiesAt(found, at);
    const row = end - at === 1 ? first : bestCopy(rows, sorted.slice(at, end), isLogged);
    if (isLogged(row)) rows.set(row, UNSURE, false);
    const isInHole = holesBefore.has(nextOfTree) || (nextOfTree === treeCount && isLonger);
    const leavesBefore = across[at - 1] ?? 0;
    if (isInHole && leavesBefore === 0) appendGap(uncovered, rows, sorted[at - 1] ?? -1, row);
    const [isOfTree, isSpanned] = [first < treeCount, leavesBefore > followers];
    rows.set(row, SPANNED, isSpanned);
    const isRemoved = rows.mainOf(row) <= compactRevision && (isSpanned || !(isOfTree || isInHole));
    if (isRemoved) removed.push(row);
    if (isOfTree || (isInHole && !isRemoved)) order.push(row);
    nextOfTree += Number(isOfTree);
    at = end;
  }
  return { order, removed, uncovered };
}

/** Chooses among copies of a row, of which that of the tree is the first. Marks the result if intact copies differ. */
function bestCopy(rows: Rows, copies: readonly number[], isLogged: (row: number) => boolean): number {
  const [first] = copies as [number];
  const isOfTree = !rows.has(first, LOOSE);
  const ofKey = isOfTree ? copies.filter((row) => rows.keyIdOf(row) === rows.keyIdOf(first)) : copies;
  const votes = new Map<number, number>();
  // Nothing but its form speaks for a stray row, so it neither outvotes nor questions the row of a leaf.
  const intact = ofKey.filter((row) => !rows.has(row, UNSURE));
  const plausible = intact.some((row) => !rows.has(row, STRAY))
    ? intact.filter((row) => !rows.has(row, STRAY))
    : intact;
  for (const row of plausible) votes.set(rows.digest(row), (votes.get(rows.digest(row)) ?? 0) + 1);
  const votesOf = (row: number): number => votes.get(rows.digest(row)) ?? 0;
  const byVotes = plausible.sort((a, b) => votesOf(b) - votesOf(a));
  const best = ofKey.find(isLogged) ?? byVotes[0] ?? first;
  const differs = (row: number): boolean =>
    rows.digest(row) !== rows.digest(best) && rows.bytes[row] === rows.bytes[best];
  if (copies.some((row) => differs(row) && !rows.has(row, UNSURE | STRAY))) rows.set(best, UNSURE);
  if (isOfTree) rows.set(best, LOOSE, false);
  return best;
}
