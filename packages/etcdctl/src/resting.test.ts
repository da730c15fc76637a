import { KV } from "@etcd-ts/client/wire";
import { expect, it } from "vitest";
import type { CallClient } from "./context.ts";
import { resting } from "./resting.ts";

it("resting() pauses after a call only if the revision has changed", async () => {
  const revisions = [5, 5, 6, 7, 7, 7];
  let nowMs = 0;
  const rests: string[] = [];
  const member = {
    endpoints: [],
    async call() {
      nowMs += 10;
      return { header: { revision: revisions.shift() } };
    },
  } as unknown as CallClient;
  const client = resting(
    member,
    () => nowMs,
    async (ms) => void rests.push(`${revisions.length} left: ${ms}`),
  );
  while (revisions.length > 0) await client.call(KV.methods.range, {});
  // The first response has no earlier revision to compare with, so a pause follows.
  expect(rests).toEqual(["5 left: 190", "3 left: 190", "2 left: 190"]);
});
