/** Tests who gets a lock, a leadership, a lease or a token, on one member with auth enabled. It opens no ports. */
import { EtcdError, type LeaderKey, PermissionType, PutRequest, TxnRequest } from "@etcd-ts/client/wire";
import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";
import type { ApiDeps } from "./api/v3/context.ts";
import { electionService } from "./api/v3/election.ts";
import { keyUnder, LocalClient, prefixOf } from "./api/v3/local-client.ts";
import { lockService } from "./api/v3/lock.ts";
import { Passwords } from "./auth/passwords.ts";
import { type RunningMember, startMember } from "./boot.ts";
import { configFromArguments } from "./config/testing/from-arguments.ts";
import type { Server } from "./etcdserver/index.ts";
import { EMPTY_BYTES, prefixEnd, utf8Bytes } from "./lib/bytes.ts";
import { systemClock } from "./lib/clock.ts";
import { silentLogger } from "./lib/log.ts";
import { systemRandom } from "./lib/random.ts";
import { VirtualClock } from "./lib/testing/virtual-clock.ts";
import { WAITING_READS_PER_CLIENT_MAX } from "./mvcc/limits.ts";
import { MvccStore } from "./mvcc/store.ts";
import { removeFolders, temporaryFolder } from "./storage/testing/small-members.ts";

const ROOT = { asRoot: true } as const;
const ANN = { certCommonName: "ann" };
const DENIED = { kind: "PermissionDenied" };
let member: RunningMember;
let server: Server;
let names = 0;
/** Drives only the renewals of waiting calls. */
const clock = new VirtualClock();

beforeAll(async () => {
  const config = configFromArguments(["--data-dir", temporaryFolder(), "--unsafe-no-fsync"]);
  const onFatal = (error: unknown) => expect.fail(String(error));
  member = await startMember(
    { ...config, clientCertAuth: true },
    { clock: systemClock, random: systemRandom, logger: silentLogger, onFatal, backendCommits: "inline" },
  );
  server = member.server;
  await server.ready;
  for (const name of ["root", "ann"]) {
    await server.users.userAdd({ name, password: "", hashedPassword: "", options: { noPassword: true } }, {});
    await server.users.roleAdd({ name }, {});
    await server.users.userGrantRole({ user: name, role: name }, {});
  }
  await server.users.authEnable({}, {});
});
afterAll(async () => {
  await member.stop();
  removeFolders();
});

const grantLease = async (): Promise<bigint> => (await server.leases.grant({ id: 0n, ttl: 1000 }, ROOT)).id;
const revoke = (id: bigint) => server.leases.revoke({ id }, ROOT);

/** Sets ann's rights on a prefix, by default a new one, and returns it. */
async function permit(permType: PermissionType, key: Uint8Array = utf8Bytes(`name-${++names}.`)): Promise<Uint8Array> {
  await server.users.roleGrantPermission({ name: "ann", perm: { permType, key, rangeEnd: prefixEnd(key) } }, ROOT);
  return key;
}

/** Calls a method of the lock or the election service as ann. */
function call(method: string, request: object, signal = new AbortController().signal) {
  const deps = { server, clock } as unknown as ApiDeps;
  const handler = lockService(deps).handlers[method] ?? electionService(deps).handlers[method];
  const context = { signal, metadata: new Map(), peer: { address: "ann", commonName: "ann" }, whenOver() {} };
  const run = handler as (request: unknown, context: unknown) => Promise<{ readonly leader?: LeaderKey }>;
  return run({ value: EMPTY_BYTES, ...request }, context);
}

/** Takes a step, and waits until a contender has begun to watch the key before its own. */
async function untilWaiting(step: () => unknown): Promise<void> {
  using newStream = vi.spyOn(server.watch, "newStream");
  await step();
  await vi.waitUntil(() => newStream.mock.calls.length > 0, { interval: 1, timeout: 60_000 });
}

describe.each(["lock", "campaign"])("%s", (method) => {
  async function held() {
    const owner = { name: await permit(PermissionType.ReadWrite), lease: await grantLease() };
    await call(method, owner);
    return owner;
  }

  /** Returns a contender that has to wait. */
  async function queue(name: Uint8Array, given?: bigint) {
    const lease = given ?? (await grantLease());
    const stop = new AbortController();
    const begin = () =>
      call(method, { name, lease }, stop.signal).then(
        () => "granted",
        () => "refused",
      );
    let outcome: Promise<string> | undefined;
    const waiting = untilWaiting(() => {
      outcome = begin();
    });
    expect(await Promise.race([waiting, outcome])).toBeUndefined();
    return { lease, stop, outcome };
  }

  it("a waiter gets its turn only when all before it are gone, and never after its own lease has ended", async () => {
    const { name, lease } = await held();
    const second = await queue(name);
    const third = await queue(name);
    expect(await Promise.race([untilWaiting(() => revoke(second.lease)), third.outcome])).toBeUndefined();
    expect(await second.outcome).toBe("refused");
    await revoke(lease);
    expect(await third.outcome).toBe("granted");
  });

  it("a waiter that gives up leaves the queue", async () => {
    const { name } = await held();
    const waiter = await queue(name);
    waiter.stop.abort();
    expect(await waiter.outcome).toBe("refused");
    expect((await new LocalClient(server, ROOT).oldest(prefixOf(name))).count).toBe(1);
  });

  it("a repeated request keeps its place, also when the first one gives up", async () => {
    const owner = await held();
    const waiter = await queue(owner.name);
    const again = await queue(owner.name, waiter.lease);
    await call(method, owner);
    waiter.stop.abort();
    expect(await waiter.outcome).toBe("refused");
    await revoke(owner.lease);
    expect(await again.outcome).toBe("granted");
  });

  it("a call queues again if an abandoned one with its lease comes later, and withdraws the key", async () => {
    const { name, lease } = await held();
    const waiter = await queue(name);
    const abandoned = await queue(name, waiter.lease);
    expect(await Promise.race([untilWaiting(() => abandoned.stop.abort()), waiter.outcome])).toBeUndefined();
    await revoke(lease);
    expect(await waiter.outcome).toBe("granted");
  });

  it("a call without a lease leaves none if it is refused, or gives up", async () => {
    const { name } = await held();
    const before = (await server.leases.list(ROOT)).leases;
    await expect(call(method, { name: await permit(PermissionType.Read), lease: 0n })).rejects.toMatchObject(DENIED);
    const waiter = await queue(name, 0n);
    waiter.stop.abort();
    await waiter.outcome;
    expect((await server.leases.list(ROOT)).leases).toEqual(before);
  });

  it.each([0, 1])("call %i of two with one lease cannot withdraw after the other was granted", async (late) => {
    const { name, lease } = await held();
    const first = await queue(name);
    const calls = [first, await queue(name, first.lease)];
    const resumed = Promise.withResolvers<void>();
    const { withdraw } = LocalClient.prototype;
    using spy = vi.spyOn(LocalClient.prototype, "withdraw").mockImplementation(async (queued) => {
      await resumed.promise;
      await withdraw.call(new LocalClient(server, ROOT), queued);
    });
    calls[late]?.stop.abort();
    await vi.waitUntil(() => spy.mock.calls.length > 0);
    await revoke(lease);
    expect(await calls[1 - late]?.outcome).toBe("granted");

    resumed.resolve();
    await calls[late]?.outcome;
    expect((await new LocalClient(server, ROOT).oldest(prefixOf(name))).kvs).toMatchObject([{ lease: first.lease }]);
  });

  it("a call without a lease renews its own while it waits, and for the last time at the grant", async () => {
    const { name, lease } = await held();
    const waiter = await queue(name, 0n);
    using keepAlive = vi.spyOn(server.leases, "keepAlive");
    clock.advance(10_000);
    expect(keepAlive).toHaveBeenCalledTimes(1);
    await revoke(lease);
    expect(await waiter.outcome).toBe("granted");
    clock.advance(60_000);
    expect(keepAlive).toHaveBeenCalledTimes(2);
  });

  it("a waiter that loses the right to write is refused, and leaves the queue while the owner stays", async () => {
    const { name } = await held();
    const waiter = await queue(name);
    await permit(PermissionType.Read, name);
    expect(await waiter.outcome).toBe("refused");
    expect((await new LocalClient(server, ROOT).oldest(prefixOf(name))).count).toBe(1);
  });

  it("a user needs the right to write in order to queue, and to read for as long as it waits", async () => {
    await expect(call(method, { name: await permit(PermissionType.Read), lease: 0n })).rejects.toMatchObject(DENIED);
    const { name, lease } = await held();
    const waiter = await queue(name);
    await permit(PermissionType.Write, name);
    await revoke(lease);
    expect(await waiter.outcome).toBe("refused");
  });
});

describe("a caller that goes while its lock request is committed", () => {
  function lockAndGo(request: object) {
    const stop = new AbortController();
    const txn = server.keys.txn.bind(server.keys);
    const spy = vi.spyOn(server.keys, "txn").mockImplementationOnce((...args) => {
      stop.abort();
      return txn(...args);
    });
    return call("lock", request, stop.signal).finally(() => spy.mockRestore());
  }

  it("keeps the lock that it held before, so the next waiter does not get it too", async () => {
    const owner = { name: await permit(PermissionType.ReadWrite), lease: await grantLease() };
    const key = keyUnder(prefixOf(owner.name), owner.lease);
    const waiter = { ...owner, lease: await grantLease() };
    await call("lock", owner);
    let waiting: Promise<unknown> | undefined;
    await untilWaiting(() => {
      waiting = call("lock", waiter);
    });

    expect(await lockAndGo(owner)).toMatchObject({ key });
    await call("unlock", { key });
    await waiting;
  });

  it("does not get a free lock", async () => {
    const name = await permit(PermissionType.ReadWrite);
    await expect(lockAndGo({ name, lease: await grantLease() })).rejects.toThrow("aborted");
    expect((await new LocalClient(server, ROOT).oldest(prefixOf(name))).kvs).toEqual([]);
  });
});

it("a client's many reads of queues wait for each other, and none is refused", async () => {
  const client = new LocalClient(server, { ...ROOT, client: "busy" });
  const prefix = prefixOf(await permit(PermissionType.Read));
  const range = server.reads.range.bind(server.reads);
  let running = 0;
  using _range = vi.spyOn(server.reads, "range").mockImplementation(async (...args) => {
    if (++running > WAITING_READS_PER_CLIENT_MAX) throw new EtcdError("TooManyRequests");
    const answer = await range(...args);
    running--;
    return answer;
  });
  const reads = Array.from({ length: WAITING_READS_PER_CLIENT_MAX + 1 }, () => client.oldest(prefix));
  expect((await Promise.allSettled(reads)).filter(({ status }) => status === "rejected")).toEqual([]);
});

it("a former leader cannot proclaim, resign or withdraw for a later term of the same key", async () => {
  const candidate = { name: await permit(PermissionType.ReadWrite), lease: await grantLease() };
  const former = await call("campaign", candidate);
  await call("resign", former);
  const current = await call("campaign", candidate);
  await expect(call("proclaim", former)).rejects.toMatchObject({ kind: "ElectionNotLeader" });
  await call("resign", former);
  const { name: prefix, key, rev: createRevision } = former.leader ?? expect.fail("no leader");
  await new LocalClient(server, ANN).withdraw({ prefix, key, createRevision, modRevision: createRevision });
  await call("proclaim", current);
  expect(await call("leader", candidate)).toMatchObject({ kv: { createRevision: current.leader?.rev } });
});

it("a user can neither release nor observe what is outside its keys", async () => {
  const key = await permit(PermissionType.Read);
  await expect(call("unlock", { key })).rejects.toMatchObject(DENIED);
  await expect(call("leader", { name: utf8Bytes("other") })).rejects.toMatchObject(DENIED);
  await expect(new LocalClient(server, ANN).forObserving(utf8Bytes("other"))).rejects.toMatchObject(DENIED);
  await expect(new LocalClient(server, ANN).checkObserver(utf8Bytes("other/"))).rejects.toMatchObject(DENIED);
});

it.each([
  ["read", PermissionType.Read, [false, true, true]],
  ["write", PermissionType.Write, [true, false, false]],
])("the right to %s a lease's keys decides whether a user may renew it or see it", async (_, permType, expected) => {
  const { leases } = server;
  const id = await grantLease();
  await server.keys.put(PutRequest.create({ key: await permit(permType), lease: id }), ROOT);
  const calls = [leases.keepAlive(id, ANN), leases.timeToLive({ id, keys: true }, ANN), leases.list(ANN)];
  const outcomes = await Promise.allSettled(calls);
  await revoke(id);
  expect(outcomes.map(({ status }) => status === "fulfilled")).toEqual(expected);
});

it("a transaction tells a user nothing about other keys, not even by its error", async () => {
  const key = utf8Bytes("missing");
  const success = [
    { request: { kind: "requestPut", value: { key, ignoreValue: true } } },
    { request: { kind: "requestRange", value: { key, revision: 1 } } },
  ] as const;
  const request = TxnRequest.create({ success: [...success] });
  await expect(server.keys.txn(request, ROOT)).rejects.toMatchObject({ kind: "KeyNotFound" });
  await expect(server.keys.txn(request, ANN)).rejects.toMatchObject(DENIED);

  // Its limit would reveal how many keys a range has.
  using count = vi.spyOn(MvccStore.prototype, "checkCompares");
  const counting = TxnRequest.create({ compare: [{ key, rangeEnd: prefixEnd(key) }] });
  await expect(server.keys.txn(counting, ANN)).rejects.toMatchObject(DENIED);
  expect(count).not.toHaveBeenCalled();
});

it("a login gets no token for a password that is changed while it is being checked", async () => {
  using _hash = vi.spyOn(Passwords.prototype, "hash").mockImplementation(async (password) => password);
  using compare = vi.spyOn(Passwords.prototype, "compare").mockImplementation(async (given, hash) => given === hash);
  const bob = { name: "bob", password: "old", hashedPassword: "", options: undefined };
  await server.users.userAdd(bob, ROOT);
  compare.mockImplementationOnce(async () => {
    await server.users.userChangePassword({ ...bob, password: "new" }, ROOT);
    return true;
  });
  await expect(server.users.authenticate(bob, {})).rejects.toMatchObject({ kind: "AuthFailed" });
});
