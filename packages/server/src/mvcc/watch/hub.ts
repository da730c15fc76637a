/**
 * All watchers of a store. A watcher gets every event of its range from its start revision on, exactly once and in
 * order, or is notified that its revision was compacted.
 *
 *   synced    up to date: notified from memory at the end of each write, with one response per revision
 *   unsynced  behind: reads the `key` table in slices, between which other work runs
 *   victim    its stream's outbox was full: waits for space, then continues as unsynced
 *
 * One sweep over history serves all unsynced watchers: a cursor moves forward and serves each watcher whose position it
 * passes; watchers behind the cursor are served by the next sweep. Thus all unsynced watchers need only one scan, and
 * none starves.
 *
 * A response that does not fit into the outbox is discarded: the watcher's position does not advance, and the events
 * are read from history later. So memory use is limited by the outboxes.
 */
import { assert } from "../../lib/assert.ts";
import { copyBytes, type KeyString, keyString } from "../../lib/bytes.ts";
import type { Clock, Timer } from "../../lib/clock.ts";
import { DamageError } from "../../lib/damage.ts";
import { failpoint } from "../../lib/failpoint.ts";
import type { Slices } from "../../lib/scheduling/slices.ts";
import {
  isTombstoneKey,
  keyOfKeyValue,
  mainOfRevisionKey,
  type Revision,
  revisionKey,
  subOfRevisionKey,
} from "../../storage/index.ts";
import {
  CATCH_UP_EVENTS,
  CATCH_UP_EVENTS_MIN,
  CATCH_UP_REVISIONS_MAX,
  CATCH_UP_SLICE_BYTES,
  CATCH_UP_SLICES_PER_TURN,
  CATCH_UP_TURN_MS,
  CHEAP_WATCHERS_MAX,
  COLLECTED_EVENTS_MAX,
  UNREAD_CHECK_MS,
} from "../limits.ts";
import type { StoreState } from "../state.ts";
import { encodeEvent, type EventLog, sizeOfEvents, type WatchEvent } from "./event.ts";
import { encodeWithPrevious, LastPuts } from "./previous.ts";
import { WatchStream } from "./stream.ts";
import { type Watcher, WatcherGroup } from "./watcher.ts";

/** Parts of the store's state that watching reads. History must not be read while `longWrite` or `withheld` is set. */
type WatchSource = Readonly<
  Pick<StoreState, "reader" | "currentRevision" | "compactRevision" | "longWrite" | "withheld" | "limits">
>;

/** Change read from history. Its events, with and without the previous pair, are created on demand and shared. */
class PastChange {
  readonly key: KeyString;
  readonly isDelete: boolean;
  readonly revision: number;
  readonly #rowKey: Uint8Array;
  readonly #stored: Uint8Array;
  readonly #source: WatchSource;
  #plain: WatchEvent | undefined;
  #withPrev: WatchEvent | undefined;

  constructor(source: WatchSource, revision: number, rowKey: Uint8Array, stored: Uint8Array) {
    this.#source = source;
    this.key = keyString(keyOfKeyValue(stored));
    this.#rowKey = rowKey;
    this.#stored = stored;
    this.isDelete = isTombstoneKey(rowKey);
    this.revision = revision;
  }

  /** The revision of a put whose watchers will ask for it as the previous pair of the key's next change. */
  get neededPut(): Revision | undefined {
    return this.#withPrev && !this.isDelete ? { main: this.revision, sub: subOfRevisionKey(this.#rowKey) } : undefined;
  }

  get encodedBytes(): number {
    return (this.#plain?.sizeBytes ?? 0) + (this.#withPrev?.sizeBytes ?? 0);
  }

  eventFor(watcher: Watcher, lastPuts: LastPuts): WatchEvent {
    const { isDelete, revision } = this;
    const stored = this.#stored;
    if (!watcher.prevKv) {
      this.#plain ??= encodeEvent({ isDelete, revision, stored });
      return this.#plain;
    }
    this.#withPrev ??= encodeWithPrevious(this.#source, {
      isDelete,
      revision,
      stored,
      replaced: lastPuts.get(this.key),
    });
    return this.#withPrev;
  }
}

/** Less common forms of a transaction's events, created on demand and shared. */
class EventVariants {
  readonly #source: WatchSource;
  readonly #log: EventLog;
  readonly #withPrev: WatchEvent[] = [];
  readonly #detached: WatchEvent[] = [];

  constructor(source: WatchSource, log: EventLog) {
    this.#source = source;
    this.#log = log;
  }

  withPrev(index: number): WatchEvent {
    const cached = this.#withPrev[index];
    if (cached) return cached;
    const { isDelete, modRevision: revision, row: stored } = this.#log.events[index] as WatchEvent;
    const replaced = this.#log.replacedBy(index);
    this.#withPrev[index] = encodeWithPrevious(this.#source, { isDelete, revision, stored, replaced });
    return this.#withPrev[index];
  }

  detached(index: number): WatchEvent {
    const shared = this.#log.events[index] as WatchEvent;
    // Deletions share only small blocks of memory.
    if (shared.isDelete) return shared;
    this.#detached[index] ??= shared.detached();
    return this.#detached[index];
  }
}

/** Events of one revision and their recipients. */
interface Delivery {
  readonly revision: number;
  readonly log: EventLog;
  readonly variants: EventVariants;
  /** Indexes of the events for each watcher. */
  readonly recipients: Map<Watcher, number[]>;
  /** The first event whose recipients are not known yet. */
  index: number;
  /** Work so far: the number of (event, watcher) matches. */
  matches: number;
}

/** Of the watchers that need `revision`, keeps and returns the quarter with the fewest events. The others wait. */
function keepSmallest(collected: Map<Watcher, WatchEvent[]>, revision: number): WatcherGroup {
  for (const watcher of collected.keys()) if (watcher.position > revision) collected.delete(watcher);
  const kept = new WatcherGroup();
  const sorted = [...collected].sort(([, a], [, b]) => a.length - b.length);
  for (const [watcher] of sorted) {
    if (kept.size < sorted.length / 4) kept.add(watcher);
    else collected.delete(watcher);
  }
  return kept;
}

export class WatchHub {
  readonly #source: WatchSource;
  readonly #clock: Clock;
  readonly #onFatal: (error: unknown) => void;
  #failure: Error | undefined;
  readonly #streams = new Set<WatchStream>();
  /** Each watcher that is not gone is in exactly one of these three. */
  readonly #synced = new WatcherGroup();
  readonly #unsynced = new WatcherGroup();
  readonly #victims = new Set<Watcher>();
  /** Changes that synced watchers have not been notified of yet. */
  #pending: { readonly revision: number; readonly log: EventLog }[] = [];
  /** During a write of several slices: the watchers added since its start, and its events. */
  #longWrite: { readonly added: Set<Watcher>; delivery?: Delivery } | undefined;
  /** Revision at which the sweep over history continues. */
  #cursor = 0;
  /** Covers the history just before the cursor. Undefined while a slice is being read, because it may be abandoned. */
  #lastPuts: LastPuts | undefined;
  /** Last revision of this sweep. Fixed at its start, so that continuous writes cannot delay the next sweep. */
  #sweepEnd = 0;
  #turn: Timer | undefined;
  #unreadCheck: Timer | undefined;
  /** The slice of the sweep that is being read. */
  #sweep: Slices<void> | undefined;
  #untilMs = 0;
  #isClosed = false;
  #events = 0;

  constructor(source: WatchSource, clock: Clock, onFatal: (error: unknown) => void) {
    this.#source = source;
    this.#clock = clock;
    this.#onFatal = onFatal;
  }

  newStream(): WatchStream {
    if (this.#failure) throw this.#failure;
    const stream = new WatchStream(this, this.#source.limits.outboxResponsesMax);
    this.#streams.add(stream);
    this.#checkUnreadLater();
    return stream;
  }

  #checkUnreadLater(): void {
    const check = (): void => {
      this.#unreadCheck = undefined;
      for (const stream of this.#streams) stream.chargeUnread();
      if (this.#streams.size > 0) this.#checkUnreadLater();
    };
    this.#unreadCheck ??= this.#clock.after(UNREAD_CHECK_MS, check, { unref: true });
  }

  /** `pendingEvents` counts the events now in outboxes; `events` counts all events queued since the start. */
  get stats() {
    let pendingEvents = 0;
    for (const stream of this.#streams) pendingEvents += stream.pendingEvents;
    const slowWatchers = this.#unsynced.size + this.#victims.size;
    return {
      streams: this.#streams.size,
      watchers: this.#synced.size + slowWatchers,
      slowWatchers,
      pendingEvents,
      events: this.#events,
    };
  }

  get currentRevision(): number {
    return this.#source.currentRevision;
  }

  /** Returns whether a watcher has received everything so far. False for one that starts at a future revision. */
  isAtHead(watcher: Watcher): boolean {
    return watcher.state === "synced" && watcher.position <= this.currentRevision + 1;
  }

  // ---------------------------------------------------------------------------------------------- write path

  /** Returns whether there are synced watchers, for which writes must be recorded. */
  get isWatched(): boolean {
    return this.#synced.size > 0;
  }

  /** Records the changes of a write transaction. Only needed with synced watchers; others read them from history. */
  written(revision: number, log: EventLog): void {
    this.#pending.push({ revision, log });
  }

  /** Notifies the synced watchers of the recorded changes. */
  deliver(): void {
    if (this.#pending.length === 0) return;
    const pending = this.#pending;
    this.#pending = [];
    for (const { revision, log } of pending) {
      if (log.events.length === 1) this.#notifyOne(revision, log);
      else {
        const delivery = this.#newDelivery(revision, log);
        this.#findRecipients(delivery);
        this.#sendAll(delivery);
      }
    }
  }

  /** Called after the first slice of a write that takes several. */
  beginLongWrite(): void {
    this.#longWrite = { added: new Set() };
  }

  /** Finds the recipients of a long write's events so far. */
  prepareLongWrite(revision: number, log: EventLog): void {
    assert(this.#longWrite, "no long write has begun");
    this.#longWrite.delivery ??= this.#newDelivery(revision, log);
    this.#findRecipients(this.#longWrite.delivery);
  }

  /** Notifies watchers of a long write. Watchers added during the write read its events from history. */
  endLongWrite(): void {
    assert(this.#longWrite, "no long write has begun");
    const { added, delivery } = this.#longWrite;
    this.#longWrite = undefined;
    for (const watcher of added) {
      if (watcher.state === "synced" && watcher.position <= this.currentRevision) this.#move(watcher, "unsynced");
    }
    if (delivery) this.#sendAll(delivery);
  }

  #newDelivery(revision: number, log: EventLog): Delivery {
    const variants = new EventVariants(this.#source, log);
    return { revision, log, variants, recipients: new Map(), index: 0, matches: 0 };
  }

  #findRecipients(delivery: Delivery): void {
    const { revision, log, variants, recipients } = delivery;
    const addRecipient = (watcher: Watcher): void => {
      if (revision < watcher.position) return;
      delivery.matches++;
      const { index } = delivery;
      const isWanted = watcher.wants((log.events[index] as WatchEvent).isDelete);
      const list = recipients.get(watcher);
      if (!list) recipients.set(watcher, isWanted ? [index] : []);
      else if (isWanted) list.push(index);
      // Read previous pairs now, so that a long write spreads this work over its slices.
      if (isWanted && watcher.prevKv) variants.withPrev(index);
    };
    const matchesMax = Math.max(COLLECTED_EVENTS_MAX, CHEAP_WATCHERS_MAX * log.events.length);
    for (; delivery.index < log.keys.length; delivery.index++) {
      this.#synced.match(keyString(log.keys[delivery.index] as Uint8Array), addRecipient);
      if (delivery.matches <= matchesMax) continue;
      // Too much work for one step: these watchers read the revision from history, in slices.
      for (const watcher of recipients.keys()) {
        if (watcher.state !== "synced") continue;
        watcher.position = revision;
        this.#move(watcher, "unsynced");
      }
      recipients.clear();
      delivery.matches = 0;
    }
  }

  #sendAll({ revision, log: { events }, variants, recipients }: Delivery): void {
    for (const [watcher, list] of recipients) {
      if (list.length === 0 || watcher.state !== "synced") continue;
      let selected: readonly WatchEvent[] = events;
      if (watcher.prevKv || list.length < events.length) {
        selected = list.map((at) => (watcher.prevKv ? variants.withPrev(at) : variants.detached(at)));
      }
      if (this.#send(watcher, revision, selected)) watcher.position = revision + 1;
      else this.#block(watcher, revision);
    }
  }

  /** Notifies watchers of a revision with a single change, the common case: all get the same list. */
  #notifyOne(revision: number, log: EventLog): void {
    const { events, keys } = log;
    const [event] = events as [WatchEvent];
    let withPrev: WatchEvent[] | undefined;
    let blocked: Watcher[] | undefined;
    this.#synced.match(keyString(keys[0] as Uint8Array), (watcher) => {
      if (revision < watcher.position || !watcher.wants(event.isDelete)) return;
      if (watcher.prevKv) withPrev ??= [new EventVariants(this.#source, log).withPrev(0)];
      if (this.#send(watcher, revision, watcher.prevKv && withPrev ? withPrev : events)) {
        watcher.position = revision + 1;
      } else {
        // The groups must not be modified while iterating.
        blocked ??= [];
        blocked.push(watcher);
      }
    });
    if (blocked) for (const watcher of blocked) this.#block(watcher, revision);
  }

  #block(watcher: Watcher, revision: number): void {
    watcher.position = revision;
    this.#move(watcher, "victim");
  }

  #send(watcher: Watcher, revision: number, events: readonly WatchEvent[], chargedBytes = 0): boolean {
    if (!watcher.stream.offer({ watchId: watcher.id, revision, compactRevision: 0, events, chargedBytes }))
      return false;
    this.#events += events.length;
    return true;
  }

  // ------------------------------------------------------------------------------------------------- streams

  add(watcher: Watcher): void {
    this.#longWrite?.added.add(watcher);
    // Recorded changes may be pending for other watchers, and must not reach this one out of order.
    this.#move(watcher, watcher.position > this.currentRevision ? "synced" : "unsynced");
  }

  remove(watcher: Watcher): void {
    this.#move(watcher, "gone");
  }

  removeStream(stream: WatchStream): void {
    this.#streams.delete(stream);
  }

  /** Continues with victims whose outbox has space again. */
  unblock(watchers: readonly Watcher[]): void {
    failpoint("beforeMoveVictims");
    for (const watcher of watchers) if (watcher.state === "victim") this.#move(watcher, "unsynced");
  }

  #move(watcher: Watcher, state: Watcher["state"]): void {
    if (watcher.state === "synced") this.#synced.delete(watcher);
    else if (watcher.state === "unsynced") this.#unsynced.delete(watcher);
    else if (watcher.state === "victim") this.#victims.delete(watcher);
    watcher.state = state;
    if (state === "synced") this.#synced.add(watcher);
    else if (state === "unsynced") {
      this.#unsynced.add(watcher);
      this.#schedule();
    } else if (state === "victim") {
      this.#victims.add(watcher);
      watcher.stream.addVictim(watcher);
    }
  }

  // -------------------------------------------------------------------------------------------- catching up

  #schedule(): void {
    if (this.#turn || this.#isClosed) return;
    this.#turn = this.#clock.after(0, async () => {
      const source = this.#source;
      while (source.longWrite || source.withheld) {
        await (source.longWrite ?? source.withheld?.promise.catch(() => {}));
        if (source.withheld && this.#failure) return;
      }
      this.#turn = undefined;
      try {
        this.#catchUp();
      } catch (error) {
        if (error instanceof DamageError) this.#failUnsynced(error);
        else this.#onFatal(error);
      }
    });
  }

  /** Ends the streams that wait for a history which cannot be read. */
  #failUnsynced(error: Error): void {
    this.#sweep = undefined;
    for (const { stream } of [...this.#unsynced]) stream.fail(error);
  }

  /** Ends all streams, and refuses new ones. */
  fail(error: Error): void {
    this.#failure = error;
    for (const stream of [...this.#streams]) stream.fail(error);
  }

  #catchUp(): void {
    const untilMs = this.#clock.monotonicMs() + CATCH_UP_TURN_MS;
    for (let slice = 0; slice < CATCH_UP_SLICES_PER_TURN && this.#unsynced.size > 0; slice++) {
      this.catchUpSlice(untilMs);
      if (this.#clock.monotonicMs() >= untilMs) break;
    }
    if (this.#unsynced.size > 0) this.#schedule();
  }

  /**
   * Runs one slice of the sweep. Called by the hub's timer, and by tests to proceed step by step. Stops reading at
   * `untilMs`, unless the history is short, because clients expect a short history in a single response.
   */
  catchUpSlice(untilMs = Number.POSITIVE_INFINITY): void {
    this.#untilMs = untilMs;
    this.#sweep ??= this.#serveSlice();
    if (this.#sweep.next().done) this.#sweep = undefined;
  }

  /** Reads some revisions and serves the unsynced watchers whose positions are among them. */
  *#serveSlice(): Slices<void> {
    failpoint("beforeSyncWatchers");
    this.#endCompacted();
    const from = this.#nextPosition();
    if (from === undefined) return;
    assert(from <= this.currentRevision, "a lagging watcher starts at a future revision");
    const collected = new Map<Watcher, WatchEvent[]>();
    for (const watcher of this.#unsynced) if (watcher.position >= from) collected.set(watcher, []);
    let served = this.#unsynced;
    let matches = 0;
    let encodedBytes = 0;
    const lastPuts = (from === this.#cursor && this.#lastPuts) || new LastPuts();
    this.#lastPuts = undefined;
    const upTo = yield* this.#readHistory(from, (change) => {
      if (matches > COLLECTED_EVENTS_MAX) {
        served = keepSmallest(collected, change.revision);
        matches = 0;
      }
      served.match(change.key, (watcher) => {
        matches++;
        if (watcher.position > change.revision || !watcher.wants(change.isDelete)) return;
        collected.get(watcher)?.push(change.eventFor(watcher, lastPuts));
      });
      lastPuts.changed(change.key, change.neededPut);
      encodedBytes += change.encodedBytes;
    });
    if (upTo === undefined) return;
    const { currentRevision } = this;
    let collectedBytes = 0;
    for (const events of collected.values()) collectedBytes += sizeOfEvents(events);
    for (const [watcher, events] of collected) {
      if (watcher.state !== "unsynced" || watcher.position > upTo) continue;
      const historyBytes = Math.ceil((encodedBytes * sizeOfEvents(events)) / collectedBytes);
      if (events.length > 0 && !this.#send(watcher, currentRevision, events, historyBytes)) {
        this.#move(watcher, "victim");
        continue;
      }
      watcher.position = upTo + 1;
      if (watcher.position > currentRevision) this.#move(watcher, "synced");
    }
    this.#cursor = upTo + 1;
    if (upTo < currentRevision) this.#lastPuts = lastPuts;
  }

  /** Ends the watchers whose next revision has been compacted. */
  #endCompacted(): void {
    const compactRevision = this.#source.compactRevision;
    for (const watcher of [...this.#unsynced]) {
      if (watcher.position >= compactRevision) continue;
      this.#move(watcher, "gone");
      watcher.stream.pushCompacted(watcher, compactRevision);
    }
  }

  /** Returns the lowest position at or after the cursor. If this sweep has none left, restarts at the lowest. */
  #nextPosition(): number | undefined {
    let first: number | undefined;
    let ahead: number | undefined;
    for (const { position } of this.#unsynced) {
      if (first === undefined || position < first) first = position;
      if (position >= this.#cursor && (ahead === undefined || position < ahead)) ahead = position;
    }
    if (ahead !== undefined && ahead <= this.#sweepEnd) return ahead;
    this.#sweepEnd = this.currentRevision;
    return first;
  }

  /**
   * Reads whole revisions from `from` on, within the limits of a slice; a large revision takes several slices.
   * Returns the last revision covered, or undefined after a compaction, which may have removed some of them.
   */
  *#readHistory(from: number, visit: (change: PastChange) => void): Slices<number | undefined> {
    const { currentRevision } = this;
    const compactRevision = this.#source.compactRevision;
    // In the worst case every watcher wants every event, so the slice gets shorter with the number of watchers.
    const changesMax = CATCH_UP_EVENTS / this.#unsynced.size;
    const changesMin = Math.min(CATCH_UP_EVENTS_MIN, changesMax);
    const end = revisionKey(currentRevision + 1, 0);
    let upTo = currentRevision;
    let last = 0;
    let [revisions, changes, bytes] = [0, 0, 0];
    for (let start: Uint8Array | undefined = revisionKey(from, 0); start;) {
      let next: Uint8Array | undefined;
      const [changesBefore, bytesBefore] = [changes, bytes];
      this.#source.reader.scan("key", { start, end }, (rowKey, stored) => {
        const revision = mainOfRevisionKey(rowKey);
        const hasReadMinimum = changes - changesBefore >= changesMin || bytes - bytesBefore >= CATCH_UP_SLICE_BYTES;
        const isLate = hasReadMinimum && this.#clock.monotonicMs() >= this.#untilMs;
        if (revision !== last) {
          const isFull = changes >= changesMax || bytes >= CATCH_UP_SLICE_BYTES || revisions >= CATCH_UP_REVISIONS_MAX;
          if (revisions > 0 && (isFull || isLate)) {
            upTo = last;
            return false;
          }
          revisions++;
          last = revision;
        } else if (isLate) {
          next = copyBytes(rowKey);
          return false;
        }
        changes++;
        bytes += stored.length;
        visit(new PastChange(this.#source, revision, rowKey, stored));
        return true;
      });
      start = next;
      if (!start) break;
      yield;
      if (this.#source.compactRevision !== compactRevision) return undefined;
    }
    return upTo;
  }

  // ----------------------------------------------------------------------------------------------- lifecycle

  /**
   * Continues after the state was replaced with a received snapshot: all watchers catch up from history.
   * `notifiedRevision` is the previous current revision, up to which synced watchers have received everything.
   */
  restart(notifiedRevision: number): void {
    this.#cursor = 0;
    this.#sweep = undefined;
    for (const watcher of [...this.#synced]) {
      // A watcher that starts at a future revision keeps its position.
      watcher.position = Math.max(watcher.position, notifiedRevision + 1);
      if (watcher.position <= this.currentRevision) this.#move(watcher, "unsynced");
    }
  }

  close(): void {
    this.#isClosed = true;
    this.#turn?.cancel();
    this.#turn = undefined;
    this.#unreadCheck?.cancel();
    for (const stream of [...this.#streams]) stream.close();
  }
}
