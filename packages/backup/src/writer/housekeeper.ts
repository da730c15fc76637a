// Retention and verification beside the rounds of a backup, one after the other.
import { humanBytes } from "@etcd-ts/cli";
import { type Base, HOUR_MS, type PruneOptions, prune, type Repository } from "../index.ts";
import type { WriterLock } from "./lock.ts";
import { Task } from "./task.ts";

/** Retention is also applied after each base. */
const PRUNE_INTERVAL_MS = 6 * HOUR_MS;
/** After a failure, or if a reader was at work. */
const PRUNE_RETRY_MS = 10 * 60_000;

export interface Verdict {
  /** The snapshots that were restored, and whose changes are all intact. */
  readonly restored: readonly string[];
  readonly problems: readonly string[];
}

export interface HousekeeperOptions {
  readonly repository: Repository;
  readonly retention: PruneOptions | undefined;
  readonly verification: { readonly intervalMs: number; run(signal: AbortSignal): Promise<Verdict> } | undefined;
  log(line: string): void;
}

export class Housekeeper implements AsyncDisposable {
  readonly #options: HousekeeperOptions;
  readonly #lock: WriterLock;
  readonly #task = new Task<() => void>();
  #pruned: { readonly base: Base; nextMs: number } | undefined;
  /** A base that verification could not restore with all its changes. */
  damaged: Base | undefined;
  /** Whether the last attempt to prune has failed. */
  hasPruneFailed = false;

  constructor(options: HousekeeperOptions, lock: WriterLock) {
    this.#options = options;
    this.#lock = lock;
  }

  /**
   * Starts what is due, and returns whether anything is under way. Throws once for each failure.
   * @param base the newest
   * @param hasHash whether verification would have a hash to compare with
   */
  tick(base: Base, hasHash: boolean): boolean {
    const task = this.#task;
    const { result: finish } = task;
    const failure = task.takeFailure();
    if (finish || failure !== undefined) task.reset();
    if (failure !== undefined) throw failure;
    finish?.();
    if (!task.isIdle) return true;
    const { retention, verification } = this.#options;
    const sinceVerifiedMs = Math.abs(Date.now() - (this.#lock.verified?.atMs ?? 0));
    const isPruneDue = this.#pruned?.base !== base || performance.now() >= this.#pruned.nextMs;
    // Verification comes first, so that a damaged base is known before an older one is removed. But they take turns.
    if (verification && hasHash && sinceVerifiedMs >= verification.intervalMs && !finish) {
      task.start((signal) => this.#verify(verification.run(signal), base));
    } else if (retention && isPruneDue && this.damaged !== base) {
      task.start((signal) => this.#prune({ ...retention, signal }, base));
    }
    return !task.isIdle;
  }

  async #verify(running: Promise<Verdict>, base: Base): Promise<() => void> {
    const verdict = await running.catch((error: Error) => ({ restored: undefined, problems: [error.message] }));
    return () => {
      const [problem] = verdict.problems;
      const atMs = Date.now();
      if (problem === undefined) {
        this.#lock.verified = { atMs, cleanMs: atMs };
        this.#options.log("verified the repository: clean");
        return;
      }
      this.#lock.verified = { atMs, cleanMs: this.#lock.verified?.cleanMs ?? 0, problem };
      if (verdict.restored?.includes(base.snapshot.name) === false) this.damaged = base;
      throw new Error(`verification has failed: ${problem}`);
    };
  }

  async #prune(retention: PruneOptions, base: Base): Promise<() => void> {
    const { repository, log } = this.#options;
    const pruned = { base, nextMs: performance.now() + PRUNE_RETRY_MS };
    this.#pruned = pruned;
    const { bases, objects, bytes, postponedFor, warnings, hasDamage } = await prune(repository, retention).catch(
      (error: Error) => {
        this.hasPruneFailed = true;
        throw new Error(`cannot prune: ${error.message}`, { cause: error });
      },
    );
    this.hasPruneFailed = hasDamage;
    for (const line of warnings) log(`warning: ${line}`);
    if (!postponedFor) pruned.nextMs = performance.now() + PRUNE_INTERVAL_MS;
    const removed = bases.filter(({ keptAs }) => keptAs.length === 0).length;
    if (postponedFor) log(`not pruning while process ${postponedFor.pid} on ${postponedFor.host} reads the repository`);
    else if (objects > 0) log(`pruned ${removed} of ${bases.length} bases: ${objects} objects, ${humanBytes(bytes)}`);
    return () => {};
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#task.reset();
    await this.#task.ended;
  }
}
