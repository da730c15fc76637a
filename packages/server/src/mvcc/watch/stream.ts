/**
 * State of one gRPC watch stream: its watchers by ID, and an outbox of responses for its handler. The outbox is
 * limited, so a client that does not read turns its watchers into victims instead of filling memory.
 */
import { EtcdError } from "@etcd-ts/client/wire";
import { assert } from "../../lib/assert.ts";
import { keyBytes } from "../../lib/bytes.ts";
import { failpoint } from "../../lib/failpoint.ts";
import { isEmptyRange, keyRange } from "../key-range.ts";
import { OUTBOX_BYTES_MAX } from "../limits.ts";
import { sizeOfEvents, type WatchEvent } from "./event.ts";
import type { WatchHub } from "./hub.ts";
import { Watcher, type WatcherState } from "./watcher.ts";

export interface WatchCreate {
  /** 0: the stream chooses a free one. */
  readonly watchId?: bigint | undefined;
  /** Must not be empty. */
  readonly key: Uint8Array;
  /** As in requests: see {@link keyRange}. */
  readonly rangeEnd: Uint8Array | undefined;
  /** 0: changes after the current revision. */
  readonly startRevision?: number | undefined;
  readonly noPut?: boolean | undefined;
  readonly noDelete?: boolean | undefined;
  readonly prevKv?: boolean | undefined;
}

/** Response to send. Without events, it reports progress or, if `compactRevision` is set, the end of a watcher. */
export interface WatchDelivery {
  /** -1 for progress of the whole stream. */
  readonly watchId: bigint;
  /** Header revision: the events' revision if the watcher is synced, else the store's; 0 with `compactRevision`. */
  readonly revision: number;
  /** Not 0: the watcher needed a compacted revision and has ended. */
  readonly compactRevision: number;
  readonly events: readonly WatchEvent[];
  /** Bytes charged to the client: its share of the events read from history, or their full size at UNREAD_AGE. */
  chargedBytes?: number;
  /** Number of periodic checks (UNREAD_CHECK_MS) at which the response was still unsent. */
  age?: number;
}

/** Age at which a response is charged in full, because other streams have probably released its events. */
const UNREAD_AGE = 2;

/** Increases the age of a response. Returns the additional bytes to charge. */
function increaseAge(delivery: WatchDelivery): number {
  delivery.age = (delivery.age ?? 0) + 1;
  if (delivery.age !== UNREAD_AGE) return 0;
  const before = delivery.chargedBytes ?? 0;
  delivery.chargedBytes = sizeOfEvents(delivery.events);
  return delivery.chargedBytes - before;
}

/** FIFO queue of responses. */
class Outbox {
  #queue: WatchDelivery[] = [];
  #head = 0;
  bytes = 0;
  chargedBytes = 0;

  get size(): number {
    return this.#queue.length - this.#head;
  }

  push(delivery: WatchDelivery): void {
    this.#queue.push(delivery);
    this.bytes += sizeOfEvents(delivery.events);
    this.chargedBytes += delivery.chargedBytes ?? 0;
  }

  shift(): WatchDelivery | undefined {
    const delivery = this.#queue[this.#head];
    if (!delivery) return undefined;
    this.#head++;
    this.bytes -= sizeOfEvents(delivery.events);
    this.chargedBytes -= delivery.chargedBytes ?? 0;
    if (this.#head === this.#queue.length) {
      this.#queue = [];
      this.#head = 0;
    } else if (this.#head >= 64) {
      this.#queue.splice(0, this.#head);
      this.#head = 0;
    }
    return delivery;
  }

  increaseAge(): void {
    // Stop at the first response that is charged in full: all earlier ones are too.
    for (let i = this.#queue.length - 1; i >= this.#head && this.#queue[i]?.age !== UNREAD_AGE; i--) {
      this.chargedBytes += increaseAge(this.#queue[i] as WatchDelivery);
    }
  }

  /** Removes all responses for a watcher. Returns whether there were any. */
  dropFor(watchId: bigint): boolean {
    const { size } = this;
    this.#queue = this.#queue.filter((delivery, index) => index >= this.#head && delivery.watchId !== watchId);
    this.#head = 0;
    this.bytes = this.#queue.reduce((sum, delivery) => sum + sizeOfEvents(delivery.events), 0);
    this.chargedBytes = this.#queue.reduce((sum, { chargedBytes = 0 }) => sum + chargedBytes, 0);
    return this.size < size;
  }

  get pendingEvents(): number {
    let events = 0;
    for (let i = this.#head; i < this.#queue.length; i++) events += this.#queue[i]?.events.length ?? 0;
    return events;
  }
}

/** Approximate memory of a watcher without its keys. */
const WATCHER_COST_BYTES = 512;

const costOf = ({ start, end }: Watcher): number => WATCHER_COST_BYTES + start.length + (end?.length ?? 0);

/** Watch ID for progress of all watchers of a stream. */
const ALL_WATCHERS = -1n;

export class WatchStream {
  /**
   * Called when the outbox becomes non-empty. Runs within a write or a slice of catching up, so it may
   * only schedule work, and must not call take() synchronously.
   */
  onReadable: (() => void) | undefined;
  /** Called if the hub cannot serve the stream any more. */
  onFailed: ((error: Error) => void) | undefined;
  /** Charges memory to the client; a negative value releases it. Must not close the stream synchronously. */
  chargeMemory: ((bytes: number) => void) | undefined;
  #chargedBytes = 0;
  /** The response that is being sent. */
  #taken: WatchDelivery | undefined;
  readonly #hub: WatchHub;
  readonly #responsesMax: number;
  readonly #watchers = new Map<bigint, Watcher>();
  readonly #victims = new Set<Watcher>();
  readonly #outbox = new Outbox();
  #nextId = 0n;
  #isClosed = false;

  /** Use {@link WatchHub.newStream}. */
  constructor(hub: WatchHub, responsesMax: number) {
    this.#hub = hub;
    this.#responsesMax = responsesMax;
  }

  get pendingEvents(): number {
    return this.#outbox.pendingEvents;
  }

  /** Returns the state of each watcher, for tests and debugging. */
  describe(): { readonly watchId: bigint; readonly state: WatcherState; readonly position: number }[] {
    return [...this.#watchers.values()].map(({ id, state, position }) => ({ watchId: id, state, position }));
  }

  /** Yields the keys of each watcher, as in a request. */
  *ranges(): Generator<{ readonly watchId: bigint; readonly key: Uint8Array; readonly rangeEnd: Uint8Array }> {
    for (const { id, start, end, isSingle } of this.#watchers.values()) {
      const rangeEnd = end === undefined ? new Uint8Array(isSingle ? 0 : 1) : keyBytes(end);
      yield { watchId: id, key: keyBytes(start), rangeEnd };
    }
  }

  /**
   * Registers a watcher and returns its ID. The caller must send the "created" response before it takes any other.
   * Throws an Error whose message can be sent to the client: empty range, ID in use, or negative revision.
   */
  create(request: WatchCreate): bigint {
    assert(!this.#isClosed, "the watch stream is closed");
    const range = keyRange(request.key, request.rangeEnd);
    if (isEmptyRange(range)) throw new Error("mvcc: watcher range is empty");
    const startRevision = request.startRevision ?? 0;
    // 3.5.16 treats a negative revision as a very old one; etcd refuses it since 3.5.24.
    if (startRevision < 0) throw new EtcdError("Compacted");
    const id = this.#chooseId(request.watchId ?? 0n);
    const position = startRevision === 0 ? this.#hub.currentRevision + 1 : startRevision;
    const watcher = new Watcher(this, id, position, range, request);
    this.#watchers.set(id, watcher);
    this.#hub.add(watcher);
    this.chargeMemory?.(costOf(watcher));
    // A queued progress response for the stream would also cover the new watcher, which may still have events to come.
    if (this.#outbox.size > 0 && this.#outbox.dropFor(ALL_WATCHERS)) this.requestProgressAll();
    return id;
  }

  #chooseId(wanted: bigint): bigint {
    if (wanted !== 0n) {
      if (this.#watchers.has(wanted)) throw new Error("mvcc: duplicate watch ID provided on the WatchStream");
      return wanted;
    }
    while (this.#watchers.has(this.#nextId)) this.#nextId++;
    return this.#nextId++;
  }

  /** Cancels a watcher; no further responses are sent for its ID. Returns false if it does not exist. */
  cancel(watchId: bigint): boolean {
    const watcher = this.#watchers.get(watchId);
    if (!watcher) return false;
    this.#watchers.delete(watchId);
    this.#victims.delete(watcher);
    this.#hub.remove(watcher);
    this.#outbox.dropFor(watchId);
    this.chargeMemory?.(-costOf(watcher));
    return true;
  }

  /** Queues a response without events if the watcher has received everything so far. */
  requestProgress(watchId: bigint): void {
    failpoint("beforeProgressIfSync");
    const watcher = this.#watchers.get(watchId);
    this.#hub.deliver();
    if (watcher && this.#hub.isAtHead(watcher)) this.#offerProgress(watchId);
  }

  /** Queues one progress response with ID -1 for the stream, but only if it has watchers and all are up to date. */
  requestProgressAll(): void {
    failpoint("beforeProgressIfSync");
    this.#hub.deliver();
    let live = 0;
    for (const watcher of this.#watchers.values()) {
      if (watcher.state === "gone") continue;
      if (!this.#hub.isAtHead(watcher)) return;
      live++;
    }
    if (live > 0) this.#offerProgress(ALL_WATCHERS);
  }

  #offerProgress(watchId: bigint): void {
    this.offer({ watchId, revision: this.#hub.currentRevision, compactRevision: 0, events: [] });
  }

  /** Returns the next response to send, or `undefined`. */
  take(): WatchDelivery | undefined {
    const delivery = this.#outbox.shift();
    this.#taken = delivery;
    this.#updateCharge();
    if (this.#victims.size > 0 && this.#outbox.size <= this.#responsesMax / 2) {
      const victims = [...this.#victims];
      this.#victims.clear();
      this.#hub.unblock(victims);
    }
    return delivery;
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    for (const watcher of this.#watchers.values()) this.#hub.remove(watcher);
    this.#watchers.clear();
    this.#victims.clear();
    this.#hub.removeStream(this);
  }

  // ---- called by the hub

  /** Closes the stream, and passes the reason to its owner. */
  fail(error: Error): void {
    this.close();
    this.onFailed?.(error);
  }

  /** Queues a response. Returns false, without queueing it, if the outbox is full. */
  offer(delivery: WatchDelivery): boolean {
    const { size, bytes } = this.#outbox;
    if (size >= this.#responsesMax || bytes >= OUTBOX_BYTES_MAX) return false;
    this.#push(delivery);
    return true;
  }

  /** Queues a compacted watcher's final response, even if the outbox is full (one per watcher). Its ID stays in use. */
  pushCompacted(watcher: Watcher, compactRevision: number): void {
    this.#push({ watchId: watcher.id, revision: 0, compactRevision, events: [] });
  }

  /** Ages the unsent responses, and charges the client in full for those that reach UNREAD_AGE. */
  chargeUnread(): void {
    this.#outbox.increaseAge();
    if (this.#taken) increaseAge(this.#taken);
    this.#updateCharge();
  }

  addVictim(watcher: Watcher): void {
    this.#victims.add(watcher);
  }

  #push(delivery: WatchDelivery): void {
    const wasEmpty = this.#outbox.size === 0;
    this.#outbox.push(delivery);
    this.#updateCharge();
    if (wasEmpty) this.onReadable?.();
  }

  #updateCharge(): void {
    const change = this.#outbox.chargedBytes + (this.#taken?.chargedBytes ?? 0) - this.#chargedBytes;
    if (change === 0) return;
    this.#chargedBytes += change;
    this.chargeMemory?.(change);
  }
}
