/** Chooses the directory from which a cluster is recovered. This decides which disk's writes survive. */
import type { Copy } from "./inspect.ts";

export const isUsable = (copy: Copy | undefined): copy is Copy =>
  copy?.problem === undefined && Boolean(copy?.committedIndex);

export const isOfCluster = ({ problem }: Copy): boolean => problem !== "other cluster" && problem !== "empty";

/** A member stores its commit index late, so the end of its log may have acknowledged writes too. */
export function entriesAhead(copy: Copy, other: Copy): number {
  const isSameTerm = copy.verified.lastTerm === other.verified.lastTerm;
  return (
    copy.committedIndex - other.committedIndex || (isSameTerm ? copy.verified.lastIndex - other.verified.lastIndex : 0)
  );
}

export const newestIntact = (copies: readonly Copy[]): Copy | undefined =>
  copies.find((each) => each.committedIndex > 0 && each.problem !== "damaged" && isOfCluster(each));

/** Returns whether the log of a damaged directory continues the database of an intact one. */
export const canContinue = ({ logAfter, verified }: Copy, intact: Copy): boolean =>
  logAfter !== undefined &&
  logAfter <= intact.verified.consistentIndex &&
  intact.members?.some(({ id }) => id === verified.memberId) === true;

/** Returns the intact directory whose database the log of a damaged one continues. */
export function intactBaseOf(copy: Copy, copies: readonly Copy[]): Copy | undefined {
  const intact = newestIntact(copies);
  return intact && canContinue(copy, intact) ? intact : undefined;
}

/** By raft's rule for elections, this log has each committed entry that any of the others has. */
const longestLogOf = (first: Copy, others: readonly Copy[]): Copy =>
  others.reduce(
    (best, each) =>
      (each.verified.lastTerm - best.verified.lastTerm || each.verified.lastIndex - best.verified.lastIndex) > 0 &&
      each.verified.lastIndex >= best.committedIndex
        ? each
        : best,
    first,
  );

/**
 * Returns the directory with the newest data, even if it is damaged, or a learner's; undefined if none has any.
 * @param copies in the order of {@link compareClusters}
 */
export function newestCopy(copies: readonly Copy[]): Copy | undefined {
  const [newest] = copies;
  const intact = [...copies.filter(isUsable), ...copies.filter(({ problem }) => problem === "learner")];
  const longest = isUsable(newest) ? longestLogOf(newest, intact) : undefined;
  const [ahead] = copies
    .filter((copy) => copy.problem !== undefined && isOfCluster(copy))
    .filter(
      (copy) =>
        (newest && longest ? Math.min(entriesAhead(copy, newest), entriesAhead(copy, longest)) : copy.committedIndex) >
        0,
    )
    .sort((a, b) => entriesAhead(b, a) || Number(a.problem === "damaged") - Number(b.problem === "damaged"));
  return ahead ?? longest ?? copies.find(({ problem }) => problem === "damaged");
}
