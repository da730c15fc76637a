// Finds the routine among the deletions of any application's keys. Only evidence counts: a lease that has ended, or a
// folder in which keys keep coming and going.
import { GAP_REVISIONS, groupBy } from "@etcd-ts/kubernetes";
import { familyOf, isSoonAfter, median, type Step, stepsOf } from "./runs.ts";
import { type Deleted, labelOf } from "./scan.ts";

/** Keys come and go in a folder that has had this many generations of them. Those that lived about as long are routine. */
const CHURN = { generationsMin: 3, ageFactor: 10, keysPerRevisionMax: 4 };

/** Returns 0 for each lease that has ended. */
export type GrantedTtls = (leases: readonly bigint[]) => Promise<readonly number[]>;

export async function endedLeases(leases: readonly bigint[], grantedTtls: GrantedTtls): Promise<Set<bigint>> {
  const distinct = [...new Set(leases)];
  const ttls = distinct.length === 0 ? [] : await grantedTtls(distinct);
  return new Set(distinct.filter((_, at) => !ttls[at]));
}

const ageOf = (step: Step): number => step.reduce((age, each) => Math.max(age, each.revision - each.createRevision), 0);

/** Returns the deletions of short-lived keys, such as locks and the items of a queue. */
function shortLived(all: readonly Step[], undated: number): Step[] {
  const small = all.filter(({ length }) => length <= CHURN.keysPerRevisionMax);
  return [...groupBy(small, ([{ key, lease }]) => `${lease === 0n} ${familyOf(key)}`).values()].flatMap((steps) => {
    const dated = steps.filter(([{ revision }]) => revision < undated);
    let [generations, since] = [0, 0];
    for (const [{ createRevision, revision, backRevision }] of dated) {
      if (createRevision <= since) continue;
      // A key that is deleted and restored again and again is still an accident.
      if (backRevision === undefined || revision - createRevision < GAP_REVISIONS) generations++;
      since = revision;
    }
    const ageMax = CHURN.ageFactor * median(dated.map(ageOf));
    return generations < CHURN.generationsMin ? [] : steps.filter((step) => ageOf(step) <= ageMax);
  });
}

/**
 * Returns the deletions that followed each other in one second-level folder, while no key was created there. After the
 * end of the source, the order is unknown.
 */
function sweepsOf(deletions: readonly Deleted[], undated: number): Deleted[][] {
  const same = groupBy(deletions, (each) => `${each.revision < undated && each.generation} ${labelOf(each.key)}`);
  return [...same.values()].flatMap((all) => {
    const sweeps: Deleted[][] = [];
    for (const [at, each] of all.entries()) {
      if (at === 0 || !isSoonAfter(all[at - 1] as Deleted, each)) sweeps.push([]);
      sweeps.at(-1)?.push(each);
    }
    return sweeps;
  });
}

/**
 * @param undated the revision that stands for all deletions after the end of the source
 * @param grantedTtls returns 0 for each lease that has ended, by the end of the source or else by now
 */
export async function routineAmong(
  deletions: readonly Deleted[],
  undated: number,
  grantedTtls: (leases: readonly bigint[], isDated: boolean) => Promise<readonly number[]>,
): Promise<ReadonlySet<Deleted>> {
  const steps = stepsOf(deletions).flatMap((step) =>
    step[0].revision < undated ? [step] : step.map((one): Step => [one]),
  );
  const routine = new Set(shortLived(steps, undated).flat());
  // One request that has deleted other keys too was not the end of a lease.
  const leased = steps.filter(
    (step) => !routine.has(step[0]) && step.every(({ lease }) => lease !== 0n && lease === step[0].lease),
  );
  for (const [isDated, same] of groupBy(leased, ([{ revision }]) => revision < undated)) {
    const ended = await endedLeases(
      same.map(([{ lease }]) => lease),
      (leases) => grantedTtls(leases, isDated),
    );
    for (const each of same.flat()) if (ended.has(each.lease)) routine.add(each);
  }
  // What went together with a loss was not replaced by its application, even in a folder where that is usual. Nor does
  // anything show that it is usual to lose more keys at once than at all other times together.
  const unleased = deletions.filter(({ lease }) => lease === 0n);
  const byLabel = groupBy(unleased, ({ key }) => labelOf(key));
  for (const sweep of sweepsOf(unleased, undated)) {
    const others = (byLabel.get(labelOf((sweep[0] as Deleted).key))?.length ?? 0) - sweep.length;
    if (sweep.length > others || sweep.some((each) => !routine.has(each)))
      for (const each of sweep) routine.delete(each);
  }
  return routine;
}
