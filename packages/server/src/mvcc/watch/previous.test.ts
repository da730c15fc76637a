import { DeleteRangeRequest, PutRequest } from "@etcd-ts/client/wire";
import { describe, expect, it, vi } from "vitest";
import { keyString } from "../../lib/bytes.ts";
import { CATCH_UP_REVISIONS_MAX, LAST_PUTS_BYTES_MAX } from "../limits.ts";
import { Harness } from "../testing/harness.ts";
import { LastPuts } from "./previous.ts";

function put(harness: Harness, key: string, value = ""): number {
  harness.write((tx) => harness.store.put(tx, PutRequest.create({ key: Buffer.from(key), value: Buffer.from(value) })));
  return harness.store.currentRevision;
}

const remove = (harness: Harness, key: string) =>
  harness.apply((tx) => harness.store.deleteRange(tx, DeleteRangeRequest.create({ key: Buffer.from(key) })));

/** Writes enough revisions to end a slice of catching up. */
function fillSlice(harness: Harness): void {
  for (let i = 0; i < CATCH_UP_REVISIONS_MAX; i++) put(harness, "other");
}

/** Watches the key `k`. `previous` catches up, and returns the previous value of each event. */
function watch({ store }: Harness, startRevision = 0) {
  const stream = store.watch.newStream();
  stream.create({ key: Buffer.from("k"), rangeEnd: undefined, prevKv: true, startRevision });
  const previous = () => {
    while (store.watch.stats.slowWatchers > 0) store.watch.catchUpSlice();
    const events = [];
    for (let taken = stream.take(); taken; taken = stream.take()) events.push(...taken.events);
    return events.map(({ prevKv }) => prevKv && Buffer.from(prevKv.value).toString());
  };
  return { stream, previous };
}

describe("previous pairs", () => {
  it.each(["live", "from history"])("need no search of the index: %s", async (kind) => {
    await using harness = await Harness.open();
    const live = kind === "live" ? watch(harness) : undefined;
    const scan = vi.spyOn(harness.backend, "scan");
    put(harness, "k", "a");
    put(harness, "k", "b");
    fillSlice(harness);
    remove(harness, "k");
    put(harness, "k", "c");
    put(harness, "k", "d");
    expect((live ?? watch(harness, 1)).previous()).toEqual([undefined, "a", "b", undefined, "c"]);
    expect(scan.mock.calls.filter(([table]) => table === "past")).toEqual([]);
  });

  it.each(["skips", "reads for another key"])("are right after history that the sweep %s", async (kind) => {
    await using harness = await Harness.open();
    put(harness, "k", "a");
    fillSlice(harness);
    put(harness, "k", "b");
    const last = put(harness, "k", "c");
    const [early, late] = [watch(harness, 1), watch(harness, last)];
    if (kind !== "skips") late.stream.create({ key: Buffer.from("unused"), rangeEnd: undefined, startRevision: 1 });
    harness.store.watch.catchUpSlice();
    early.stream.close();
    expect(late.previous()).toEqual(["b"]);
  });

  it("are remembered within a limit", () => {
    const puts = new LastPuts();
    const keys = [1, 2, 3, 4].map((byte) => keyString(Buffer.alloc(LAST_PUTS_BYTES_MAX / 4, byte)));
    const remembered = keys.map((key, main) => {
      puts.changed(key, { main, sub: 0 });
      return keys.filter((each) => puts.get(each)).length;
    });
    expect(remembered).toEqual([1, 2, 3, 0]);
  });
});
