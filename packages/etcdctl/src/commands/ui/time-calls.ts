// The calls of the Time view: the changes over time, and the revision at a time.
import { parseTime, timeText } from "@etcd-ts/backup";
import { keyText } from "@etcd-ts/cli";
import { prefixRange } from "../../args/keys.ts";
import { errorText } from "../../errors.ts";
import type { DeletionFinder } from "./deletion-calls.ts";
import type { Reach, Shown } from "./source.ts";

interface TimelineRequest {
  /** `from` and `to` are 0 for the default. */
  readonly from: number;
  readonly to: number;
  /** The chosen revision; 0 for now. */
  readonly moment: number;
}

/** A time without a zone is in that of the browser, which may be on another machine. */
function timeOf(text: string, offset: string): number {
  try {
    return parseTime(`${text} ${offset}`, Date.now(), "time");
  } catch {
    // It has a zone of its own, or is a duration.
  }
  try {
    return parseTime(text, Date.now(), "time");
  } catch (error) {
    throw new Error(errorText(error).replace("--time ", ""));
  }
}

export function timeCalls(shown: Shown, root: Uint8Array, reach: Reach, finder: DeletionFinder) {
  async function chart(request: TimelineRequest, signal: AbortSignal) {
    const { revision } = await shown.poll({ cursor: 0 }, signal);
    const to = Math.min(request.to || revision, revision);
    const oldest = await reach(request.from || revision - (await shown.recentRevisions()), signal);
    const { timeline } = shown;
    const from = Math.min(Math.max(request.from, timeline.first, oldest), to);
    const view = timeline.view({ ...request, from, to });
    // A folder above the prefix would lead out of it.
    const steps = view.steps.map((step) =>
      step.place.startsWith(keyText(root)) ? step : { ...step, place: keyText(root) },
    );
    return { ...view, steps, from, to, oldest, hasEarlier: from > Math.max(oldest, 1) };
  }

  return {
    chart,

    /** The chart, with the largest deletions that are not undone. */
    async timeline(request: TimelineRequest, signal: AbortSignal) {
      const view = await chart(request, signal);
      return { ...view, deletions: await finder.largest(view, signal) };
    },

    /** Says what reading all of the history costs. */
    async historyCost() {
      const { first, last } = await shown.source.revisions();
      return { revisions: last - first, databaseBytes: await shown.databaseBytes?.() };
    },

    /** @param request.offset of the browser's time zone, such as `+01:00` */
    async revisionAt({ text, offset }: { text: string; offset: string }, signal: AbortSignal): Promise<number> {
      const timeMs = timeOf(text, offset);
      const { source, timeline } = shown;
      const { kind, sinceMs = 0, untilMs = 0, periods = [] } = source.about;
      if (kind === "file") throw new Error("a snapshot records no times; type a revision");
      if (timeMs > Date.now()) throw new Error(`${timeText(timeMs)} is in the future`);
      if (kind === "cluster") {
        const revision = timeline.revisionAt(timeMs);
        if (revision !== undefined) return revision;
        const known = `the page knows them only since ${timeText(timeline.timedSinceMs ?? Date.now())}`;
        throw new Error(`etcd records no times, and ${known}; type a revision, or open a backup with --from`);
      }
      if (timeMs < sinceMs || timeMs > untilMs)
        throw new Error(`this part of the backup covers ${timeText(sinceMs)} to ${timeText(untilMs)}`);
      if (!periods.some((each) => each.sinceMs <= timeMs && timeMs <= each.untilMs)) {
        const before = periods.findLast((each) => each.untilMs < timeMs)?.untilMs ?? sinceMs;
        const after = periods.find((each) => each.sinceMs > timeMs)?.sinceMs ?? untilMs;
        const nearest = `the nearest restore points are ${timeText(before)} and ${timeText(after)}`;
        throw new Error(`the backup was not following the cluster at ${timeText(timeMs)}; ${nearest}`);
      }
      const { last } = await source.revisions();
      const later = source.changes({ ...prefixRange(root), to: last, sinceMs: timeMs + 1, keysOnly: true, signal });
      for await (const [change] of later) if (change) return change.revision - 1;
      return last;
    },
  };
}
