import { expect, it } from "vitest";
import { connect } from "../index.ts";
import { FakeServer } from "../testing/fake-server.ts";
import { Lease } from "../wire/index.ts";
import { ClusterChoice } from "./choice.ts";

it("a job refuses the answer of another cluster on the same connection, as a proxy may give it", async () => {
  await using proxy = await FakeServer.start();
  let clusterId = 1n;
  proxy.on(Lease.methods.leaseLeases, () => ({ header: { clusterId }, leases: [{ id: clusterId }] }));
  const clusterChoice = new ClusterChoice({ hasSeveral: false, follows: false, warn() {} });
  await using client = await connect({ endpoints: [proxy.endpoint], clusterChoice });
  expect(await client.lease.list()).toMatchObject({ leases: [{ id: 1n }] });

  clusterId = 2n;
  await expect(client.lease.list()).rejects.toThrow(`no endpoint answers for cluster 1: ${proxy.endpoint} is in 2`);
});
