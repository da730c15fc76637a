// @module-tag slow
import { DeleteRangeRequest, PutRequest, RangeRequest } from "@etcd-ts/client/wire";
import { expect, it, vi } from "vitest";
import { utf8Bytes, utf8Text } from "../lib/bytes.ts";
import { yieldToEventLoop } from "../lib/wait.ts";
import { Harness } from "./testing/harness.ts";

const PREFIX = "k".repeat(2000);
const keyOf = (n: number, prefix = PREFIX): Buffer => utf8Bytes(`${prefix}${10_000 + n}`);
const everything = { key: utf8Bytes("a"), rangeEnd: utf8Bytes("z") };

function putKeys(harness: Harness, count: number, prefix = PREFIX): void {
  for (let n = 0; n < count; n++) {
    harness.write((tx) => harness.store.put(tx, PutRequest.create({ key: keyOf(n, prefix) })));
  }
}

it("a range with a limit reads only the pairs that it returns, however many keys have the same long prefix", async () => {
  await using harness = await Harness.open();
  putKeys(harness, 2000);
  const peek = vi.spyOn(harness.backend, "peek");
  const { kvs, count } = await harness.range(RangeRequest.create({ ...everything, key: keyOf(1500), limit: 1 }));
  expect([kvs.map((kv) => utf8Text(kv.key)), count]).toEqual([[utf8Text(keyOf(1500))], 500]);
  expect(peek).toHaveBeenCalledTimes(1);
});

it("counting huge keys at an old revision limits the bytes read per slice", async () => {
  await using harness = await Harness.open();
  putKeys(harness, 20, "\0".repeat(1_000_000));
  const all = { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) };
  const revision = harness.store.currentRevision;
  harness.apply((tx) => harness.store.deleteRange(tx, DeleteRangeRequest.create(all)));
  let count: number | undefined;
  void harness.range(RangeRequest.create({ ...all, revision, countOnly: true })).then((response) => {
    count = response.count;
  });
  let turns = 0;
  for (; count === undefined; turns++) await yieldToEventLoop();
  expect(count).toBe(20);
  expect(turns).toBeGreaterThanOrEqual(15);
});

it("reads and hashes wait until the long keys of a received snapshot are loaded", async () => {
  await using harness = await Harness.open();
  const { store, backend } = harness;
  putKeys(harness, 2000);
  const { hash } = await store.hashKv(0);
  await harness.write((tx) => store.compact(tx, 2000)).done;
  const compacted = await store.hashKv(0);
  expect(compacted.hash).toBe(hash);
  await store.pause();
  const reloaded = store.reload(backend);
  const [last, all, hashed] = await Promise.all([
    harness.range(RangeRequest.create({ key: keyOf(1999) })),
    harness.range(RangeRequest.create({ ...everything, countOnly: true })),
    store.hashKv(0),
    reloaded,
  ]);
  expect([last.count, all.count, hashed.hash]).toEqual([1, 2000, hash]);
});

it("a compaction removes the superseded revisions of long keys from the table `past`", async () => {
  await using harness = await Harness.open();
  putKeys(harness, 3);
  putKeys(harness, 2);
  harness.apply((tx) => harness.store.deleteRange(tx, DeleteRangeRequest.create({ key: keyOf(0) })));
  putKeys(harness, 1, "short");
  await harness.write((tx) => harness.store.compact(tx, harness.store.currentRevision)).done;
  // Three rows remain: the index marker, and the newest revision of each of the two surviving long keys.
  expect(harness.backend.count("past", {})).toBe(3);
  await harness.restart();
  const { kvs } = await harness.range(RangeRequest.create(everything));
  expect(kvs.map((kv) => kv.version)).toEqual([2, 1, 1]);
});
