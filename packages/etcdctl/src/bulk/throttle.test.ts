import os from "node:os";
import { KV } from "@etcd-ts/client/wire";
import { beforeEach, expect, it, vi } from "vitest";
import type { CallClient } from "../context.ts";
import { throttled } from "./throttle.ts";

let niceness = 0;
beforeEach(() => {
  niceness = 0;
  vi.spyOn(os, "getPriority").mockImplementation(() => niceness);
  vi.spyOn(os, "setPriority").mockImplementation((value) => {
    niceness = value;
  });
});

/** Makes one call of 10 ms for each response, and returns the pause before each call. */
async function pausesBefore(responses: readonly unknown[]): Promise<number[]> {
  const pauses = responses.map(() => 0);
  let calls = 0;
  const member = { endpoints: [], call: async () => responses[calls++] } as unknown as CallClient;
  const client = throttled(
    member,
    () => calls * 10,
    async (ms) => {
      pauses[calls] = ms;
    },
  );
  while (calls < responses.length) await client.call(KV.methods.range, {});
  return pauses;
}

const range = (revision: number, bytes = 2e6) => ({
  header: { revision },
  kvs: [{ key: Buffer.of(1), value: Buffer.alloc(bytes) }],
});

it("throttled() pauses after a read only if the revision has changed", async () => {
  // The first response has no earlier revision to compare with, so a pause follows.
  expect(await pausesBefore([5, 5, 6, 7, 7, 7].map((each) => range(each)))).toEqual([0, 10, 0, 10, 10, 0]);
});

it.each([
  [0, [0, 10, 10]],
  [15, [15, 15, 15]],
])("throttled() connects at the niceness %i that it starts with, and never gains priority", async (start, expected) => {
  niceness = start;
  const seen: number[] = [];
  const member = { endpoints: [], call: async () => range(seen.push(niceness)) } as unknown as CallClient;
  const client = throttled(member, () => 0);
  while (seen.length < expected.length) await client.call(KV.methods.range, {});
  expect(seen).toEqual(expected);
});

it("throttled() pauses after a small page for what it has cost the member, not for the time on the network", async () => {
  const pauses = await pausesBefore([range(5, 1e5), range(6), range(7)]);
  expect(pauses.map(Math.round)).toEqual([0, 1, 10]);
});
