/**
 * Password hashing with bcrypt on worker threads, which are started on demand and stopped with the member. Go's bcrypt
 * writes the `$2a$` prefix, so these hashes do as well.
 *
 * A check costs about 60 ms of CPU by design, and any client may request one. Waiting checks are therefore scheduled
 * round-robin between callers, and a check is cancelled when its call is. Checks of the same password against the same
 * hash share one result.
 */
import { createHash } from "node:crypto";
import { availableParallelism } from "node:os";
import { Worker } from "node:worker_threads";
import { EtcdError } from "@etcd-ts/client/wire";
import bcrypt from "bcryptjs";
import { assert } from "../lib/assert.ts";
import { utf8Bytes } from "../lib/bytes.ts";
import type { Random } from "../lib/random.ts";
import { orAborted } from "../lib/wait.ts";
import { workerFile } from "../lib/worker-file.ts";
import { FairQueue } from "./fair-queue.ts";
import { type PasswordJob, type PasswordResult, runJob } from "./password-job.ts";
import { LOGIN_PASSWORD_CHARS_MAX, PASSWORD_BYTES_MAX, PASSWORD_JOBS_MAX, PASSWORD_THREADS_MAX } from "./limits.ts";

const SALT_BYTES = 16;

/** The client that requests a password job. */
export interface PasswordCaller {
  /** Jobs of one group run in order; groups are served round-robin. */
  readonly group: string;
  /** Cancels the job, which then rejects with the signal's reason. */
  readonly signal?: AbortSignal | undefined;
}

export interface PasswordsOptions {
  readonly cost: number;
  readonly random: Random;
  /** `"inline"` runs bcrypt on the calling thread, for tests. */
  readonly threads: "worker" | "inline";
}

function saltText(cost: number, bytes: Uint8Array): string {
  return `$2a$${String(cost).padStart(2, "0")}$${bcrypt.encodeBase64(bytes, SALT_BYTES)}`;
}

function newSalt({ cost, random }: PasswordsOptions): string {
  const bytes = Buffer.allocUnsafe(SALT_BYTES);
  bytes.writeBigUInt64LE(random.bits64(), 0);
  bytes.writeBigUInt64LE(random.bits64(), 8);
  return saltText(cost, bytes);
}

/**
 * Hashes a plaintext password from a log entry written by a server before 3.5. Apply must be deterministic, so the salt
 * is derived from the entry.
 */
export function hashOldPassword(entry: {
  readonly password: string;
  readonly cost: number;
  readonly seed: string;
}): Uint8Array {
  if (Buffer.byteLength(entry.password) > PASSWORD_BYTES_MAX) throw new EtcdError("NoPasswordUser");
  const salt = createHash("sha256").update(entry.seed).digest().subarray(0, SALT_BYTES);
  return utf8Bytes(bcrypt.hashSync(entry.password, saltText(entry.cost, salt)));
}

interface PendingJob extends PromiseWithResolvers<PasswordResult> {
  readonly job: PasswordJob;
}

export class Passwords {
  readonly #options: PasswordsOptions;
  readonly #threadsMax = Math.max(1, Math.min(PASSWORD_THREADS_MAX, availableParallelism() - 1));
  readonly #threads = new Set<Worker>();
  readonly #idle: Worker[] = [];
  readonly #running = new Map<Worker, PendingJob>();
  readonly #queue = new FairQueue<PendingJob>();
  #isStopped = false;

  constructor(options: PasswordsOptions) {
    this.#options = options;
  }

  /** Rejects with PasswordTooLong, or with TooManyRequests when the queue is full. */
  async hash(password: string, caller: PasswordCaller): Promise<string> {
    if (Buffer.byteLength(password) > PASSWORD_BYTES_MAX) throw new EtcdError("PasswordTooLong");
    const hash = await this.#run({ kind: "hash", password, salt: newSalt(this.#options) }, caller);
    assert(typeof hash === "string", "the password thread failed to hash a password");
    return hash;
  }

  /** Returns whether the password matches; false if the hash is malformed. Rejects with TooManyRequests. */
  async compare(password: string, hash: string, caller: PasswordCaller): Promise<boolean> {
    if (password.length > LOGIN_PASSWORD_CHARS_MAX) return false;
    return (await this.#run({ kind: "compare", password, hash }, caller)) === true;
  }

  /** Starts a thread in advance, so that the first caller does not wait for it. */
  prepare(): void {
    if (this.#options.threads === "inline") return;
    if (!this.#isStopped && this.#threads.size === 0) this.#idle.push(this.#start());
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    for (const { reject } of this.#queue.remove(() => true)) reject(new EtcdError("Stopped"));
    await Promise.all([...this.#threads].map((thread) => thread.terminate()));
  }

  async #run(job: PasswordJob, { group, signal }: PasswordCaller): Promise<PasswordResult> {
    if (this.#options.threads === "inline") return runJob(job);
    if (this.#isStopped) throw new EtcdError("Stopped");
    signal?.throwIfAborted();
    const waiting = { job, ...Promise.withResolvers<PasswordResult>() };
    this.#queue.push(group, waiting);
    if (this.#queue.size > PASSWORD_JOBS_MAX) this.#queue.dropFromLongest()?.reject(new EtcdError("TooManyRequests"));
    this.#next();
    try {
      return await orAborted(waiting.promise, signal);
    } finally {
      if (signal?.aborted) this.#queue.remove((other) => other === waiting);
    }
  }

  #next(): void {
    if (this.#queue.size === 0) return;
    const thread = this.#idle.pop() ?? (this.#threads.size < this.#threadsMax ? this.#start() : undefined);
    const waiting = thread && this.#queue.shift();
    if (!waiting) return;
    this.#running.set(thread, waiting);
    thread.postMessage(waiting.job);
  }

  #start(): Worker {
    const thread = new Worker(workerFile("bcrypt-worker"), { name: "bcrypt" });
    thread.unref();
    this.#threads.add(thread);
    thread.on("message", (result: PasswordResult) => {
      const waiting = this.#running.get(thread);
      this.#running.delete(thread);
      this.#idle.push(thread);
      if (waiting) {
        waiting.resolve(result);
        for (const same of this.#queue.remove(({ job }) => isSameCheck(job, waiting.job))) same.resolve(result);
      }
      this.#next();
    });
    thread.once("error", (error) => this.#ended(thread, error instanceof Error ? error : new Error(String(error))));
    thread.once("exit", () => this.#ended(thread, new EtcdError("Stopped")));
    return thread;
  }

  #ended(thread: Worker, error: Error): void {
    this.#threads.delete(thread);
    const waiting = this.#running.get(thread);
    this.#running.delete(thread);
    const at = this.#idle.indexOf(thread);
    if (at >= 0) this.#idle.splice(at, 1);
    waiting?.reject(error);
    if (!this.#isStopped) this.#next();
  }
}

function isSameCheck(a: PasswordJob, b: PasswordJob): boolean {
  return a.kind === "compare" && b.kind === "compare" && a.hash === b.hash && a.password === b.password;
}
