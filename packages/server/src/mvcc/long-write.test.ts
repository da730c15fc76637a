import { DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest } from "@etcd-ts/client/wire";
import { expect, it } from "vitest";
import { yieldToEventLoop } from "../lib/wait.ts";
import { Harness } from "./testing/harness.ts";

const KEYS = 20;
const LEASE = 7n;
const all = { key: Buffer.from("k"), rangeEnd: Buffer.from("l") };
const deleteAll = DeleteRangeRequest.create(all);
const keyOf = (n: number): Buffer => Buffer.from(`k${100 + n}`);

async function filled(): Promise<Harness> {
  const harness = await Harness.open({ writeSliceKeys: 4 });
  harness.leases.add(LEASE);
  for (let n = 0; n < KEYS; n++) {
    harness.write((tx) => harness.store.put(tx, PutRequest.create({ key: keyOf(n), lease: LEASE })));
  }
  return harness;
}

/** Runs the first slice of a deletion of all keys. Returns a function that runs the remaining slices. */
function beginDeletion(harness: Harness): () => void {
  const written = harness.write((tx) => harness.store.deleteRange(tx, deleteAll));
  expect(written.resume).toBeDefined();
  return () => harness.apply(() => written);
}

async function passTurns(harness: Harness): Promise<void> {
  for (let turn = 0; turn < 5; turn++) {
    await harness.clock.advance(10_000);
    await yieldToEventLoop();
  }
}

it("during a long write, reads of keys not yet changed are served, and other reads wait for its result", async () => {
  await using harness = await filled();
  const finish = beginDeletion(harness);
  const read = (request: Partial<RangeRequest>) => harness.range(RangeRequest.create(request));
  expect(await read({ key: keyOf(KEYS - 1) })).toMatchObject({ count: 1, revision: KEYS + 1 });
  expect(await read({ key: keyOf(KEYS) })).toMatchObject({ count: 0, revision: KEYS + 1 });
  const waiting = [read({ key: keyOf(0) }), read(all), read({ ...all, countOnly: true })];
  await passTurns(harness);
  finish();
  for (const answer of await Promise.all(waiting)) expect(answer).toMatchObject({ count: 0, revision: KEYS + 2 });
});

it("no part of a long write is committed before its end", async () => {
  await using harness = await filled();
  const finish = beginDeletion(harness);
  const opening = harness.backend.openSnapshot();
  await passTurns(harness);
  finish();
  await using snapshot = await opening;
  expect(snapshot.count("live", {})).toBe(0);
});

it("a revocation takes several slices and one revision", async () => {
  await using harness = await filled();
  const revisions: number[] = [];
  harness.apply(
    (tx) => harness.store.deleteLeaseKeys(tx, LEASE),
    () => revisions.push(harness.store.currentRevision),
  );
  expect(revisions).toEqual(Array(9).fill(KEYS + 1));
  expect(await harness.range(RangeRequest.create(all))).toMatchObject({ count: 0, revision: KEYS + 2 });
});

it("skipping keys that the transaction has deleted already takes slices too", async () => {
  await using harness = await filled();
  const success = Array(3).fill({ request: { kind: "requestDeleteRange", value: deleteAll } });
  let pauses = 0;
  const { responses } = harness.apply(
    (tx) => harness.store.txn(tx, TxnRequest.create({ success }), true),
    () => pauses++,
  );
  expect(responses.map(({ response }) => response?.value)).toMatchObject([KEYS, 0, 0].map((deleted) => ({ deleted })));
  expect(pauses).toBeGreaterThan(12);
});

it("watchers get all events of a long write once, even if they were added during the write", async () => {
  await using harness = await filled();
  const stream = harness.store.watch.newStream();
  const early = stream.create({ ...all, prevKv: true });
  const cancelled = stream.create(all);
  const finish = beginDeletion(harness);
  const late = stream.create(all);
  stream.cancel(cancelled);
  await passTurns(harness);
  expect(stream.take()).toBeUndefined();
  finish();
  await passTurns(harness);
  const responses = [stream.take(), stream.take()];
  expect(responses.map((one) => [one?.watchId, one?.events.length])).toEqual([
    [early, KEYS],
    [late, KEYS],
  ]);
  expect(responses[0]?.events[0]?.prevKv?.modRevision).toBe(2);
  expect(stream.take()).toBeUndefined();
});

it("ranges of an earlier transaction delay compactions while they wait for a long write", async () => {
  await using harness = await filled();
  const success = Array(8).fill({ request: { kind: "requestRange", value: RangeRequest.create(all) } });
  const response = harness.apply((tx) => harness.store.txn(tx, TxnRequest.create({ success }), true));
  const finish = beginDeletion(harness);
  const reading = harness.finished(response);
  const mayCompact = harness.store.reads.untilNoneBefore(KEYS + 2, new AbortController().signal).then(() => true);
  const isEarly = await Promise.race([mayCompact, passTurns(harness).then(() => false)]);
  finish();
  expect(isEarly).toBe(false);
  expect((await reading).responses.at(-1)?.response?.value).toMatchObject({ count: KEYS });
  await mayCompact;
});
