/** Counts the work of lists, hashes and compactions whose slices end by their bytes. */
import { PutRequest, RangeRequest } from "@etcd-ts/client/wire";
import { afterAll, afterEach, beforeAll, expect, it, vi } from "vitest";
import * as checksums from "../lib/crc32c.ts";
import * as keyIndex from "./key-index.ts";
import { Harness } from "./testing/harness.ts";

const KEYS = 100;
const VALUE_BYTES = 20_000;
const SLICES_MIN = (KEYS * VALUE_BYTES) / 300_000;

let harness: Harness;

const list = (more: Partial<RangeRequest> = {}): Promise<unknown> =>
  harness.range(RangeRequest.create({ key: Buffer.from("k"), rangeEnd: Buffer.from("l"), ...more }));

beforeAll(async () => {
  harness = await Harness.open();
  for (let i = 0; i < KEYS; i++) {
    const request = PutRequest.create({ key: Buffer.from(`k${i}`), value: Buffer.alloc(VALUE_BYTES, i) });
    harness.write((tx) => harness.store.put(tx, request));
  }
  await harness.backend.flush();
});
afterEach(() => void vi.restoreAllMocks());
afterAll(() => harness[Symbol.asyncDispose]());

it.each([false, true])(
  "an old revision is listed in short slices with few lookups; keys only: %s",
  async (keysOnly) => {
    const readAt = vi.spyOn(keyIndex, "readAt");
    const before = harness.store.reads.activity;
    await list({ revision: KEYS, keysOnly });

    expect(harness.store.reads.activity - before).toBeGreaterThan(SLICES_MIN);
    const lookups = readAt.mock.results.reduce((sum, { value }) => sum + value.found.length, 0);
    expect(lookups).toBeGreaterThan(KEYS);
    expect(lookups).toBeLessThan(3 * KEYS);
  },
);

it("a list takes fewer slices if other work fills the time between them", async () => {
  const { reads } = harness.store;
  vi.spyOn(harness.clock, "monotonicMs").mockImplementation(() => 20 * reads.activity);
  const before = reads.activity;
  await list({ revision: KEYS });
  expect(reads.activity - before).toBeLessThan(SLICES_MIN);
});

it("a list of large values inside one block is cached, although each slice reads only a part of it", async () => {
  await list();
  const peek = vi.spyOn(harness.backend, "peek");
  await list();
  expect(peek).not.toHaveBeenCalled();
});

it.each([
  ["a hash", () => harness.store.hashKv(0)],
  ["a compaction", () => harness.write((tx) => harness.store.compact(tx, KEYS + 1)).done],
])("%s sums each value once, and one more for each of its short slices", async (_job, run) => {
  const crc32c = vi.spyOn(checksums, "crc32c");
  await run();

  const repeated = crc32c.mock.calls.filter(([bytes]) => bytes.length >= VALUE_BYTES).length - KEYS;
  expect(repeated).toBeGreaterThan(SLICES_MIN);
  expect(repeated).toBeLessThan(1.5 * SLICES_MIN);
});
