import { DeleteRangeRequest, PutRequest } from "@etcd-ts/client/wire";
import { describe, expect, it } from "vitest";
import {
  CATCH_UP_EVENTS_MIN,
  CATCH_UP_SLICE_BYTES,
  CATCH_UP_SLICES_PER_TURN,
  COLLECTED_EVENTS_MAX,
} from "../limits.ts";
import { Harness } from "../testing/harness.ts";
import type { WatchStream } from "./stream.ts";
import type { WatcherState } from "./watcher.ts";

type WatcherEvent =
  | "write with space"
  | "write without space"
  | "slice with space"
  | "slice without space"
  | "space"
  | "compaction"
  | "snapshot installed"
  | "cancel";

/**
 * Next state of a watcher for each state and event. "-": impossible, or without effect and not tested. A compaction
 * ends only watchers behind the compact revision; the next slice detects them.
 */
const transitions: Record<Exclude<WatcherState, "gone">, Record<WatcherEvent, WatcherState | "-">> = {
  synced: {
    "write with space": "synced",
    "write without space": "victim",
    "slice with space": "synced",
    "slice without space": "-",
    space: "synced",
    compaction: "synced",
    "snapshot installed": "synced",
    cancel: "gone",
  },
  unsynced: {
    "write with space": "unsynced",
    "write without space": "unsynced",
    "slice with space": "synced",
    "slice without space": "victim",
    space: "unsynced",
    compaction: "gone",
    "snapshot installed": "unsynced",
    cancel: "gone",
  },
  victim: {
    "write with space": "-",
    "write without space": "victim",
    "slice with space": "-",
    "slice without space": "victim",
    space: "unsynced",
    compaction: "victim",
    "snapshot installed": "victim",
    cancel: "gone",
  },
};

const OUTBOX_RESPONSES = 4;
const KEY = Buffer.from("k");
const OTHER = Buffer.from("other");

class Setting {
  readonly harness: Harness;
  readonly stream: WatchStream;
  id = 0n;

  constructor(harness: Harness) {
    this.harness = harness;
    this.stream = harness.store.watch.newStream();
  }

  put(key: Uint8Array, value?: Uint8Array): void {
    const { store } = this.harness;
    this.harness.write((tx) => store.put(tx, PutRequest.create({ key, value })));
  }

  /** Fills the outbox with responses for another watcher of the stream. */
  fillOutbox(): void {
    this.stream.create({ key: OTHER, rangeEnd: undefined });
    for (let i = 0; i < OUTBOX_RESPONSES; i++) this.put(OTHER);
  }

  emptyOutbox(): void {
    while (this.stream.take()) {}
  }

  stateOf(id: bigint): WatcherState {
    return this.stream.describe().find(({ watchId }) => watchId === id)?.state ?? "gone";
  }

  enter(state: Exclude<WatcherState, "gone">): void {
    this.put(KEY);
    this.put(KEY);
    this.id = this.stream.create({ key: KEY, rangeEnd: undefined, startRevision: state === "unsynced" ? 2 : 0 });
    if (state === "victim") {
      this.fillOutbox();
      this.put(KEY);
    }
    expect(this.stateOf(this.id)).toBe(state);
  }

  async on(event: WatcherEvent): Promise<void> {
    const { store } = this.harness;
    if (event.endsWith("without space") && this.stream.pendingEvents === 0) this.fillOutbox();
    switch (event) {
      case "write with space":
      case "write without space":
        this.put(KEY);
        break;
      case "slice with space":
      case "slice without space":
        store.watch.catchUpSlice();
        break;
      case "space":
        this.emptyOutbox();
        break;
      case "compaction":
        await this.harness.write((tx) => store.compact(tx, store.currentRevision)).done;
        store.watch.catchUpSlice();
        break;
      case "snapshot installed":
        await store.reload(this.harness.backend);
        break;
      default:
        this.stream.cancel(this.id);
    }
  }
}

describe("a watcher's states", () => {
  for (const [state, outcomes] of Object.entries(transitions)) {
    for (const [event, outcome] of Object.entries(outcomes)) {
      if (outcome === "-") continue;
      it(`${state}, ${event} -> ${outcome}`, async () => {
        await using harness = await Harness.open({ outboxResponsesMax: OUTBOX_RESPONSES });
        const setting = new Setting(harness);
        setting.enter(state as Exclude<WatcherState, "gone">);
        await setting.on(event as WatcherEvent);
        expect(setting.stateOf(setting.id)).toBe(outcome);
      });
    }
  }

  it("a synced watcher becomes unsynced if a snapshot skips events, and gets every event exactly once", async () => {
    await using leader = await Harness.open();
    await using follower = await Harness.open();
    const put = (harness: Harness, value: string): void => {
      harness.write((tx) => harness.store.put(tx, PutRequest.create({ key: KEY, value: Buffer.from(value) })));
    };
    for (const harness of [leader, follower]) put(harness, "both");
    const stream = follower.store.watch.newStream();
    stream.create({ key: KEY, rangeEnd: undefined });
    put(leader, "missed");
    put(leader, "missed too");
    await follower.store.reload(leader.backend);
    expect(stream.describe()).toEqual([{ watchId: 0n, state: "unsynced", position: 3 }]);
    follower.store.watch.catchUpSlice();
    const told = stream.take()?.events.map((event) => Buffer.from(event.kv.value).toString());
    expect(told).toEqual(["missed", "missed too"]);
    await follower.store.reload(follower.backend);
  });

  it("a negative start revision is refused as compacted", async () => {
    await using harness = await Harness.open();
    const stream = harness.store.watch.newStream();
    expect(() => stream.create({ key: KEY, rangeEnd: undefined, startRevision: -1 })).toThrow(/compacted/);
  });

  it("a watcher of a future revision gets nothing before it, not even after an installed snapshot", async () => {
    await using harness = await Harness.open();
    const { store } = harness;
    const setting = new Setting(harness);
    setting.put(KEY);
    const first = store.currentRevision + 3;
    setting.id = setting.stream.create({ key: KEY, rangeEnd: undefined, startRevision: first });
    await store.reload(harness.backend);
    store.watch.catchUpSlice();
    setting.put(KEY);
    setting.stream.requestProgress(setting.id);
    setting.put(KEY);
    expect(setting.stream.take()).toBeUndefined();
    setting.put(KEY);
    expect(setting.stream.take()).toMatchObject({ revision: first });
  });

  it("reads only a part of a long history when the time is up", async () => {
    await using harness = await Harness.open();
    const setting = new Setting(harness);
    for (let i = 0; i < CATCH_UP_EVENTS_MIN + 10; i++) setting.put(KEY);
    setting.enter("unsynced");
    const eventsOfSlice = () => {
      harness.store.watch.catchUpSlice(0);
      return setting.stream.take()?.events.length;
    };
    expect([eventsOfSlice(), eventsOfSlice()]).toEqual([CATCH_UP_EVENTS_MIN, 12]);
    expect(setting.stateOf(setting.id)).toBe("synced");
  });

  it("reads a revision with many changes in several slices, and delivers the changes together", async () => {
    await using harness = await Harness.open();
    const { store } = harness;
    const setting = new Setting(harness);
    const keys = Array.from({ length: 2 * CATCH_UP_EVENTS_MIN + 1 }, (_, i) => Buffer.from(`k${i}`));
    for (const key of keys) setting.put(key);
    const all = { key: KEY, rangeEnd: Buffer.from("l") };
    harness.apply((tx) => store.deleteRange(tx, DeleteRangeRequest.create(all)));
    const deletion = store.currentRevision;
    const early = setting.stream.create({ ...all, startRevision: deletion });
    const gone = setting.stream.create({ ...all, startRevision: deletion });
    store.watch.catchUpSlice(0);
    // Changes between two slices add neither events nor watchers to the read in progress.
    setting.stream.cancel(gone);
    const late = setting.stream.create({ ...all, startRevision: deletion });
    setting.put(KEY);
    store.watch.catchUpSlice(0);
    expect(setting.stream.take()).toBeUndefined();
    const told = new Map<bigint, number[]>();
    while (setting.stateOf(late) !== "synced" || setting.stateOf(early) !== "synced") store.watch.catchUpSlice(0);
    for (let response = setting.stream.take(); response; response = setting.stream.take())
      told.set(response.watchId, [...(told.get(response.watchId) ?? []), response.events.length]);
    expect(told).toEqual(
      new Map([
        [early, [keys.length, 1]],
        [late, [keys.length + 1]],
      ]),
    );
  });

  it("starts a slice again if its history is compacted meanwhile", async () => {
    await using harness = await Harness.open();
    const { store } = harness;
    const setting = new Setting(harness);
    for (let i = 0; i <= CATCH_UP_EVENTS_MIN; i++) setting.put(Buffer.from(`k${i}`));
    const all = { key: KEY, rangeEnd: Buffer.from("l") };
    harness.apply((tx) => store.deleteRange(tx, DeleteRangeRequest.create(all)));
    setting.id = setting.stream.create({ ...all, startRevision: store.currentRevision });
    store.watch.catchUpSlice(0);
    setting.put(KEY);
    await harness.write((tx) => store.compact(tx, store.currentRevision)).done;
    while (setting.stateOf(setting.id) === "unsynced") store.watch.catchUpSlice(0);
    expect(setting.stream.take()).toMatchObject({ compactRevision: store.currentRevision, events: [] });
  });
});

describe("catching up", () => {
  const WHOLE_SLICE = Buffer.alloc(CATCH_UP_SLICE_BYTES);

  function takeRevisions(stream: WatchStream): number[] {
    const revisions: number[] = [];
    for (let response = stream.take(); response; response = stream.take())
      for (const { modRevision } of response.events) revisions.push(modRevision);
    return revisions;
  }

  it("a watcher that starts behind a running sweep misses no event", async () => {
    await using harness = await Harness.open();
    const early = new Setting(harness);
    const late = new Setting(harness);
    early.put(KEY, WHOLE_SLICE);
    early.put(KEY);
    for (const { stream } of [early, late]) {
      stream.create({ key: KEY, rangeEnd: undefined, startRevision: 2 });
      harness.store.watch.catchUpSlice();
    }
    // The sweep goes on before it starts again, so that newcomers cannot hold it back.
    expect(takeRevisions(early.stream)).toEqual([2, 3]);
    harness.clock.advance(1);
    expect(takeRevisions(late.stream)).toEqual([2, 3]);
  });

  it("a history that takes several turns arrives without a further write", async () => {
    await using harness = await Harness.open();
    const setting = new Setting(harness);
    for (let i = 0; i < CATCH_UP_SLICES_PER_TURN; i++) setting.put(OTHER, WHOLE_SLICE);
    setting.put(KEY);
    setting.stream.create({ key: KEY, rangeEnd: undefined, startRevision: 2 });
    harness.clock.advance(10);
    expect(takeRevisions(setting.stream)).toEqual([harness.store.currentRevision]);
  });

  it("watchers that a crowded slice leaves out get all of their events later", async () => {
    await using harness = await Harness.open();
    const { store } = harness;
    const setting = new Setting(harness);
    const keys = 500;
    for (let i = 0; i < keys; i++) setting.put(Buffer.from(`k${i}`));
    const all = { key: KEY, rangeEnd: Buffer.from("l") };
    harness.apply((tx) => store.deleteRange(tx, DeleteRangeRequest.create(all)));
    const streams = Array.from({ length: COLLECTED_EVENTS_MAX / keys + 10 }, () => store.watch.newStream());
    for (const stream of streams) stream.create({ ...all, startRevision: store.currentRevision });

    store.watch.catchUpSlice();
    expect(store.watch.stats.slowWatchers).toBeGreaterThan(0);
    store.watch.catchUpSlice();
    expect(streams.map((stream) => takeRevisions(stream).length)).toEqual(streams.map(() => keys));
  });

  it("an idle watcher gets the only event that a snapshot skips, although all before it is compacted", async () => {
    await using leader = await Harness.open();
    await using follower = await Harness.open();
    const ahead = new Setting(leader);
    const behind = new Setting(follower);
    behind.stream.create({ key: KEY, rangeEnd: undefined });
    for (const setting of [ahead, behind]) setting.put(OTHER);
    ahead.put(KEY);
    await ahead.on("compaction");

    await follower.store.reload(leader.backend);
    follower.store.watch.catchUpSlice();
    expect(takeRevisions(behind.stream)).toEqual([3]);
    await follower.store.reload(follower.backend);
  });
});
