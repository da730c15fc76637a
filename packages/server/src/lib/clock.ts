/**
 * Time. Only this module uses `Date` and the global `setTimeout`. Other modules use a {@link Clock},
 * so that a simulation with a virtual clock can be replayed from its seed.
 */

export interface Timer {
  /** Stops the timer; does nothing if it has fired. */
  cancel(): void;
}

export interface Clock {
  /** Wall-clock time in milliseconds since 1970. May jump. */
  nowMs(): number;
  /** Monotonic time in milliseconds, with fractions; for measurements and deadlines. */
  monotonicMs(): number;
  /** Runs `fn` once after `delayMs` (>= 0). A timer with `unref` does not keep the process alive. */
  after(delayMs: number, fn: () => void, options?: { unref?: boolean }): Timer;
  /** Resolves after `delayMs`; rejects with the signal's reason if it is aborted first. */
  sleep(delayMs: number, signal?: AbortSignal): Promise<void>;
  /** Yields at most once every `intervalMs` until the signal is aborted. A slow consumer skips ticks. */
  every(intervalMs: number, signal: AbortSignal): AsyncIterable<void>;
}

function sleepWith(clock: Pick<Clock, "after">, delayMs: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    if (signal?.aborted) {
      reject(signal.reason);
      return;
    }
    const onAbort = () => {
      timer.cancel();
      reject(signal?.reason);
    };
    const timer = clock.after(delayMs, () => {
      signal?.removeEventListener("abort", onAbort);
      resolve();
    });
    signal?.addEventListener("abort", onAbort, { once: true });
  });
}

async function* everyWith(clock: Clock, intervalMs: number, signal: AbortSignal): AsyncGenerator<void> {
  let next = clock.monotonicMs() + intervalMs;
  while (!signal.aborted) {
    try {
      await clock.sleep(Math.max(0, next - clock.monotonicMs()), signal);
    } catch {
      return;
    }
    yield;
    const now = clock.monotonicMs();
    next += intervalMs;
    if (next < now) next = now + intervalMs;
  }
}

class SystemClock implements Clock {
  nowMs(): number {
    return Date.now();
  }

  monotonicMs(): number {
    return performance.now();
  }

  after(delayMs: number, fn: () => void, options?: { unref?: boolean }): Timer {
    const handle = setTimeout(fn, delayMs);
    if (options?.unref) handle.unref();
    return { cancel: () => clearTimeout(handle) };
  }

  sleep(delayMs: number, signal?: AbortSignal): Promise<void> {
    return sleepWith(this, delayMs, signal);
  }

  every(intervalMs: number, signal: AbortSignal): AsyncIterable<void> {
    return everyWith(this, intervalMs, signal);
  }
}

export const systemClock: Clock = new SystemClock();

interface VirtualTimer {
  readonly at: number;
  readonly sequence: number;
  readonly fn: () => void;
}

/** A clock that moves only in {@link advance}; for tests and simulations. */
export class VirtualClock implements Clock {
  #nowMs: number;
  readonly #startMs: number;
  #sequence = 0;
  #timers: VirtualTimer[] = [];

  constructor(startMs = 1_700_000_000_000) {
    this.#startMs = startMs;
    this.#nowMs = startMs;
  }

  nowMs(): number {
    return this.#nowMs;
  }

  monotonicMs(): number {
    return this.#nowMs - this.#startMs;
  }

  after(delayMs: number, fn: () => void): Timer {
    const timer: VirtualTimer = { at: this.#nowMs + Math.max(0, delayMs), sequence: this.#sequence++, fn };
    this.#timers.push(timer);
    return {
      cancel: () => {
        this.#timers = this.#timers.filter((other) => other !== timer);
      },
    };
  }

  sleep(delayMs: number, signal?: AbortSignal): Promise<void> {
    return sleepWith(this, delayMs, signal);
  }

  every(intervalMs: number, signal: AbortSignal): AsyncIterable<void> {
    return everyWith(this, intervalMs, signal);
  }

  /** Advances the time and fires due timers, ordered by due time and then by creation. */
  advance(ms: number): void {
    const end = this.#nowMs + ms;
    for (;;) {
      let due: VirtualTimer | undefined;
      for (const timer of this.#timers) {
        if (timer.at > end) continue;
        if (!due || timer.at < due.at || (timer.at === due.at && timer.sequence < due.sequence)) due = timer;
      }
      if (!due) break;
      const fired = due;
      this.#timers = this.#timers.filter((other) => other !== fired);
      this.#nowMs = Math.max(this.#nowMs, fired.at);
      fired.fn();
    }
    this.#nowMs = end;
  }
}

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
