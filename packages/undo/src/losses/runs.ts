// Groups the deletions of any application's keys for display. A wrong group loses nothing: `revert` takes several groups,
// or a part of one.
import { GAP_REVISIONS, groupBy } from "@etcd-ts/kubernetes";
import { type Deleted, labelOf } from "./scan.ts";

/**
 * On a busy cluster, a script's own pace shows how far apart its deletions are. A command that was printed for such a
 * script names only its first revision, so its group must not become smaller.
 */
const PACE = { gapMax: 1_000, factor: 10, samplesMin: 5 };
/** A request that goes on in another second-level folder does so at once. */
const NEXT_FOLDER_REVISIONS = 2;
const GAP_MS = 60_000;

const folderOf = (key: string): string => key.slice(0, key.lastIndexOf("/") + 1);
const topOf = (key: string): string => /^\/?[^/]*\//.exec(key)?.[0] ?? "";

/** Folders such as `/jobs/17/` and `/jobs/18/` are one family. */
export const familyOf = (key: string): string => folderOf(key).replace(/[^/]*\d[^/]*/g, "*");

export const median = (numbers: readonly number[]): number =>
  numbers.toSorted((a, b) => a - b)[numbers.length >> 1] ?? 0;

/** The deletions of one revision. */
export type Step = readonly [Deleted, ...Deleted[]];

export const stepsOf = (deletions: readonly Deleted[]): Step[] => [
  ...groupBy(deletions, ({ revision }) => revision).values(),
];

interface Instant {
  readonly revision: number;
  readonly timeMs: number | undefined;
}

/** A source with times can also tell apart what happened long apart on a quiet cluster. */
export const isSoonAfter = (earlier: Instant, later: Instant, gap = GAP_REVISIONS): boolean =>
  later.revision - earlier.revision <= gap &&
  (later.timeMs ?? 0) - (earlier.timeMs ?? Number.POSITIVE_INFINITY) <= GAP_MS;

/** Returns the deletions of each command or script, in order. */
export function runsOf(deletions: readonly Deleted[]): Deleted[][] {
  const steps = stepsOf(deletions);
  const gaps = new Map<string, number>();
  for (const [family, same] of groupBy(steps, ([{ key }]) => familyOf(key))) {
    const own = same.slice(1).map(([{ revision }], at) => revision - (same[at] as Step)[0].revision);
    const paced = own.length < PACE.samplesMin ? 0 : Math.min(PACE.factor * median(own), PACE.gapMax);
    gaps.set(family, Math.max(GAP_REVISIONS, paced));
  }
  type Run = { readonly keys: Map<string, Deleted>; last: Deleted };
  // A key is deleted only once in a run, and a run that has been undone is over.
  const accepts = (run: Run | undefined, step: Step, gap: number | undefined): run is Run =>
    run !== undefined &&
    isSoonAfter(run.last, step[0], gap) &&
    (run.last.backRevision ?? Number.POSITIVE_INFINITY) > step[0].revision &&
    !step.some(({ key }) => run.keys.has(key));
  const runs = new Set<Run>();
  const [byFamily, byLabel, byTop] = [new Map<string, Run>(), new Map<string, Run>(), new Map<string, Run>()];
  for (const step of steps) {
    const [family, label, top] = [familyOf(step[0].key), labelOf(step[0].key), topOf(step[0].key)];
    const [own, sibling, near] = [byFamily.get(family), byLabel.get(label), byTop.get(top)];
    let run: Run = { keys: new Map(), last: step[0] };
    if (accepts(own, step, gaps.get(family))) run = own;
    else if (accepts(sibling, step, GAP_REVISIONS)) run = sibling;
    else if (accepts(near, step, NEXT_FOLDER_REVISIONS)) run = near;
    for (const each of step) run.keys.set(each.key, each);
    run.last = step.at(-1) as Deleted;
    runs.add(run);
    byFamily.set(family, run);
    byLabel.set(label, run);
    byTop.set(top, run).set(topOf(run.last.key), run);
  }
  return [...runs].map(({ keys }) => [...keys.values()]);
}

/** Such as `40 keys under /apisix/routes/`. @param show escapes a key */
export function runSummary(keys: readonly string[], show: (key: string) => string): string {
  const [first = ""] = keys;
  if (keys.length === 1) return `key ${show(first)}`;
  let folder = folderOf(first);
  for (const key of keys) while (!key.startsWith(folder)) folder = folderOf(folder.slice(0, -1));
  return `${keys.length} keys${folder && ` under ${show(folder)}`}`;
}
