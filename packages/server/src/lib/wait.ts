/** Promise helpers. Every wait ends with a value, with an error, or when its signal is aborted. */
import type { Readable } from "node:stream";
import { assert } from "./assert.ts";
import type { Clock } from "./clock.ts";

/** Receives the outcome of a {@link CallbackResult}, once. Must not throw. */
export interface ResultListener<T> {
  resolved(value: T): void;
  rejected(error: unknown): void;
}

/** The read side of a {@link CallbackResult}. */
export interface Outcome<T> extends PromiseLike<T> {
  listen(listener: ResultListener<T>): void;
  observe(fn: (value: T | undefined) => void): void;
}

/**
 * A result that its listener receives synchronously when it is settled. Used on the hot path (100,000 requests per
 * second), where a promise would cost a closure per handler and a microtask per link of a chain. Elsewhere it can be
 * awaited like a promise.
 *
 * Invariant: settled at most once; at most one listener, added by `listen` or `then`, and one observer.
 */
export class CallbackResult<T> implements Outcome<T> {
  #state: "waiting" | "resolved" | "rejected" = "waiting";
  #outcome: unknown;
  #listener: ResultListener<T> | undefined;
  #observer: ((value: T | undefined) => void) | undefined;

  /** Settles with a value; a promise is awaited first. */
  resolve(value: T | Promise<T>): void {
    if (this.#state !== "waiting") return;
    if (value instanceof Promise) {
      value.then(
        (settled) => this.resolve(settled),
        (error) => this.reject(error),
      );
      return;
    }
    this.#state = "resolved";
    this.#observer?.(value);
    if (this.#listener) this.#listener.resolved(value);
    else this.#outcome = value;
  }

  reject(error: unknown): void {
    if (this.#state !== "waiting") return;
    this.#state = "rejected";
    this.#observer?.(undefined);
    if (this.#listener) this.#listener.rejected(error);
    else this.#outcome = error;
  }

  /** Sets the listener; calls it immediately if the result is settled. */
  listen(listener: ResultListener<T>): void {
    assert(!this.#listener, "a CallbackResult has one listener");
    this.#listener = listener;
    if (this.#state === "resolved") listener.resolved(this.#outcome as T);
    else if (this.#state === "rejected") listener.rejected(this.#outcome);
  }

  /** Calls `fn` once, just before the listener: with the value, or with undefined after an error. */
  observe(fn: (value: T | undefined) => void): void {
    assert(!this.#observer, "a CallbackResult has one observer");
    if (this.#state === "waiting") this.#observer = fn;
    else fn(this.#state === "resolved" ? (this.#outcome as T) : undefined);
  }

  // biome-ignore lint/suspicious/noThenProperty: makes the object awaitable.
  then<R = T, E = never>(
    onResolved?: ((value: T) => R | PromiseLike<R>) | null,
    onRejected?: ((error: unknown) => E | PromiseLike<E>) | null,
  ): Promise<R | E> {
    const promise = new Promise<T>((resolved, rejected) => this.listen({ resolved, rejected }));
    return promise.then(onResolved, onRejected);
  }
}

/** Rejects with the signal's reason if it is aborted before `promise` settles. Always removes its abort listener. */
export function orAborted<T>(promise: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  if (!signal) return promise;
  if (signal.aborted) {
    promise.catch(() => {}); // the result is no longer needed
    return Promise.reject(signal.reason);
  }
  return new Promise<T>((resolve, reject) => {
    const onAbort = () => reject(signal.reason);
    signal.addEventListener("abort", onAbort, { once: true });
    promise.then(resolve, reject).finally(() => signal.removeEventListener("abort", onAbort));
  });
}

/**
 * Runs `work` with a signal that is aborted when `first` or `second` is. Avoids `AbortSignal.any`, which takes four
 * times as long, and keeps memory for each listener that is left on it, as sockets leave theirs.
 */
export async function withEitherSignal<T>(
  first: AbortSignal | undefined,
  second: AbortSignal,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  if (!first) return work(second);
  const either = new AbortController();
  const onAbort = () => either.abort(first.aborted ? first.reason : second.reason);
  if (first.aborted || second.aborted) onAbort();
  for (const source of [first, second]) source.addEventListener("abort", onAbort);
  try {
    return await work(either.signal);
  } finally {
    for (const source of [first, second]) source.removeEventListener("abort", onAbort);
  }
}

/** A counting semaphore; waiters are served in order of arrival. */
export class Slots {
  #free: number;
  readonly #waiting: PromiseWithResolvers<void>[] = [];

  constructor(count: number) {
    this.#free = count;
  }

  get isFull(): boolean {
    return this.#free === 0;
  }

  get waiting(): number {
    return this.#waiting.length;
  }

  /** Takes a slot. Rejects with the signal's reason if it is aborted first, without taking one. */
  async enter(signal: AbortSignal | undefined): Promise<void> {
    if (this.#free > 0) {
      this.#free--;
      return;
    }
    const turn = Promise.withResolvers<void>();
    this.#waiting.push(turn);
    try {
      await orAborted(turn.promise, signal);
    } catch (error) {
      const at = this.#waiting.indexOf(turn);
      if (at >= 0) this.#waiting.splice(at, 1);
      else this.leave(); // the slot was assigned at the same moment
      throw error;
    }
  }

  /** Runs `work` in a slot. */
  async run<T>(signal: AbortSignal | undefined, work: () => Promise<T>): Promise<T> {
    await this.enter(signal);
    try {
      return await work();
    } finally {
      this.leave();
    }
  }

  leave(): void {
    const next = this.#waiting.shift();
    if (next) next.resolve();
    else this.#free++;
  }
}

/** Lets pending I/O and timers run; called between the slices of long synchronous work. */
export function yieldToEventLoop(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

/** Destroys a stream that has not been read to its end within `timeoutMs`. */
export function limitReadTime(stream: Readable, timeoutMs: number, clock: Clock): void {
  // The stream may have emitted "close" already, and the timer would then keep it in memory.
  if (stream.destroyed) return;
  const onTimeout = () => {
    if (!stream.readableEnded) stream.destroy(new Error("i/o timeout"));
  };
  const timer = clock.after(timeoutMs, onTimeout, { unref: true });
  stream.once("close", () => timer.cancel());
}
