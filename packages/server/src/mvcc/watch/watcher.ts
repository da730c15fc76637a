/**
 * Watchers: registrations on a watch stream, with groups that find the watchers of a key.
 *
 *            starts now, or in the future          starts in the past
 *                       |                                  |
 *                       v       caught up                  v
 *                    synced  <----------------------  unsynced  -- its revision was compacted --> gone
 *                       |                                 ^ |                                      ^
 *                       | outbox full            space    | | outbox full                          |
 *                       +----------------> victim --------+ |                                      |
 *                                             ^-------------+      cancelled, from any state ------+
 */
import { hash } from "node:crypto";
import { assert } from "../../lib/assert.ts";
import { type KeyString, keyString } from "../../lib/bytes.ts";
import type { KeyRange } from "../key-range.ts";
import { IntervalTree } from "./interval-tree.ts";
import type { WatchCreate, WatchStream } from "./stream.ts";

export type WatcherState = "synced" | "unsynced" | "victim" | "gone";

export class Watcher {
  readonly stream: WatchStream;
  readonly id: bigint;
  readonly start: KeyString;
  /** `undefined` for a single key and for a range without an upper bound. */
  readonly end: KeyString | undefined;
  readonly isSingle: boolean;
  readonly noPut: boolean;
  readonly noDelete: boolean;
  readonly prevKv: boolean;
  state: WatcherState = "gone";
  /**
   * Lowest revision of the next event to deliver. Invariant: every event of the range from the start revision up to
   * here (exclusive) has been put into the outbox or filtered out. May be behind the current revision while synced,
   * because it is not updated without events.
   */
  position: number;

  constructor(stream: WatchStream, id: bigint, position: number, range: KeyRange, request: WatchCreate) {
    this.stream = stream;
    this.id = id;
    this.position = position;
    this.start = keyString(range.start);
    this.end = range.end && keyString(range.end);
    this.isSingle = range.isSingle;
    this.noPut = request.noPut ?? false;
    this.noDelete = request.noDelete ?? false;
    this.prevKv = request.prevKv ?? false;
  }

  wants(isDelete: boolean): boolean {
    return isDelete ? !this.noDelete : !this.noPut;
  }
}

/** V8 hashes longer strings by their length alone, so lookups in a Map of them would take linear time. */
const HASHED_CHARS_MAX = 16_383;

/** Returns a key for Maps. A digest cannot collide with a short key, because no KeyString contains U+0100. */
const mapKey = (key: KeyString): string => (key.length > HASHED_CHARS_MAX ? `\u0100${hash("sha256", key)}` : key);

export class WatcherGroup implements Iterable<Watcher> {
  readonly #all = new Set<Watcher>();
  readonly #byKey = new Map<string, Set<Watcher>>();
  readonly #byRange = new IntervalTree<Watcher>();

  get size(): number {
    return this.#all.size;
  }

  [Symbol.iterator](): Iterator<Watcher> {
    return this.#all[Symbol.iterator]();
  }

  add(watcher: Watcher): void {
    assert(!this.#all.has(watcher), "the watcher is already in this group");
    this.#all.add(watcher);
    if (!watcher.isSingle) {
      this.#byRange.add(watcher.start, watcher.end, watcher);
      return;
    }
    const key = mapKey(watcher.start);
    const watchers = this.#byKey.get(key);
    if (watchers) watchers.add(watcher);
    else this.#byKey.set(key, new Set([watcher]));
  }

  delete(watcher: Watcher): void {
    if (!this.#all.delete(watcher)) return;
    if (!watcher.isSingle) {
      this.#byRange.delete(watcher.start, watcher.end, watcher);
      return;
    }
    const key = mapKey(watcher.start);
    const watchers = this.#byKey.get(key);
    watchers?.delete(watcher);
    if (watchers?.size === 0) this.#byKey.delete(key);
  }

  /** Calls `visit` for each watcher whose range contains the key. The group must not be modified meanwhile. */
  match(key: KeyString, visit: (watcher: Watcher) => void): void {
    this.#byKey.get(mapKey(key))?.forEach(visit);
    this.#byRange.stab(key, visit);
  }
}
