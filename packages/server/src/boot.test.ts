// @module-tag slow
/** A whole member in this process, with a temporary data directory and without ports. */
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import os from "node:os";
import path from "node:path";
import {
  AlarmAction,
  AlarmType,
  CompactionRequest,
  DeleteRangeRequest,
  EtcdError,
  HashKVRequest,
  LeaseGrantRequest,
  LeaseTimeToLiveRequest,
  MemberListRequest,
  PutRequest,
  RangeRequest,
  RangeResponse,
  TxnRequest,
} from "@etcd-ts/client/wire";
import { afterEach, describe, expect, it, vi } from "vitest";
import { electionService } from "./api/v3/election.ts";
import type { ApiDeps } from "./api/v3/context.ts";
import { type RunningEtcd, startMember } from "./boot.ts";
import { utf8Bytes, utf8Text } from "./lib/bytes.ts";
import { type Clock, systemClock } from "./lib/clock.ts";
import { silentLogger } from "./lib/log.ts";
import { systemRandom } from "./lib/random.ts";
import { yieldToEventLoop } from "./lib/wait.ts";
import type { CallContext, UnaryHandler } from "./rpc/index.ts";
import type { Config } from "./config/index.ts";
import { configFromArguments } from "./config/testing/from-arguments.ts";
import { decodeAnswer, type Server } from "./etcdserver/index.ts";

type Member = RunningEtcd & { readonly server: Server };

const cleanUps: (() => Promise<void> | void)[] = [];
afterEach(async () => {
  for (const cleanUp of cleanUps.splice(0).reverse()) await cleanUp();
});

function temporaryDir(): string {
  const dir = fs.mkdtempSync(path.join(os.tmpdir(), "etcdserver-test-"));
  cleanUps.push(() => fs.rmSync(dir, { recursive: true, force: true }));
  return dir;
}

async function start(
  dataDir: string,
  changes: Partial<Config> = {},
  options: { clock?: Clock; logger?: typeof silentLogger } = {},
): Promise<Member> {
  const member = await startMember(
    { ...configFromArguments(["--data-dir", dataDir]), ...changes },
    {
      clock: options.clock ?? systemClock,
      random: systemRandom,
      logger: options.logger ?? silentLogger,
      onFatal: (error) => {
        throw error;
      },
      backendCommits: "inline",
    },
  );
  cleanUps.push(() => member.stop());
  await member.server.ready;
  return member;
}

const put = async (server: Server, key: string, value: string, lease = 0n) =>
  server.keys.put(PutRequest.create({ key: utf8Bytes(key), value: utf8Bytes(value), lease }), {});

async function get(server: Server, key: string, init: Partial<RangeRequest> = {}): Promise<string | undefined> {
  const answer = await server.reads.range(RangeRequest.create({ key: utf8Bytes(key), ...init }), {});
  const kv = decodeAnswer(RangeResponse, answer).kvs[0];
  return kv && utf8Text(kv.value);
}

const kindOf = (error: unknown) => (error instanceof EtcdError ? error.kind : error);
const refusal = (answer: PromiseLike<unknown>) => answer.then(() => "ok", kindOf);

/** Copies the data directory, in the state that a crash would leave: without anything that was not written yet. */
function crashCopy(dataDir: string): string {
  const copy = temporaryDir();
  fs.cpSync(dataDir, copy, { recursive: true, filter: (source) => !source.endsWith(".sock") });
  return copy;
}

it("Campaign does not elect a candidate whose lease expired while it waited", async () => {
  const { server } = await start(temporaryDir());
  const { handlers } = electionService({ server } as unknown as ApiDeps);
  const call = { metadata: new Map(), peer: { address: "" }, whenOver() {} } as unknown as CallContext;
  const leases: bigint[] = [];
  for (let i = 0; i < 2; i++) leases.push((await server.leases.grant(LeaseGrantRequest.create({ ttl: 60 }), {})).id);
  const campaign = (lease: bigint | undefined) =>
    (handlers["campaign"] as UnaryHandler<never>)(
      { name: utf8Bytes("e"), lease, value: utf8Bytes("v") } as never,
      call,
    );
  await campaign(leases[0]);
  const revision = server.header().revision;
  const second = refusal(Promise.resolve(campaign(leases[1])).catch((error: Error) => Promise.reject(error.message)));
  while (server.header().revision === revision) await yieldToEventLoop();
  for (const id of leases.toReversed()) await server.leases.revoke({ id: id as bigint }, {});
  expect(await second).toBe("election: not leader");
});

/** Imitates Windows: directories cannot be opened, and a named pipe (a file in this test) locks the data directory. */
function imitateWindows(): void {
  const { platform } = process;
  const cwd = process.cwd();
  const open = fs.promises.open;
  const spy = vi.spyOn(fs.promises, "open").mockImplementation(async (file, ...rest) => {
    const isDirectory = fs.statSync(String(file), { throwIfNoEntry: false })?.isDirectory();
    if (isDirectory)
      throw Object.assign(new Error(`EPERM: operation not permitted, open '${file}'`), { code: "EPERM" });
    return open(file, ...rest);
  });
  syncBuiltinESMExports();
  process.chdir(temporaryDir());
  Object.defineProperty(process, "platform", { value: "win32" });
  cleanUps.push(() => {
    Object.defineProperty(process, "platform", { value: platform });
    process.chdir(cwd);
    spy.mockRestore();
    syncBuiltinESMExports();
  });
}

describe("a member", () => {
  it("starts, locks its data directory and restarts on simulated Windows", async () => {
    imitateWindows();
    const dataDir = path.join(temporaryDir(), "new");
    const first = await start(dataDir);
    await put(first.server, "foo", "bar");
    await expect(start(dataDir)).rejects.toThrow(/in use by another process/);
    await first.stop();
    expect(await get((await start(dataDir)).server, "foo")).toBe("bar");
  });

  it("writes are committed and can be read back, with revisions and headers", async () => {
    const { server } = await start(temporaryDir());
    const first = await put(server, "foo", "bar");
    expect(first.header).toMatchObject({ clusterId: server.member.clusterId, memberId: server.member.id, revision: 2 });
    expect((await put(server, "foo", "baz")).header?.revision).toBe(3);
    expect(await get(server, "foo")).toBe("baz");
    expect(await get(server, "foo", { revision: 2 })).toBe("bar");
    const deleted = await server.keys.deleteRange(DeleteRangeRequest.create({ key: utf8Bytes("foo") }), {});
    expect(deleted).toMatchObject({ deleted: 1 });
    expect(deleted.header?.revision).toBe(4);
    expect(await get(server, "foo", { serializable: true })).toBeUndefined();
    expect(server.clusterVersion()).toBe("3.5.0");
    expect(server.raftView()).toMatchObject({ isLeader: true, isLearner: false, leaderId: server.member.id });
  });

  it("a write transaction that reads a future or compacted revision is refused before it is proposed", async () => {
    const { server } = await start(temporaryDir());
    await put(server, "a", "1");
    await put(server, "a", "2");
    await server.keys.compact(CompactionRequest.create({ revision: 3 }), {});
    const write = { request: { kind: "requestPut" as const, value: PutRequest.create({ key: utf8Bytes("b") }) } };
    const readAt = (revision: number) => {
      const value = RangeRequest.create({ key: utf8Bytes("a"), revision });
      return { request: { kind: "requestRange" as const, value } };
    };
    const nested = { request: { kind: "requestTxn" as const, value: TxnRequest.create({ success: [readAt(2)] }) } };
    const before = server.raftView().committedIndex;
    const txn = (request: Partial<TxnRequest>) => refusal(server.keys.txn(TxnRequest.create(request), {}));
    expect(await txn({ success: [write, readAt(4)] })).toBe("FutureRevision");
    expect(await txn({ success: [write, readAt(2)] })).toBe("Compacted");
    expect(await txn({ success: [write, nested] })).toBe("Compacted");
    expect(server.raftView().committedIndex).toBe(before);
    expect(await txn({ success: [write, readAt(3)], failure: [readAt(2)] })).toBe("ok");
  });

  it("the member has etcd's IDs, and publishes its name and client URLs", async () => {
    const { server } = await start(temporaryDir());
    expect(server.member.id.toString(16)).toBe("8e9e05c52164694d");
    expect(server.member.clusterId.toString(16)).toBe("cdf818194e3a8c32");
    const { members, header } = await server.members.list(MemberListRequest.create({ linearizable: true }), {});
    expect(header?.revision).toBe(0);
    expect(members).toEqual([
      {
        id: server.member.id,
        name: "default",
        peerUrls: ["http://localhost:2380"],
        clientUrls: ["http://localhost:2379"],
        isLearner: false,
      },
    ]);
  });

  it("concurrent writes each get their own revision", async () => {
    const { server } = await start(temporaryDir());
    const responses = await Promise.all(Array.from({ length: 500 }, (_, i) => put(server, `k${i}`, `${i}`)));
    const revisions = responses.map((response) => response.header?.revision as number);
    expect(new Set(revisions).size).toBe(500);
    expect(Math.max(...revisions)).toBe(501);
    const reads = await Promise.all(Array.from({ length: 500 }, (_, i) => get(server, `k${i}`)));
    expect(reads).toEqual(Array.from({ length: 500 }, (_, i) => `${i}`));
  });

  it("oversized requests are refused, and errors of apply are returned unchanged", async () => {
    const { server } = await start(temporaryDir());
    expect(await refusal(put(server, "k", "x".repeat(2 * 1024 * 1024)))).toBe("RequestTooLarge");
    expect(await refusal(put(server, "k", "v", 12345n))).toBe("LeaseNotFound");
    const future = CompactionRequest.create({ revision: 100 });
    expect(await refusal(server.keys.compact(future, {}))).toBe("FutureRevision");
    expect(await get(server, "k")).toBeUndefined();
  });

  it("transactions are executed; read-only ones bypass the log", async () => {
    const { server } = await start(temporaryDir());
    await put(server, "a", "1");
    const before = server.raftView().committedIndex;
    const read = await server.keys.txn(
      TxnRequest.create({
        success: [{ request: { kind: "requestRange", value: RangeRequest.create({ key: utf8Bytes("a") }) } }],
      }),
      {},
    );
    expect(server.raftView().committedIndex).toBe(before);
    expect([read.succeeded, read.header?.revision]).toEqual([true, 2]);
    const written = await server.keys.txn(
      TxnRequest.create({
        success: [
          { request: { kind: "requestPut", value: PutRequest.create({ key: utf8Bytes("b"), value: utf8Bytes("2") }) } },
          { request: { kind: "requestRange", value: RangeRequest.create({ key: utf8Bytes("b") }) } },
        ],
      }),
      {},
    );
    expect(written.header?.revision).toBe(3);
    const second = written.responses[1]?.response;
    expect(second?.kind === "responseRange" && utf8Text(second.value.kvs[0]?.value ?? new Uint8Array())).toBe("2");
  });

  it("all data, IDs and revisions survive a restart", async () => {
    const dataDir = temporaryDir();
    const before = await start(dataDir);
    for (let i = 0; i < 20; i++) await put(before.server, `k${i}`, `${i}`);
    const hash = await before.server.maintenance.hashKv(HashKVRequest.create({}), {});
    await before.stop();
    const { server } = await start(dataDir);
    expect(await get(server, "k7")).toBe("7");
    expect((await server.maintenance.hashKv(HashKVRequest.create({}), {})).hash).toBe(hash.hash);
    expect((await put(server, "more", "x")).header?.revision).toBe(22);
    expect(server.member.id).toBe(before.server.member.id);
  });

  it("a crash loses no acknowledged write, and no entry is applied twice", async () => {
    const dataDir = temporaryDir();
    const { server } = await start(dataDir, { backendBatchIntervalMs: 3_600_000 });
    for (let round = 0; round < 3; round++) {
      await Promise.all(Array.from({ length: 50 }, (_, i) => put(server, `r${round}-${i}`, "v")));
      if (round === 1) await server.maintenance.hash({}); // flushes the backend; later writes must come from the log
    }
    const hash = await server.maintenance.hashKv(HashKVRequest.create({}), {});
    const copy = crashCopy(dataDir);
    const after = await start(copy);
    expect((await after.server.maintenance.hashKv(HashKVRequest.create({}), {})).hash).toBe(hash.hash);
    expect(after.server.header().revision).toBe(151);
  });

  it("the member takes snapshots, and restarts with its keys, members and cluster version", async () => {
    const dataDir = temporaryDir();
    const changes = { snapshotCount: 50, snapshotCatchupEntries: 10 };
    const before = await start(dataDir, changes);
    for (let i = 0; i < 200; i++) await put(before.server, `k${i}`, `${i}`);
    await before.stop();
    const snaps = fs.readdirSync(path.join(dataDir, "member", "snap")).filter((name) => name.endsWith(".snap"));
    expect(snaps.length).toBeGreaterThanOrEqual(2);
    const { server } = await start(dataDir, changes);
    expect(await get(server, "k199")).toBe("199");
    expect(await get(server, "k0")).toBe("0");
    const { members } = await server.members.list(MemberListRequest.create({}), {});
    expect(members.map((member) => member.name)).toEqual(["default"]);
    expect(server.clusterVersion()).toBe("3.5.0");
  });

  it("stop() answers all pending requests", async () => {
    const { server, stop } = await start(temporaryDir());
    const writes = Array.from({ length: 20 }, (_, i) => refusal(put(server, `k${i}`, "v")));
    await stop();
    for (const outcome of await Promise.all(writes)) expect(["ok", "Stopped"]).toContain(outcome);
    expect(await refusal(put(server, "late", "v"))).toBe("Stopped");
    expect(await server.stopped).toBeUndefined();
  });
});

describe("leases of a member", () => {
  it("leases are granted, found, renewed, and revoked together with their keys", async () => {
    const { server } = await start(temporaryDir());
    const grant = await server.leases.grant(LeaseGrantRequest.create({ ttl: 100 }), {});
    expect(grant.id).toBeGreaterThan(0n);
    await put(server, "b", "1", grant.id);
    await put(server, "a", "1", grant.id);
    const info = await server.leases.timeToLive(LeaseTimeToLiveRequest.create({ id: grant.id, keys: true }), {});
    expect(info.grantedTtl).toBe(100);
    expect(info.keys.map(utf8Text)).toEqual(["a", "b"]);
    expect((await server.leases.keepAlive(grant.id, {})).ttl).toBe(100);
    expect((await server.leases.keepAlive(4711n, {})).ttl).toBe(0);
    expect((await server.leases.list({})).leases).toEqual([{ id: grant.id }]);
    const revoked = await server.leases.revoke({ id: grant.id }, {});
    expect(revoked.header?.revision).toBe(4);
    expect(await get(server, "a")).toBeUndefined();
    expect((await server.leases.timeToLive(LeaseTimeToLiveRequest.create({ id: grant.id }), {})).ttl).toBe(-1);
    expect(await refusal(server.leases.revoke({ id: grant.id }, {}))).toBe("LeaseNotFound");
  });

  it("leases survive a restart and expire by the leader's clock", async () => {
    const dataDir = temporaryDir();
    const before = await start(dataDir);
    const { id, ttl } = await before.server.leases.grant(LeaseGrantRequest.create({ ttl: 1 }), {});
    expect(ttl).toBe(2);
    await put(before.server, "gone", "1", id);
    await before.stop();
    const { server } = await start(dataDir, { tickMs: 10 });
    expect((await server.leases.list({})).leases).toEqual([{ id }]);
    const stream = server.watch.newStream();
    cleanUps.push(() => stream.close());
    while ((await server.leases.list({})).leases.length > 0) await systemClock.sleep(20);
    expect(await get(server, "gone")).toBeUndefined();
  });
});

describe("storage quota", () => {
  it("exceeding the quota raises NOSPACE and blocks writes until space is freed and the alarm is disarmed", async () => {
    const dataDir = temporaryDir();
    const { server } = await start(dataDir, { quotaBackendBytes: 2 * 1024 * 1024 });
    let outcome: unknown = "ok";
    for (let i = 0; i < 200 && outcome === "ok"; i++) outcome = await refusal(put(server, `k${i}`, "x".repeat(50_000)));
    expect(outcome).toBe("NoSpace");
    expect(server.alarms()).toEqual([{ memberId: server.member.id, alarm: AlarmType.NoSpace }]);
    expect(await refusal(put(server, "small", "1"))).toBe("NoSpace");
    expect((await server.maintenance.status({})).errors.join()).toContain("alarm:NOSPACE");
    await server.keys.deleteRange(DeleteRangeRequest.create({ key: utf8Bytes("k"), rangeEnd: utf8Bytes("l") }), {});
    const revision = server.header().revision;
    await server.keys.compact(CompactionRequest.create({ revision, physical: true }), {});
    await server.maintenance.defragment({});
    const alarm = { action: AlarmAction.Deactivate, memberId: server.member.id, alarm: AlarmType.NoSpace };
    expect((await server.maintenance.alarm(alarm, {})).alarms).toHaveLength(1);
    expect(await refusal(put(server, "small", "1"))).toBe("ok");
  });
});
