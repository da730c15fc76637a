/** Sizes the slices of a compaction. Short slices delay requests less, and long ones take less CPU time. */
import type { Clock } from "../lib/clock.ts";
import { SCAN_SLICE_BYTES, SCAN_SLICE_ROWS, sliceBytesAfter, USUAL_PAUSE_MS } from "./limits.ts";

/** Rows that a slice removes on a quiet member. A write waits for several slices. */
const SLICE_REMOVALS = 16;
/** On a busy member, a slice removes this many rows for each change since the last one, so that the history shrinks. */
const REMOVALS_PER_CHANGE = 2;
/** A slice removes this many rows for each millisecond beyond the usual pause, so that reads cannot starve the compaction. */
const REMOVALS_PER_MS = 32;
/** A member is idle if the compaction has met no request in this time from its start, or in the next after a request. */
const IDLE_AFTER_START_MS = 250;
const IDLE_AFTER_REQUEST_MS = 2000;
/** Limit for the rows that a slice reads, however much was written before it. */
const SLICE_ROWS_MAX = 2 * SCAN_SLICE_ROWS;

/** Counters that only grow. */
export interface Activity {
  readonly changes: number;
  readonly reads: number;
}

export interface SliceBounds {
  readonly rowsMax: number;
  readonly bytesMax: number;
  readonly removalsMax: number;
}

export class CompactionPace {
  readonly #clock: Clock;
  readonly #activity: () => Activity;
  #seen: Activity;
  #idleFromMs: number;
  #isFirst = true;

  constructor(clock: Clock, activity: () => Activity) {
    this.#clock = clock;
    this.#activity = activity;
    this.#seen = activity();
    this.#idleFromMs = clock.monotonicMs() + IDLE_AFTER_START_MS;
  }

  /** Returns the bounds of the next slice, given what has happened since the last one. */
  next(pausedMs: number): SliceBounds {
    const nowMs = this.#clock.monotonicMs();
    const now = this.#activity();
    if (now.changes > this.#seen.changes || now.reads > this.#seen.reads)
      this.#idleFromMs = nowMs + IDLE_AFTER_REQUEST_MS;
    const changes = this.#isFirst ? 0 : now.changes - this.#seen.changes;
    this.#seen = now;
    this.#isFirst = false;
    const rowsMax = Math.min(SLICE_ROWS_MAX, Math.max(SCAN_SLICE_ROWS, changes));
    // Writers of large values must not outrun the compaction.
    const bytesMax = sliceBytesAfter(pausedMs, { bytesMax: Math.max(1, changes) * SCAN_SLICE_BYTES });
    if (nowMs >= this.#idleFromMs) return { rowsMax, bytesMax, removalsMax: rowsMax };
    // Writes lengthen the pause too. Longer slices would delay each of them several times.
    const removals = changes > 0 ? changes * REMOVALS_PER_CHANGE : (pausedMs - USUAL_PAUSE_MS) * REMOVALS_PER_MS;
    return { rowsMax, bytesMax, removalsMax: Math.max(SLICE_REMOVALS, removals) };
  }
}
