/**
 * Watches of the cluster, each shared by the clients that watch the same keys with the same token. The cluster
 * checks only the token of the watch, so clients with other tokens would keep it after losing their permission.
 *
 * A watcher joins an existing watch if that one will still deliver all events that the watcher needs. Otherwise it gets
 * a watch of its own, which is merged into another one as soon as it has caught up. A client that does not read leaves
 * a shared watch, so that it does not delay the others, and continues later where it left off. If no client of a watch
 * reads, the proxy closes that watch, because the client library would keep receiving its events.
 */
import type { Keyspace, Watcher } from "@etcd-ts/client";
import { codeOf } from "@etcd-ts/client/internal";
import { Code, EventType, WatchResponse } from "@etcd-ts/client/wire";
import { cancelReasonOf } from "@etcd-ts/client/wire/internal";
import { keyString } from "../../lib/bytes.ts";
import type { Clock } from "../../lib/clock.ts";
import { CLUSTER_WATCH_COST_BYTES, WATCHED_KEY_COPIES, UNREAD_WATCH_MS } from "./limits.ts";

/** Watcher of a client. */
export interface Receiver {
  readonly key: Uint8Array;
  readonly rangeEnd: Uint8Array;
  readonly token: string | undefined;
  /** Revision of the next event to deliver; older events are skipped. */
  nextRevision: number;
  /** Whether events from {@link nextRevision} on may exist already. */
  isBehind: boolean;
  /** Returns false on backpressure: the caller must wait for {@link drained}. Never throws. */
  deliver(batch: Batch): boolean;
  /** Resolves when the client can take more or has gone; never rejects. */
  drained(): Promise<void>;
  /** Counts memory towards the client's connection; a negative value releases it. */
  chargeMemory(bytes: number): void;
  /** Ends the watcher with the cluster's response. Never throws. */
  cancel(response: WatchResponse): void;
}

export interface EventOptions {
  readonly puts: boolean;
  readonly deletes: boolean;
  readonly prevKv: boolean;
}

interface EncodedEvents {
  readonly bytes: Buffer;
  /** Revision of each event, and its position in `bytes`. */
  readonly starts: readonly { readonly revision: number; readonly at: number }[];
}

/** Response of the cluster. Its events are encoded once per set of options, however many watchers receive them. */
export class Batch {
  readonly response: WatchResponse;
  /** Everything up to this revision has been delivered with this response. */
  readonly revision: number;
  /** Size of all encoded forms. */
  encodedBytes = 0;
  readonly #encoded = new Map<string, EncodedEvents>();

  constructor(response: WatchResponse) {
    this.response = response;
    this.revision = response.events.at(-1)?.kv?.modRevision ?? response.header?.revision ?? 0;
  }

  /** Returns the events from `fromRevision` on as an encoded part of a WatchResponse; undefined if there are none. */
  encoded(options: EventOptions, fromRevision: number): Uint8Array | undefined {
    const id = `${options.puts} ${options.deletes} ${options.prevKv}`;
    const encoded = this.#encoded.get(id) ?? this.#encode(options);
    this.#encoded.set(id, encoded);
    const first = encoded.starts.find(({ revision }) => revision >= fromRevision);
    return first && encoded.bytes.subarray(first.at);
  }

  #encode({ puts, deletes, prevKv }: EventOptions): EncodedEvents {
    const starts = [];
    const pieces = [];
    let at = 0;
    for (const event of this.response.events) {
      if (!(event.type === EventType.Put ? puts : deletes)) continue;
      const piece = WatchResponse.encode({ events: [prevKv ? event : { type: event.type, kv: event.kv }] });
      starts.push({ revision: event.kv?.modRevision ?? 0, at });
      pieces.push(piece);
      at += piece.length;
    }
    this.encodedBytes += at;
    return { bytes: Buffer.concat(pieces), starts };
  }
}

/** One watch of the cluster. */
interface SharedWatch {
  readonly source: Watcher;
  readonly receivers: Set<Receiver>;
  /** The receiver whose client is charged for the memory of the watch. */
  payer?: Receiver | undefined;
  nextRevision: number;
  /** Whether it may still have old events to deliver. */
  isBehind: boolean;
  /** Whether it waits for a client to read. */
  isWaiting: boolean;
}

const canJoin = (watch: SharedWatch, nextRevision: number): boolean =>
  watch.receivers.size > 0 &&
  !watch.isWaiting &&
  (watch.nextRevision === nextRevision || (!watch.isBehind && watch.nextRevision < nextRevision));

/** Charges the first receiver for the watch; must be called after each change of its receivers. */
function updatePayer(watch: SharedWatch): void {
  const [first] = watch.receivers;
  const { payer } = watch;
  if (first === payer) return;
  watch.payer = first;
  payer?.chargeMemory(-costOf(payer));
  first?.chargeMemory(costOf(first));
}

const costOf = ({ key, rangeEnd, token = "" }: Receiver): number =>
  CLUSTER_WATCH_COST_BYTES + WATCHED_KEY_COPIES * (key.length + rangeEnd.length + token.length);

export class SharedWatches {
  readonly #keys: Keyspace;
  readonly #clock: Clock;
  /** By token, key and range end. */
  readonly #groups = new Map<string, Set<SharedWatch>>();
  /** The watch of each watcher; undefined while it waits for its client to read. */
  readonly #watchOf = new Map<Receiver, SharedWatch | undefined>();
  /** Number of times that a watcher received events from a watch opened for another watcher. */
  sharedEvents = 0;

  constructor(keys: Keyspace, clock: Clock) {
    this.#clock = clock;
    this.#keys = keys;
  }

  /** Number of watchers that need no watch of their own. */
  get sharing(): number {
    let sharing = 0;
    for (const group of this.#groups.values()) for (const { receivers } of group) sharing += receivers.size - 1;
    return sharing;
  }

  add(receiver: Receiver): void {
    const { key, rangeEnd, nextRevision, isBehind, token } = receiver;
    const id = `${token?.length} ${key.length} ${token}${keyString(key)}${keyString(rangeEnd)}`;
    const group = this.#groups.get(id) ?? new Set();
    this.#groups.set(id, group);
    let watch = [...group].find((candidate) => canJoin(candidate, nextRevision));
    if (!watch) {
      const request = { key, rangeEnd, startRevision: nextRevision, prevKv: true, progressNotify: true };
      watch = {
        source: this.#keys.kv.watch(request, { token }),
        receivers: new Set(),
        nextRevision,
        isBehind,
        isWaiting: false,
      };
      group.add(watch);
      void this.#run(watch, group).then(() => {
        if (group.size === 0 && this.#groups.get(id) === group) this.#groups.delete(id);
      });
    }
    this.#move(receiver, watch);
  }

  remove(receiver: Receiver): void {
    this.#leave(receiver);
    this.#watchOf.delete(receiver);
  }

  /** Asks the cluster how far the watches of these receivers are; the answers are delivered like events. */
  requestProgress(receivers: Iterable<Receiver>): void {
    for (const watch of new Set([...receivers].map((each) => this.#watchOf.get(each)))) watch?.source.requestProgress();
  }

  #move(receiver: Receiver, watch: SharedWatch): void {
    watch.receivers.add(receiver);
    this.#watchOf.set(receiver, watch);
    updatePayer(watch);
  }

  #leave(receiver: Receiver): void {
    const watch = this.#watchOf.get(receiver);
    if (!watch) return;
    watch.receivers.delete(receiver);
    this.#watchOf.set(receiver, undefined);
    updatePayer(watch);
    if (watch.receivers.size === 0) watch.source.close();
  }

  async #run(watch: SharedWatch, group: Set<SharedWatch>): Promise<void> {
    let end: WatchResponse | undefined;
    try {
      for await (const response of watch.source) {
        if (response.canceled) {
          group.delete(watch);
          end = response;
          break;
        }
        await this.#deliver(watch, new Batch(response));
        const other = [...group].find((each) => each !== watch && canJoin(each, watch.nextRevision));
        if (!other) continue;
        for (const receiver of watch.receivers) this.#move(receiver, other);
        watch.receivers.clear();
        break;
      }
    } catch (error) {
      const cancelReason = cancelReasonOf(codeOf(error) ?? Code.Unknown, (error as Error).message);
      end = WatchResponse.create({ canceled: true, cancelReason });
    }
    group.delete(watch);
    const receivers = [...watch.receivers];
    watch.receivers.clear();
    updatePayer(watch);
    if (!end) return;
    const { compactRevision } = end;
    for (const receiver of receivers) {
      if (compactRevision === 0 || receiver.nextRevision < compactRevision) {
        this.#watchOf.delete(receiver);
        receiver.cancel(end);
      } else this.add(receiver);
    }
  }

  async #deliver(watch: SharedWatch, batch: Batch): Promise<void> {
    const { receivers } = watch;
    watch.nextRevision = Math.max(watch.nextRevision, batch.revision + 1);
    // The header has the current revision if the events are old, and the revision of the events if they are new.
    watch.isBehind = batch.revision < (batch.response.header?.revision ?? 0);
    if (batch.response.events.length > 0) this.sharedEvents += receivers.size - 1;
    const full = new Set([...receivers].filter((receiver) => !receiver.deliver(batch)));
    if (full.size === 0) return;
    if (full.size === receivers.size) {
      watch.isWaiting = true;
      await new Promise<void>((resolve) => {
        this.#clock.after(UNREAD_WATCH_MS, resolve, { unref: true });
        for (const receiver of full) void receiver.drained().then(() => full.delete(receiver) && resolve());
      });
      watch.isWaiting = false;
    }
    const unreadBytes = Math.ceil(batch.encodedBytes / full.size);
    for (const receiver of full) {
      this.#leave(receiver);
      receiver.isBehind = true;
      receiver.chargeMemory(unreadBytes);
      void receiver.drained().then(() => {
        receiver.chargeMemory(-unreadBytes);
        if (this.#watchOf.has(receiver) && !this.#watchOf.get(receiver)) this.add(receiver);
      });
    }
  }
}
