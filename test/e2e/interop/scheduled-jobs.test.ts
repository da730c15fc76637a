/** The defragmentations that run unattended, on three stock members. */
import { Lease } from "@etcd-ts/client/wire";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { runInstalled } from "../harness/advice.ts";
import { realBin } from "../harness/processes.ts";
import { TestCluster } from "../harness/test-cluster.ts";

describe.skipIf(!realBin)("on three members of etcd with over 100 MB", () => {
  let cluster: TestCluster;
  const endpoints = () => cluster.slots.map(({ endpoint }) => endpoint).join();

  beforeAll(async () => {
    // A loaded machine must cause no election of its own.
    const flags = ["--unsafe-no-fsync"];
    cluster = await TestCluster.start({ bins: Array(3).fill(realBin), electionMs: 5_000, flags });
    const client = await cluster.client;
    for (let i = 0; i < 101; i++) await client.put(`/large/${i}`, "v".repeat(1_000_000));
  });

  afterAll(() => cluster?.[Symbol.asyncDispose]());

  it("defrag transfers leadership by itself only if all leases are short", async () => {
    const client = await cluster.client;
    const defrag = (...flags: string[]) =>
      runInstalled("etcdctl", [`--endpoints=${endpoints()}`, "defrag", "--cluster", "--when=size > 0", ...flags]);
    const event = await client.call(Lease.methods.leaseGrant, { ttl: 3_660 });
    await client.call(Lease.methods.leaseGrant, { ttl: 300 });
    const first = await cluster.leader();
    const { term } = await cluster.state(first);

    expect(await defrag("--dry-run")).toMatchObject({ code: 0, stderr: expect.not.stringContaining("leadership") });
    expect(await defrag()).toMatchObject({ code: 0, stdout: expect.stringContaining("on 3 of 3 members") });
    expect(await cluster.state(first)).toMatchObject({ term, leader: first.id });

    await client.call(Lease.methods.leaseRevoke, { id: event.id });
    expect(await defrag()).toMatchObject({ code: 0, stderr: expect.stringContaining("has handed its leadership") });
    expect((await cluster.leader()).name).not.toBe(first.name);
  });
});
