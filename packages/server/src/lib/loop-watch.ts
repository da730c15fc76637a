/**
 * Measures event-loop delays and logs their cause. Synchronous sections that may run long report their duration; the
 * log line names the longest one since the last check.
 */
import type { Clock } from "./clock.ts";
import { goDuration } from "./go-format.ts";
import type { Logger } from "./log.ts";
import { DURATION_BOUNDS, type Family, Histogram } from "./metrics.ts";

/** Milliseconds between two checks. */
const PROBE_MS = 100;

/** Minimum delay that is logged, and minimum interval between two such lines, in milliseconds. */
const LOGGED_MS = 100;
const LOG_INTERVAL_MS = 10_000;

/** Minimum duration of a reported section, in milliseconds. */
export const SECTION_MS = 20;

/** Shared by the whole process, like the event loop. */
let longest: { readonly tookMs: number; readonly name: string } | undefined;

/** Reports a synchronous section that has just ended. `name` describes it, including its size. */
export function sectionEnded(tookMs: number, name: () => string): void {
  if (tookMs < SECTION_MS || tookMs <= (longest?.tookMs ?? 0)) return;
  longest = { tookMs, name: name() };
}

export class LoopWatch {
  /** Timer delays in seconds. */
  readonly delays = new Histogram(DURATION_BOUNDS);
  readonly #clock: Clock;
  readonly #logger: Logger;
  #loggedMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock, logger: Logger) {
    this.#clock = clock;
    this.#logger = logger;
  }

  family(): Family {
    return this.delays.family(
      "etcd_ts_event_loop_delay_seconds",
      "Event loop delay in seconds: how long new requests wait for the main thread.",
    );
  }

  /** Checks until the signal is aborted. */
  async run(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      const dueMs = this.#clock.monotonicMs() + PROBE_MS;
      const cpu = process.cpuUsage();
      longest = undefined;
      await this.#clock.sleep(PROBE_MS, signal).catch(() => {});
      if (!signal.aborted) this.#record(this.#clock.monotonicMs() - dueMs, cpu);
    }
  }

  #record(delayMs: number, cpuBefore: NodeJS.CpuUsage): void {
    this.delays.observe(Math.max(0, delayMs) / 1000);
    const nowMs = this.#clock.monotonicMs();
    if (delayMs < LOGGED_MS || nowMs - this.#loggedMs < LOG_INTERVAL_MS) return;
    this.#loggedMs = nowMs;
    const { user, system } = process.cpuUsage(cpuBefore);
    this.#logger.warn("the event loop was blocked", {
      delay: goDuration(delayMs),
      // If this is much lower than the delay, other processes used the CPU.
      "process-cpu-time": goDuration((user + system) / 1000),
      "longest-section": longest?.name ?? "unknown",
      ...(longest && { "section-took": goDuration(longest.tookMs) }),
    });
  }
}
