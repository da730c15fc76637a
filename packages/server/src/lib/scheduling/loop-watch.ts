/**
 * Measures event-loop delays and logs their cause. Synchronous sections that may run long report their duration; the
 * log line names the longest one since the last check.
 */
import type { Clock } from "../clock.ts";
import { goDuration } from "../go-format.ts";
import type { Logger } from "../log.ts";
import type { Registry } from "../metrics.ts";
import { repeat } from "./repeat.ts";

/** Milliseconds between two checks: raft's default tick, so that both share a timer. */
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

/** Checks until the signal is aborted. */
export function watchLoop(clock: Clock, logger: Logger, metrics: Registry, signal: AbortSignal): void {
  const observeDelay = metrics.duration(
    "etcd_ts_event_loop_delay_seconds",
    "Event loop delay in seconds: how long new requests wait for the main thread.",
  );
  let loggedMs = Number.NEGATIVE_INFINITY;
  let cpuBefore = process.cpuUsage();
  longest = undefined;
  repeat(clock, PROBE_MS, signal, (delayMs) => {
    observeDelay(delayMs);
    if (delayMs >= LOGGED_MS && clock.monotonicMs() - loggedMs >= LOG_INTERVAL_MS) {
      loggedMs = clock.monotonicMs();
      logDelay(logger, delayMs, process.cpuUsage(cpuBefore));
    }
    cpuBefore = process.cpuUsage();
    longest = undefined;
  });
}

function logDelay(logger: Logger, delayMs: number, cpu: NodeJS.CpuUsage): void {
  logger.warn("the event loop was blocked", {
    delay: goDuration(delayMs),
    // If this is much lower than the delay, other processes used the CPU.
    "process-cpu-time": goDuration((cpu.user + cpu.system) / 1000),
    "longest-section": longest?.name ?? "unknown",
    ...(longest && { "section-took": goDuration(longest.tookMs) }),
  });
}
