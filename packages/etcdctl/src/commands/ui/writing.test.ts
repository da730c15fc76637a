import type { CallOptions } from "@etcd-ts/client";
import { ClusterChoice } from "@etcd-ts/client/internal";
import { KV } from "@etcd-ts/client/wire";
import { expect, test } from "vitest";
import type { CommandContext } from "../../context.ts";
import { Writing, type WritingOptions } from "./writing.ts";

test("a change that the page has begun does not go on in a restored cluster, but a new one does", async () => {
  const clusterChoice = new ClusterChoice({ hasSeveral: true, follows: true, warn() {} });
  clusterChoice.assume(1n);
  const call = async (_method: unknown, _request: unknown, { signal }: CallOptions) => signal?.throwIfAborted();
  const connect = async () => ({ client: { call, endpoints: [] }, clusterChoice });
  const writing = new Writing({} as CommandContext, { connect } as unknown as WritingOptions);
  const begun = await writing.connect();

  clusterChoice.assume(2n);
  await expect(begun.client.call(KV.methods.txn, {})).rejects.toThrow("another cluster, or to a restored one");
  await expect((await writing.connect()).client.call(KV.methods.txn, {})).resolves.toBeUndefined();
});
