// Compares the revisions of members at equal log indexes. A status has both numbers, but they are not read at one instant,
// and members are never at one index while clients write. So this works with bounds, which cannot give a false alarm.
import type { StatusResponse } from "@etcd-ts/client/wire";

/** The revision that a member has after applying `index` is at least, or at most, `revision`. */
interface Bound {
  readonly index: number;
  readonly revision: number;
}

export interface Progress {
  readonly atLeast: readonly Bound[];
  readonly atMost: readonly Bound[];
}

/** `lower` has a lower revision at its index than `higher` has at the same or an earlier one. */
export interface Gap {
  readonly lower: Bound;
  readonly higher: Bound;
}

/** @param statuses of one member, each requested after the one before had arrived */
export function progressOf(statuses: readonly StatusResponse[]): Progress {
  const atLeast: Bound[] = [];
  const atMost: Bound[] = [];
  for (const [i, later] of statuses.entries()) {
    const earlier = statuses[i - 1];
    // An index goes back if the member has restarted.
    if (!earlier?.header || !later.header || later.raftAppliedIndex < earlier.raftAppliedIndex) continue;
    atMost.push({ index: earlier.raftAppliedIndex, revision: later.header.revision });
    atLeast.push({ index: Math.max(later.raftIndex, later.raftAppliedIndex), revision: earlier.header.revision });
  }
  return { atLeast, atMost };
}

function findGap(behind: Progress, ahead: Progress, revisionsMin: number): Gap | undefined {
  for (const lower of behind.atMost) {
    const higher = ahead.atLeast.find(
      ({ index, revision }) => index <= lower.index && revision - lower.revision >= revisionsMin,
    );
    if (higher) return { lower, higher };
  }
  return undefined;
}

/** Returns the proof that `behind` lacks a revision of `ahead`, if there is one. */
export const proveBehind = (behind: Progress, ahead: Progress): Gap | undefined => findGap(behind, ahead, 1);

/** Returns whether it is proved that neither member is ahead of the other. */
export function areLevel(a: Progress, b: Progress): boolean {
  const hasReached = (one: Progress, other: Progress): boolean => findGap(other, one, 0) !== undefined;
  return hasReached(a, b) && hasReached(b, a);
}
