// One writer per repository. A writer creates the object `writers/N.json`, where N is one more than the highest so far,
// and rewrites it at intervals. Only one can create a given N, and a writer stops when it sees a higher one.
import { setTimeout as delay } from "node:timers/promises";
import { ERROR, ExitError } from "@etcd-ts/cli";
import {
  hasExited,
  isAlive,
  ownPresence,
  type Repository,
  STALE_MS,
  timeText,
  WRITERS,
  type WriterState,
  writerName,
  writerNames,
} from "../index.ts";

/** Time between two refreshes. A writer also writes for no longer than this after it last saw that it has the lock. */
const REFRESH_MS = 5_000;
/** The same for an idle cluster, where requests cost money. */
const IDLE = { refreshMs: 60_000, staleMs: 150_000, checkMs: 5 * 60_000 };

/** Another writer has the lock. */
export class LockedError extends ExitError {
  constructor(message: string) {
    super(ERROR, message);
  }
}

export interface Holder {
  /** Of all writers' objects, oldest first. */
  readonly names: readonly string[];
  /** A damaged object counts as a writer that is gone: one that is alive notices the takeover. */
  readonly state: WriterState | undefined;
}

export async function readHolder(repository: Repository): Promise<Holder> {
  const names = writerNames(await repository.store.list(WRITERS));
  const newest = names.at(-1);
  return { names, state: newest === undefined ? undefined : await repository.readJsonIfIntact<WriterState>(newest) };
}

export const holderText = ({ pid, host, aliveMs }: WriterState): string =>
  `process ${pid} on ${host}, last seen at ${timeText(aliveMs)}`;

/** Measures time with both clocks: the monotonic one stands still while a machine sleeps, and the other may jump. */
class Stopwatch {
  readonly #wallMs = Date.now();
  readonly #monotonicMs = performance.now();

  get ms(): number {
    return Math.max(Math.abs(Date.now() - this.#wallMs), performance.now() - this.#monotonicMs);
  }
}

export class WriterLock {
  readonly #repository: Repository;
  readonly #name: string;
  #sinceRefresh = new Stopwatch();
  #sinceCheck = new Stopwatch();
  /** Whether frames were written since the last refresh, and whether that one has announced a long pause. */
  #hasWritten = true;
  #isIdle = false;
  /** Whether the writer before may still be running. */
  readonly wasContested: boolean;
  /** Where the repository ends. This and the following fields are stored with each refresh. */
  head: WriterState["head"];
  verified: WriterState["verified"];
  ages: WriterState["ages"];
  problem: string | undefined;

  private constructor(repository: Repository, name: string, before: WriterState | undefined) {
    this.#repository = repository;
    this.#name = name;
    this.head = before?.head;
    this.verified = before?.verified;
    this.wasContested = before !== undefined && !before.isStopped && !hasExited(before);
  }

  /** @throws LockedError if another writer is alive */
  static async acquire(repository: Repository): Promise<WriterLock> {
    const holder = await readHolder(repository);
    const { state } = holder;
    if (!state || !isAlive(state)) return WriterLock.takeFrom(repository, holder);
    const seconds = (state.staleMs ?? STALE_MS) / 1000;
    const advice = `stop it first, or use --standby; if it has crashed, try again in ${seconds} s`;
    throw new LockedError(`another backup is writing to ${repository.location} (${holderText(state)}): ${advice}`);
  }

  /** @throws LockedError if another writer is faster */
  static async takeFrom(repository: Repository, { names, state }: Holder): Promise<WriterLock> {
    const lock = new WriterLock(repository, writerName(Number(/\d+/.exec(names.at(-1) ?? "0")) + 1), state);
    if (!(await repository.store.create(lock.#name, lock.#state(false)))) {
      throw new LockedError(`another backup has just started to write to ${repository.location}`);
    }
    if (lock.wasContested) await delay(REFRESH_MS + 1_000);
    // The name may have been free because a later writer has removed it.
    await lock.#check();
    // They do no harm, and the next writer tries again.
    await repository.store.remove(names).catch(() => {});
    return lock;
  }

  #state(isStopped: boolean): Uint8Array {
    const { head, verified, ages, problem } = this;
    const staleMs = this.#isIdle ? IDLE.staleMs : undefined;
    const state = { ...ownPresence(), isStopped, head, staleMs, verified, ages, problem };
    return this.#repository.encodeJson(state satisfies WriterState);
  }

  async #check(): Promise<void> {
    const started = new Stopwatch();
    const { location, store } = this.#repository;
    const newest = writerNames(await store.list(WRITERS)).at(-1);
    if (newest === undefined || newest < this.#name) {
      throw new Error(
        `${location} is gone, or was replaced: waiting for it; start the backup again to create a new one`,
      );
    }
    if (newest > this.#name) throw new LockedError(`another backup has taken over ${location}`);
    this.#sinceCheck = started;
  }

  /** Call it before each write. @throws LockedError if another writer has taken over */
  async confirm(): Promise<void> {
    this.#hasWritten = true;
    if (this.#sinceCheck.ms >= REFRESH_MS) await this.refresh();
  }

  /** Call it often. @throws LockedError */
  async keepAlive(): Promise<void> {
    const isQuiet = this.#isIdle && !this.#hasWritten && this.problem === undefined;
    const { ms } = this.#sinceRefresh;
    if (ms < (isQuiet ? IDLE.refreshMs : REFRESH_MS)) return;
    // Writing its own state does no harm after a takeover.
    if (isQuiet && ms < IDLE.staleMs && this.#sinceCheck.ms < IDLE.checkMs) await this.#write(false);
    else await this.refresh();
  }

  async refresh(isStopped = false): Promise<void> {
    await this.#check();
    await this.#write(isStopped);
  }

  async #write(isStopped: boolean): Promise<void> {
    const started = new Stopwatch();
    const { store } = this.#repository;
    this.#isIdle = store.isMetered && !this.#hasWritten && this.problem === undefined;
    await store.write(this.#name, this.#state(isStopped));
    this.#hasWritten = false;
    this.#sinceRefresh = started;
  }
}
