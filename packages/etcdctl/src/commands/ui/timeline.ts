// A summary of each revision of a source: how many keys were put and deleted, and where.
import { keyText } from "@etcd-ts/cli";
import { latin1 } from "./names.ts";
import { isRenewal } from "./renewals.ts";

/** Older revisions are dropped. */
const STEPS_MAX = 500_000;
const BARS = 120;
const LISTED_STEPS = 30;

interface Step {
  readonly revision: number;
  /** etcd records no times: one is known from a backup, or if the change was seen as it happened. */
  readonly timeMs: number | undefined;
  puts: number;
  deletions: number;
  /** The only key that has changed, or the common start of several, in latin1. */
  place: string;
}

function commonStart(a: string, b: string): string {
  let length = 0;
  while (length < a.length && a[length] === b[length]) length++;
  return a.slice(0, length);
}

export class Timeline {
  #steps: Step[] = [];
  readonly #separator: string;
  /** The oldest revision that can be shown; all changes after it are known. */
  first: number;

  /** When the watch of a live cluster began, and at which revision. */
  timedSinceMs: number | undefined;
  #timedAfter: number;

  constructor(separator: Uint8Array, first = 1, timedSinceMs?: number) {
    this.timedSinceMs = timedSinceMs;
    this.#timedAfter = first;
    this.#separator = latin1(separator);
    this.first = first;
  }

  /** Returns an empty timeline that begins at a revision, for {@link prepend}. */
  before(revision: number): Timeline {
    return new Timeline(Buffer.from(this.#separator, "latin1"), revision);
  }

  add(revision: number, key: Uint8Array, isDeletion: boolean, timeMs?: number): void {
    const steps = this.#steps;
    // The watches of several ranges are not in step with each other.
    const at = steps.findLastIndex((each) => each.revision <= revision);
    let step = steps[at];
    if (step?.revision === revision) step.place = commonStart(step.place, latin1(key));
    else {
      step = { revision, timeMs, puts: 0, deletions: 0, place: latin1(key) };
      steps.splice(at + 1, 0, step);
      if (steps.length > STEPS_MAX) this.#dropUpTo(steps[STEPS_MAX / 10]!.revision);
    }
    step[isDeletion ? "deletions" : "puts"]++;
  }

  #dropUpTo(revision: number): void {
    if (this.timedSinceMs !== undefined && revision > this.#timedAfter)
      [this.timedSinceMs, this.#timedAfter] = [this.timeOf(revision), revision];
    this.#steps = this.#steps.filter((step) => step.revision > revision);
    this.first = Math.max(this.first, revision);
  }

  /** Adds a timeline that ends where this one begins. */
  prepend(earlier: Timeline): void {
    this.#steps = earlier.#steps.concat(this.#steps);
    this.first = earlier.first;
  }

  /** Returns the last step that passes a test which all earlier steps pass too. */
  #last(passes: (step: Step) => boolean): Step | undefined {
    let [low, high] = [0, this.#steps.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if (passes(this.#steps[middle] as Step)) low = middle + 1;
      else high = middle;
    }
    return this.#steps[low - 1];
  }

  timeOf(revision: number): number | undefined {
    const step = this.#last((each) => each.revision <= revision);
    return step?.revision === revision ? step.timeMs : undefined;
  }

  /** Returns the revision of a live cluster at a time; undefined if the watch began later. */
  revisionAt(timeMs: number): number | undefined {
    if (this.timedSinceMs === undefined || timeMs < this.timedSinceMs) return undefined;
    return Math.max(this.#last((each) => (each.timeMs ?? 0) <= timeMs)?.revision ?? 0, this.#timedAfter);
  }

  /** Summarises the revisions after `from`, up to `to`, and lists those that follow `moment`, or else the last ones. */
  view({ from, to, moment }: { readonly from: number; readonly to: number; readonly moment: number }) {
    const steps = this.#steps.filter(({ revision }) => revision > from && revision <= to);
    const width = Math.max(1, Math.ceil((to - from) / BARS));
    const bars = barsOf(steps, Math.ceil((to - from) / width), ({ revision }) =>
      Math.floor((revision - from - 1) / width),
    );
    const telling = (moment ? this.#steps.filter(({ revision }) => revision > moment) : steps).filter(
      ({ deletions, place }) => deletions > 0 || !isRenewal(place),
    );
    const listed = moment ? telling.slice(0, LISTED_STEPS) : telling.slice(-LISTED_STEPS).reverse();
    const timed = steps.find(({ timeMs }) => timeMs !== undefined);
    return {
      bars: bars.map((bar, i) => ({ ...bar, after: from + i * width })),
      width,
      /** Undefined unless all changes have times. */
      byTime: timed && timed === steps[0] ? byTime(steps) : undefined,
      /** The revision after which the changes have times, if earlier ones have none. */
      timedAfter: timed && timed !== steps[0] ? timed.revision - 1 : undefined,
      momentMs: this.#last(({ revision }) => revision <= moment)?.timeMs,
      steps: listed.map((step) => this.#shown(step)),
    };
  }

  #shown(step: Step) {
    const isFolder = step.puts + step.deletions > 1;
    const at = step.place.lastIndexOf(this.#separator);
    const place = isFolder ? step.place.slice(0, at < 0 ? 0 : at + this.#separator.length) : step.place;
    return { ...step, isFolder, place: keyText(Buffer.from(place, "latin1")) };
  }
}

/** Sums steps by bar. `after` is the revision before a bar's changes, or before the next change. */
function barsOf(steps: readonly Step[], count: number, barOf: (step: Step) => number) {
  const bars = Array.from({ length: count }, () => ({
    after: 0,
    timeMs: undefined as number | undefined,
    puts: 0,
    deletions: 0,
  }));
  let filled = 0;
  for (const step of steps) {
    // A clock may have been set back.
    const at = Math.min(Math.max(barOf(step), filled - 1, 0), count - 1);
    for (; filled <= at; filled++) bars[filled]!.after = step.revision - 1;
    const bar = bars[at]!;
    bar.timeMs ??= step.timeMs;
    bar.puts += step.puts;
    bar.deletions += step.deletions;
  }
  return bars;
}

function byTime(steps: readonly Step[]) {
  const [firstMs = 0, lastMs = 0] = [steps[0]?.timeMs, steps.at(-1)?.timeMs];
  const widthMs = Math.max(1, Math.ceil((lastMs - firstMs) / BARS / 1000)) * 1000;
  const startMs = firstMs - (firstMs % 1000);
  const barOf = ({ timeMs = 0 }: Pick<Step, "timeMs">): number => Math.floor((timeMs - startMs) / widthMs);
  return { startMs, widthMs, bars: barsOf(steps, Math.max(barOf({ timeMs: lastMs }), 0) + 1, barOf) };
}
