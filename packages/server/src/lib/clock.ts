/**
 * Time. Only this module uses `Date` and the global `setTimeout`. Other modules use a {@link Clock},
 * so that a simulation with a virtual clock can be replayed from its seed.
 */

export interface Timer {
  /** Stops the timer; does nothing if it has fired. */
  cancel(): void;
}

export abstract class Clock {
  /** Wall-clock time in milliseconds since 1970. May jump. */
  abstract nowMs(): number;
  /** Monotonic time in milliseconds, with fractions; for measurements and deadlines. */
  abstract monotonicMs(): number;
  /** Runs `fn` once after `delayMs` (>= 0). A timer with `unref` does not keep the process alive. */
  abstract after(delayMs: number, fn: () => void, options?: { unref?: boolean }): Timer;

  /** Resolves after `delayMs`; rejects with the signal's reason if it is aborted first. */
  sleep(delayMs: number, signal?: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      const onAbort = () => {
        timer.cancel();
        reject(signal?.reason);
      };
      const timer = this.after(delayMs, () => {
        signal?.removeEventListener("abort", onAbort);
        resolve();
      });
      signal?.addEventListener("abort", onAbort, { once: true });
    });
  }

  /** Yields at most once every `intervalMs` until the signal is aborted. A slow consumer skips ticks. */
  async *every(intervalMs: number, signal: AbortSignal): AsyncIterable<void> {
    let next = this.monotonicMs() + intervalMs;
    while (!signal.aborted) {
      try {
        await this.sleep(Math.max(0, next - this.monotonicMs()), signal);
      } catch {
        return;
      }
      yield;
      const now = this.monotonicMs();
      next += intervalMs;
      if (next < now) next = now + intervalMs;
    }
  }
}

/** Longest delay of `setTimeout` (24.8 days); with a longer one it fires at once. */
export const TIMER_MS_MAX = 2 ** 31 - 1;

class SystemClock extends Clock {
  nowMs(): number {
    return Date.now();
  }

  monotonicMs(): number {
    return performance.now();
  }

  after(delayMs: number, fn: () => void, options?: { unref?: boolean }): Timer {
    if (delayMs > TIMER_MS_MAX) {
      const waitForRest = (): void => {
        timer = this.after(delayMs - TIMER_MS_MAX, fn, options);
      };
      let timer = this.after(TIMER_MS_MAX, waitForRest, options);
      return { cancel: () => timer.cancel() };
    }
    const handle = setTimeout(fn, delayMs);
    if (options?.unref) handle.unref();
    return { cancel: () => clearTimeout(handle) };
  }
}

export const systemClock: Clock = new SystemClock();

/** Formats a time as `2026-11-23T07:52:22.325Z`. Pure: reads no clock. */
export function isoTime(ms: number): string {
  return new Date(ms).toISOString();
}

/** Parses an RFC 3339 time; undefined if it is malformed. */
export function parseTimeMs(text: string): number | undefined {
  const ms = Date.parse(text);
  return Number.isNaN(ms) ? undefined : ms;
}

/** Returns the offset of local time from UTC in minutes at the given time. */
export function zoneOffsetMinutes(ms: number): number {
  return -new Date(ms).getTimezoneOffset();
}

/** Creates a Date for interfaces that require one. Pure: reads no clock. */
export function dateAt(ms: number): Date {
  return new Date(ms);
}
