/** High-level distributed locks. They use the same keys as {@link Mutex} and the locks of etcd's other clients. */
import type { BytesLike } from "./bytes.ts";
import { Mutex, type Session, type WaitOptions } from "./concurrency/index.ts";
import type { Keyspace } from "./keyspace.ts";
import { checked } from "./option-checks.ts";
import { orAborted, untilTimeout } from "./retry.ts";
import type { Compare, Init } from "./wire/index.ts";

/** `signal` and `timeoutMs` apply to each `do` and `acquire` that has none of its own. */
export interface LockOptions extends WaitOptions {
  /** How long the lock outlives a holder that crashes or loses its connection. Default: 60. */
  readonly ttlSeconds?: number | undefined;
  /** False: throw Locked if the lock is held, instead of waiting for it. */
  readonly wait?: boolean | undefined;
}

/** A named lock; each `do` and `acquire` competes for it. */
export class Lock {
  readonly #keyspace: Keyspace;
  readonly #name: BytesLike;
  readonly #options: LockOptions;

  constructor(keyspace: Keyspace, name: BytesLike, options: LockOptions) {
    this.#keyspace = keyspace;
    this.#name = name;
    this.#options = checked(options);
  }

  /**
   * Runs `work` while holding the lock, and returns its result. Throws SessionExpired if the lock was lost before
   * `work` ended or released it, or if the cluster does not confirm within the TTL that it was held. The `options`
   * limit the wait for the lock, not the work.
   */
  async do<T>(work: (lock: HeldLock) => Promise<T> | T, options: WaitOptions = {}): Promise<T> {
    await using lock = await this.acquire(options);
    return await lock.guard(work);
  }

  /** Waits for the lock. The caller must release it, for example with `await using`. */
  async acquire(options: WaitOptions = {}): Promise<HeldLock> {
    const { signal = this.#options.signal, timeoutMs = this.#options.timeoutMs } = checked(options);
    return await untilTimeout({ ...options, signal, timeoutMs }, (own) => this.#acquire(own));
  }

  async #acquire(options: WaitOptions): Promise<HeldLock> {
    const { ttlSeconds, wait = true } = this.#options;
    const session = await this.#keyspace.session({ ttlSeconds, signal: options.signal });
    const mutex = new Mutex(session, this.#name);
    try {
      await orAborted(wait ? mutex.lock(options) : mutex.tryLock(options), options.signal);
      return new HeldLock(session, mutex);
    } catch (error) {
      // Not awaited, as the cluster may be unreachable. If the revoke fails, the lease expires.
      void session.close().catch(() => {});
      throw error;
    }
  }
}

/** A lock that this process holds. */
export class HeldLock implements AsyncDisposable {
  /** Aborted when the lock is released or lost: its lease was revoked or not renewed in time, or its key was deleted. */
  declare readonly signal: AbortSignal;
  readonly #session: Session;
  readonly #mutex: Mutex;
  #isGuarding = false;
  #confirmed: Promise<void> | undefined;

  constructor(session: Session, mutex: Mutex) {
    this.#session = session;
    this.#mutex = mutex;
    // An own property, so that `{ ...lock }` has it. A getter, because the first read opens a watch.
    Object.defineProperty(this, "signal", { enumerable: true, configurable: true, get: () => mutex.signal });
  }

  /** Runs `work`. Throws SessionExpired unless the lock was held until `work` ended or released it. @internal */
  async guard<T>(work: (lock: HeldLock) => Promise<T> | T): Promise<T> {
    // Another job of this process may have blocked it since the lock was acquired.
    if (this.#session.checkExpired()) this.signal.throwIfAborted();
    this.#isGuarding = true;
    try {
      const result = await work(this);
      await this.#confirm();
      return result;
    } finally {
      this.#isGuarding = false;
    }
  }

  #confirm(): Promise<void> {
    this.#confirmed ??= this.#mutex.confirm();
    return this.#confirmed;
  }

  /**
   * Returns a transaction condition that is true only while the lock is held. Use it to reject writes by a holder that
   * has not yet noticed that it lost the lock.
   */
  heldCondition(): Init<Compare> {
    return this.#mutex.isOwner();
  }

  /** Releases the lock. If the cluster is unreachable, waits until the lock has expired. */
  async release(): Promise<void> {
    if (this.#isGuarding) await this.#confirm().catch(() => {});
    await this.#session.close().catch(() => {});
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }
}
