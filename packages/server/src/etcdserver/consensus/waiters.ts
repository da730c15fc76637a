/**
 * Waiters: proposals wait for the result of their apply, reads for an applied index. A proposal's wait ends on a
 * result, a timeout or a server stop. All proposals have the same timeout, so one timer for the oldest is enough.
 */
import { EtcdError } from "@etcd-ts/client/wire";
import { assert } from "../../lib/assert.ts";
import type { Clock, Timer } from "../../lib/clock.ts";
import { CallbackResult, orAborted, withEitherSignal } from "../../lib/wait.ts";
import type { InternalRaftRequest } from "../../pb/etcdserverpb.ts";
import { NUMBER_END } from "./request-ids.ts";

/** Request as it was proposed, kept in decoded form so that apply need not decode it. */
type Proposed = { readonly data: Uint8Array; readonly request: InternalRaftRequest };

export type OwnRequest = Pick<Waiter<unknown, unknown>, "requestNumber" | "startMs" | "request">;

/** Proposal of this member with its waiting caller. `R` is the result of apply; the caller receives a `T`. */
class Waiter<R, T> extends CallbackResult<T> {
  readonly requestNumber: number;
  /** On the monotonic clock. */
  readonly startMs: number;
  /** Proposed bytes; raft returns the same object when they are committed. */
  readonly data: Uint8Array | undefined;
  readonly request: InternalRaftRequest | undefined;
  readonly finish: (result: R) => T | Promise<T>;
  isHandedOver = false;

  constructor(
    requestNumber: number,
    startMs: number,
    proposed: Proposed | undefined,
    finish: (result: R) => T | Promise<T>,
  ) {
    super();
    this.requestNumber = requestNumber;
    this.startMs = startMs;
    this.data = proposed?.data;
    this.request = proposed?.request;
    this.finish = finish;
  }
}

const INITIAL_SLOTS = 64;

/** Empty entries allowed at the head of the queue before it is compacted. */
const EMPTY_HEAD_ENTRIES_MAX = 1024;

interface PendingOptions {
  readonly clock: Clock;
  readonly timeoutMs: number;
  /** Creates the error for a request that got no result; `isHandedOver`: it was passed to raft. */
  timedOut(startMs: number, isHandedOver: boolean, request: InternalRaftRequest | undefined): Error;
}

/**
 * Proposals of this member that wait for their results, all with the same timeout.
 *
 * Their numbers ascend, so they are stored in a ring buffer indexed by number, in which settled ones leave gaps. Raft
 * returns entries in the order they were proposed, with the same byte arrays. So each committed entry is compared with
 * the oldest proposal passed to raft, and needs no decoding if it matches. (A follower gets copies of its entries from
 * the leader; these are found by ID.)
 */
export class PendingRequests<R> {
  readonly #options: PendingOptions;
  /** Ring buffer, whose length is a power of two; the waiter with number n is at n modulo the length. */
  #slots: (Waiter<R, unknown> | undefined)[] = new Array(INITIAL_SLOTS).fill(undefined);
  /** Invariant: every waiter's number is in [#first, #first + #span), with wraparound, and #span <= #slots.length. */
  #first = 0;
  #span = 0;
  #size = 0;
  /** Proposals passed to raft, in order; those before #nextOwn are removed. */
  #handedOver: (Waiter<R, unknown> | undefined)[] = [];
  #nextOwn = 0;
  #timer: Timer | undefined;

  constructor(options: PendingOptions) {
    this.#options = options;
  }

  get size(): number {
    return this.#size;
  }

  has(requestNumber: number): boolean {
    return this.#at(requestNumber) !== undefined;
  }

  #at(requestNumber: number): Waiter<R, unknown> | undefined {
    const waiter = this.#slots[requestNumber & (this.#slots.length - 1)];
    return waiter?.requestNumber === requestNumber ? waiter : undefined;
  }

  /** `requestNumber` must be above all registered so far. `finish` converts the result of apply for the caller. */
  register<T>(
    requestNumber: number,
    proposed: Proposed | undefined,
    finish: (result: R) => T | Promise<T>,
  ): CallbackResult<T> {
    const waiter = new Waiter<R, T>(requestNumber, this.#options.clock.monotonicMs(), proposed, finish);
    if (this.#size === 0) {
      this.#first = requestNumber;
      this.#span = 0;
    }
    const offset =
      requestNumber >= this.#first ? requestNumber - this.#first : requestNumber - this.#first + NUMBER_END;
    assert(offset >= this.#span, "request numbers must ascend");
    while (offset >= this.#slots.length) this.#grow();
    this.#slots[requestNumber & (this.#slots.length - 1)] = waiter as Waiter<R, unknown>;
    this.#span = offset + 1;
    this.#size++;
    if (!this.#timer) this.#arm(this.#options.timeoutMs);
    return waiter;
  }

  #grow(): void {
    const old = this.#slots;
    const slots: (Waiter<R, unknown> | undefined)[] = new Array(old.length * 2).fill(undefined);
    for (const waiter of old) if (waiter) slots[waiter.requestNumber & (slots.length - 1)] = waiter;
    this.#slots = slots;
  }

  /** Marks a proposal as passed to raft. Returns false if no caller waits for it any more. */
  handOver(requestNumber: number): boolean {
    const waiter = this.#at(requestNumber);
    if (!waiter) return false;
    waiter.isHandedOver = true;
    if (waiter.data) this.#handedOver.push(waiter);
    return true;
  }

  /** Returns the proposal for a committed entry's bytes, if it is the oldest one passed to raft. */
  takeOwn(data: Uint8Array): OwnRequest | undefined {
    const waiter = this.#oldestHandedOver();
    if (waiter?.data !== data) return undefined;
    this.#dropOldestHandedOver();
    return waiter;
  }

  #oldestHandedOver(): Waiter<R, unknown> | undefined {
    // Reading beyond the end would make V8 discard the optimized code of the whole apply loop.
    return this.#nextOwn < this.#handedOver.length ? this.#handedOver[this.#nextOwn] : undefined;
  }

  #dropOldestHandedOver(): void {
    const queue = this.#handedOver;
    queue[this.#nextOwn++] = undefined;
    if (this.#nextOwn < queue.length && this.#nextOwn < EMPTY_HEAD_ENTRIES_MAX) return;
    queue.splice(0, this.#nextOwn);
    this.#nextOwn = 0;
  }

  waiting(requestNumber: number): OwnRequest | undefined {
    return this.#at(requestNumber);
  }

  resolve(requestNumber: number, result: R): void {
    const waiter = this.#take(requestNumber);
    waiter?.resolve(waiter.finish(result));
  }

  reject(requestNumber: number, error: Error): void {
    this.#take(requestNumber)?.reject(error);
  }

  rejectAll(makeError: () => Error): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    for (const waiter of this.#inOrder()) this.reject(waiter.requestNumber, makeError());
    this.#handedOver = [];
    this.#nextOwn = 0;
  }

  #take(requestNumber: number): Waiter<R, unknown> | undefined {
    const waiter = this.#at(requestNumber);
    if (!waiter) return undefined;
    this.#slots[requestNumber & (this.#slots.length - 1)] = undefined;
    this.#size--;
    // Remove settled proposals that takeOwn() did not match, because they were found by ID or were lost.
    for (;;) {
      const oldest = this.#oldestHandedOver();
      if (!oldest || this.has(oldest.requestNumber)) break;
      this.#dropOldestHandedOver();
    }
    // Advance over the gaps, so that the ring only needs to span from the oldest to the newest waiter.
    if (requestNumber === this.#first) {
      const mask = this.#slots.length - 1;
      do {
        this.#first = this.#first + 1 === NUMBER_END ? 0 : this.#first + 1;
        this.#span--;
      } while (this.#span > 0 && !this.#slots[this.#first & mask]);
    }
    return waiter;
  }

  /** Returns the waiters in insertion order, which is also the order of their deadlines. */
  #inOrder(): Waiter<R, unknown>[] {
    const waiting: Waiter<R, unknown>[] = [];
    for (let offset = 0; offset < this.#span; offset++) {
      const waiter = this.#slots[(this.#first + offset) & (this.#slots.length - 1)];
      if (waiter) waiting.push(waiter);
    }
    return waiting;
  }

  #arm(delayMs: number): void {
    this.#timer = this.#options.clock.after(delayMs, () => this.#expire(), { unref: true });
  }

  #expire(): void {
    this.#timer = undefined;
    const now = this.#options.clock.monotonicMs();
    for (const waiter of this.#inOrder()) {
      const leftMs = waiter.startMs + this.#options.timeoutMs - now;
      if (leftMs > 0) {
        this.#arm(leftMs);
        return;
      }
      this.#take(waiter.requestNumber);
      waiter.reject(this.#options.timedOut(waiter.startMs, waiter.isHandedOver, waiter.request));
    }
  }
}

/** Waits for an applied index. There are few waiters at a time, so a plain set is enough. */
export class IndexWaiters {
  #reached = 0;
  readonly #waiting = new Set<{ readonly index: number; readonly done: PromiseWithResolvers<void> }>();
  /** Lower bound of all waiters' indexes. */
  #nearestIndex = Number.POSITIVE_INFINITY;

  get reached(): number {
    return this.#reached;
  }

  /** Raises the index; ignores lower values. */
  reach(index: number): void {
    if (index <= this.#reached) return;
    this.#reached = index;
    if (index < this.#nearestIndex) return;
    this.#nearestIndex = Number.POSITIVE_INFINITY;
    for (const waiter of this.#waiting) {
      if (waiter.index > index) {
        this.#nearestIndex = Math.min(this.#nearestIndex, waiter.index);
        continue;
      }
      this.#waiting.delete(waiter);
      waiter.done.resolve();
    }
  }

  /** Rejects with the signal's reason if it is aborted first. */
  wait(index: number, signal?: AbortSignal): Promise<void> {
    if (index <= this.#reached) return Promise.resolve();
    const waiter = { index, done: Promise.withResolvers<void>() };
    this.#waiting.add(waiter);
    this.#nearestIndex = Math.min(this.#nearestIndex, index);
    if (!signal) return waiter.done.promise;
    return orAborted(waiter.done.promise, signal).finally(() => this.#waiting.delete(waiter));
  }

  /** Like {@link wait}, but also rejects after `limitMs`. */
  async waitAtMost(index: number, limitMs: number, clock: Clock, signal?: AbortSignal): Promise<void> {
    const deadline = new AbortController();
    const timer = clock.after(limitMs, () => deadline.abort(new EtcdError("TimeoutWaitAppliedIndex")), { unref: true });
    try {
      await withEitherSignal(signal, deadline.signal, (end) => this.wait(index, end));
    } finally {
      timer.cancel();
    }
  }

  rejectAll(makeError: () => Error): void {
    const waiting = [...this.#waiting];
    this.#waiting.clear();
    for (const waiter of waiting) waiter.done.reject(makeError());
  }
}
