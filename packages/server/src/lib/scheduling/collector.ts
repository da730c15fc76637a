/**
 * Keeps full garbage collections rare. V8 starts one when the heap and the new buffers together exceed a multiple of the
 * live heap. A member's data is outside its small heap, so a few megabytes of requests would suffice. See ADR 10.
 */
import { constants, PerformanceObserver } from "node:perf_hooks";
import v8 from "node:v8";
import type { Clock } from "../clock.ts";
import { budgetBytes } from "./memory-budget.ts";

/** Growth of a small heap between two full collections: the most that V8 would choose by itself. */
const GROWTH_PERCENT = 300;

/** A live heap up to this size counts as small. The limit shrinks with that of a small container. */
const SMALL_HEAP_BYTES = 48 * 1024 * 1024;

/** Bytes of new objects between two minor collections, which free the buffers of finished requests. */
const MINOR_STEP_BYTES_MIN = 4 * 1024 * 1024;
const MINOR_STEP_BYTES_MAX = 64 * 1024 * 1024;

/** Share of the time that minor collections may take. Each copies all running requests, so many clients need a larger step. */
const MINOR_TIME_SHARE = 0.03;

/** V8's defaults. With a growth of 0, it chooses a factor by itself. */
const DEFAULT_GROWTH_PERCENT = 0;
const DEFAULT_TRIGGER_PERCENT = 80;

/** V8 refuses bytecode that was saved under other flags, so the first change must follow the save in bin/etcd. */
const FIRST_DELAY_MS = 3000;
const INTERVAL_MS = 1000;

/** Returns the step at which minor collections take their share of the time. It shrinks by at most a half. */
function nextMinorStep(last: { readonly stepBytes: number; readonly spentMs: number }): number {
  const factor = Math.max(1 / 2, last.spentMs / (MINOR_TIME_SHARE * INTERVAL_MS));
  return Math.min(MINOR_STEP_BYTES_MAX, Math.max(MINOR_STEP_BYTES_MIN, factor * last.stepBytes));
}

const oldGenerationBytes = (): number =>
  v8
    .getHeapSpaceStatistics()
    .filter((space) => !space.space_name.startsWith("new_"))
    .reduce((sum, space) => sum + space.space_used_size, 0);

function flagsFor(sizes: { readonly liveBytes: number; readonly minorStepBytes: number }): string {
  const growth = sizes.liveBytes <= budgetBytes(SMALL_HEAP_BYTES) ? GROWTH_PERCENT : DEFAULT_GROWTH_PERCENT;

  // V8 takes the step only as a share of the young generation, whose size changes.
  const young = v8.getHeapSpaceStatistics().find((space) => space.space_name === "new_space");
  const capacityBytes = young ? young.space_used_size + young.space_available_size : 0;
  const trigger = Math.min(DEFAULT_TRIGGER_PERCENT, Math.ceil((100 * sizes.minorStepBytes) / capacityBytes));
  return `--heap-growing-percent=${growth} --minor-gc-task-trigger=${trigger}`;
}

/** Callbacks for the end of a collection. */
export interface CollectionObserver {
  minor(durationMs: number): void;
  full(): void;
}

function observeCollections(observer: CollectionObserver): void {
  new PerformanceObserver((list) => {
    for (const entry of list.getEntries()) {
      const { kind } = entry.toJSON().detail;
      if (kind === constants.NODE_PERFORMANCE_GC_MINOR) observer.minor(entry.duration);
      else if (kind === constants.NODE_PERFORMANCE_GC_MAJOR) observer.full();
    }
  }).observe({ entryTypes: ["gc"] });
}

/** Adjusts V8's flags for as long as the process runs. They apply to all of it, so only the `etcd` program may call this. */
export function tuneCollector(clock: Clock, observe: typeof observeCollections = observeCollections): void {
  const isNode = process.versions["bun"] === undefined && process.versions["deno"] === undefined;
  const isTunedByUser = process.execArgv.some((flag) => /heap.growing.percent|minor.gc.task.trigger/.test(flag));
  if (!isNode || isTunedByUser) return;

  let liveBytes = oldGenerationBytes();
  let minor = { stepBytes: MINOR_STEP_BYTES_MAX, spentMs: 0 };
  observe({
    minor(durationMs) {
      minor.spentMs += durationMs;
    },
    full() {
      liveBytes = oldGenerationBytes();
    },
  });

  let applied = "";
  const adjust = (): void => {
    minor = { stepBytes: nextMinorStep(minor), spentMs: 0 };
    const flags = flagsFor({ liveBytes, minorStepBytes: minor.stepBytes });
    if (flags !== applied) v8.setFlagsFromString(flags);
    applied = flags;
    clock.after(INTERVAL_MS, adjust, { unref: true });
  };
  clock.after(FIRST_DELAY_MS, adjust, { unref: true });
}
