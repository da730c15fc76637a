/**
 * A distributed lock.
 *
 * ```ts
 * const session = await Session.open(client, { ttlSeconds: 10 });
 * const mutex = new Mutex(session, "jobs/nightly");
 * await mutex.lock({ signal });
 * // ... until mutex.signal is aborted; guard writes with mutex.isOwner():
 * await client.kv.txn().if(mutex.isOwner()).then(putOp("report", "done")).commit();
 * await mutex.unlock();
 * await session.close();
 * ```
 */

import { type BytesLike, toBytes } from "../bytes.ts";
import { compare, getOp, putOp } from "../kv.ts";
import { checked } from "../option-checks.ts";
import type { CallOptions } from "../options.ts";
import { contenderKey, deleteQueuedKey, prefixOf, withdraw } from "../queue-keys.ts";
import { linkedAbort, orAborted, untilTimeout } from "../retry.ts";
import { type Compare, EtcdError, type Init, type ResponseHeader } from "../wire/index.ts";
import { enqueue, type Holder, oldestKeyRequest, rangeResultAt, type WaitOptions, waitForTurn } from "./holder.ts";
import { Place } from "./place.ts";
import { Tenure } from "./tenure.ts";

/** A named lock, held by a lease. Each object is one contender, also if several share a session. */
export class Mutex {
  readonly #holder: Holder;
  readonly #prefix: Uint8Array;
  #key: Uint8Array | undefined;
  #createRevision = 0;
  #header: ResponseHeader | undefined;
  #tenure: Tenure | undefined;
  /** Among the objects with this lease. It is kept while the lock is held, or a call is running. */
  #place: Place | undefined;
  #runningCalls = 0;

  /** `holder` is usually a session; its lease identifies the owner. */
  constructor(holder: Holder, name: BytesLike) {
    this.#holder = holder;
    this.#prefix = prefixOf(toBytes(name));
  }

  /** The key of this contender; undefined while it neither holds the lock nor waits for it. */
  get key(): Uint8Array | undefined {
    return this.#key;
  }

  /** Create revision of {@link key}: a fencing token that increases with each owner. */
  get createRevision(): number {
    return this.#createRevision;
  }

  /** Header of the response that acquired the lock. */
  get header(): ResponseHeader | undefined {
    return this.#header;
  }

  /**
   * Aborted with SessionExpired when the lock is released or lost: its session was lost, its lease was revoked, or its
   * key was deleted. Read it after the lock is acquired; each acquisition has a new signal.
   */
  get signal(): AbortSignal {
    return this.#tenure?.signal ?? AbortSignal.abort(new EtcdError("SessionExpired"));
  }

  /** Throws SessionExpired unless the cluster confirms that the lock has been held until now. @internal */
  confirm(): Promise<void> {
    return this.#tenure?.confirm() ?? Promise.reject(new EtcdError("SessionExpired"));
  }

  /** Returns a transaction condition that holds only while this contender's key exists. */
  isOwner(): Init<Compare> {
    return compare(this.#key ?? Uint8Array.of(0), "create", "=", this.#key ? this.#createRevision : -1);
  }

  /**
   * Waits until the lock is acquired. Throws SessionExpired if the lease ended meanwhile. If the signal is aborted,
   * deletes the key and throws the signal's reason. Locking this object twice acquires one lock.
   */
  async lock(options: WaitOptions = {}): Promise<void> {
    await untilTimeout(checked(options), (own) => this.#inPlace((place) => this.#lock(place, own)));
  }

  async #inPlace(call: (place: Place) => Promise<void>): Promise<void> {
    this.#place ??= new Place(this.#holder.client, contenderKey(this.#prefix, this.#holder.leaseId));
    this.#runningCalls++;
    try {
      await call(this.#place);
    } finally {
      this.#runningCalls--;
      this.#leaveIfIdle();
    }
  }

  readonly #leaveIfIdle = (): void => {
    if (this.#runningCalls > 0 || this.#tenure?.isOver === false) return;
    this.#place?.leave();
    this.#place = undefined;
  };

  async #reach(place: Place, options: WaitOptions): Promise<void> {
    const { lostSignal, leaseState } = this.#holder;
    const { signal, unlink } = linkedAbort(options.signal, lostSignal?.aborted ? undefined : lostSignal);
    try {
      signal.throwIfAborted();
      await orAborted(place.reached, signal);
    } catch (error) {
      throw options.signal?.aborted ? error : new EtcdError("SessionExpired", { cause: leaseState?.lastError });
    } finally {
      unlink();
    }
  }

  #hold(own: { readonly key: Uint8Array; readonly createRevision: number }): void {
    this.#tenure = Tenure.renewed(this.#tenure, this.#holder, own, "SessionExpired");
    this.#tenure.onEnd(this.#leaveIfIdle);
  }

  async #lock(place: Place, options: WaitOptions): Promise<void> {
    if (!place.isFirst) await this.#reach(place, options);
    if (await this.#tryAcquire(options)) return;
    const own = { prefix: this.#prefix, key: this.#key as Uint8Array, createRevision: this.#createRevision };
    try {
      this.#header = await waitForTurn(this.#holder, own, "SessionExpired", options);
      this.#hold(own);
    } catch (error) {
      await this.#withdraw();
      throw error;
    }
  }

  async #withdraw(): Promise<void> {
    const [key, createRevision] = [this.#key, this.#createRevision];
    this.#clearKey();
    if (key) await withdraw(this.#holder.client, { key, createRevision });
  }

  /** Acquires the lock if it is free; otherwise throws Locked without waiting. */
  tryLock(options: CallOptions = {}): Promise<void> {
    return this.#inPlace(async ({ isFirst }) => {
      if (isFirst && (await this.#tryAcquire(options))) return;
      await this.unlock(options).finally(() => this.#clearKey());
      throw new EtcdError("Locked");
    });
  }

  /** Releases the lock by deleting the key. Does nothing if there is no key. If it throws, the deletion continues. */
  async unlock(options: CallOptions = {}): Promise<void> {
    const [key, createRevision] = [this.#key, this.#createRevision];
    if (key === undefined) return;
    await this.#inPlace(async () => {
      this.#tenure?.end();
      await deleteQueuedKey(this.#holder.client, { key, createRevision }, options).catch((error: unknown) => {
        // The next object would otherwise take over a key whose deletion may still arrive.
        void withdraw(this.#holder.client, { key, createRevision }, options);
        throw error;
      });
      this.#clearKey();
    });
  }

  #clearKey(): void {
    this.#tenure?.end();
    this.#key = undefined;
    this.#createRevision = 0;
  }

  /** Creates the key unless it exists, and returns whether it is the first in the queue. */
  async #tryAcquire(options: CallOptions): Promise<boolean> {
    const { leaseId } = this.#holder;
    const key = contenderKey(this.#prefix, leaseId);
    const first = { request: { kind: "requestRange", value: oldestKeyRequest(this.#prefix) } } as const;
    const response = await enqueue(
      this.#holder,
      { key, isQueued: this.#key !== undefined },
      {
        compare: [compare(key, "create", "=", 0)],
        success: [putOp(key, "", { lease: leaseId }), first],
        failure: [getOp(key), first],
      },
      options,
    );
    this.#key = key;
    this.#createRevision = response.succeeded
      ? (response.header?.revision ?? 0)
      : (rangeResultAt(response, 0)[0]?.createRevision ?? 0);
    this.#holder.noteKey?.(key, this.#createRevision);
    if (this.#holder.checkExpired?.()) {
      await this.#withdraw();
      throw new EtcdError("SessionExpired", { cause: this.#holder.leaseState?.lastError });
    }
    const owner = rangeResultAt(response, 1)[0];
    if (owner !== undefined && owner.createRevision !== this.#createRevision) return false;
    this.#header = response.header;
    this.#hold({ key, createRevision: this.#createRevision });
    return true;
  }
}
