import { WatchResponse } from "@etcd-ts/client/wire";
import { expect, it } from "vitest";
import type { CtlClient } from "../../context.ts";
import { Follower } from "./follower.ts";

it.each([
  ["same", undefined],
  ["else", "the cluster has another history at revision 2, as after a restore"],
])("with encryption, a new watch compares the value of the last revision: %s", async (again, ending) => {
  const values = ["same", again];
  async function* watch() {
    const kv = { key: Buffer.from("k"), value: Buffer.from(values.shift()!), modRevision: 2 };
    yield WatchResponse.decode(WatchResponse.encode({ events: [{ kv }] }));
  }
  const follower = new Follower({ kv: { watch } } as unknown as CtlClient, { revision: 1, digest: "" }, true);
  // Each watch ends after its one response.
  await follower.reach(3, 10_000);
  await follower.reach(3, 10_000);
  expect([values, follower.revision, follower.ending]).toEqual([[], 2, ending]);
});
