import { EtcdError, LeaderKey, type RangeRequest, RangeResponse } from "@etcd-ts/client/wire";
import { expect, it } from "vitest";
import type { EtcdServer } from "../../etcdserver/index.ts";
import { ifStillLeader } from "./election.ts";
import { LocalClient } from "./local-client.ts";

it("an empty leader key is refused before it is proposed", async () => {
  const proposed: unknown[] = [];
  const server = { keys: { txn: (request: unknown) => proposed.push(request) } } as unknown as EtcdServer;
  const client = new LocalClient(server, {});
  for (const value of [undefined, Buffer.from("a")]) {
    const request = ifStillLeader(LeaderKey.create(), value, 1n);
    await expect(client.txn(request)).rejects.toThrow(new EtcdError("EmptyKey"));
  }
  expect(proposed).toEqual([]);
});

it("a follower that lags does not give the turn to a key that the cluster has deleted", async () => {
  const own = { prefix: Buffer.from("a/"), key: Buffer.from("a/1"), createRevision: 5, modRevision: 5 };
  const range = ({ rangeEnd, serializable }: RangeRequest) => {
    const kvs = serializable && rangeEnd.length === 0 ? [own] : [];
    return { pieces: [RangeResponse.encode({ header: { revision: 5 }, kvs })] };
  };
  const client = new LocalClient({ reads: { range } } as unknown as EtcdServer, {});
  expect(await client.waitForTurn(own)).toBeUndefined();
});
