import { createHash } from "node:crypto";
import { expect, onTestFinished, test, vi } from "vitest";
import { rangePages } from "./range-pages.ts";
import { Code, EtcdError, KV, RangeResponse } from "./wire/index.ts";

const ALL = { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) };
const LARGEST = new Uint8Array(1.5 * 2 ** 20 - 100);

/** A member behind a link. Its clock advances only while a request is under way. */
function memberWith(names: string[], sizeOf: (i: number) => number, { roundTripMs = 0.2, tellsSize = true } = {}) {
  const keys = names.toSorted();
  const kvs = keys.map((name, i) => ({ key: Buffer.from(name), value: LARGEST.subarray(0, sizeOf(i)) }));
  const bytesOf = (list: typeof kvs) => list.reduce((sum, { key, value }) => sum + key.length + value.length, 0);
  const cost = { requests: 0, counted: 0, largest: 0, nowMs: 0 };
  const now = vi.spyOn(performance, "now").mockImplementation(() => cost.nowMs);
  onTestFinished(() => now.mockRestore());
  const positionOf = (key: Uint8Array) => {
    let low = 0;
    for (let high = kvs.length; low < high; ) {
      const middle = (low + high) >>> 1;
      if (kvs[middle]!.key.compare(key) < 0) low = middle + 1;
      else high = middle;
    }
    return low;
  };
  const call = async (method: unknown, { key, rangeEnd, limit, keysOnly }: Record<string, never>) => {
    const endMs = cost.nowMs + roundTripMs;
    await Promise.resolve();
    cost.nowMs = endMs;
    if (method !== KV.methods.range) return tellsSize ? { dbSizeInUse: bytesOf(kvs) } : Promise.reject(new Error("no"));
    const start = positionOf(key!);
    const count = (Buffer.compare(rangeEnd!, ALL.rangeEnd) === 0 ? kvs.length : positionOf(rangeEnd!)) - start;
    const page = kvs.slice(start, start + Math.min(count, limit!));
    cost.requests++;
    cost.counted += count;
    if (!keysOnly) cost.largest = Math.max(cost.largest, bytesOf(page));
    return { header: { revision: 7 }, kvs: page, count, more: count > page.length };
  };
  const read = async (request = {}) => {
    const pages = [];
    for await (const page of rangePages({ call } as never, { ...ALL, ...request })) pages.push(page);
    const found = pages.flatMap((page) => page.kvs.map(({ key }) => String(key)));
    return { found: found.join(), more: pages.map(({ more }) => more) };
  };
  return { read, cost, keys };
}

const named = (count: number, nameOf: (i: number) => string) => Array.from({ length: count }, (_, i) => nameOf(i));
const numbered = (i: number) => `/k/${String(i).padStart(6, "0")}`;

test.each([{}, { tellsSize: false }, { roundTripMs: 30 }])(
  "rangePages() gets no response over 64 MB if large values follow small ones: %j",
  async (options) => {
    const member = memberWith(named(12_000, numbered), (i) => (i % 6_000 < 5_500 ? 10 : LARGEST.length), options);
    expect((await member.read()).found).toBe(member.keys.join());
    expect(member.cost.largest).toBeLessThanOrEqual(64e6);
  },
);

test.each<[string, (i: number) => string]>([
  ["numbers", numbered],
  ["hashes", (i) => `/k/${createHash("md5").update(String(i)).digest("hex")}`],
  ["folders", (i) => `/registry/${["pods", "events", "secrets"][i % 3]}/team-${i % 50}/name-${i}`],
])("rangePages() makes etcd count each key only a few times, in pages that are mostly full: %s", async (_, nameOf) => {
  const member = memberWith(named(50_000, nameOf), () => 10, { tellsSize: false });
  expect((await member.read()).found).toBe(member.keys.join());
  expect(member.cost.counted).toBeLessThan(25 * 50_000);
  expect(member.cost.requests).toBeLessThan((1.7 * 50_000) / 40);
});

test("rangePages() uses large pages in a small database, and few round trips on a long link", async () => {
  const small = memberWith(named(50_000, numbered), () => 10);
  await small.read();
  expect(small.cost.requests).toBeLessThan(40);
  const far = memberWith(named(50_000, numbered), () => 10, { tellsSize: false, roundTripMs: 30 });
  await far.read();
  expect(far.cost.nowMs / 30).toBeLessThan(200);
});

test.each([40, 999, 1_000, 1_001])("rangePages() says whether a limit of %d has cut off 1,000 keys", async (limit) => {
  const member = memberWith(named(1_000, numbered), () => 10, { tellsSize: false });
  const { found, more } = await member.read({ limit });
  expect(found).toBe(member.keys.slice(0, limit).join());
  expect(more).toEqual([...more.slice(1).map(() => true), limit < 1_000]);
});

test("rangePages() asks again for a page whose time the consumer has used up", async () => {
  let nowMs = 0;
  using _now = vi.spyOn(performance, "now").mockImplementation(() => nowMs);
  const kv = { key: Uint8Array.of(1), value: new Uint8Array(8191) };
  const timeout = Object.assign(new Error("timeout"), { code: Code.DeadlineExceeded });
  const read = async (pauseMs: number): Promise<number> => {
    const answers = [{ more: true, count: 2, kvs: [kv] }, timeout, { kvs: [kv] }];
    const call = async (answer = answers.shift()) => {
      if (answer instanceof Error) throw answer;
      return RangeResponse.create(answer);
    };
    let pages = 0;
    for await (const _ of rangePages({ call: () => call() } as never, ALL, { timeoutMs: 5_000 })) {
      nowMs += pauseMs;
      pages++;
    }
    return pages;
  };
  expect(await read(7_000)).toBe(2);
  await expect(read(0)).rejects.toBe(timeout);
});

test("rangePages() reads a later page linearizably only from a member that lacks the revision", async () => {
  const kv = { key: Uint8Array.of(1) };
  const answers = [{ more: true, count: 2, kvs: [kv] }, new EtcdError("FutureRevision"), { kvs: [kv] }];
  const asked: unknown[] = [];
  const call = async (_: unknown, { serializable = false }) => {
    const answer = answers[asked.push(serializable) - 1];
    if (answer instanceof Error) throw answer;
    return RangeResponse.create(answer);
  };
  for await (const page of rangePages({ call } as never, ALL)) expect(page.kvs).toHaveLength(1);
  expect(asked).toEqual([false, true, false]);
});
