// One writer per repository. A writer creates the object `writers/N.json`, where N is one more than the highest so far,
// and rewrites it every few seconds. Only one can create a given N, and a writer stops when it sees a higher one.
import fs from "node:fs";
import os from "node:os";
import { ERROR, ExitError } from "@etcd-ts/cli";
import { type Repository, timeText, WRITERS, type WriterState, writerName } from "@etcd-ts/backup";

const REFRESH_MS = 5_000;
/** A writer on another machine counts as gone after this long without a refresh. The clocks must agree that well. */
const STALE_MS = 30_000;

function pidSpace(): string {
  try {
    return `${fs.readFileSync("/proc/sys/kernel/random/boot_id", "utf8").trim()} ${fs.readlinkSync("/proc/self/ns/pid")}`;
  } catch {
    return os.hostname();
  }
}

function isRunning(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === "EPERM";
  }
}

export const isAlive = (writer: WriterState): boolean =>
  !writer.isStopped &&
  Date.now() - writer.aliveMs < STALE_MS &&
  (writer.pidSpace !== pidSpace() || isRunning(writer.pid));

const namesOf = async ({ store }: Repository): Promise<string[]> =>
  (await store.list(WRITERS))
    .map(({ name }) => name)
    .filter((name) => /\/\d+\.json$/.test(name))
    .sort();

export class WriterLock {
  readonly #repository: Repository;
  readonly #name: string;
  #refreshedMs = Date.now();
  /** Where the repository ends; stored with each refresh. */
  head: WriterState["head"];

  private constructor(repository: Repository, name: string, head: WriterState["head"]) {
    this.#repository = repository;
    this.#name = name;
    this.head = head;
  }

  /** @throws ExitError if another writer is alive */
  static async acquire(repository: Repository): Promise<WriterLock> {
    const earlier = await namesOf(repository);
    const newest = earlier.at(-1);
    const other = newest === undefined ? undefined : await readWriter(repository, newest);
    if (other && isAlive(other)) {
      const who = `process ${other.pid} on ${other.host}, last seen at ${timeText(other.aliveMs)}`;
      const advice = `stop it first; if it has crashed, try again in ${STALE_MS / 1000} s`;
      throw new ExitError(ERROR, `another backup is writing to ${repository.location} (${who}): ${advice}`);
    }
    const generation = Number(/\d+/.exec(newest ?? "0")) + 1;
    const lock = new WriterLock(repository, writerName(generation), other?.head);
    if (!(await repository.store.create(lock.#name, lock.#state(false)))) {
      throw new ExitError(ERROR, `another backup has just started to write to ${repository.location}`);
    }
    await repository.store.remove(earlier);
    return lock;
  }

  #state(isStopped: boolean): Uint8Array {
    const { head } = this;
    const state = { host: os.hostname(), pid: process.pid, pidSpace: pidSpace(), aliveMs: Date.now(), isStopped, head };
    return this.#repository.encodeJson(state satisfies WriterState);
  }

  /** Call it before each write. @throws ExitError if another writer has taken over */
  async confirm(): Promise<void> {
    if (Math.abs(Date.now() - this.#refreshedMs) >= REFRESH_MS) await this.refresh();
  }

  async refresh(isStopped = false): Promise<void> {
    const startMs = Date.now();
    const { location, store } = this.#repository;
    const newest = (await namesOf(this.#repository)).at(-1);
    if (newest === undefined || newest < this.#name) {
      throw new Error(
        `${location} is gone, or was replaced: waiting for it; start the backup again to create a new one`,
      );
    }
    if (newest > this.#name) throw new ExitError(ERROR, `another backup has taken over ${location}`);
    await store.write(this.#name, this.#state(isStopped));
    this.#refreshedMs = startMs;
  }
}

/** A damaged object counts as a writer that is gone: one that is alive notices the takeover. */
const readWriter = (repository: Repository, name: string): Promise<WriterState | undefined> =>
  repository.readJson<WriterState>(name).catch((error: Error) => {
    if (error.name !== "UnusableObjectError") throw error;
    return undefined;
  });
