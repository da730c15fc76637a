/**
 * A registry of services has a lease for each key. A follower of etcd opens a connection to its leader for each call
 * about a lease that is under way, so the leader's open files show how many calls a job sends at once.
 */
import fs from "node:fs";
import { mapBounded } from "../../../packages/cli/src/index.ts";
import { KV, Lease } from "@etcd-ts/client/wire";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { must, realBin } from "../harness/processes.ts";
import { type Slot, TestCluster } from "../harness/test-cluster.ts";
import { costOf } from "./meter.ts";

const LEASES = 2_000;
const CONNECTIONS_MAX = 200;

describe.skipIf(!realBin || process.platform !== "linux")("the cost of a lease for each key", () => {
  let cluster: TestCluster;
  let leader: Slot;
  let follower: Slot;

  beforeAll(async () => {
    cluster = await TestCluster.start({ bins: [realBin!, realBin!], flags: ["--unsafe-no-fsync"] });
    const client = await cluster.client;
    const ids = Array.from({ length: LEASES }, (_, i) => BigInt(i + 1));
    await mapBounded(ids, 100, async (id) => {
      await client.call(Lease.methods.leaseGrant, { id, ttl: 3_600 });
      await client.call(KV.methods.put, { key: Buffer.from(`/services/${id}`), lease: id });
    });
    leader = await cluster.leader();
    follower = cluster.slots.find((each) => each !== leader)!;
  });

  afterAll(() => cluster?.[Symbol.asyncDispose]());

  it("export asks once for each lease, and only for a few at a time", async () => {
    const openFiles = (): number => fs.readdirSync(`/proc/${leader.member!.process.pid}/fd`).length;
    const before = openFiles();
    let peak = before;
    using _sampling = setInterval(() => (peak = Math.max(peak, openFiles())), 20);

    const { requests } = await costOf(follower.member!, async () => {
      const lines = await must("etcdctl", [`--endpoints=${follower.endpoint}`, "export", "--prefix", "/services/"]);
      expect(lines.match(/"ttl":3600/g)).toHaveLength(LEASES);
      return 0;
    });
    expect(requests).toBeLessThan(LEASES + 50);
    expect(Math.max(peak, openFiles()) - before).toBeLessThan(CONNECTIONS_MAX);
  });
});
