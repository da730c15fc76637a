// A summary of each revision of a source: how many keys were put and deleted, and where.
import { keyText } from "@etcd-ts/cli";

/** Older revisions are dropped. */
const STEPS_MAX = 500_000;
const BARS = 120;
const LISTED_STEPS = 30;
const LISTED_DELETIONS = 8;
/** Deletions of single keys count as one event if they are this close, as when Kubernetes empties a namespace. */
const RUN_GAP = { revisions: 20, ms: 15_000 };

interface Step {
  readonly revision: number;
  /** etcd records no times: one is known from a backup, or if the change was seen as it happened. */
  readonly timeMs: number | undefined;
  puts: number;
  deletions: number;
  /** The only key that has changed, or the common start of several, in latin1. */
  place: string;
}

export const latin1 = (key: Uint8Array): string =>
  Buffer.from(key.buffer, key.byteOffset, key.length).toString("latin1");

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

  constructor(separator: Uint8Array, first = 1) {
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
    this.#steps = this.#steps.filter((step) => step.revision > revision);
    this.first = Math.max(this.first, revision);
  }

  /** Adds a timeline that ends where this one begins. */
  prepend(earlier: Timeline): void {
    this.#steps = earlier.#steps.concat(this.#steps);
    this.first = earlier.first;
  }

  /** Summarises the revisions after `from`, up to `to`, and lists those that follow `moment`, or else the last ones. */
  view({ from, to, moment }: { readonly from: number; readonly to: number; readonly moment: number }) {
    const steps = this.#steps.filter(({ revision }) => revision > from && revision <= to);
    const width = Math.max(1, Math.ceil((to - from) / BARS));
    const bars = Array.from({ length: Math.ceil((to - from) / width) }, (_, i) => ({
      /** The revision before the bar. */
      after: from + i * width,
      timeMs: undefined as number | undefined,
      puts: 0,
      deletions: 0,
    }));
    for (const { revision, timeMs, puts, deletions } of steps) {
      const bar = bars[Math.floor((revision - from - 1) / width)]!;
      bar.timeMs ??= timeMs;
      bar.puts += puts;
      bar.deletions += deletions;
    }
    const listed = moment
      ? this.#steps.filter(({ revision }) => revision > moment).slice(0, LISTED_STEPS)
      : steps.slice(-LISTED_STEPS).reverse();
    const deletions = deletionRuns(steps).sort((a, b) => b.deletions - a.deletions || b.revision - a.revision);
    return {
      bars,
      width,
      momentMs: this.#steps.findLast(({ revision }) => revision <= moment)?.timeMs,
      steps: listed.map((step) => this.#shown(step)),
      deletions: deletions.slice(0, LISTED_DELETIONS).map((step) => this.#shown(step)),
    };
  }

  #shown(step: Step) {
    const isFolder = step.puts + step.deletions > 1;
    const at = step.place.lastIndexOf(this.#separator);
    const place = isFolder ? step.place.slice(0, at < 0 ? 0 : at + this.#separator.length) : step.place;
    return { ...step, isFolder, place: keyText(Buffer.from(place, "latin1")) };
  }
}

function deletionRuns(steps: readonly Step[]): Step[] {
  const runs: Step[] = [];
  let last: Step | undefined;
  for (const step of steps) {
    if (step.deletions === 0) continue;
    const run = runs.at(-1);
    const isNear =
      last?.deletions === 1 &&
      step.revision - last.revision <= RUN_GAP.revisions &&
      (step.timeMs ?? 0) - (last.timeMs ?? 0) <= RUN_GAP.ms;
    if (run && isNear && step.deletions === 1) {
      run.deletions++;
      run.place = commonStart(run.place, step.place);
    } else runs.push({ ...step });
    last = step;
  }
  return runs;
}
