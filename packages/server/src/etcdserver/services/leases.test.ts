import { expect, it } from "vitest";
import { EtcdError } from "@etcd-ts/client/wire";
import { Headers } from "../headers.ts";
import type { LeaderRequest } from "../consensus/leadership.ts";
import { CHECKED_KEYS_PER_SLICE } from "../limits.ts";
import { Leases, type LeasesDeps } from "./leases.ts";
import { PrimaryLessor, type PrimaryLessorDeps } from "./primary-lessor.ts";

const headers = new Headers({ clusterId: 1n, memberId: 2n, currentRevision: () => 9, raftTerm: () => 3 });

function setUp(
  isLeader: boolean,
  outcomes: readonly { readonly kind: string; readonly ttlSeconds?: number }[],
  longWrite?: Promise<void>,
  { isLagging = false, access = { isEnabled: false, auth: {} } } = {},
) {
  const proposed: unknown[] = [];
  const renewals = [...outcomes];
  const deps = {
    access,
    headers,
    leadership: {
      isLocal: isLeader,
      hasTicked: () => true,
      isConfirmed: async () => true,
      waitApplied: async () => (isLagging ? new Promise(() => {}) : longWrite),
      ask: (request: LeaderRequest<unknown>) =>
        isLeader ? request.serve() : request.forward(7n, new AbortController().signal),
    },
    state: {
      store: { longWrite },
      lessor: { isPrimary: true, has: (id: bigint) => id >= 4n, renew: () => renewals.shift() },
      quota: { allows: () => false },
    },
    revocations: { has: (id: bigint) => id === 5n },
    proposals: { proposeLocally: async (body: unknown) => void proposed.push(body), refuseForSpace },
    reads: { noteActivity: () => {} },
    transport: {
      renewLease: async (leaderId: bigint, id: bigint) => Number(leaderId * 100n + id),
      leaseTimeToLive: async () => ({ header: {}, ttl: 3 }),
    },
    env: {},
  };
  const primary = new PrimaryLessor(deps as unknown as PrimaryLessorDeps);
  const leases = new Leases({ ...deps, primary } as unknown as LeasesDeps);
  return { leases, proposed };
}

const refuseForSpace = () => Promise.reject(new EtcdError("NoSpace"));

it("keepAlive() answers synchronously as the leader, and asks the leader otherwise", async () => {
  const { leases } = setUp(true, [{ kind: "renewed", ttlSeconds: 5 }]);
  expect(leases.keepAlive(4n, {})).toEqual({ header: headers.now(), id: 4n, ttl: 5 });
  expect(await setUp(false, []).leases.keepAlive(4n, {})).toEqual({ header: headers.now(), id: 4n, ttl: 704 });
});

it("keepAlive() clears a checkpointed TTL through raft before it renews the lease", async () => {
  const checkpointed = { kind: "checkpointed" };
  const { leases, proposed } = setUp(true, [checkpointed, checkpointed, { kind: "renewed", ttlSeconds: 5 }]);
  expect(await leases.keepAlive(4n, {})).toMatchObject({ ttl: 5 });
  expect(proposed).toEqual([{ leaseCheckpoint: { checkpoints: [{ id: 4n, remainingTtl: 0 }] } }]);
});

it("keepAlive() renews a known lease during a long write, and waits for pending grants and revocations", async () => {
  const { leases } = setUp(true, Array(3).fill({ kind: "renewed", ttlSeconds: 5 }), new Promise(() => {}));
  expect(await Promise.race([3n, 5n, 4n].map((id) => leases.keepAlive(id, {})))).toMatchObject({ id: 4n, ttl: 5 });
});

it("keepAlive() renews a known lease at once while the leader's disk is behind", async () => {
  const renew = (id: bigint) =>
    setUp(true, [{ kind: "renewed", ttlSeconds: 5 }], undefined, { isLagging: true }).leases.keepAlive(id, {});
  // The first lease is unknown so far, the second is about to be revoked.
  const waiting = [renew(3n), renew(5n)];
  await new Promise(setImmediate);
  expect(await Promise.race([...waiting, renew(4n)])).toMatchObject({ id: 4n, ttl: 5 });
});

it("keepAlive() checks the permission for keys that are attached while it waits for a pending grant", async () => {
  let hasForeignKey = false;
  const checkLease = () => {
    if (hasForeignKey) throw new EtcdError("PermissionDenied");
  };
  const applied = new Promise(setImmediate).then(() => {
    hasForeignKey = true;
  });
  const access = { isEnabled: true, auth: { store: { checkLease } }, requireUser() {} };
  const { leases } = setUp(true, [{ kind: "renewed", ttlSeconds: 5 }], applied, { access });
  await expect(leases.keepAlive(3n, {})).rejects.toMatchObject({ kind: "PermissionDenied" });
});

it("timeToLive() through a follower has the follower's header", async () => {
  const answer = await setUp(false, []).leases.timeToLive({ id: 4n, keys: false }, {});
  expect(answer).toEqual({ header: headers.now(), ttl: 3 });
});

it("grant() refuses a lease over quota", async () => {
  await expect(setUp(true, []).leases.grant({ id: 0n, ttl: 5 }, {})).rejects.toMatchObject({ kind: "NoSpace" });
});

it.each([
  ["its first key is another user's", 0, 1, "PermissionDenied"],
  ["the last of many keys is another user's", CHECKED_KEYS_PER_SLICE, 1, "PermissionDenied"],
  ["the roles have changed meanwhile", -1, 2, "AuthOldRevision"],
])("timeToLive() withholds the leader's list of keys if %s", async (_, foreignAt, revision, kind) => {
  const keys = Array.from({ length: CHECKED_KEYS_PER_SLICE + 1 }, (_, at) => (at === foreignAt ? "foreign" : "own"));
  const store = {
    revision: 1,
    // This member has not applied the foreign key yet.
    checkLease() {},
    checkLeaseKeys(_caller: unknown, some: string[]) {
      if (some.includes("foreign")) throw new EtcdError("PermissionDenied");
    },
  };
  const timeToLive = async () => {
    store.revision = revision;
    return { keys };
  };
  const leases = new Leases({
    access: { isEnabled: true, auth: { store }, requireUser() {} },
    primary: { timeToLive },
    state: { store: { reads: { nextTurn() {} } } },
  } as unknown as LeasesDeps);
  await expect(leases.timeToLive({ id: 4n, keys: true }, {})).rejects.toMatchObject({ kind });
});
