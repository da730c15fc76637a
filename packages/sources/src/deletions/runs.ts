// Groups the deletions of any application's keys. Only revisions and names count, so that all sources agree; a source
// with times can also tell apart what happened long apart on a quiet cluster.
import { groupBy } from "@etcd-ts/kubernetes";
import type { Deleted } from "./scan.ts";

/** Bounds of the revisions of other clients between two deletions of one script. */
const GAP_REVISIONS = { min: 30, max: 1_000, factor: 10, samplesMin: 5 };
/** A script that moves on to another folder does so at once. */
const NEXT_FOLDER_REVISIONS_MAX = 2;
const GAP_MS_MAX = 60_000;
/** Keys come and go in a folder that has had this many generations of them. Those that lived about as long are routine. */
const CHURN = { generationsMin: 3, ageFactor: 10, keysPerRevisionMax: 4 };

export const folderOf = (key: string): string => key.slice(0, key.lastIndexOf("/") + 1);

/** Folders such as `/jobs/17/` and `/jobs/18/` are one family. */
const familyOf = (key: string): string => folderOf(key).replace(/[^/]*\d[^/]*/g, "*");

const median = (numbers: readonly number[]): number => numbers.toSorted((a, b) => a - b)[numbers.length >> 1] ?? 0;

/** The deletions of one revision. */
type Step = readonly [Deleted, ...Deleted[]];

const grouped = <T>(items: readonly T[], keyOf: (item: T) => string | number) => [...groupBy(items, keyOf).values()];

const stepsOf = (deletions: readonly Deleted[]): Step[] => grouped(deletions, ({ revision }) => revision);
const ageOf = (step: Step): number => step.reduce((age, each) => Math.max(age, each.revision - each.createRevision), 0);

/** Returns the deletions of short-lived keys, such as locks and the items of a queue. */
export function shortLived(deletions: readonly Deleted[]): ReadonlySet<Deleted> {
  const small = stepsOf(deletions).filter(({ length }) => length <= CHURN.keysPerRevisionMax);
  const routine = grouped(small, ([{ key }]) => familyOf(key)).flatMap((steps) => {
    let [generations, since] = [0, 0];
    for (const [{ createRevision, revision, backRevision }] of steps) {
      if (createRevision <= since) continue;
      // A key that is deleted and restored again and again is still an accident.
      if (backRevision === undefined || revision - createRevision < GAP_REVISIONS.min) generations++;
      since = revision;
    }
    const ageMax = CHURN.ageFactor * median(steps.map(ageOf));
    return generations < CHURN.generationsMin ? [] : steps.filter((step) => ageOf(step) <= ageMax).flat();
  });
  return new Set(routine);
}

class Run {
  readonly deletions: Deleted[] = [];
  readonly #keys = new Set<string>();

  get last(): Deleted {
    return this.deletions.at(-1) as Deleted;
  }

  /** A key is deleted only once in a run. */
  accepts(step: Step, gapMax: number): boolean {
    const [{ revision, timeMs = 0 }] = step;
    const isSoon = revision - this.last.revision <= gapMax && timeMs - (this.last.timeMs ?? 0) <= GAP_MS_MAX;
    return isSoon && !step.some(({ key }) => this.#keys.has(key));
  }

  add(step: Step): this {
    for (const each of step) {
      this.deletions.push(each);
      this.#keys.add(each.key);
    }
    return this;
  }
}

const topOf = (key: string): string => /^\/?[^/]*\//.exec(key)?.[0] ?? "";

/** Returns the deletions of each command or script, in order. */
export function runsOf(deletions: readonly Deleted[]): Deleted[][] {
  const steps = stepsOf(deletions);
  const gapsMax = new Map(
    grouped(steps, ([{ key }]) => familyOf(key)).map((same) => {
      const gaps = same.slice(1).map(([{ revision }], at) => revision - (same[at] as Step)[0].revision);
      // On a busy cluster, a script's own pace shows how far apart its deletions are.
      const paced = gaps.length < GAP_REVISIONS.samplesMin ? 0 : GAP_REVISIONS.factor * median(gaps);
      return [familyOf(same[0][0].key), Math.min(GAP_REVISIONS.max, Math.max(GAP_REVISIONS.min, paced))];
    }),
  );
  const runs: Run[] = [];
  const latest = new Map<string, Run>();
  let previous: Run | undefined;
  for (const step of steps) {
    const [{ key }] = step;
    const family = familyOf(key);
    const own = latest.get(family);
    const isNext = previous !== undefined && topOf(previous.last.key) === topOf(key) && previous.last.key < key;
    if (own?.accepts(step, gapsMax.get(family) ?? 0)) previous = own.add(step);
    else if (isNext && previous?.accepts(step, NEXT_FOLDER_REVISIONS_MAX)) previous.add(step);
    else {
      previous = new Run().add(step);
      runs.push(previous);
    }
    latest.set(family, previous as Run);
  }
  return runs.map(({ deletions }) => deletions);
}

/** Such as `40 keys under /apisix/routes/`. @param show escapes a key */
export function runSummary(keys: readonly string[], show: (key: string) => string): string {
  const [first = ""] = keys;
  if (keys.length === 1) return `key ${show(first)}`;
  let folder = folderOf(first);
  for (const key of keys) while (!key.startsWith(folder)) folder = folderOf(folder.slice(0, -1));
  return `${keys.length} keys${folder && ` under ${show(folder)}`}`;
}
