import { EtcdError, Lease } from "@etcd-ts/client/wire";
import { expect, test } from "vitest";
import { Leases } from "./leases.ts";

test("a lease that may be granted again costs one call, whether or not it exists", async () => {
  const calls: string[] = [];
  const call = async ({ path }: { path: string }, { id }: { id: bigint }) => {
    calls.push(path);
    if (id === 1n) throw new EtcdError("LeaseExist");
  };
  const leases = new Leases({ client: { call }, timeoutMs: 1 } as never, "grant");
  for (const lease of [1n, 2n]) await leases.choose({ lease, grantedTtl: 60 });
  const prepared = await Promise.all([leases.prepare([1n, 2n]), leases.prepare([2n, 1n])]);
  expect(prepared.flat()).toEqual([1n, 2n, 2n, 1n]);
  expect(calls).toEqual([Lease.methods.leaseGrant.path, Lease.methods.leaseGrant.path]);
});
