/** Periodic calls that share a timer, because waking an idle process costs more than the work of a tick. */
import type { Clock, Timer } from "../clock.ts";

/** Receives the time in milliseconds by which the call is late. Must not throw. */
type Caller = (lateMs: number) => void;

interface SharedTimer {
  timer: Timer | undefined;
  readonly callers: Set<Caller>;
}

/** By clock and interval. */
const timers = new WeakMap<Clock, Map<number, SharedTimer>>();

/**
 * Calls `fn` every `intervalMs` until the signal is aborted; missed calls are skipped. The first call comes early if
 * another caller with this interval has started the timer.
 */
export function repeat(clock: Clock, intervalMs: number, signal: AbortSignal, fn: Caller): void {
  if (signal.aborted) return;
  const byInterval = timers.get(clock) ?? new Map<number, SharedTimer>();
  const shared = byInterval.get(intervalMs) ?? { timer: undefined, callers: new Set<Caller>() };
  timers.set(clock, byInterval.set(intervalMs, shared));
  shared.callers.add(fn);
  const leave = () => {
    shared.callers.delete(fn);
    if (shared.callers.size > 0) return;
    shared.timer?.cancel();
    byInterval.delete(intervalMs);
  };
  signal.addEventListener("abort", leave, { once: true });
  if (shared.timer) return;
  let dueMs = clock.monotonicMs() + intervalMs;
  const fire = () => {
    const nowMs = clock.monotonicMs();
    const lateMs = Math.max(0, nowMs - dueMs);
    dueMs = (lateMs < intervalMs ? dueMs : nowMs) + intervalMs;
    shared.timer = clock.after(Math.round(dueMs - nowMs), fire);
    for (const caller of shared.callers) caller(lateMs);
  };
  shared.timer = clock.after(intervalMs, fire);
}
