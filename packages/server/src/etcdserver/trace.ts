/**
 * Trace lines: operations slower than 100 ms are logged with their steps, using etcd's names. Callers keep their
 * own timestamps and call this module once at the end, so fast operations need no trace state.
 */
import { formatLogTime, goDuration } from "../lib/go-format.ts";
import type { LogFields, Logger } from "../lib/log.ts";
import { systemRandom } from "../lib/random.ts";
import { TRACES_PER_SECOND_MAX } from "./limits.ts";
import type { Environment } from "./environment.ts";

/** Operations slower than this are logged. Same value as in etcd; not configurable. */
export const TRACE_THRESHOLD_MS = 100;

export type TraceFields = Readonly<Record<string, string | number | boolean>>;

export interface TraceStep {
  readonly text: string;
  /** End on the monotonic clock; the step began when the previous one ended. */
  readonly endMs: number;
}

export interface TracedOperation {
  readonly operation: string;
  /** Start on the monotonic clock. */
  readonly startMs: number;
  readonly detail: TraceFields;
  readonly steps: readonly TraceStep[];
  /** Log all steps, not only those with a significant share of the time. */
  readonly hasAllSteps?: boolean;
}

function braces(fields: TraceFields): string {
  const parts = Object.entries(fields).map(([key, value]) => `${key}:${value}; `);
  return parts.length === 0 ? "" : `{${parts.join("")}}`;
}

/** Trace lines in the current second. The logger rate-limits only identical messages, and traces all differ. */
const linesThisSecond = new WeakMap<Logger, { readonly second: number; lines: number }>();

function mayWrite(logger: Logger, nowMs: number): boolean {
  const second = Math.floor(nowMs / 1000);
  const last = linesThisSecond.get(logger);
  if (last?.second === second) return ++last.lines <= TRACES_PER_SECOND_MAX;
  linesThisSecond.set(logger, { second, lines: 1 });
  return true;
}

/** Logs an operation that has just ended, if it was slow. */
export function traceIfLong({ clock, logger }: Pick<Environment, "clock" | "logger">, traced: TracedOperation): void {
  if (logger.isInfoEnabled === false) return;
  const endMs = clock.monotonicMs();
  const { operation, startMs, steps } = traced;
  if (endMs - startMs <= TRACE_THRESHOLD_MS || !mayWrite(logger, endMs)) return;
  const name = `trace[${systemRandom.below(2 ** 31)}]`;
  const stepThresholdMs = traced.hasAllSteps ? 0 : TRACE_THRESHOLD_MS / (steps.length + 1);
  const stepTexts: string[] = [];
  let lastMs = startMs;
  for (const { text, endMs: stepEndMs } of steps) {
    const tookMs = stepEndMs - lastMs;
    // etcd prints the fields of a step between the two spaces; these steps have none.
    if (tookMs > stepThresholdMs) stepTexts.push(`${name} '${text}'  (duration: ${goDuration(tookMs)})`);
    lastMs = stepEndMs;
  }
  const wallMs = (monotonicMs: number): number => clock.nowMs() - (endMs - monotonicMs);
  logger.info(`${name} ${operation}`, {
    detail: braces(traced.detail),
    duration: goDuration(endMs - startMs),
    start: formatLogTime(wallMs(startMs)),
    end: formatLogTime(wallMs(endMs)),
    steps: stepTexts,
    step_count: stepTexts.length,
  });
}

/** Counts and logs a read or an apply that took longer than `--experimental-warning-apply-duration`. */
export function warnSlowRequest({ config, logger, observer }: Environment, tookMs: number, fields: LogFields): void {
  observer?.slowApply?.();
  const expected = goDuration(config.warningApplyDurationMs);
  logger.warn("apply request took too long", { took: goDuration(tookMs), "expected-duration": expected, ...fields });
}
