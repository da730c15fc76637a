import { expect, it } from "vitest";
import { InternalRaftRequest } from "../../pb/etcdserverpb.ts";
import { Entry } from "../../pb/raftpb.ts";
import { PendingRevocations } from "./pending-revocations.ts";
import { IndexWaiters } from "../consensus/waiters.ts";

it("a lease has a pending revocation until all its committed revocations are applied", () => {
  const log: Entry[] = [Entry.create({ index: 1 })];
  const commit = (request: Partial<InternalRaftRequest>) =>
    log.push(Entry.create({ index: log.length + 1, data: InternalRaftRequest.encode(request) }));
  const applied = new IndexWaiters();
  const revocations = new PendingRevocations({ committedEntries: (index) => log.slice(index - 1) }, applied);
  const pending = () => [5n, 6n, 7n].filter((id) => revocations.has(id));
  commit({ leaseGrant: { id: 7n, ttl: 9 } });
  expect(pending()).toEqual([]);
  for (const id of [5n, 6n, 5n]) commit({ leaseRevoke: { id } });
  expect(pending()).toEqual([5n, 6n]);
  applied.reach(4);
  expect(pending()).toEqual([5n]);
  applied.reach(5);
  expect(pending()).toEqual([]);
});
