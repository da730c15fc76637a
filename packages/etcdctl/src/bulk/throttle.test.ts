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
  while (calls < responses.length) await client.call(KV.methods.txn, {});
  return pauses;
}

const range = (revision: number) => ({ header: { revision } });
const txn = (revision: number, ...kinds: string[]) => ({
  header: { revision },
  responses: kinds.map((kind) => ({ response: { kind } })),
});

it("throttled() pauses after a read only if the revision has changed", async () => {
  // The first response has no earlier revision to compare with, so a pause follows.
  expect(await pausesBefore([5, 5, 6, 7, 7, 7].map(range))).toEqual([0, 190, 0, 190, 190, 0]);
});

it("throttled() does not pause after its own writes", async () => {
  const writes = [txn(6, "responsePut", "responsePut"), txn(6, "responseRange"), txn(7, "responseDeleteRange")];
  expect(await pausesBefore([range(5), ...writes, range(7)])).toEqual([0, 190, 0, 0, 0]);
});

it.each([
  ["a write", txn(7, "responsePut")],
  ["a read", txn(6, "responseRange")],
  ["no operation", txn(6)],
])("throttled() notices another client's write before a transaction with %s", async (_, response) => {
  expect(await pausesBefore([range(5), response, range(7)])).toEqual([0, 190, 190]);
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
  const page = (revision: number, bytes: number) => ({
    ...range(revision),
    kvs: [{ key: Buffer.of(1), value: Buffer.alloc(bytes) }],
  });
  const pauses = await pausesBefore([page(5, 100), page(6, 2e6), page(7, 0)]);
  expect(pauses.map(Math.round)).toEqual([0, 4, 190]);
});
