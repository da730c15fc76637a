import { setImmediate as nextTurn } from "node:timers/promises";
import { gunzipSync } from "node:zlib";
import { RpcError } from "@etcd-ts/client";
import { Code, EtcdError, type Init, KeyValue, WatchResponse } from "@etcd-ts/client/wire";
import type { Change, ChangeRequest } from "@etcd-ts/sources";
import { expect, it, vi } from "vitest";
import { decodeContent } from "../content.ts";
import { Follower } from "./follower.ts";

const event = (modRevision: number, value = "v") => ({
  kv: { key: Buffer.from("k"), value: Buffer.from(value), modRevision },
});

/** Each watch gets the next list of responses, and then breaks. An error among them is thrown. */
function follow(
  watches: (Init<WatchResponse> | Error)[][],
  hidesValues = false,
  history: Iterable<Change[]> | AsyncIterable<Change[]> = [],
) {
  const requests: { startRevision: number; fragment: boolean }[] = [];
  const duplex = async () => ({
    write: ({ requestUnion }: { requestUnion: { value: (typeof requests)[0] } }) => requests.push(requestUnion.value),
    cancel() {},
    async *[Symbol.asyncIterator]() {
      for (const response of watches.shift() ?? []) {
        if (response instanceof Error) throw response;
        yield WatchResponse.decode(WatchResponse.encode(response));
      }
    },
  });
  const asked: unknown[] = [];
  const renewLogin = vi.fn(async () => {});
  const isStaleLogin = (error: unknown) => error instanceof EtcdError && error.kind === "InvalidAuthToken";
  const options = {
    client: { duplex, isStaleLogin, renewLogin } as never,
    clock: { now: () => 1 },
    hidesValues,
    log() {},
    openHistory: () => ({
      async *changes({ from, to }: ChangeRequest) {
        asked.push([from, to]);
        yield* history;
      },
      async [Symbol.asyncDispose]() {},
    }),
  };
  return { follower: new Follower(options, { revision: 1, digest: "" }), requests, renewLogin, asked };
}

async function revisionsIn(follower: Follower) {
  const found: [number, number][] = [];
  for await (const records of decodeContent([gunzipSync(await follower.take().content.pack())])) {
    for (const each of records) if (each.kind === "change") found.push([each.revision, each.events.length]);
  }
  return found;
}

it.each([
  ["same", undefined],
  ["else", "the cluster has another history at revision 2, as after a restore"],
])("with encryption, a new watch compares the value of the last revision: %s", async (again, ending) => {
  const { follower, requests } = follow([[{ events: [event(2, "same")] }], [{ events: [event(2, again)] }]], true);
  await follower.reach(3, 10_000);
  await follower.reach(3, 10_000);
  expect([requests.length, follower.revision, follower.ending]).toEqual([2, 2, ending]);
});

it.each([
  ["v", 5, undefined],
  ["else", 4, "the cluster has another history at revision 3, as after a restore"],
])("a new watch compares the recent revisions that are not compacted: %s", async (again, revision, ending) => {
  const { follower, requests } = follow([
    [{ events: [event(2), event(3), event(4)] }],
    [{ compactRevision: 2 }],
    [{ events: [event(3, again), event(4), event(5)] }],
  ]);
  await follower.reach(6, 10_000);
  await follower.reach(6, 10_000);
  expect(requests.map(({ startRevision }) => startRevision)).toEqual([1, 2, 3]);
  expect([follower.revision, follower.ending]).toEqual([revision, ending]);
  expect(await revisionsIn(follower)).toHaveLength(revision - 1);
});

it("a watch asks for fragments only after a response was too large, and only until it has caught up", async () => {
  const tooLarge = new RpcError(Code.ResourceExhausted, "larger than max");
  const header = { revision: 3 };
  const fragments = [
    { header, events: [event(2), event(3)], fragment: true },
    { header, events: [event(3)] },
  ];
  const { follower, requests } = follow([[tooLarge], fragments]);
  await follower.reach(4, 10_000);
  expect(requests).toMatchObject([
    { startRevision: 1, fragment: false },
    { startRevision: 1, fragment: true },
    { startRevision: 3, fragment: false },
  ]);
  expect(await revisionsIn(follower)).toEqual([
    [2, 1],
    [3, 2],
  ]);
});

it("a watch that is far behind does not make the member cut its responses", async () => {
  const { follower, requests } = follow([[{ events: [event(2)] }]]);
  await follower.reach(100, 10_000);
  expect(requests).toMatchObject([{ fragment: false }]);
});

it("a revision whose last fragment does not arrive is not stored in part", async () => {
  const { follower } = follow([[{ events: [event(2), event(3)], fragment: true }]]);
  await follower.reach(3, 10_000);
  expect(await revisionsIn(follower)).toEqual([[2, 1]]);
});

it("a watch that fails again and again is reported", async () => {
  const { follower } = follow([1, 2, 3].map(() => [new Error("permission denied")]));
  await follower.reach(2, 10_000);
  await follower.reach(2, 10_000);
  await expect(follower.reach(2, 10_000)).rejects.toThrow("permission denied");
});

it("a watch whose member has forgotten the token logs in again", async () => {
  const cancelReason = "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token";
  const { follower, renewLogin } = follow([[{ canceled: true, cancelReason }]]);
  await follower.reach(2, 10_000);
  expect(renewLogin).toHaveBeenCalledOnce();
});

const put = (revision: number): Change => ({
  revision,
  key: Buffer.from("k"),
  stored: KeyValue.create(event(revision).kv),
});
const puts = (from: number, to: number) => Array.from({ length: to - from + 1 }, (_, i) => put(from + i));

it("a follower that is far behind reads the history, and watches from its end", async () => {
  // The revision 3000 spans two batches.
  const history = [puts(2, 3000), puts(3000, 5001)];
  const { follower, requests, asked } = follow([[{ created: true }, { events: [event(5001)] }]], false, history);
  await follower.reach(5001, 10_000);
  expect([asked, requests.slice(0, 1).map(({ startRevision }) => startRevision)]).toEqual([[[1, 5001]], [5001]]);
  const found = await revisionsIn(follower);
  expect([new Set(found.map(([revision]) => revision)).size, follower.ending]).toEqual([5000, undefined]);
  expect(found.filter(([, events]) => events > 1)).toEqual([[3000, 2]]);
});

it("a catch-up buffers the new changes while it reads the history, also across a broken watch", async () => {
  const watched = (from: number, to: number) => ({
    header: { revision: 12_000 },
    events: puts(from, to).map(({ revision }) => event(revision)),
  });
  async function* history() {
    // Only then does the snapshot arrive, and the cluster is far ahead of it.
    await vi.waitUntil(() => requests.length >= 3, 60_000);
    yield puts(2, 5000);
  }
  const watches = [[watched(5000, 8000), new Error("the member has stopped")], [watched(8000, 12_000)]];
  const { follower, requests, asked } = follow(watches, false, history());
  await follower.reach(5000, 0);
  await vi.waitUntil(() => follower.revision === 12_000, 60_000);
  follower.stop();
  expect([asked, requests.slice(0, 2).map(({ startRevision }) => startRevision)]).toEqual([[[1, 5000]], [5000, 8000]]);
  expect((await revisionsIn(follower)).map(([revision]) => revision)).toEqual(
    puts(2, 12_000).map(({ revision }) => revision),
  );
});

it("a watch that has fallen far behind ends after one response", async () => {
  const behind = { header: { revision: 5000 }, events: [event(2)] };
  const { follower, requests, asked } = follow([[behind, { events: [event(3, "unread")] }]], false, [puts(2, 5000)]);
  await follower.reach(2, 0);
  await vi.waitUntil(() => requests.length >= 2 && follower.revision === 5000, 60_000);
  expect([asked, follower.revision, follower.ending]).toEqual([[[2, 5000]], 5000, undefined]);
});

it("a follower notices another history in a snapshot as it does in a watch", async () => {
  const { follower } = follow([[{ events: [event(2, "first")] }]], false, [puts(2, 5000)]);
  await follower.reach(3, 10_000);
  await follower.reach(5000, 10_000);
  expect([follower.revision, follower.ending]).toEqual([2, expect.stringContaining("another history at revision 2")]);
});

it("a watch without a response is opened again only if no bytes arrive", async () => {
  const client = { bytesRead: 0, duplex: vi.fn(() => new Promise(() => {})) };
  const follower = new Follower({ client } as never, { revision: 1, digest: "" });
  let nowMs = 0;
  using _clock = vi.spyOn(performance, "now").mockImplementation(() => nowMs);
  const watchesAfterMinute = async (bytes: number): Promise<number> => {
    nowMs += 60_000;
    client.bytesRead += bytes;
    await follower.reach(2, -1);
    await nextTurn();
    return client.duplex.mock.calls.length;
  };
  expect([await watchesAfterMinute(0), await watchesAfterMinute(5e6), await watchesAfterMinute(9e3)]).toEqual([
    1, 1, 2,
  ]);
});
