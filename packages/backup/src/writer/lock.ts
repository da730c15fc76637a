// One writer per repository. A writer creates the object `writers/N.json`, where N is one more than the highest so far,
// and rewrites it at intervals. A writer stops when the highest object names another holder. So one of two writers stops
// even on a service that lets both create the same N.
import { randomUUID } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import { ERROR, ExitError } from "@etcd-ts/cli";
import {
  endName,
  hasExited,
  isAlive,
  JSON_BYTES_MAX,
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
const IDLE = { refreshMs: 60_000, staleMs: 150_000, checkMs: 10 * 60_000 };
/** Services with versioning keep as few as 1,000 versions of an object, so the writer then moves on to the next N. */
const WRITES_PER_OBJECT_MAX = 250;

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

const nameAfter = (name = "0"): string => writerName(Number(/\d+/.exec(name)) + 1);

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
  readonly #holder = randomUUID();
  #name: string;
  #writes = 0;
  /** Refreshes run one at a time, because each may change the name. */
  #refreshing: Promise<unknown> = Promise.resolve();
  #head: WriterState["head"];
  /** The markers of the chains that have ended since the last refresh. */
  readonly #ends: string[] = [];
  #sinceRefresh = new Stopwatch();
  #sinceCheck = new Stopwatch();
  /** Whether frames were written since the last refresh, and whether that one has announced a long pause. */
  #hasWritten = true;
  #isIdle = false;
  /** Whether the writer before may still be running. */
  readonly wasContested: boolean;
  /** Whether the writer before has not stopped in order. */
  readonly wasInterrupted: boolean;
  /** This and the following fields are stored with each refresh. */
  verified: WriterState["verified"];
  auth: WriterState["auth"];
  ages: WriterState["ages"];
  members: WriterState["members"];
  problem: string | undefined;

  private constructor(repository: Repository, name: string, before: WriterState | undefined) {
    this.#repository = repository;
    this.#name = name;
    this.#head = before?.head;
    this.verified = before?.verified;
    this.auth = before?.auth;
    this.members = before?.members;
    this.wasInterrupted = !before?.isStopped;
    this.wasContested = before !== undefined && !before.isStopped && !hasExited(before);
  }

  /** Where the repository ends. The state has room only for the newest chain, so an earlier one gets a marker. */
  get head(): WriterState["head"] {
    return this.#head;
  }

  set head(head: NonNullable<WriterState["head"]>) {
    const before = this.#head;
    if (before && before.chain < head.chain) this.#ends.push(endName(before.chain, before.frame));
    this.#head = head;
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
    // The state of a writer with another repository ID cannot be read, so each would take over from the other for ever.
    if (!state && (await repository.wasReplaced())) {
      throw new ExitError(ERROR, `another backup has created ${repository.location} anew: start this backup again`);
    }
    const lock = new WriterLock(repository, nameAfter(names.at(-1)), state);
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
    const { head, verified, auth, ages, members, problem } = this;
    const staleMs = this.#isIdle ? IDLE.staleMs : undefined;
    const state = {
      ...ownPresence(),
      holder: this.#holder,
      isStopped,
      head,
      staleMs,
      verified,
      auth,
      ages,
      members,
      problem,
    };
    return this.#repository.encodeJson(state satisfies WriterState);
  }

  /** Returns the names of all writers' objects. */
  async #check(): Promise<string[]> {
    const started = new Stopwatch();
    const { location, store } = this.#repository;
    const names = writerNames(await store.list(WRITERS));
    const newest = names.at(-1);
    if (newest === undefined || newest < this.#name) {
      throw new Error(
        `${location} is gone, or was replaced: waiting for it; start the backup again to create a new one`,
      );
    }
    if (!(await this.#holds(newest))) throw new LockedError(`another backup has taken over ${location}`);
    // The next object is this writer's too if only the answer to its creation was lost.
    this.#name = newest;
    this.#sinceCheck = started;
    return names;
  }

  async #holds(name: string): Promise<boolean> {
    const bytes = await this.#repository.readBytes(name, JSON_BYTES_MAX);
    try {
      return (JSON.parse(String(bytes)) as WriterState).holder === this.#holder;
    } catch {
      // The next refresh repairs its own object.
      return name === this.#name;
    }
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
    const needsCheck = !isQuiet || ms >= IDLE.staleMs || this.#sinceCheck.ms >= IDLE.checkMs;
    await this.#refresh({ isStopped: false, needsCheck });
  }

  /** @throws LockedError */
  refresh(isStopped = false): Promise<void> {
    return this.#refresh({ isStopped, needsCheck: true });
  }

  #refresh({ isStopped, needsCheck }: { readonly isStopped: boolean; readonly needsCheck: boolean }): Promise<void> {
    const done = this.#refreshing.then(async () => {
      if (needsCheck) await this.#check();
      await this.#write(isStopped);
    });
    this.#refreshing = done.catch(() => {});
    return done;
  }

  async #write(isStopped: boolean): Promise<void> {
    const started = new Stopwatch();
    const { store } = this.#repository;
    for (let end = this.#ends[0]; end; end = this.#ends[0]) {
      await store.write(end, Buffer.from("\n"));
      this.#ends.shift();
    }
    this.#isIdle = store.isMetered && !this.#hasWritten && this.problem === undefined;
    const state = this.#state(isStopped);
    if (++this.#writes >= WRITES_PER_OBJECT_MAX) await this.#moveOn(state);
    else {
      // The service may allow even fewer versions. A directory has none, so its failure has another cause.
      await store
        .write(this.#name, state)
        .catch((error) => (store.isMetered ? this.#moveOn(state) : Promise.reject(error)));
    }
    this.#hasWritten = false;
    this.#sinceRefresh = started;
  }

  /** Takes the next name as another writer would. The last object stays, for a reader that has just listed it. */
  async #moveOn(state: Uint8Array): Promise<void> {
    const { store } = this.#repository;
    const older = (await this.#check()).slice(0, -1);
    await store.create(nameAfter(this.#name), state);
    await this.#check();
    this.#writes = 0;
    await store.remove(older).catch(() => {});
  }
}
