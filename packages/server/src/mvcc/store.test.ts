import fs from "node:fs";
import {
  Compare,
  CompareResult,
  CompareTarget,
  DeleteRangeRequest,
  EtcdError,
  Event,
  EventType,
  type KeyValue,
  PutRequest,
  RangeRequest,
  type RequestOp,
  SortOrder,
  SortTarget,
  TxnRequest,
  TxnResponse,
  WatchResponse,
} from "@etcd-ts/client/wire";
import { describe, expect, it, vi } from "vitest";
import { crc32c } from "../lib/crc32c.ts";
import { yieldToEventLoop } from "../lib/wait.ts";
import { LONG_KEY_REVISIONS, readCompactRevisions } from "../storage/index.ts";
import { UNREAD_CHECK_MS } from "./limits.ts";
import { Harness } from "./testing/harness.ts";
import { piecesOf } from "./watch/event.ts";

const bytes = (text: string): Buffer => Buffer.from(text, "latin1");
const text = (value: Uint8Array): string => Buffer.from(value).toString("latin1");
const names = (kvs: readonly KeyValue[]): string => kvs.map((kv) => text(kv.key)).join(" ");

function put(harness: Harness, key: string, value = "", more: Partial<PutRequest> = {}) {
  const request = PutRequest.create({ key: bytes(key), value: bytes(value), ...more });
  return harness.write((tx) => harness.store.put(tx, request));
}

function del(harness: Harness, key: string, rangeEnd = "") {
  const request = { key: bytes(key), rangeEnd: bytes(rangeEnd), prevKv: false };
  return harness.apply((tx) => harness.store.deleteRange(tx, request));
}

const get = (harness: Harness, key: string, rangeEnd = "", more: Partial<RangeRequest> = {}) =>
  harness.range(RangeRequest.create({ key: bytes(key), rangeEnd: bytes(rangeEnd), ...more }));

const op = {
  put: (key: string, value = "", more: Partial<PutRequest> = {}): RequestOp => ({
    request: { kind: "requestPut", value: PutRequest.create({ key: bytes(key), value: bytes(value), ...more }) },
  }),
  del: (key: string, rangeEnd = ""): RequestOp => ({
    request: { kind: "requestDeleteRange", value: { key: bytes(key), rangeEnd: bytes(rangeEnd), prevKv: false } },
  }),
  range: (key: string, more: Partial<RangeRequest> = {}): RequestOp => ({
    request: { kind: "requestRange", value: RangeRequest.create({ key: bytes(key), ...more }) },
  }),
  txn: (request: TxnRequest): RequestOp => ({ request: { kind: "requestTxn", value: request } }),
};

function txn(harness: Harness, success: RequestOp[], compare: Compare[] = [], failure: RequestOp[] = []): TxnResponse {
  return harness.apply((tx) => harness.store.txn(tx, TxnRequest.create({ compare, success, failure }), true));
}

describe("range()", () => {
  it("returns nothing, without an error, if the end is not above the start", async () => {
    await using harness = await Harness.open();
    put(harness, "a");
    expect(await get(harness, "b", "a")).toMatchObject({ kvs: [], count: 0, more: false });
    expect(await get(harness, "a", "a")).toMatchObject({ kvs: [], count: 0 });
  });

  it("treats a negative revision as the newest, and can read at the compact revision", async () => {
    await using harness = await Harness.open();
    put(harness, "a", "1");
    put(harness, "a", "2");
    await harness.write((tx) => harness.store.compact(tx, 2)).done;
    expect(text(((await get(harness, "a", "", { revision: -5 })).kvs[0] as KeyValue).value)).toBe("2");
    expect(text(((await get(harness, "a", "", { revision: 2 })).kvs[0] as KeyValue).value)).toBe("1");
    await expect(get(harness, "a", "", { revision: 1 })).rejects.toThrow(new EtcdError("Compacted"));
    await expect(get(harness, "a", "", { revision: 4 })).rejects.toThrow(new EtcdError("FutureRevision"));
  });

  it("counts before filters and limit, but sets `more` after them", async () => {
    await using harness = await Harness.open();
    for (const key of ["a", "b", "c", "d"]) put(harness, key);
    expect(await get(harness, "a", "\0", { limit: 2 })).toMatchObject({ count: 4, more: true });
    expect(await get(harness, "a", "\0", { limit: 4 })).toMatchObject({ count: 4, more: false });
    const filtered = await get(harness, "a", "\0", { limit: 1, minModRevision: 4 });
    expect([names(filtered.kvs), filtered.count, filtered.more]).toEqual(["c", 4, true]);
    expect(await get(harness, "a", "\0", { countOnly: true, limit: 1 })).toMatchObject({
      kvs: [],
      count: 4,
      more: false,
    });
  });

  it("sorts the whole range before it applies the limit, also without a sort order", async () => {
    await using harness = await Harness.open();
    for (const key of ["c", "b", "a"]) put(harness, key);
    const byMod = { sortTarget: SortTarget.Mod, limit: 1 };
    expect(names((await get(harness, "a", "\0", byMod)).kvs)).toBe("c");
    expect(names((await get(harness, "a", "\0", { ...byMod, sortOrder: SortOrder.Ascend })).kvs)).toBe("c");
    expect(names((await get(harness, "a", "\0", { sortOrder: SortOrder.Descend })).kvs)).toBe("c b a");
  });

  it("reads an old revision across keys with many revisions", async () => {
    await using harness = await Harness.open();
    put(harness, "a", "old");
    put(harness, "hot", "first");
    put(harness, "z", "old");
    for (let i = 0; i < 100; i++) put(harness, "hot", String(i));
    del(harness, "a");
    expect((await get(harness, "a", "\0", { revision: 4 })).kvs.map((kv) => text(kv.value))).toEqual([
      "old",
      "first",
      "old",
    ]);
    expect((await get(harness, "a", "\0", { revision: 60 })).kvs.map((kv) => text(kv.value))).toEqual([
      "old",
      "55",
      "old",
    ]);
    expect((await get(harness, "hot", "", { revision: 60 })).kvs.map((kv) => text(kv.value))).toEqual(["55"]);
  });

  it("reads an old range in slices, with living and deleted keys interleaved", { tags: ["slow"] }, async () => {
    await using harness = await Harness.open();
    const keys = Array.from({ length: 2500 }, (_, i) => `k${String(i).padStart(4, "0")}`);
    harness.write((tx) => {
      for (const key of keys) harness.store.put(tx, PutRequest.create({ key: bytes(key), value: bytes("old") }));
    });
    const revision = harness.store.currentRevision;
    del(harness, "k0100", "k2300");
    for (const key of keys.slice(2000, 2400)) put(harness, key, "new");
    const old = await get(harness, "k", "l", { revision });
    expect(names(old.kvs)).toBe(keys.join(" "));
    expect(new Set(old.kvs.map((kv) => text(kv.value)))).toEqual(new Set(["old"]));
    expect(await get(harness, "k", "l", { revision, limit: 7 })).toMatchObject({ count: 2500, more: true });
  });

  it("distinguishes and orders keys of a megabyte", { tags: ["slow"] }, async () => {
    await using harness = await Harness.open();
    const long = "k".repeat(1_000_000);
    for (const end of ["b", "", "a"]) put(harness, long + end, end);
    expect((await get(harness, "k", "l")).kvs.map((kv) => text(kv.value))).toEqual(["", "a", "b"]);
    expect((await get(harness, `${long}a`)).count).toBe(1);
    expect((await get(harness, `${long}a`, "\0", { keysOnly: true })).kvs.length).toBe(2);
    expect((await get(harness, "k", `${long}b`)).count).toBe(2);
    expect((await get(harness, `${long}a`, "\0", { countOnly: true })).count).toBe(2);
    for (let i = 0; i < 2000; i++) put(harness, `l${i}`);
    await harness.backend.flush();
    expect((await get(harness, `${long}a`, "\0", { countOnly: true })).count).toBe(2002);
    expect((await get(harness, `${long}a`, `l${long}`, { countOnly: true })).count).toBe(2002);
    del(harness, "l", "m");
    await harness.restart({ withoutIndex: true });
    del(harness, `${long}a`);
    expect((await get(harness, "k", "l", { revision: 4 })).count).toBe(3);
    expect((await get(harness, "k", "l")).count).toBe(2);
  });
});

describe("put()", () => {
  it("refuses an unknown lease, or ignoreValue or ignoreLease on a missing key, before it writes", async () => {
    await using harness = await Harness.open();
    expect(() => put(harness, "a", "", { lease: 5n })).toThrow(new EtcdError("LeaseNotFound"));
    expect(() => put(harness, "a", "", { ignoreValue: true })).toThrow(new EtcdError("KeyNotFound"));
    expect(() => put(harness, "a", "", { ignoreLease: true })).toThrow(new EtcdError("KeyNotFound"));
    expect(harness.store.currentRevision).toBe(1);
  });

  it("keeps value or lease if requested", async () => {
    await using harness = await Harness.open();
    harness.leases.add(5n);
    put(harness, "a", "v", { lease: 5n });
    put(harness, "a", "w", { ignoreLease: true });
    expect((await get(harness, "a")).kvs[0]).toMatchObject({ lease: 5n, version: 2, createRevision: 2 });
    put(harness, "a", "", { ignoreValue: true });
    expect((await get(harness, "a")).kvs[0]).toMatchObject({
      lease: 0n,
      value: new Uint8Array(bytes("w")),
      version: 3,
    });
    expect(await harness.store.keysOfLease(5n)).toEqual([]);
  });
});

describe("txn()", () => {
  it("lets each range see the writes before it, and sets its header to the revision at that point", async () => {
    await using harness = await Harness.open();
    put(harness, "a", "1");
    const { responses, header, succeeded } = txn(harness, [
      op.range("a"),
      op.put("a", "2"),
      op.range("a"),
      op.range("a", { revision: 2 }),
      op.txn(TxnRequest.create({ success: [op.range("a")] })),
      op.del("x"),
    ]);
    expect([succeeded, header?.revision]).toEqual([true, 0]);
    const seen = responses.map(({ response }) => {
      if (response?.kind === "responseRange") {
        return [response.value.header?.revision, text((response.value.kvs[0] as KeyValue).value)];
      }
      return [response?.value.header?.revision];
    });
    expect(seen).toEqual([[2, "1"], [3], [3, "2"], [3, "1"], [0], [3]]);
  });

  it("is refused before the proposal if it compares too many keys", { tags: ["slow"] }, async () => {
    await using harness = await Harness.open();
    harness.write((tx) => {
      for (let i = 0; i < 5001; i++) {
        harness.store.put(tx, PutRequest.create({ key: bytes(`k${i}`), value: bytes("v") }));
      }
    });
    const compares = (target: number, times: number) =>
      TxnRequest.create({
        compare: Array.from({ length: times }, () => Compare.create({ key: bytes("k"), rangeEnd: bytes("l"), target })),
      });
    const nested = (inner: TxnRequest) => TxnRequest.create({ failure: [op.txn(inner)] });
    const check = (request: TxnRequest) => () => harness.store.checkCompares(request);
    expect(check(compares(CompareTarget.Mod, 9))).not.toThrow();
    expect(check(compares(CompareTarget.Mod, 10))).toThrow(new EtcdError("TooManyOps"));
    expect(check(nested(compares(CompareTarget.Value, 1)))).toThrow(new EtcdError("TooManyOps"));
  });

  it("is refused if it scans too many empty intervals", async () => {
    await using harness = await Harness.open();
    const check = (request: Partial<TxnRequest>) => () => harness.store.checkCompares(TxnRequest.create(request));
    const tooMany = new EtcdError("TooManyOps");
    const empty = Compare.create({ key: bytes("a"), rangeEnd: bytes("b") });
    expect(check({ compare: Array(1000).fill(empty) })).not.toThrow();
    expect(check({ compare: Array(1001).fill(empty) })).toThrow(tooMany);
  });

  it("reads a large value once for many comparisons with short values", async () => {
    await using harness = await Harness.open();
    const value = "v".repeat(100_000);
    put(harness, "k", value);
    const compare = (result: CompareResult, wanted: string) =>
      Compare.create({
        key: bytes("k"),
        target: CompareTarget.Value,
        result,
        targetUnion: { kind: "value", value: bytes(wanted) },
      });
    const short = [compare(CompareResult.Greater, "v".repeat(4095)), compare(CompareResult.Less, "w")];
    const long = [compare(CompareResult.Greater, "v".repeat(4096)), compare(CompareResult.Equal, value)];
    const peek = vi.spyOn(harness.backend, "peek");
    expect(txn(harness, [], [...Array(50).fill(short).flat(), ...long]).succeeded).toBe(true);
    expect(peek.mock.calls.filter(([table]) => table === "key")).toHaveLength(1 + long.length);
  });

  it("does not increase the revision if nothing changes", async () => {
    await using harness = await Harness.open();
    const { responses } = txn(harness, [op.del("x"), op.range("x")]);
    expect(responses.map(({ response }) => response?.value.header?.revision)).toEqual([1, 1]);
    expect(harness.store.currentRevision).toBe(1);
  });

  it("is refused as a whole if one operation of the chosen branch would fail", async () => {
    await using harness = await Harness.open();
    const cases: [RequestOp, "LeaseNotFound" | "KeyNotFound" | "FutureRevision" | "Compacted"][] = [
      [op.put("b", "", { lease: 9n }), "LeaseNotFound"],
      [op.put("b", "", { ignoreValue: true }), "KeyNotFound"],
      [op.range("b", { revision: 2 }), "FutureRevision"],
      [op.range("b", { revision: -2 }), "Compacted"],
      [op.txn(TxnRequest.create({ success: [op.put("c", "", { lease: 9n })] })), "LeaseNotFound"],
      [
        op.txn(TxnRequest.create({ success: [op.range("b", { revision: 9 }), op.put("c", "", { lease: 9n })] })),
        "LeaseNotFound",
      ],
    ];
    for (const [operation, kind] of cases) {
      expect(() => txn(harness, [op.put("a"), operation])).toThrow(new EtcdError(kind));
      expect(txn(harness, [], [], [operation]).succeeded).toBe(true);
    }
    expect(harness.store.currentRevision).toBe(1);
  });

  it("evaluates nested comparisons on the initial state, and comparisons of ranges on all their keys", async () => {
    await using harness = await Harness.open();
    put(harness, "a", "1");
    put(harness, "b", "1");
    const compare = (init: Parameters<typeof Compare.create>[0]): Compare => Compare.create(init);
    const holds = (one: Compare): boolean => txn(harness, [], [one]).succeeded;
    const value = { target: CompareTarget.Value, targetUnion: { kind: "value", value: bytes("1") } } as const;
    expect(holds(compare({ key: bytes("a"), rangeEnd: bytes("\0"), ...value }))).toBe(true);
    put(harness, "c", "2");
    expect(holds(compare({ key: bytes("a"), rangeEnd: bytes("\0"), ...value }))).toBe(false);
    // For missing keys, numbers are zero, and a comparison of the value never holds.
    const missing = { key: bytes("none") };
    expect(holds(compare({ ...missing, target: CompareTarget.Version }))).toBe(true);
    expect(holds(compare({ ...missing, ...value, result: CompareResult.NotEqual }))).toBe(false);
    expect(holds(compare({ ...missing, target: CompareTarget.Value }))).toBe(false);
    // The API refuses this, but it must be applied if it is in the log.
    expect(holds(compare({ target: CompareTarget.Create }))).toBe(true);
    // Unknown enum values from other programs: an unknown result is true, an unknown target means equal.
    expect(holds(compare({ key: bytes("a"), result: 9 as 0 }))).toBe(true);
    expect(holds(compare({ key: bytes("a"), target: 9 as 0 }))).toBe(true);
    const nested = TxnRequest.create({
      compare: [{ key: bytes("new"), target: CompareTarget.Version, result: CompareResult.Greater }],
      success: [op.put("saw-it")],
      failure: [op.put("did-not-see-it")],
    });
    txn(harness, [op.put("new"), op.txn(nested)]);
    expect((await get(harness, "did-not-see-it")).count).toBe(1);
  });

  it("recreates a key that an earlier open-ended delete has removed, at the same revision", async () => {
    await using harness = await Harness.open();
    harness.leases.add(5n);
    put(harness, "k", "1", { lease: 5n });
    txn(harness, [op.del("a", "\0"), op.put("k", "2")]);
    expect((await get(harness, "k")).kvs[0]).toMatchObject({
      version: 1,
      createRevision: 3,
      value: new Uint8Array(bytes("2")),
      lease: 0n,
    });
    // After the delete, ignoreValue has no value to keep: 3.5.16 crashes here.
    txn(harness, [op.del("a", "\0"), op.put("k", "", { ignoreValue: true })]);
    expect((await get(harness, "k")).kvs[0]).toMatchObject({ version: 1, createRevision: 4, value: new Uint8Array() });
    // The recreated key survives a compaction at exactly that revision: 3.5.16 loses it.
    await harness.write((tx) => harness.store.compact(tx, 4)).done;
    expect((await get(harness, "k")).count).toBe(1);
    txn(harness, [op.put("k", "3"), op.del("a", "\0")]);
    expect((await get(harness, "k")).count).toBe(0);
    await harness.write((tx) => harness.store.compact(tx, 5)).done;
    const hash = await harness.store.hashKv(0);
    await harness.restart({ withoutIndex: true });
    expect(await harness.store.hashKv(0)).toEqual(hash);
    expect((await get(harness, "a", "\0")).count).toBe(0);
  });
});

describe("compact()", () => {
  it("accepts revision 0 once on a store that was never compacted", async () => {
    await using harness = await Harness.open();
    await harness.write((tx) => harness.store.compact(tx, 0)).done;
    expect(() => harness.write((tx) => harness.store.compact(tx, 0))).toThrow(new EtcdError("Compacted"));
    expect(() => harness.write((tx) => harness.store.compact(tx, -1))).toThrow(new EtcdError("Compacted"));
    expect(() => harness.write((tx) => harness.store.compact(tx, 2))).toThrow(new EtcdError("FutureRevision"));
  });

  it("is resumed after a stop, and then stores no hash", async () => {
    await using harness = await Harness.open({ compactionBatchRows: 2 });
    for (let i = 0; i < 20; i++) put(harness, "a", String(i));
    harness.write((tx) => harness.store.compact(tx, 15));
    await harness.restart();
    expect(harness.store.compactRevision).toBe(15);
    await expect(get(harness, "a", "", { revision: 14 })).rejects.toThrow(new EtcdError("Compacted"));
    await harness.write((tx) => harness.store.compact(tx, 16)).done;
    expect(readCompactRevisions(harness.backend)).toEqual({ scheduled: 16, finished: 16 });
    expect(harness.store.compactionHashes).toEqual([]);
    let rows = 0;
    harness.backend.scan("key", {}, () => {
      rows++;
    });
    expect(rows).toBe(6);
    await harness.write((tx) => harness.store.compact(tx, 17)).done;
    expect(harness.store.compactionHashes.map((hash) => hash.revision)).toEqual([17]);
  });

  it("pauses after each batch, also if the batch took no time", async () => {
    await using harness = await Harness.open({ compactionBatchRows: 2, compactionPauseMs: 70 });
    for (let i = 0; i < 8; i++) put(harness, "a", String(i));
    const sleep = vi.spyOn(harness.clock, "sleep");
    const { done } = harness.write((tx) => harness.store.compact(tx, 9));
    for (const batches of [1, 2, 3]) {
      await expect.poll(() => sleep.mock.calls.filter(([ms]) => ms === 70).length, { timeout: 10_000 }).toBe(batches);
      let rows = 0;
      harness.backend.scan("key", {}, () => {
        rows++;
      });
      expect(rows).toBe(8 - 2 * batches);
      harness.clock.advance(70);
    }
    await done;
    expect(readCompactRevisions(harness.backend)).toEqual({ scheduled: 9, finished: 9 });
  });

  it.each([
    ["a long history of few keys", 200],
    ["a few old rows between living ones", 5000],
  ])("hardly enlarges the file for %s", { tags: ["slow"] }, async (_what, keys) => {
    await using harness = await Harness.open();
    for (let i = 0; i < 6000; i++) {
      put(harness, `key-${i < keys ? i : (i * 7919) % keys}`, "x".repeat(900));
      if (i % 100 === 99) await harness.backend.flush();
    }
    const { fileBytes } = harness.backend.fileSizes();
    await harness.write((tx) => harness.store.compact(tx, 6001)).done;
    expect(harness.store.stats.compactedRows).toBe(6000 - keys);
    expect(harness.backend.fileSizes().fileBytes / fileBytes).toBeLessThan(1.1);
  });

  it("makes no small commits while a snapshot keeps their pages from being reused", async () => {
    await using harness = await Harness.open();
    for (let i = 0; i < 3000; i++) put(harness, `key-${i % 2 === 0 ? i : 1}`, "x".repeat(900));
    await using _snapshot = await harness.backend.openSnapshot();
    const flush = vi.spyOn(harness.backend, "flush");
    await harness.write((tx) => harness.store.compact(tx, 3001)).done;
    expect(harness.store.stats.compactedRows).toBe(1499);
    expect(flush.mock.calls.length).toBeLessThan(6);
  });

  it.each([
    ["puts", (harness: Harness) => put(harness, "b")],
    ["transactions", (harness: Harness) => txn(harness, [op.put("b")])],
  ])("removes rows faster than busy clients add them with %s", async (_what, write) => {
    await using harness = await Harness.open();
    for (let i = 0; i < 3000; i++) put(harness, "a", String(i));
    vi.spyOn(harness.store.reads, "pauseIfBusy").mockImplementation(async () => {
      for (let i = 0; i < 100; i++) write(harness);
    });
    await harness.write((tx) => harness.store.compact(tx, 3001)).done;
    const added = harness.store.currentRevision - 3001;
    expect(harness.store.stats.compactedRows).toBe(2999);
    expect(added).toBeGreaterThan(0);
    expect(added).toBeLessThan(2000);
  });

  it.each([
    ["reads", true],
    ["a few writes", false],
  ])("removes more rows in a slice if %s fill the event loop: %s", async (load, removesMore) => {
    await using harness = await Harness.open();
    for (let i = 0; i < 3000; i++) put(harness, "a", String(i));
    let turns = 0;
    using _clock = vi.spyOn(harness.clock, "monotonicMs").mockImplementation(() => turns * 10);
    vi.spyOn(harness.store.reads, "pauseIfBusy").mockImplementation(() => {
      turns++;
      if (load !== "reads") put(harness, "b");
      return undefined;
    });
    await harness.write((tx) => harness.store.compact(tx, 3001)).done;
    expect(harness.store.stats.compactedRows).toBe(2999);
    expect(turns < 20).toBe(removesMore);
  });

  it.each([
    ["nobody writes", true],
    ["a client writes", false],
    ["the disk is short", false],
  ])("goes on during a commit if %s: %s", async (situation, goesOn) => {
    await using harness = await Harness.open();
    for (let i = 0; i < 1000; i++) put(harness, `key-${i % 2 === 0 ? i : 1}`, "x".repeat(900));
    await harness.backend.flush();
    const disk = { ...fs.statfsSync(harness.backend.path), bsize: 4096 };
    const blocks = situation === "the disk is short" ? 256 : 2 ** 20;
    using _statfs = vi.spyOn(fs, "statfsSync").mockReturnValue({ ...disk, bavail: blocks, bfree: blocks });
    const flush = harness.backend.flush.bind(harness.backend);
    let [commits, running, slicesDuringCommits] = [0, 0, 0];
    vi.spyOn(harness.backend, "flush").mockImplementation(async () => {
      commits++;
      running++;
      await flush();
      for (let turn = 0; turn < 5; turn++) await yieldToEventLoop();
      running--;
    });
    vi.spyOn(harness.store.reads, "pauseIfBusy").mockImplementation(() => {
      slicesDuringCommits += running;
      if (situation === "a client writes") put(harness, "other");
      return undefined;
    });
    await harness.write((tx) => harness.store.compact(tx, 1001)).done;
    expect(harness.store.stats.compactedRows).toBe(499);
    expect(commits).toBeGreaterThan(4);
    expect(slicesDuringCommits > 0).toBe(goesOn);
  });

  it("records one duration sample for a compaction of one batch", async () => {
    await using harness = await Harness.open();
    for (const value of ["1", "2"]) put(harness, "a", value);
    await harness.write((tx) => harness.store.compact(tx, 3)).done;
    expect(harness.store.times.compactionPause.samples().at(-1)).toMatchObject({ suffix: "_count", value: 1 });
  });

  it("stores the newest ten hashes, and returns them for their revisions", async () => {
    await using harness = await Harness.open();
    for (let i = 0; i < 12; i++) put(harness, "a", String(i));
    const before: number[] = [];
    for (let revision = 2; revision <= 13; revision++) {
      before.push((await harness.store.hashKv(revision)).hash);
      await harness.write((tx) => harness.store.compact(tx, revision)).done;
    }
    expect(harness.store.compactionHashes.map((hash) => hash.hash)).toEqual(before.slice(2));
    expect(await harness.store.hashKv(5)).toMatchObject({ revision: 5, compactRevision: 4, hash: before[3] });
    await expect(harness.store.hashKv(3)).rejects.toThrow(new EtcdError("Compacted"));
    await expect(harness.store.hashKv(14)).rejects.toThrow(new EtcdError("FutureRevision"));
  });
});

describe("the store's hash", () => {
  it("of large stored values is the checksum of their rows, from hashKv() and from a compaction", async () => {
    await using harness = await Harness.open();
    for (let i = 0; i < 30; i++) put(harness, `key ${i % 7}`, `value ${i} `.repeat(i % 3 === 0 ? 900 : 20_000 - i));
    await harness.backend.flush();
    put(harness, "buffered", "v".repeat(100_000));
    const rows: Uint8Array[] = [bytes("key")];
    harness.backend.scan("key", {}, (key, value) => void rows.push(key, value));
    const hash = crc32c(Buffer.concat(rows));

    expect(await harness.store.hashKv(32)).toMatchObject({ hash });
    await harness.write((tx) => harness.store.compact(tx, 32)).done;
    expect(harness.store.compactionHashes).toMatchObject([{ hash }]);
    expect(harness.backend.count("key", {})).toBe(8);
    expect(harness.backend.count("past", { start: LONG_KEY_REVISIONS.end })).toBe(0);
  });

  it("hashKv() of the current revision succeeds even if a compaction overtakes it", async () => {
    await using harness = await Harness.open();
    put(harness, "a", "1");
    const hash = harness.store.hashKv(0);
    put(harness, "a", "2");
    const { done } = harness.write((tx) => harness.store.compact(tx, 3));
    expect(await hash).toMatchObject({ revision: 3, compactRevision: 3 });
    await done;
  });

  it("does not include the consistent index", async () => {
    await using harness = await Harness.open();
    put(harness, "a");
    const { hash, revision } = await harness.store.hash();
    expect(revision).toBe(2);
    harness.backend.write((tx) => tx.put("meta", bytes("consistent_index"), Buffer.alloc(8, 1)));
    expect((await harness.store.hash()).hash).toBe(hash);
    harness.backend.write((tx) => tx.put("meta", bytes("confState"), bytes("{}")));
    expect((await harness.store.hash()).hash).not.toBe(hash);
  });
});

describe("watching", () => {
  it("gives all watchers the same encoded event, equal to the codec's output", async () => {
    await using harness = await Harness.open();
    put(harness, "k", "0");
    const stream = harness.store.watch.newStream();
    for (let i = 0; i < 3; i++) stream.create({ key: bytes("k"), rangeEnd: undefined });
    stream.create({ key: bytes("k"), rangeEnd: undefined, prevKv: true });
    put(harness, "k", "1");
    del(harness, "k");
    const deliveries = Array.from({ length: 8 }, () => stream.take());
    for (const revision of [3, 4]) {
      const events = deliveries.filter((one) => one?.revision === revision).map((one) => one?.events[0]);
      expect(new Set(events).size).toBe(2);
      for (const event of events) {
        if (!event) throw new Error("an event is missing");
        expect(text(event.bytes)).toBe(text(Event.encode(event)));
      }
    }
  });

  it("sends a transaction's events in one buffer only if the watcher matches them all", async () => {
    await using harness = await Harness.open();
    put(harness, "b", "before");
    put(harness, "d", "before");
    const stream = harness.store.watch.newStream();
    const all = stream.create({ key: bytes("a"), rangeEnd: bytes("z") });
    const some = stream.create({ key: bytes("b"), rangeEnd: bytes("d") });
    const withPrev = stream.create({ key: bytes("a"), rangeEnd: bytes("z"), prevKv: true });
    const noDelete = stream.create({ key: bytes("a"), rangeEnd: bytes("z"), noDelete: true });
    const putOf = (key: string, value: string) => ({
      request: { kind: "requestPut" as const, value: PutRequest.create({ key: bytes(key), value: bytes(value) }) },
    });
    const deleteOf = (key: string) => ({
      request: { kind: "requestDeleteRange" as const, value: DeleteRangeRequest.create({ key: bytes(key) }) },
    });
    const told = (success: RequestOp[]) => {
      harness.apply((tx) => harness.store.txn(tx, TxnRequest.create({ success }), true));
      const found = new Map<bigint, { keys: string; pieces: number }>();
      for (let delivery = stream.take(); delivery; delivery = stream.take()) {
        const pieces = piecesOf(delivery.events);
        const { events } = WatchResponse.decode(Buffer.concat(pieces));
        expect(events.map((event) => text(Event.encode(event)))).toEqual(
          delivery.events.map((event) => text(Event.encode(event))),
        );
        expect(delivery.events.map((event) => text(event.bytes))).toEqual(
          events.map((event) => text(Event.encode(event))),
        );
        const keys = events.map(({ type, kv, prevKv }) => {
          const before = prevKv ? `<${text(prevKv.value)}>` : "";
          return `${type === EventType.Delete ? "-" : ""}${text(kv?.key ?? bytes(""))}${before}`;
        });
        found.set(delivery.watchId, { keys: keys.join(" "), pieces: pieces.length });
      }
      return found;
    };
    expect(told(["a", "b", "c", "d"].map((key) => putOf(key, "value of the same length")))).toEqual(
      new Map([
        [all, { keys: "a b c d", pieces: 1 }],
        [some, { keys: "b c", pieces: 2 }],
        [withPrev, { keys: "a b<before> c d<before>", pieces: expect.any(Number) }],
        [noDelete, { keys: "a b c d", pieces: 1 }],
      ]),
    );
    // Events of different lengths, including a deletion, and one that is larger than a shared buffer.
    const longer = told([putOf("a", ""), deleteOf("b"), putOf("c", "x".repeat(100_000)), putOf("d", "y".repeat(500))]);
    expect(longer.get(all)?.keys).toBe("a -b c d");
    expect(longer.get(some)?.keys).toBe("-b c");
    expect(longer.get(withPrev)?.keys).toMatch(/^a<value[^>]*> -b<value[^>]*> c<value[^>]*> d<value[^>]*>$/);
    expect(longer.get(noDelete)?.keys).toBe("a c d");
  });

  it("serves a large transaction to many watchers in slices, completely and in order", { tags: ["slow"] }, async () => {
    await using harness = await Harness.open();
    const { watch } = harness.store;
    const streams = Array.from({ length: 600 }, () => watch.newStream());
    for (const stream of streams) stream.create({ key: bytes("k"), rangeEnd: bytes("l") });
    watch.newStream().create({ key: bytes("unaffected"), rangeEnd: undefined });
    const puts = Array.from({ length: 1000 }, (_, n) => PutRequest.create({ key: bytes(`k${n}`) }));
    const success = puts.map((value) => ({ request: { kind: "requestPut" as const, value } }));
    put(harness, "k", "before");
    harness.apply((tx) => harness.store.txn(tx, TxnRequest.create({ success }), true));
    put(harness, "k", "after");
    expect(watch.stats.slowWatchers).toBe(600);
    watch.catchUpSlice();
    expect(watch.stats.pendingEvents).toBeLessThan(250_000);
    while (watch.stats.slowWatchers > 0) watch.catchUpSlice();
    for (const stream of streams) {
      let revisions = "";
      for (let next = stream.take(); next; next = stream.take()) {
        revisions += next.events.map((event) => event.modRevision).join("");
      }
      expect(revisions).toBe(`2${"3".repeat(1000)}4`);
    }
  });

  it("a transaction that reads its own large put many times leaves the ranges to later slices", async () => {
    await using harness = await Harness.open();
    const key = bytes("k");
    const write = { kind: "requestPut", value: PutRequest.create({ key, value: Buffer.alloc(10_000) }) } as const;
    const read = { kind: "requestRange", value: RangeRequest.create({ key }) } as const;
    const success = [write, ...Array(100).fill(read)].map((request) => ({ request }));
    const response = harness.apply((tx) => harness.store.txn(tx, TxnRequest.create({ success }), true));
    expect(TxnResponse.encode(response).length).toBeLessThan(200_000);
    expect(TxnResponse.encode(await harness.finished(response)).length).toBeGreaterThan(1_000_000);
  });

  it("charges each stream its share of the memory of events from history until they are sent", async () => {
    await using harness = await Harness.open();
    const { watch } = harness.store;
    put(harness, "k", "v".repeat(100_000));
    let charged = 0;
    const streams = Array.from({ length: 4 }, () => watch.newStream());
    for (const stream of streams) {
      stream.chargeMemory = (bytes) => {
        charged += bytes;
      };
      stream.create({ key: bytes("k"), rangeEnd: undefined, startRevision: 1 });
    }
    charged = 0;
    watch.catchUpSlice();
    for (const stream of streams) expect(stream.take()?.events).toHaveLength(1);
    expect(charged).toBeCloseTo(100_000, -3);
    for (const stream of streams) expect(stream.take()).toBeUndefined();
    expect(charged).toBe(0);
  });

  it("charges a stream for the keys of a watcher until it is cancelled", async () => {
    await using harness = await Harness.open();
    const stream = harness.store.watch.newStream();
    let charged = 0;
    stream.chargeMemory = (bytes) => {
      charged += bytes;
    };
    const id = stream.create({ key: bytes("a".repeat(100_000)), rangeEnd: bytes("b".repeat(100_000)) });
    expect(charged).toBeGreaterThan(200_000);
    stream.cancel(id);
    expect(charged).toBe(0);
  });

  it("charges a stream for new events once it has not read them for a while", async () => {
    await using harness = await Harness.open();
    const stream = harness.store.watch.newStream();
    let charged = 0;
    stream.chargeMemory = (bytes) => {
      charged += bytes;
    };
    stream.create({ key: bytes("k"), rangeEnd: undefined });
    charged = 0;
    for (let i = 0; i < 2; i++) put(harness, "k", "v".repeat(100_000));
    stream.take();
    harness.clock.advance(UNREAD_CHECK_MS);
    put(harness, "k", "v".repeat(100_000));
    expect(charged).toBe(0);
    harness.clock.advance(UNREAD_CHECK_MS);
    expect(charged).toBeCloseTo(200_000, -3);
    harness.clock.advance(3 * UNREAD_CHECK_MS);
    expect(charged).toBeCloseTo(300_000, -3);
    while (stream.take());
    expect(charged).toBe(0);
  });

  it.for([
    ["large keys", { watchers: 1, keyBytes: 500_000 }],
    ["many watchers", { watchers: 5000, keyBytes: 1 }],
  ] as const)("reads one revision from history in several slices for %s", async ([, { watchers, keyBytes }]) => {
    await using harness = await Harness.open();
    const { watch } = harness.store;
    txn(
      harness,
      [..."abcdefghij"].map((letter) => op.put(letter.repeat(keyBytes))),
    );
    const stream = watch.newStream();
    for (let i = 0; i < watchers; i++) stream.create({ key: bytes("a"), rangeEnd: bytes("z"), startRevision: 1 });
    let slices = 0;
    for (; stream.pendingEvents === 0; slices++) watch.catchUpSlice(0);
    expect(slices).toBeGreaterThanOrEqual(3);
    expect(stream.take()?.events).toHaveLength(10);
  });

  it("serves a watcher behind the sweep's cursor while another watcher never catches up", async () => {
    await using harness = await Harness.open();
    const { watch } = harness.store;
    const [first, late] = [watch.newStream(), watch.newStream()];
    const request = { key: bytes("k"), rangeEnd: undefined, startRevision: 2 };
    for (let round = 0; round < 4; round++) {
      for (let i = 0; i < 1100; i++) put(harness, "k", "v");
      [first, late][round]?.create(request);
      watch.catchUpSlice();
    }
    expect(late.take()?.events[0]?.modRevision).toBe(2);
  });

  it("distinguishes very long keys of the same length", async () => {
    await using harness = await Harness.open();
    const stream = harness.store.watch.newStream();
    const long = "k".repeat(20_000);
    const ids = ["a", "b", "b"].map((end) => stream.create({ key: bytes(long + end), rangeEnd: undefined }));
    stream.cancel(ids[1] as bigint);
    put(harness, `${long}b`, "v");
    expect([stream.take()?.watchId, stream.take()]).toEqual([ids[2], undefined]);
  });

  it.for([10, 5000])("a waiting event with a value of %i bytes keeps at most 8 KiB in memory", async (valueBytes) => {
    await using harness = await Harness.open();
    const stream = harness.store.watch.newStream();
    stream.create({ key: bytes("k"), rangeEnd: undefined });
    const value = "v".repeat(valueBytes);
    put(harness, "k", value);
    const puts = ["j", "k", "l"].map((key) => PutRequest.create({ key: bytes(key), value: bytes(value) }));
    txn(
      harness,
      puts.map((each) => ({ request: { kind: "requestPut", value: each } })),
    );

    for (const event of [stream.take()?.events[0], stream.take()?.events[0]]) {
      expect(event?.kv.value).toHaveLength(valueBytes);
      expect(event?.memory.buffer.byteLength).toBeLessThanOrEqual(8192);
    }
  });

  it("notifies the handler once when a response is available", async () => {
    await using harness = await Harness.open();
    const stream = harness.store.watch.newStream();
    stream.create({ key: bytes("k"), rangeEnd: undefined });
    let readable = Promise.withResolvers<void>();
    let calls = 0;
    stream.onReadable = () => {
      calls++;
      readable.resolve();
    };
    put(harness, "k");
    put(harness, "k");
    await readable.promise;
    expect(calls).toBe(1);
    while (stream.take()) {}
    readable = Promise.withResolvers<void>();
    put(harness, "k");
    await readable.promise;
    expect(calls).toBe(2);
    stream.close();
    put(harness, "k");
    expect(harness.store.watch.stats).toMatchObject({ streams: 0, watchers: 0, pendingEvents: 0 });
  });

  it("syncs an unsynced watcher when the hub's timer fires", async () => {
    await using harness = await Harness.open();
    for (let i = 0; i < 3000; i++) put(harness, "k", String(i));
    const stream = harness.store.watch.newStream();
    stream.create({ key: bytes("k"), rangeEnd: undefined, startRevision: 2 });
    harness.clock.advance(10);
    const sizes = [];
    for (let one = stream.take(); one; one = stream.take()) sizes.push(one.events.length);
    expect(sizes).toEqual([1000, 1000, 1000]);
    expect(harness.store.watch.stats.slowWatchers).toBe(0);
  });
});
