// Reads of more than one slice, with writes, compactions, other reads and disconnecting callers in between.
import {
  DeleteRangeRequest,
  EtcdError,
  PutRequest,
  RangeRequest,
  SortOrder,
  SortTarget,
  TxnRequest,
} from "@etcd-ts/client/wire";
import { expect, it, vi } from "vitest";
import { utf8Text } from "../../lib/bytes.ts";
import type { Client } from "../../lib/scheduling/slices.ts";
import { yieldToEventLoop } from "../../lib/wait.ts";
import { PAIR_CACHE_BLOCK_BYTES_MAX, SENT_PART_BYTES } from "../limits.ts";
import { bytesOf, Harness } from "../testing/harness.ts";
import type { UnheldBytes } from "../types.ts";

const ALL = { key: Buffer.from("k"), rangeEnd: Buffer.from("l") };
const keyOf = (i: number): string => `k${String(i).padStart(5, "0")}`;

function put(harness: Harness, key: string, value: Uint8Array): void {
  harness.write((tx) => harness.store.put(tx, PutRequest.create({ key: Buffer.from(key), value })));
}

async function filled(keys: number, limits: Parameters<typeof Harness.open>[0] = {}): Promise<Harness> {
  const harness = await Harness.open({ firstSliceKeys: 20, readSliceKeys: 10, countBlockKeys: 16, ...limits });
  for (let i = 0; i < keys; i++) put(harness, keyOf((i * 7) % keys), Buffer.alloc(20, i % 5));
  while (harness.store.stats.keys === undefined) await yieldToEventLoop();
  return harness;
}

/** Returns a client whose request ends when the controller is aborted. */
const callerWith = ({ signal }: AbortController): Client => ({
  signal,
  whenOver: (callback) => signal.addEventListener("abort", callback),
});

/** Requests of every kind. */
const requests = (revision: number): Record<string, RangeRequest> => ({
  all: RangeRequest.create(ALL),
  "a limit": RangeRequest.create({ ...ALL, limit: 150 }),
  "keys alone": RangeRequest.create({ ...ALL, keysOnly: true }),
  "an older revision": RangeRequest.create({ ...ALL, revision }),
  "an older revision, counted": RangeRequest.create({ ...ALL, revision, countOnly: true }),
  "an older revision, limited": RangeRequest.create({ ...ALL, revision, limit: 30 }),
  "a filter": RangeRequest.create({ ...ALL, minModRevision: 50, maxCreateRevision: 180 }),
  "a filter and a limit": RangeRequest.create({ ...ALL, minModRevision: 50, limit: 40 }),
  "by value": RangeRequest.create({ ...ALL, sortTarget: SortTarget.Value, sortOrder: SortOrder.Descend }),
  "the newest": RangeRequest.create({ ...ALL, sortTarget: SortTarget.Mod, sortOrder: SortOrder.Descend, limit: 3 }),
  "backwards, keys alone": RangeRequest.create({ ...ALL, sortOrder: SortOrder.Descend, keysOnly: true }),
});

it("every kind of range sees one consistent state, despite writes and compactions between its slices", async () => {
  await using harness = await filled(200);
  for (const name of Object.keys(requests(0))) {
    const { currentRevision } = harness.store;
    const request = requests(currentRevision - 3)[name] as RangeRequest;
    const expected = await harness.range(request);
    let isDone = false;
    const reading = harness.range(request).finally(() => {
      isDone = true;
    });
    for (let turn = 0; !isDone; turn++) {
      put(harness, keyOf((turn * 31) % 200), Buffer.alloc(30, turn));
      put(harness, `${keyOf(turn)}x`, Buffer.alloc(1));
      if (turn === 2) harness.write((tx) => harness.store.compact(tx, harness.store.currentRevision));
      await yieldToEventLoop();
    }
    expect([name, await reading]).toEqual([name, expected]);
  }
});

/** Returns the count of a range, and the number of event-loop turns that it took. */
async function countInTurns(harness: Harness, revision: number): Promise<{ count: number; turns: number }> {
  let count: number | undefined;
  const reading = harness.range(RangeRequest.create({ ...ALL, revision, countOnly: true })).then((response) => {
    count = response.count;
  });
  let turns = 0;
  for (; count === undefined; turns++) await Promise.race([reading, yieldToEventLoop()]);
  return { count, turns };
}

it("count requests sent right after a restart stop scanning once the blocks are counted", async () => {
  await using harness = await filled(9000, { countBlockKeys: 256 });
  await harness.restart();
  expect(harness.store.stats.keys).toBeUndefined();
  const all = await Promise.all(Array.from({ length: 20 }, () => countInTurns(harness, 0)));
  expect(new Set(all.map(({ count }) => count))).toEqual(new Set([9000]));
  // One turn for each request, and a few for the blocks.
  expect(Math.max(...all.map(({ turns }) => turns))).toBeLessThan(35);
});

it("a count at the revision of a listing scans only the blocks that have changed since", async () => {
  await using harness = await filled(9000, { countBlockKeys: 256 });
  const { revision } = await harness.range(RangeRequest.create({ ...ALL, limit: 500 }));
  put(harness, `${keyOf(4000)}x`, Buffer.alloc(1));
  const { count, turns } = await countInTurns(harness, revision);
  expect(count).toBe(9000);
  expect(turns).toBeLessThan(8);
});

it("counts at older revisions stay right while blocks are split, merged and emptied", { tags: ["slow"] }, async () => {
  await using harness = await filled(1500);
  await harness.range(RangeRequest.create(ALL));
  const part = { key: Buffer.from(keyOf(205)), rangeEnd: Buffer.from(keyOf(1290)) };
  const countsAt = (revision: number) =>
    Promise.all(
      [ALL, part].map(
        async (range) => (await harness.range(RangeRequest.create({ ...range, revision, limit: 1 }))).count,
      ),
    );
  const expected = new Map<number, number[]>();
  for (let round = 0; round < 20; round++) {
    expected.set(harness.store.currentRevision, await countsAt(0));
    const at = (round * 611) % 1500;
    const deleted = { key: Buffer.from(keyOf(at)), rangeEnd: Buffer.from(keyOf(at + round * 4 + 1)) };
    if (round % 2 === 0) harness.apply((tx) => harness.store.deleteRange(tx, DeleteRangeRequest.create(deleted)));
    else for (let i = 0; i < round * 5; i++) put(harness, `${keyOf(at)}/${i}`, Buffer.alloc(1));
    for (const [revision, counts] of expected) expect(await countsAt(revision)).toEqual(counts);
  }
});

it("a deletion reads the previous pairs only on the member whose caller waits", async () => {
  const request = DeleteRangeRequest.create({ ...ALL, prevKv: true });
  for (const isAwaited of [true, false]) {
    await using harness = await filled(10);
    const { deleted, prevKvs } = harness.apply((tx) => harness.store.deleteRange(tx, request, isAwaited));
    expect([deleted, prevKvs.length]).toEqual([10, isAwaited ? 10 : 0]);
  }
});

it("a response too large to be held is read again while it is sent, in small parts and unchanged", async () => {
  await using harness = await filled(60, { heldAnswersBytesMax: 0 });
  for (let i = 0; i < 60; i += 2) put(harness, keyOf(i), Buffer.alloc(30_000, i));
  for (const request of Object.values(requests(harness.store.currentRevision - 1))) {
    const expected = bytesOf(await harness.store.reads.range(request, {}));
    const abort = new AbortController();
    const answer = await harness.store.reads.range(request, callerWith(abort));
    put(harness, keyOf(3), Buffer.alloc(9));
    put(harness, keyOf(61), Buffer.alloc(9));
    expect(bytesOf(answer).equals(expected)).toBe(true);
    for (const piece of answer.pieces) {
      if (piece instanceof Uint8Array) continue;
      const parts = [...piece.parts()].map((part) => Buffer.concat(part).length);
      expect(parts.reduce((sum, bytes) => sum + bytes, 0)).toBe(piece.byteLength);
      expect(Math.max(...parts)).toBeLessThan(PAIR_CACHE_BLOCK_BYTES_MAX + SENT_PART_BYTES);
    }
    abort.abort();
  }
});

it("a compaction waits for responses that still need old rows, but only for a limited time", async () => {
  await using harness = await filled(100, { heldAnswersBytesMax: 0 });
  const { store } = harness;
  for (let i = 0; i < 100; i++) put(harness, keyOf(i), Buffer.alloc(3000, i));
  const expected = bytesOf(await store.reads.range(RangeRequest.create(ALL), {}));
  const abort = new AbortController();
  const answer = await store.reads.range(RangeRequest.create(ALL), callerWith(abort));
  for (let i = 0; i < 100; i++) put(harness, keyOf(i), Buffer.alloc(1));
  const { done } = harness.write((tx) => store.compact(tx, store.currentRevision));
  let isDone = false;
  void done.then(() => {
    isDone = true;
  });
  for (let i = 0; i < 50; i++) await yieldToEventLoop();
  expect(bytesOf(answer).equals(expected)).toBe(true);
  expect(isDone).toBe(false);
  harness.clock.advance(60_001);
  await done;
  const unheld = answer.pieces.find((piece) => !(piece instanceof Uint8Array)) as UnheldBytes;
  expect(() => [...unheld.parts()]).toThrow(new EtcdError("Compacted"));
  abort.abort();
});

it("a compaction does not wait for a complete response that only has to be sent", async () => {
  await using harness = await filled(100);
  const { store } = harness;
  for (let i = 0; i < 100; i++) put(harness, keyOf(i), Buffer.alloc(3000, i));
  await store.reads.range(RangeRequest.create(ALL), callerWith(new AbortController()));
  put(harness, keyOf(0), Buffer.alloc(1));
  await harness.write((tx) => store.compact(tx, store.currentRevision)).done;
});

it("a read stops and releases its resources when its caller cancels", async () => {
  await using harness = await filled(300, { heldAnswersBytesMax: 1_000_000 });
  const { reads } = harness.store;
  const abort = new AbortController();
  const reading = Array.from({ length: 5 }, (_, i) =>
    reads.range(RangeRequest.create(ALL), { ...callerWith(abort), client: `${i % 2}` }),
  );
  await yieldToEventLoop();
  const outcomes = Promise.allSettled(reading);
  abort.abort(new Error("gone"));
  for (const outcome of await outcomes) expect(outcome).toMatchObject({ reason: new Error("gone") });
  // Nothing blocks a compaction any more.
  await harness.write((tx) => harness.store.compact(tx, harness.store.currentRevision)).done;
  expect((await harness.range(RangeRequest.create(ALL))).count).toBe(300);
});

it("a client with many reads does not delay other clients, and is refused above a limit", async () => {
  await using harness = await filled(300);
  const { reads } = harness.store;
  const abort = new AbortController();
  const slow = RangeRequest.create({ ...ALL, sortTarget: SortTarget.Value });
  let done = 0;
  const greedy = Array.from({ length: 1001 }, () =>
    Promise.resolve(reads.range(slow, { ...callerWith(abort), client: "greedy" })).then(() => {
      done++;
    }),
  );
  const outcomes = Promise.allSettled(greedy);
  await expect(greedy[1000]).rejects.toThrow(new EtcdError("TooManyRequests"));
  await reads.range(RangeRequest.create({ ...ALL, keysOnly: true }), { client: "other" });
  expect(done).toBeLessThan(10);
  abort.abort();
  await outcomes;
});

it("large ranges are read after their transaction is applied, and each sees only the writes before it", async () => {
  await using harness = await filled(50);
  const { store } = harness;
  const range = (more: Partial<RangeRequest> = {}) => ({
    request: { kind: "requestRange" as const, value: RangeRequest.create({ ...ALL, ...more }) },
  });
  const change = (key: string) => ({
    request: {
      kind: "requestPut" as const,
      value: PutRequest.create({ key: Buffer.from(key), value: Buffer.from("!") }),
    },
  });
  const remove = (key: string) => ({
    request: {
      kind: "requestDeleteRange" as const,
      value: { key: Buffer.from(key), rangeEnd: Buffer.alloc(0), prevKv: false },
    },
  });
  const nested = TxnRequest.create({ success: [range({ countOnly: true }), range()] });
  const success = [
    range(),
    change("k00001"),
    range(),
    remove("k00002"),
    change("k00050"),
    { request: { kind: "requestTxn" as const, value: nested } },
    change("k00060"),
    remove("k00003"),
    range({ limit: 45 }),
  ];
  const response = harness.apply((tx) => store.txn(tx, TxnRequest.create({ success }), true));
  for (let i = 0; i < 50; i++) put(harness, keyOf(i), Buffer.from("later"));
  const seen: string[] = [];
  const collect = (all: typeof response.responses): void => {
    for (const { response: one } of all) {
      if (one?.kind === "responseTxn") collect(one.value.responses);
      if (one?.kind !== "responseRange") continue;
      const { kvs, count, more } = one.value;
      const changed = kvs.filter(({ value }) => utf8Text(value) === "!");
      seen.push(`${kvs.length} of ${count}${more ? "+" : ""}: ${changed.map(({ key }) => utf8Text(key)).join(" ")}`);
    }
  };
  collect((await harness.finished(response)).responses);
  expect(seen).toEqual(["50 of 50: ", "50 of 50: k00001", "0 of 50: ", "50 of 50: k00001 k00050", "45 of 50+: k00001"]);
});

it.each([{}, { heldAnswersBytesMax: 0 }])(
  "a sorted listing equals the range with a high limit (%o)",
  async (limits) => {
    await using harness = await filled(200, { firstSliceKeys: 1000, ...limits });
    const range = { key: Buffer.from(keyOf(3)), rangeEnd: Buffer.from(keyOf(190)) };
    let writes = 0;
    for (const sortTarget of Object.values(SortTarget)) {
      for (const sortOrder of Object.values(SortOrder)) {
        for (let n = 0; n < 5; n++) put(harness, keyOf((++writes * 13) % 60), Buffer.alloc(3000, writes % 3));
        const request = RangeRequest.create({ ...range, sortTarget, sortOrder });
        expect(await harness.range(request)).toEqual(await harness.range({ ...request, limit: 1000 }));
      }
    }
  },
);

it("a repeated sorted listing looks up no pair, even if its range lies inside one block", async () => {
  await using harness = await filled(200, { firstSliceKeys: 1000, countBlockKeys: 256 });
  const request = RangeRequest.create({ ...ALL, key: Buffer.from(keyOf(1)), sortTarget: SortTarget.Mod });
  const first = await harness.range(request);
  using peek = vi.spyOn(harness.backend, "peek");
  expect(await harness.range(request)).toEqual(first);
  expect([first.count, peek.mock.calls.length]).toEqual([199, 0]);
});
