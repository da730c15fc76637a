// @module-tag slow
// The client against members that are connected but refuse, stall or have another history.
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { type ConnectOptions, connect, Election, toText } from "./index.ts";
import { type CallInfo, FakeServer, Status } from "./testing/fake-server.ts";
import {
  Auth,
  Code,
  EtcdError,
  EventType,
  FilterType,
  type Init,
  type KeyValue,
  KV,
  Lease,
  Lock,
  Maintenance,
  Watch,
} from "./wire/index.ts";

const key = Buffer.from("k");
const patiently = { timeout: 30_000 };

async function member(): Promise<FakeServer> {
  const fake = await FakeServer.start();
  onTestFinished(() => fake.stop());
  return fake;
}

/** Returns a client whose next call goes to the first member. */
async function clientOf(members: readonly FakeServer[], options: ConnectOptions = {}) {
  const endpoints = members.map(({ endpoint }) => endpoint);
  const client = await connect({ endpoints, ...options });
  onTestFinished(() => client.close());
  for (const endpoint of endpoints) await client.lease.list({ endpoint }).catch(() => {});
  return client;
}

describe.each([
  ["a learner of 3.5", new EtcdError("NotSupportedForLearner")],
  ["a learner of 3.6", new EtcdError("NotSupportedForLearner", { code: Code.FailedPrecondition })],
  ["a member without a leader", new EtcdError("NoLeader")],
])("beside %s", (_name, refusal) => {
  async function setUp() {
    const [bad, good] = [await member(), await member()];
    const refused = vi.fn((_request: unknown, _info: CallInfo) => Promise.reject(refusal));
    bad.on(KV.methods.put, refused).on(KV.methods.range, () => Promise.reject(refusal));
    bad.onStream(Watch.methods.watch, (stream) => stream.end(refusal));
    bad.onStream(Lease.methods.leaseKeepAlive, (stream) => stream.end(refusal));
    good.on(KV.methods.put, () => ({}));
    good.onStream(Watch.methods.watch, (stream) => stream.send({ created: true }));
    good.onStream(Lease.methods.leaseKeepAlive, (stream) => stream.onRequest(({ id }) => stream.send({ id, ttl: 9 })));
    return { client: await clientOf([bad, good]), refused, bad };
  }

  it("writes succeed, and only the first is refused", async () => {
    const { client, refused } = await setUp();
    for (let i = 0; i < 6; i++) await client.put("k", i);
    expect(refused.mock.calls.map(([, { metadata }]) => metadata.get("hasleader"))).toEqual(["true"]);
  });

  it.each([undefined, true])("a watch with requireLeader %s is created", async (requireLeader) => {
    const watcher = (await setUp()).client.kv.watch({ key }, { createdNotify: true, requireLeader });
    expect((await watcher[Symbol.asyncIterator]().next()).value).toMatchObject({ created: true });
  });

  it("keepAlive() and keepAliveOnce() renew a lease", async () => {
    expect((await (await setUp()).client.lease.keepAlive(5n).next()).value?.ttl).toBe(9);
    expect((await (await setUp()).client.lease.keepAliveOnce(5n)).ttl).toBe(9);
  });

  it("a watch that is bound to it throws", async () => {
    const { client, bad } = await setUp();
    const watcher = client.kv.watch({ key }, { endpoint: bad.endpoint, requireLeader: true });
    await expect(watcher[Symbol.asyncIterator]().next()).rejects.toMatchObject({ kind: refusal.kind });
  });
});

it("a read whose only endpoint is a learner ends with its refusal, unless it is promoted in time", async () => {
  const learner = await member();
  const range = vi.fn((): object | Promise<never> => Promise.reject(new EtcdError("NotSupportedForLearner")));
  learner.on(KV.methods.range, range);
  const client = await clientOf([learner]);
  await expect(client.call(KV.methods.range, { key }, { timeoutMs: 1_000 })).rejects.toMatchObject({
    kind: "NotSupportedForLearner",
  });

  range.mockImplementationOnce(() => Promise.reject(new EtcdError("NotSupportedForLearner"))).mockReturnValue({});
  expect((await client.call(KV.methods.range, { key })).count).toBe(0);
});

it("a write to a member that stalls fails, and is not sent to another", async () => {
  const [stalled, good] = [await member(), await member()];
  stalled.on(KV.methods.put, () => new Promise(() => {})).on(KV.methods.range, () => new Promise(() => {}));
  const put = vi.fn(() => ({}));
  good.on(KV.methods.put, put).on(KV.methods.range, () => ({}));
  const client = await clientOf([stalled, good]);
  await expect(client.put("k", "v")).rejects.toThrow(/does not answer; the call may or may not have been executed$/);
  expect(put).not.toHaveBeenCalled();
  for (let i = 0; i < 4; i++) await client.put("k", "v");
});

describe("keepAlive()", () => {
  it.each(["NoLeader", "NotPrimaryLessor", "RequestCancelled", "TooManyRequests"] as const)(
    "keepAlive() goes on after %s",
    async (kind) => {
      const fake = await member();
      let streams = 0;
      fake.onStream(Lease.methods.leaseKeepAlive, (stream) => {
        if (++streams === 1) stream.end(new EtcdError(kind));
        else stream.onRequest(({ id }) => stream.send({ id, ttl: 9 }));
      });
      expect((await (await clientOf([fake])).lease.keepAlive(5n).next()).value?.ttl).toBe(9);
    },
  );

  it.each([0, 1])(
    "keepAlive() asks a second member when the first is late, and keeps member %i if it answers",
    async (i) => {
      const members = [await member(), await member()];
      const streams: { answer(): void; signal: AbortSignal }[] = [];
      for (const fake of members) {
        fake.onStream(Lease.methods.leaseKeepAlive, ({ onRequest, send, signal }) => {
          onRequest(({ id }) => streams.push({ answer: () => send({ id, ttl: 60 }), signal }));
        });
      }
      const renewal = (await clientOf(members)).lease.keepAlive(5n, { aliveMs: 60_000 }).next();
      await vi.waitUntil(() => streams.length >= 2, patiently);
      streams[i]?.answer();
      expect((await renewal).value?.ttl).toBe(60);
      await vi.waitUntil(() => streams[1 - i]?.signal.aborted, patiently);
      expect(streams[i]?.signal.aborted).toBe(false);
    },
  );

  it("keepAlive() of a lease that the user may not renew does not end the others", async () => {
    const fake = await member();
    fake.onStream(Lease.methods.leaseKeepAlive, (stream) => {
      let isOver = false;
      stream.onRequest(({ id }) => {
        if (id === 1n) stream.end(new EtcdError("PermissionDenied"));
        isOver ||= id === 1n;
        if (!isOver) stream.send({ id, ttl: 9 });
      });
    });
    const { lease } = await clientOf([fake]);
    const results = await Promise.allSettled([lease.keepAlive(1n).next(), lease.keepAlive(2n).next()]);
    expect(results).toMatchObject([{ reason: { kind: "PermissionDenied" } }, { value: { value: { ttl: 9 } } }]);
  });
});

describe("logins", () => {
  const user = { username: "u", password: "p" };

  it("calls that are refused after the token was replaced do not log in again", async () => {
    const fake = await member();
    let logins = 0;
    fake.on(Auth.methods.authenticate, () => ({ token: `t${++logins}` }));
    const refusals: (() => void)[] = [];
    fake.on(KV.methods.range, (_request, { metadata }) => {
      if (metadata.get("token") !== "t1") return {};
      return new Promise((_, reject) => refusals.push(() => reject(new EtcdError("InvalidAuthToken"))));
    });
    const client = await clientOf([fake], user);
    const reads = [1, 2, 3].map(() => client.get("k").string());
    await vi.waitUntil(() => refusals.length === 3, patiently);
    for (const [i, refuse] of refusals.entries()) {
      refuse();
      await reads[i];
    }
    expect(logins).toBe(2);
  });

  it("a simple token is replaced after all connections were lost, as a restored etcd would hold its calls", async () => {
    const before = await member();
    before.on(Auth.methods.authenticate, () => ({ token: "old.900" }));
    const client = await clientOf([before], user);
    await before.stop();
    await using after = await FakeServer.start(before.port);
    const login = vi.fn(() => ({ token: "new.5" }));
    after.on(Auth.methods.authenticate, login);
    after.on(KV.methods.range, (_request, { metadata }) => ({ count: metadata.get("token") === "new.5" ? 1 : 0 }));
    for (let i = 0; i < 2; i++) expect((await client.kv.get("k")).count).toBe(1);
    expect(login).toHaveBeenCalledOnce();
  });

  it("a watch that a proxy cancels for its token logs in, also if the first login fails in an election", async () => {
    const fake = await member();
    let logins = 0;
    fake.on(Auth.methods.authenticate, () =>
      ++logins === 2 ? Promise.reject(new EtcdError("DeadlineExceeded")) : { token: `t${logins}` },
    );
    fake.onStream(Watch.methods.watch, ({ send, metadata }) => {
      send({ created: true });
      const cancelReason = "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token";
      if (metadata.get("token") === "t1") send({ canceled: true, cancelReason });
      else send({ events: [{ kv: { key, modRevision: 2 } }] });
    });
    expect((await (await clientOf([fake], user)).watch("k").next()).value?.revision).toBe(2);
  });
});

describe.each([Code.Unavailable, Code.DataLoss])("beside a member that reports damage with code %i", (code) => {
  async function setUp(text = "etcdserver: the database of this member is damaged") {
    const [bad, good] = [await member(), await member()];
    const damage = new Status(text.includes("corrupt") ? Code.DataLoss : code, text);
    for (const method of [KV.methods.range, KV.methods.put] as const)
      bad.on(method as never, () => Promise.reject(damage));
    bad.onStream(Watch.methods.watch, (stream) => stream.end(damage));
    for (const each of [bad, good]) each.on(Maintenance.methods.status, () => ({ header: { clusterId: 1n } }));
    good.on(KV.methods.range, () => ({}));
    good.onStream(Watch.methods.watch, (stream) => stream.send({ created: true }));
    return clientOf([bad, good]);
  }

  it("reads and watches go to another member, but a write is not repeated", async () => {
    expect(await (await setUp()).get("k")).toBeNull();
    const watcher = (await setUp()).kv.watch({ key }, { createdNotify: true });
    expect((await watcher[Symbol.asyncIterator]().next()).value).toMatchObject({ created: true });
    await expect((await setUp()).put("k", "v")).rejects.toThrow("damaged");
  });

  it("a corrupt cluster stays a final error", async () => {
    await expect((await setUp("etcdserver: corrupt cluster")).get("k")).rejects.toThrow("corrupt cluster");
  });
});

it.each([
  ["puts", FilterType.NoPut, EventType.Delete, [{ key, createRevision: 8, modRevision: 8 }]],
  ["deletions", FilterType.NoDelete, EventType.Put, []],
])("a watch without %s goes on if one revision both put and deleted its key", async (_name, filter, type, kvs) => {
  const fake = await member();
  const header = { clusterId: 1n, revision: 10 };
  fake.on(KV.methods.range, () => ({ header, kvs }));
  let streams = 0;
  fake.onStream(Watch.methods.watch, (stream) => {
    stream.send({ header, created: true });
    stream.send({ header, events: [{ type, kv: { key, modRevision: 8 + streams++ } }] });
    if (streams === 1) stream.end(new Status(Code.Unavailable, "gone"));
  });
  const watcher = (await clientOf([fake])).kv.watch({ key, startRevision: 8, filters: [filter] });
  const responses = watcher[Symbol.asyncIterator]();
  await responses.next();
  expect((await responses.next()).value).toMatchObject({ events: [{ kv: { modRevision: 9 } }] });
});

describe("a cluster that a watch reconnects to", () => {
  interface Cluster {
    readonly clusterId?: bigint;
    /** The revision of the member, and the one that a linearizable read finds. */
    readonly revisions: readonly [number, number];
    readonly kvs: readonly Init<KeyValue>[];
  }
  const at = (modRevision: number, value: string) => ({ key, modRevision, version: 1, value: Buffer.from(value) });

  /** Serves a cluster at revision 10 with one change; `become` replaces it and breaks the stream. */
  async function setUp() {
    const fake = await member();
    let now: Cluster = { revisions: [10, 10], kvs: [at(8, "a")] };
    let breakStream = () => {};
    const header = (which: 0 | 1) => ({ clusterId: now.clusterId ?? 1n, revision: now.revisions[which] });
    fake.on(KV.methods.range, ({ revision }) => {
      if (revision > now.revisions[1]) throw new EtcdError("FutureRevision");
      return { header: header(1), kvs: [...now.kvs], count: now.kvs.length };
    });
    let streams = 0;
    fake.onStream(Watch.methods.watch, (stream) => {
      breakStream = () => stream.end(new Status(Code.Unavailable, "gone"));
      stream.send({ header: header(0), created: true });
      stream.send({ header: header(0), events: [{ kv: ++streams === 1 ? at(8, "a") : at(8, "skipped") }] });
      if (streams > 1 && now.revisions[0] < 20) stream.send({ events: [{ kv: at(99, "next") }] });
    });
    const become = async (next: Cluster) => {
      await vi.waitUntil(() => streams === 1, patiently);
      now = next;
      breakStream();
    };
    return { client: await clientOf([fake]), become };
  }

  it.each<[string, Cluster, string]>([
    ["is a member that lags", { revisions: [5, 10], kvs: [at(8, "a")] }, "next"],
    ["has a lower revision", { revisions: [5, 5], kvs: [] }, "Restored"],
    ["has another ID", { clusterId: 2n, revisions: [15, 15], kvs: [at(8, "a")] }, "Restored"],
    ["has another change at the same revision", { revisions: [15, 15], kvs: [at(8, "b")] }, "Restored"],
  ])("the watch goes on or throws if the cluster %s", async (_name, next, outcome) => {
    const { client, become } = await setUp();
    const changes = client.watch("k", { startRevision: 8 });
    await changes.next();
    await become(next);
    const result = changes.next().then(({ value }) => value?.entry?.string());
    expect(await result.catch((error: EtcdError) => error.kind)).toBe(outcome);
  });

  it("a cache loads again if the cluster has the same ID and a higher revision, but other keys", async () => {
    const { client, become } = await setUp();
    await using cache = await client.cache("k");
    await become({ revisions: [20, 20], kvs: [at(3, "old")] });
    await vi.waitUntil(() => cache.get("k")?.string() === "old", patiently);
    expect(cache.revision).toBe(20);
  });
});

describe("observe() after a reconnect", () => {
  const put = (modRevision: number, value: string) => ({ key, modRevision, value: Buffer.from(value) });

  it.each([
    ["finds a value that a restored cluster has below the watch's revision", [put(8, "a")], [put(7, "b")], ["a", "b"]],
    ["finds the first leader there too", [], [put(7, "b")], ["b"]],
    ["skips no value of the same history", [put(8, "a")], [put(8, "a"), put(11, "b"), put(12, "c")], ["a", "b", "c"]],
  ])("%s", async (_name, before, after, values) => {
    const fake = await member();
    let now = { puts: before, header: { clusterId: 1n, revision: 10 } };
    fake.on(KV.methods.range, ({ revision }) => ({
      header: now.header,
      kvs: now.puts.filter(({ modRevision }) => revision === 0 || modRevision <= revision).slice(-1),
    }));
    fake.onStream(Watch.methods.watch, (stream) =>
      stream.onRequest(({ requestUnion }) => {
        if (requestUnion?.kind !== "createRequest") return;
        const { header, puts } = now;
        stream.send({ header, created: true });
        for (const kv of puts) {
          if (kv.modRevision >= requestUnion.value.startRevision) stream.send({ header, events: [{ kv }] });
        }
        if (puts === after) return;
        now = { puts: after, header: { ...header, revision: 20 } };
        stream.end(new Status(Code.Unavailable, "gone"));
      }),
    );
    const election = new Election({ client: await clientOf([fake]), leaseId: 0n }, "e");
    const seen: string[] = [];
    for await (const { kv } of election.observe({ signal: AbortSignal.timeout(patiently.timeout) })) {
      if (seen.push(toText(kv.value)) === values.length) break;
    }
    expect(seen).toEqual(values);
  });
});

it("a Lock call whose member fails is not repeated, and its key is removed", async () => {
  const fake = await member();
  const client = await clientOf([fake]);
  const deleted: string[] = [];
  fake.on(KV.methods.range, () => ({ kvs: [{ createRevision: 7 }] }));
  fake.on(KV.methods.txn, ({ compare: [condition] }) => {
    deleted.push(`${toText(condition?.key ?? key)} ${condition?.targetUnion?.value}`);
    return {};
  });
  const lock = vi.fn(() => Promise.reject(new Status(Code.Unavailable, "gone")));
  fake.on(Lock.methods.lock, lock);
  await expect(client.call(Lock.methods.lock, { name: key, lease: 31n })).rejects.toThrow("gone");
  expect([lock.mock.calls.length, deleted]).toEqual([1, ["k/1f 7"]]);
});
