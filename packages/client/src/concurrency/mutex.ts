/**
 * A distributed lock.
 *
 * ```ts
 * const session = await Session.open(client, { ttlSeconds: 10 });
 * const mutex = new Mutex(session, "jobs/nightly");
 * await mutex.lock({ signal });
 * // ... while session.lost is pending; guard writes with mutex.isOwner():
 * await client.kv.txn().if(mutex.isOwner()).then(putOp("report", "done")).commit();
 * await mutex.unlock();
 * await session.close();
 * ```
 */

import { type BytesLike, type CallOptions, compare, getOp, putOp, toBytes } from "../index.ts";
import { type Compare, EtcdError, type Init, KV, type ResponseHeader } from "../wire/index.ts";
import {
  CLEAN_UP_TIMEOUT_MS,
  contenderKey,
  oldestKeyRequest,
  rangeResultAt,
  type Holder,
  prefixOf,
  type WaitOptions,
  waitDeletes,
} from "./holder.ts";

/** A named lock, held by a lease. */
export class Mutex {
  readonly #holder: Holder;
  readonly #prefix: Uint8Array;
  #key: Uint8Array | undefined;
  #createRevision = 0;
  #header: ResponseHeader | undefined;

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

  /** Returns a transaction condition that holds only while this contender's key exists. */
  isOwner(): Init<Compare> {
    return compare(this.#key ?? Uint8Array.of(0), "create", "=", this.#key ? this.#createRevision : -1);
  }

  /**
   * Waits until the lock is acquired. Throws SessionExpired if the lease ended meanwhile. If the signal is aborted,
   * deletes the key and throws the signal's reason. Locking twice with the same lease acquires the same lock.
   */
  async lock(options: WaitOptions = {}): Promise<void> {
    if (await this.#tryAcquire(options)) return;
    const { client } = this.#holder;
    const key = this.#key as Uint8Array;
    try {
      await waitDeletes(client, this.#prefix, this.#createRevision - 1, options);
      const { header, kvs } = await client.call(KV.methods.range, { key }, options);
      if (kvs.length === 0) {
        this.#clearKey();
        throw new EtcdError("SessionExpired");
      }
      this.#header = header;
    } catch (error) {
      // The key may still exist; if it cannot be deleted now, it is deleted with the lease.
      await this.unlock({ timeoutMs: CLEAN_UP_TIMEOUT_MS }).catch(() => {});
      throw error;
    }
  }

  /** Acquires the lock if it is free; otherwise throws Locked without waiting. */
  async tryLock(options: CallOptions = {}): Promise<void> {
    if (await this.#tryAcquire(options)) return;
    await this.unlock(options);
    throw new EtcdError("Locked");
  }

  /** Releases the lock by deleting the key. Does nothing if there is no key. */
  async unlock(options: CallOptions = {}): Promise<void> {
    const key = this.#key;
    if (key === undefined) return;
    await this.#holder.client.call(KV.methods.deleteRange, { key }, options);
    this.#clearKey();
  }

  #clearKey(): void {
    this.#key = undefined;
    this.#createRevision = 0;
  }

  /** Creates the key unless it exists, and returns whether it is the first in the queue. */
  async #tryAcquire(options: CallOptions): Promise<boolean> {
    const { client, leaseId } = this.#holder;
    const key = contenderKey(this.#prefix, leaseId);
    const first = { request: { kind: "requestRange", value: oldestKeyRequest(this.#prefix) } } as const;
    const response = await client.call(
      KV.methods.txn,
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
    const owner = rangeResultAt(response, 1)[0];
    if (owner !== undefined && owner.createRevision !== this.#createRevision) return false;
    this.#header = response.header;
    return true;
  }
}
