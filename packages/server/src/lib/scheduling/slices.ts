/**
 * Runs long synchronous work in slices, so that other work can run in between. The work is a generator that yields
 * after each slice, which should take less than a millisecond. The caller can stop it with `return()`, so clean-up
 * belongs in `finally`.
 */
import type { Clock } from "../clock.ts";
import { sectionEnded } from "./loop-watch.ts";

export type Slices<T> = Generator<undefined, T, undefined>;

/** Runs sliced work that belongs to no client. Rejects with the signal's reason when it is aborted. */
export async function runSlices<T>(work: Slices<T>, pause: () => Promise<void>, signal?: AbortSignal): Promise<T> {
  try {
    for (;;) {
      const step = work.next();
      if (step.done) return step.value;
      await pause();
      signal?.throwIfAborted();
    }
  } finally {
    work.return(undefined as T);
  }
}

/** The client on whose behalf work runs. */
export interface Client {
  /** Key of the client that the work is charged to; absent for the server's own work. */
  readonly client?: string | undefined;
  /** Aborted when the result is no longer needed. */
  readonly signal?: AbortSignal | undefined;
  /**
   * Calls back when the request is over; much cheaper than a signal. If absent, the work releases its resources as soon
   * as it returns.
   */
  whenOver?(callback: () => void): void;
}

/** Wraps work that fits into one slice. */
export function* oneSlice<T>(work: () => T): Slices<T> {
  yield* [];
  return work();
}

/** Defers work to a later event-loop turn, so that the scheduler never treats it as short (single-slice) work. */
export function* laterSlices<T>(work: Slices<T>): Slices<T> {
  yield;
  return yield* work;
}

/** Time budget for short work in one event-loop turn, in milliseconds; further work is queued. */
const TURN_BUDGET_MS = 5;

/**
 * A turn that has run fewer tasks than this gets twice the time budget, because on a busy machine the elapsed time
 * includes time spent in other processes.
 */
const TURN_TASKS_MIN = 8;

const isTurnFull = (tasks: number, ms: number): boolean =>
  ms >= (tasks < TURN_TASKS_MIN ? 2 * TURN_BUDGET_MS : TURN_BUDGET_MS);

/**
 * Number of tasks per client that take turns. Further ones wait, but may hold the memory of their first slice: only
 * running that slice shows whether a task is short, and short tasks must not wait for their client's long ones.
 * `waitingPerClientMax` and `waitingMax` bound their number.
 */
const PER_CLIENT_MAX = 4;

interface Job {
  /** The first slice has not run yet. */
  isNew: boolean;
  readonly name: () => string;
  readonly work: Slices<unknown>;
  readonly signal: AbortSignal | undefined;
  resolve(value: unknown): void;
  reject(error: unknown): void;
}

export interface SchedulerOptions {
  readonly clock: Clock;
  /** Lets other work run between two turns. */
  readonly pause: () => Promise<void>;
  /** Returns a promise to wait for if slices must not run now; otherwise undefined. */
  readonly blocked?: () => Promise<void> | undefined;
  /** Maximum number of queued tasks, per client and in total. */
  readonly waitingPerClientMax: number;
  readonly waitingMax: number;
  /** Creates the error for tasks beyond these limits. */
  readonly refuse: () => Error;
}

/**
 * Shares the event loop among clients. Short work (a single slice) runs immediately while the budget of the turn lasts.
 * Longer work runs one slice per event-loop turn, round-robin across clients.
 */
export class Scheduler {
  readonly #options: SchedulerOptions;
  /** Queued tasks by client, in the order of the clients' turns. No list is empty. */
  readonly #clients = new Map<string, Job[]>();
  #waiting = 0;
  /** Number of queued tasks that have not started. */
  #unstarted = 0;
  #isRunning = false;
  /** Budget used in this event-loop turn. */
  #turnMs = 0;
  #turnTasks = 0;
  #isResetDue = false;

  constructor(options: SchedulerOptions) {
    this.#options = options;
  }

  /**
   * Returns the result immediately if one slice suffices and the budget of this turn allows it; otherwise queues the
   * work. If a slice that runs immediately throws, so does this method. `name` describes the work in the log.
   */
  run<T>(work: Slices<T>, client: Client, name: () => string): T | Promise<T> {
    const isNew = this.#unstarted > 0 || isTurnFull(this.#turnTasks, this.#turnMs) || !!this.#options.blocked?.();
    if (!isNew) {
      const step = this.#next(work, name);
      if (step.done) return step.value;
    }
    return this.#enqueue(work, client, { name, isNew });
  }

  #next<T>(work: Slices<T>, name: () => string): IteratorResult<undefined, T> {
    const { clock } = this.#options;
    const startMs = clock.monotonicMs();
    try {
      return work.next();
    } finally {
      const tookMs = clock.monotonicMs() - startMs;
      this.#spend(tookMs);
      sectionEnded(tookMs, name);
    }
  }

  #spend(ms: number): void {
    this.#turnMs += ms;
    this.#turnTasks++;
    if (this.#isResetDue) return;
    this.#isResetDue = true;
    setImmediate(() => {
      this.#isResetDue = false;
      this.#turnMs = 0;
      this.#turnTasks = 0;
    });
  }

  /** Resolves when the client may run one slice. */
  async turn(client: Client): Promise<void> {
    await this.#enqueue(
      oneSlice(() => {}),
      client,
      { name: () => "", isNew: false },
    );
  }

  #enqueue<T>(
    work: Slices<T>,
    { client = "", signal }: Client,
    job: { readonly name: () => string; readonly isNew: boolean },
  ): Promise<T> {
    const { blocked, waitingMax, waitingPerClientMax, refuse } = this.#options;
    const jobs = this.#clients.get(client) ?? [];
    // While all work is blocked, a long queue is not the client's fault.
    if (this.#waiting >= waitingMax || (jobs.length >= waitingPerClientMax && !blocked?.())) {
      work.return(undefined as T);
      return Promise.reject(refuse());
    }
    return new Promise<T>((resolve, reject) => {
      jobs.push({ ...job, work, signal, resolve: resolve as (value: unknown) => void, reject });
      this.#clients.set(client, jobs);
      this.#waiting++;
      if (job.isNew) this.#unstarted++;
      if (!this.#isRunning) void this.#run();
    });
  }

  async #run(): Promise<void> {
    const { blocked, clock, pause } = this.#options;
    this.#isRunning = true;
    while (this.#clients.size > 0) {
      await pause();
      while (blocked?.()) await blocked();
      const startMs = clock.monotonicMs();
      for (let i = 1; this.#runNextSlice() && !isTurnFull(i, clock.monotonicMs() - startMs); i++);
    }
    this.#isRunning = false;
  }

  /**
   * Runs one slice for the next client, skipping work that is no longer needed. Returns true if the task finished with
   * its first slice, so that more short work may run in this turn.
   */
  #runNextSlice(): boolean {
    for (const [client, jobs] of this.#clients) {
      const job = jobs.shift() as Job;
      const { isNew } = job;
      if (isNew) this.#unstarted--;
      job.isNew = false;
      const isWanted = !job.signal?.aborted;
      const isDone = !isWanted || this.#advance(job);
      if (isDone) this.#waiting--;
      else jobs.splice(PER_CLIENT_MAX - 1, 0, job);
      // Move the client to the end of the order.
      this.#clients.delete(client);
      if (jobs.length > 0) this.#clients.set(client, jobs);
      if (isWanted) return isNew && isDone;
      job.work.return(undefined);
      job.reject(job.signal?.reason);
    }
    return false;
  }

  /** Runs one slice of the task; returns whether it is done. */
  #advance(job: Job): boolean {
    try {
      const step = this.#next(job.work, job.name);
      if (step.done) job.resolve(step.value);
      return step.done === true;
    } catch (error) {
      job.reject(error);
      return true;
    }
  }
}
