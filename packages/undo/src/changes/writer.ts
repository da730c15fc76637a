// Carries out a plan. Each transaction succeeds only if its keys are still as the plan found them, so it overwrites no
// other client's change, and can be sent again if its result is unknown.
import { setTimeout as delay } from "node:timers/promises";
import { keyText, type Rate } from "@etcd-ts/cli";
import type { Edit } from "@etcd-ts/kubernetes";
import { compare, deleteOp, putOp } from "@etcd-ts/client";
import { Event, type Init, type TxnRequest } from "@etcd-ts/client/wire";
import { isTooLarge, isTransient, kindOf } from "@etcd-ts/sources";
import type { Leases } from "./leases.ts";
import { type Change, isDelete, isSameState, type Plan, requestBytes } from "./plan.ts";
import type { Transactions } from "./transactions.ts";

/** Below etcd's default limit of 1.5 MiB for a request. */
const REQUEST_BYTES_MAX = 1 << 20;
const RETRY_PAUSE_MS = 200;
/** Attempts after "lease not found". The leader may know a lease a moment longer than the member that answered. */
const LEASE_RETRIES_MAX = 10;

const mayPass = (error: unknown): boolean => isTransient(error) || kindOf(error) === "TooManyRequests";

export const writeRequest = (changes: readonly Change[]): Init<TxnRequest> => ({
  compare: changes.map(({ kv, prevKv }) => compare(kv.key, "mod", "=", prevKv?.modRevision ?? 0)),
  success: changes.map((change) => {
    const { key, value, lease } = change.kv;
    return isDelete(change) ? deleteOp(key) : putOp(key, value, { lease });
  }),
});

export interface WriterOptions {
  readonly transactions: Transactions;
  readonly leases: Leases;
  readonly rate: Rate;
  /** How long to try again while the cluster is unavailable. */
  readonly patienceMs: number;
  /** Stops the writer before its next request. */
  readonly signal: AbortSignal;
  /** See `WantedState.ignoresUpdates`. */
  readonly ignoresUpdates: boolean;
  /** Called for a key that another client has changed. */
  readonly onConflict: (key: Uint8Array) => void;
  readonly onProgress: (changed: number) => void;
}

export class Writer {
  readonly #options: WriterOptions;
  #arrangement: Plan["arrangement"];
  #requestBytesMax = REQUEST_BYTES_MAX;
  /** The changes that are neither written nor skipped, of those taken from the plan. */
  #pending: readonly Change[] = [];
  /** Keys of requests without an answer. */
  readonly #unconfirmed = new Set<Uint8Array>();
  readonly counts = { put: 0, deleted: 0 };
  /** Number of changes that are written or skipped. */
  settled = 0;
  /** A revision that includes all writes so far, and the number of revisions that they took. */
  lastRevision = 0;
  revisions = 0;

  constructor(options: WriterOptions) {
    this.#options = options;
  }

  /** Number of keys that may or may not have been written. */
  get unconfirmed(): number {
    return this.#pending.filter(({ kv }) => this.#unconfirmed.has(kv.key)).length;
  }

  async write(plan: Plan): Promise<void> {
    const { transactions, rate, signal } = this.#options;
    const { arrangement } = plan;
    this.#arrangement = arrangement;
    await arrangement?.prepare(signal);
    for (const edit of arrangement?.before ?? []) await this.#edit(edit);
    let batch: Change[] = [];
    let bytes = 0;
    let wasAlone = false;
    for (const { change, isAlone, pauseMs } of plan) {
      const isFull =
        batch.length >= Math.min(transactions.operationsMax, rate.stepKeys) ||
        bytes + requestBytes(change) > this.#requestBytesMax;
      if (batch.length > 0 && (isFull || wasAlone || isAlone || pauseMs > 0)) {
        await this.#settle(batch);
        batch = [];
        bytes = 0;
      }
      if (pauseMs > 0) await delay(pauseMs, undefined, { signal });
      batch.push(change);
      bytes += requestBytes(change);
      wasAlone = isAlone;
    }
    await this.#settle(batch);
    // What the edits refer to is the last stage.
    if (plan.size > 0 && arrangement?.after.length) await delay(arrangement.pauseMs, undefined, { signal });
    for (const edit of arrangement?.after ?? []) await this.#edit(edit);
  }

  /** Reads, changes and writes a key, until no other client has written it in between. */
  async #edit({ key, apply }: Edit): Promise<void> {
    const { transactions, signal, patienceMs } = this.#options;
    const deadlineMs = performance.now() + patienceMs;
    do {
      signal.throwIfAborted();
      try {
        const [prevKv] = await transactions.read([key], 0);
        const value = await apply(prevKv?.value);
        if (!value) return;
        const change = Event.create({ kv: { key, value, lease: prevKv?.lease }, prevKv }) as Change;
        if ((await transactions.send(writeRequest([change]))).succeeded) return;
      } catch (error) {
        if (!mayPass(error) || performance.now() >= deadlineMs) throw error;
        await delay(RETRY_PAUSE_MS, undefined, { signal });
      }
    } while (performance.now() < deadlineMs);
    throw new Error(`${keyText(key)} could not be written within --command-timeout`);
  }

  /** Writes or skips each change, in as many attempts as it takes. */
  async #settle(batch: readonly Change[]): Promise<void> {
    const { leases, rate, signal, patienceMs, onProgress } = this.#options;
    await rate.wait(batch.length, signal);
    this.#pending = batch;
    this.#unconfirmed.clear();
    const deadlineMs = performance.now() + patienceMs;
    let keysMax = batch.length;
    let leaseRetries = 0;
    while (this.#pending.length > 0) {
      signal.throwIfAborted();
      const part = this.#pending.slice(0, keysMax);
      try {
        await this.#attempt(part.length);
      } catch (error) {
        if (part.length > 1 && (kindOf(error) === "TooManyOps" || isTooLarge(error))) {
          keysMax = Math.ceil(part.length / 2);
          if (isTooLarge(error)) this.#requestBytesMax = part.reduce((sum, each) => sum + requestBytes(each), 0) / 2;
        } else if (kindOf(error) === "LeaseNotFound" && leaseRetries++ < LEASE_RETRIES_MAX + batch.length) {
          for (const { kv } of part) leases.forget(kv.lease);
        } else if (mayPass(error) && performance.now() < deadlineMs) {
          await delay(RETRY_PAUSE_MS, undefined, { signal });
        } else throw error;
      }
    }
    onProgress(this.counts.put + this.counts.deleted);
  }

  /** Sends the first `count` pending changes in one transaction. */
  async #attempt(count: number): Promise<void> {
    const part = await this.#withLeases(count);
    if (part.length === 0) return;
    const sent = part.map(({ kv }) => kv.key).filter((key) => !this.#unconfirmed.has(key));
    const confirm = (): void => {
      for (const key of sent) this.#unconfirmed.delete(key);
    };
    for (const key of sent) this.#unconfirmed.add(key);
    const { succeeded, header } = await this.#options.transactions.send(writeRequest(part)).catch((error: unknown) => {
      if (kindOf(error) !== undefined && !isTransient(error) && kindOf(error) !== "NoSpace") confirm();
      throw error;
    });
    confirm();
    if (!succeeded) return this.#sortOut(part);
    for (const change of part) this.#count(change);
    this.lastRevision = header?.revision ?? 0;
    this.revisions++;
    this.#replace(part.length, []);
  }

  /** Applies --ended-leases to the first `count` pending changes, and returns those that remain. */
  async #withLeases(count: number): Promise<readonly Change[]> {
    const kept: Change[] = [];
    for (const change of this.#pending.slice(0, count)) {
      const lease = change.kv.lease === 0n ? 0n : await this.#options.leases.prepare(change.kv.lease);
      if (lease === change.kv.lease) kept.push(change);
      else if (lease !== undefined) kept.push({ ...change, kv: { ...change.kv, lease } });
    }
    this.#replace(count, kept);
    return kept;
  }

  /** Finds out which keys of a failed transaction have changed, and keeps the others pending. */
  async #sortOut(part: readonly Change[]): Promise<void> {
    const { transactions, leases, onConflict, ignoresUpdates } = this.#options;
    const keys = part.map(({ kv }) => kv.key);
    const stored = await transactions.read(keys, 0);
    const expired = new Set<bigint>();
    for (const id of new Set(part.map(({ prevKv }, i) => (stored[i] ? 0n : (prevKv?.lease ?? 0n))))) {
      leases.forget(id);
      if (id !== 0n && !(await leases.isLive(id))) expired.add(id);
    }
    const kept: Change[] = [];
    for (const [i, change] of part.entries()) {
      const { kv, prevKv } = change;
      const now = stored[i];
      if (now?.modRevision === prevKv?.modRevision) kept.push(change);
      else if (isSameState(now, isDelete(change) ? undefined : kv)) {
        // Either a request without an answer has written it, or another client has made the same change.
        if (this.#unconfirmed.has(kv.key)) this.#count(change);
        this.lastRevision = Math.max(this.lastRevision, now?.modRevision ?? 0);
      } else if (!now && expired.has(prevKv?.lease ?? 0n)) kept.push({ ...change, prevKv: undefined });
      else if (now && ignoresUpdates && now.createRevision === prevKv?.createRevision) {
        const value = this.#arrangement?.valueAfterUpdate(kv.key, now.value) ?? kv.value;
        kept.push({ ...change, kv: { ...kv, value }, prevKv: now });
      } else onConflict(kv.key);
    }
    this.#replace(part.length, kept);
  }

  #count(change: Change): void {
    this.counts[isDelete(change) ? "deleted" : "put"]++;
  }

  /** Replaces the first `count` pending changes; those that are not kept are settled. */
  #replace(count: number, kept: readonly Change[]): void {
    this.#pending = [...kept, ...this.#pending.slice(count)];
    this.settled += count - kept.length;
  }
}
