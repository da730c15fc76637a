/** Finds the places where a tree may lack rows. */
import { appendSpan } from "./doubts.ts";
import { FOLLOWS, MARKER, type Rows } from "./rows.ts";
import type { Span } from "./timeline.ts";

/** The rows of a tree in order, followed by the loose ones. */
export interface FoundRows {
  readonly rows: Rows;
  readonly treeCount: number;
  /** All rows by revision. Of several copies, that of the tree is the first. */
  readonly sorted: readonly number[];
}

export interface Holes {
  /** The rows of the tree that follow a hole. `treeCount` stands for its end. */
  readonly holesBefore: ReadonlySet<number>;
  /** Revisions of which the tree may lack rows. The last span is endless if the end of the tree is missing. */
  readonly holes: readonly Span[];
  /** The revisions before which rows are missing, although the pages look valid. */
  readonly gaps: readonly number[];
}

interface HoleSigns {
  /** The rows that follow a damaged page. */
  readonly afterDamage: Iterable<number>;
  readonly compactRevision: number;
  readonly isDistrusted: boolean;
}

/** Returns whether rows must be missing between two rows, of which the first may be -1 for none. */
export function hasGap(rows: Rows, before: number, after: number, compactRevision: number): boolean {
  const [previous, main] = [before < 0 ? 1 : rows.mainOf(before), rows.mainOf(after)];
  if (main <= compactRevision || rows.has(after, MARKER)) return false;
  if (main === previous) return rows.sub[after] !== (rows.sub[before] as number) + 1;
  return main > Math.max(previous, compactRevision) + 1 || rows.sub[after] !== 0;
}

export function findHoles({ rows, treeCount, sorted }: FoundRows, signs: HoleSigns): Holes {
  const { compactRevision, isDistrusted } = signs;
  const holesBefore = new Set(signs.afterDamage);
  const gaps: number[] = [];
  for (let row = 0; row < treeCount; row++) {
    if (holesBefore.has(row) || !hasGap(rows, row - 1, row, 0)) continue;
    const isCertain = hasGap(rows, row - 1, row, compactRevision);
    if (isCertain) gaps.push(rows.mainOf(row));
    if (isCertain || (isDistrusted && !rows.has(row, FOLLOWS))) holesBefore.add(row);
  }
  if (isDistrusted && (treeCount === 0 || rows.compare(treeCount - 1, sorted.at(-1) as number) < 0))
    holesBefore.add(treeCount);
  const holes: Span[] = [];
  for (const row of [...holesBefore].sort((a, b) => a - b)) {
    const from = row > 0 ? rows.mainOf(row - 1) : 2;
    appendSpan(holes, { from, to: row < treeCount ? rows.mainOf(row) : Number.POSITIVE_INFINITY });
  }
  return { holesBefore, holes, gaps };
}
