import { expect, onTestFinished, test, vi } from "vitest";
import { rangePages } from "./range-pages.ts";
import { Code, RangeResponse } from "./wire/index.ts";

const kv = { key: Uint8Array.of(1), value: new Uint8Array(8191) };

/** Returns the sizes in MiB of the first pages of an endless range of 8 KiB pairs. */
async function pageSizes(roundTripMs: number, mebibytesPerSecond: number): Promise<number[]> {
  let nowMs = 0;
  const now = vi.spyOn(performance, "now").mockImplementation(() => nowMs);
  onTestFinished(() => now.mockRestore());
  const call = async (_method: unknown, { limit }: { limit: number }) => {
    nowMs += roundTripMs + (limit / 128 / mebibytesPerSecond) * 1000;
    return RangeResponse.create({ more: true, kvs: Array(limit).fill(kv) });
  };
  const sizes = [];
  for await (const { kvs } of rangePages({ call } as never, { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) })) {
    if (sizes.push(kvs.length / 128) === 5) break;
  }
  return sizes;
}

test("rangePages() keeps pages small nearby and on a narrow link, and enlarges them on a long one", async () => {
  expect(await pageSizes(1, 500)).toEqual([0.5, 1, 1, 1, 1]);
  expect(await pageSizes(30, 0.5)).toEqual([0.5, 1, 1, 1, 1]);
  expect(await pageSizes(30, 500)).toEqual([0.5, 2, 8, 16, 16]);
  expect(await pageSizes(30, 10)).toEqual([0.5, 2, 8, 8, 8]);
});

test("rangePages() asks again for a page whose time the consumer has used up", async () => {
  let nowMs = 0;
  using _now = vi.spyOn(performance, "now").mockImplementation(() => nowMs);
  const timeout = Object.assign(new Error("timeout"), { code: Code.DeadlineExceeded });
  const read = async (pauseMs: number): Promise<number> => {
    const answers = [{ more: true, kvs: [kv] }, timeout, { kvs: [kv] }];
    const call = async (answer = answers.shift()) => {
      if (answer instanceof Error) throw answer;
      return RangeResponse.create(answer);
    };
    let pages = 0;
    const all = { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) };
    for await (const _ of rangePages({ call: () => call() } as never, all, { timeoutMs: 5_000 })) {
      nowMs += pauseMs;
      pages++;
    }
    return pages;
  };
  expect(await read(7_000)).toBe(2);
  await expect(read(0)).rejects.toBe(timeout);
});
