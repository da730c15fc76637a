import { once } from "node:events";
import http2 from "node:http2";
import net from "node:net";
import { type Client, connect, toText, type WatchInit } from "@etcd-ts/client";
import {
  EventType,
  FilterType,
  KV,
  Lease,
  Maintenance,
  Watch,
  type WatchCreateRequest,
  type WatchRequest,
  type WatchResponse,
} from "@etcd-ts/client/wire";
import { describe, expect, it, vi } from "vitest";
import { FakeServer, type FakeStream, Status } from "../../../../client/src/testing/fake-server.ts";
import { systemClock } from "../../lib/clock.ts";
import { silentLogger } from "../../lib/log.ts";
import { systemRandom } from "../../lib/random.ts";
import { runGrpcProxy } from "./index.ts";
import { FORWARDED_PER_CONNECTION_MAX, WAITING_RENEWALS_MAX } from "./limits.ts";

/** By default, `expect.poll` gives up after a second, which a busy machine needs for a few hundred calls. */
const eventually = <T>(read: () => T) => expect.poll(read, { timeout: 100_000 });

async function run(args: readonly string[]) {
  let [stdout, stderr] = ["", ""];
  const outcome = await runGrpcProxy(args, {
    argv: ["etcd", "grpc-proxy", ...args],
    clock: systemClock,
    random: systemRandom,
    names: { resolveSrv: async () => [] },
    logger: () => silentLogger,
    print: (text) => {
      stdout += text;
    },
    printError: (text) => {
      stderr += text;
    },
    ready() {},
    onFatal: (error) => {
      throw error;
    },
  });
  return { outcome, stdout, stderr };
}

/** A proxy in front of `member`, and a client of the proxy. */
async function openProxy(member: FakeServer, ...flags: readonly string[]) {
  const args = ["start", "--listen-addr=127.0.0.1:0", `--endpoints=${member.endpoint}`, ...flags];
  const { outcome, stderr } = await run(args);
  if ("code" in outcome) throw new Error(stderr);
  const endpoint = `127.0.0.1:${outcome.port}`;
  const client = await connect({ endpoints: endpoint });
  return {
    client,
    endpoint,
    [Symbol.dispose]() {
      client.close();
      outcome.stop();
    },
  };
}

const bytes = (text: string) => Buffer.from(text);
const kv = (key: string, value: string, modRevision = 1) => ({ key: bytes(key), value: bytes(value), modRevision });

/** Accepts watches; the current revision is 10. */
function acceptWatches(member: FakeServer) {
  const creates: WatchCreateRequest[] = [];
  const streams: FakeStream<WatchRequest, WatchResponse>[] = [];
  member.on(KV.methods.range, () => ({ header: { revision: 10 } }));
  // The check before a watch must not make the member count keys.
  member.on(KV.methods.txn, ({ success }) => ({ header: { revision: success.length === 0 ? 10 : 0 } }));
  member.onStream(Watch.methods.watch, (stream) => {
    streams.push(stream);
    stream.onRequest(({ requestUnion }) => {
      if (requestUnion?.kind !== "createRequest") return;
      creates.push(requestUnion.value);
      stream.send({ header: { revision: 10 }, created: true });
    });
  });
  return { creates, streams };
}

/** Starts a watch; `next` returns the events of the next response as text. */
async function startWatch(client: Client, request: WatchInit) {
  const responses = client.kv.watch(request, { createdNotify: true })[Symbol.asyncIterator]();
  expect((await responses.next()).value).toMatchObject({ created: true, canceled: false });
  return async () => {
    const response = (await responses.next()).value;
    if (response?.canceled) return `canceled ${response.compactRevision}`;
    return response?.events.map(({ type, kv: after, prevKv }) => {
      const change = type === EventType.Put ? `put ${toText(after?.value ?? bytes("?"))}` : "delete";
      return prevKv ? `${change}, was ${toText(prevKv.value)}` : change;
    });
  };
}

describe("etcd grpc-proxy", () => {
  it("refuses contradictory and unsupported flags", async () => {
    for (const [flag, text] of [
      ["--resolver-prefix=p", "invalid resolver-ttl 0\n"],
      ["--resolver-ttl=5", 'invalid resolver-prefix ""\n'],
      [
        "--experimental-leasing-prefix=p",
        "--experimental-leasing-prefix is not supported; start the proxy without it\n",
      ],
      ["--cert-file=x", "KeyFile and CertFile must both be present[key: , cert: x]\n"],
      ["--cacert=/missing", "open /missing: no such file or directory\n"],
      ["--listen-cipher-suites=FOO", 'unexpected TLS cipher suite "FOO"\n'],
      [
        "--tls-min-version=TLS1.1",
        'tls-min-version is invalid: unexpected TLS version "TLS1.1" (must be one of: TLS1.2, TLS1.3)\n',
      ],
      ["--listen-addr=127.0.0.1:99999", "listen tcp: address 99999: invalid port\n"],
      [
        "--metrics-addr=https://127.0.0.1:0",
        "cannot listen on TLS for 127.0.0.1:0: KeyFile and CertFile are not presented\n",
      ],
      ["--max-recv-bytes=100", "gRPC message recv limit (100 bytes) must be greater than send limit (1572864 bytes)\n"],
    ] as const) {
      expect(await run(["start", "--listen-addr=127.0.0.1:0", flag])).toEqual({
        outcome: { code: 1 },
        stdout: "",
        stderr: text,
      });
    }
  });

  it("does not limit streams and requests if the flags are 0", async () => {
    await using member = await FakeServer.start();
    member.on(KV.methods.range, () => ({ kvs: [kv("a", "1")] }));
    using proxy = await openProxy(member, "--max-concurrent-streams=0", "--max-send-bytes=0", "--max-recv-bytes=0");
    expect((await proxy.client.kv.get("a", { timeoutMs: 5000 })).kvs).toHaveLength(1);
  });

  it("serves the port of --metrics-addr over HTTP/2", async () => {
    await using member = await FakeServer.start();
    const probe = net.createServer().listen(0, "127.0.0.1");
    await once(probe, "listening");
    const url = `http://127.0.0.1:${(probe.address() as net.AddressInfo).port}`;
    await new Promise((resolve) => probe.close(resolve));
    using _proxy = await openProxy(member, `--metrics-addr=${url}`);
    const session = http2.connect(url);
    try {
      const [headers] = await once(session.request({ ":path": "/proxy/metrics" }), "response");
      expect(headers[":status"]).toBe(200);
    } finally {
      session.destroy();
    }
  });

  it("refuses HTTP requests of foreign web pages", async () => {
    await using member = await FakeServer.start();
    using proxy = await openProxy(member);
    const ask = (origin: string) => fetch(`http://${proxy.endpoint}/proxy/metrics`, { headers: { origin } });
    expect([(await ask("http://a.example")).status, (await ask("http://localhost")).status]).toEqual([403, 200]);
  });

  it("answers serializable reads from the cache until a write changes the key", async () => {
    await using member = await FakeServer.start();
    let value = "1";
    let reads = 0;
    member
      .on(KV.methods.range, () => {
        reads++;
        return { header: { revision: Number(value) }, kvs: [kv("a", value)], count: 1 };
      })
      .on(KV.methods.put, (request) => {
        value = toText(request.value);
        return { header: { revision: Number(value) } };
      });
    using proxy = await openProxy(member);
    const read = () => proxy.client.get("a", { serializable: true }).string();
    expect([await read(), await read(), reads]).toEqual(["1", "1", 1]);
    await proxy.client.kv.put("a", "2");
    expect([await read(), await read(), reads]).toEqual(["2", "2", 2]);
  });

  it("forwards the token to the member, and the member's gRPC status to the client", async () => {
    await using member = await FakeServer.start();
    const tokens: (string | undefined)[] = [];
    member.on(Maintenance.methods.status, (_request, { metadata }) => {
      tokens.push(metadata.get("token"));
      throw new Status(9, "not now");
    });
    using proxy = await openProxy(member);
    const call = proxy.client.call(Maintenance.methods.status, {}, { token: "secret" });
    await expect(call).rejects.toMatchObject({ code: 9, message: "not now" });
    expect(tokens).toEqual(["secret"]);
  });

  it("translates the keys of a namespace", async () => {
    await using member = await FakeServer.start();
    const asked: string[] = [];
    member
      .on(KV.methods.range, ({ key, rangeEnd }) => {
        asked.push(toText(key), toText(rangeEnd));
        return { kvs: [kv("ns/a", "1")], count: 1 };
      })
      .on(Lease.methods.leaseTimeToLive, () => ({ id: 7n, ttl: 5, keys: [bytes("ns/a"), bytes("other")] }));
    using proxy = await openProxy(member, "--namespace=ns/");
    expect((await proxy.client.kv.get("", { prefix: true })).kvs.map(({ key }) => toText(key))).toEqual(["a"]);
    expect(asked).toEqual(["ns/\0", "ns0"]);
    const { keys } = await proxy.client.lease.timeToLive(7n, { keys: true });
    expect(keys.map(toText)).toEqual(["a"]);
  });

  it("shares one watch of the cluster between watches of the same key with different options", async () => {
    await using member = await FakeServer.start();
    const { creates, streams } = acceptWatches(member);
    using proxy = await openProxy(member);
    const key = bytes("a");
    const plain = await startWatch(proxy.client, { key });
    const withPrevious = await startWatch(proxy.client, { key, prevKv: true });
    const onlyDeletes = await startWatch(proxy.client, { key, filters: [FilterType.NoPut] });
    const later = await startWatch(proxy.client, { key, startRevision: 12 });
    const events = [
      { type: EventType.Put, kv: kv("a", "2", 11), prevKv: kv("a", "1", 5) },
      { type: EventType.Delete, kv: kv("a", "", 12), prevKv: kv("a", "2", 11) },
    ];
    await eventually(() => creates.length).toBe(1);
    streams[0]?.send({ header: { revision: 12 }, events });
    expect(await plain()).toEqual(["put 2", "delete"]);
    expect(await withPrevious()).toEqual(["put 2, was 1", "delete, was 2"]);
    expect(await onlyDeletes()).toEqual(["delete"]);
    expect(await later()).toEqual(["delete"]);
    expect(creates).toHaveLength(1);
    expect(creates[0]).toMatchObject({ startRevision: 11, prevKv: true });
  });

  it("opens a separate watch of the cluster for old revisions, and merges it once it has caught up", async () => {
    await using member = await FakeServer.start();
    const { creates, streams } = acceptWatches(member);
    using proxy = await openProxy(member);
    const key = bytes("a");
    const current = await startWatch(proxy.client, { key });
    const old = await startWatch(proxy.client, { key, startRevision: 3 });
    await eventually(() => creates.map(({ startRevision }) => startRevision)).toEqual([11, 3]);
    const put = (modRevision: number) => ({ type: EventType.Put, kv: kv("a", String(modRevision), modRevision) });
    streams[1]?.send({ header: { revision: 10 }, events: [put(4)] });
    expect(await old()).toEqual(["put 4"]);
    streams[1]?.send({ header: { revision: 11 }, events: [put(11)] });
    expect(await old()).toEqual(["put 11"]);
    await eventually(() => streams[1]?.signal.aborted).toBe(true);
    streams[0]?.send({ header: { revision: 11 }, events: [put(11)] });
    streams[0]?.send({ header: { revision: 12 }, events: [put(12)] });
    expect(await old()).toEqual(["put 12"]);
    expect([await current(), await current()]).toEqual([["put 11"], ["put 12"]]);
  });

  it("chooses an ID for each of several watches on one stream", async () => {
    await using member = await FakeServer.start();
    acceptWatches(member);
    using proxy = await openProxy(member);
    const stream = await proxy.client.duplex(Watch.methods.watch);
    for (const key of ["a", "b"]) stream.write({ requestUnion: { kind: "createRequest", value: { key: bytes(key) } } });
    const responses = stream[Symbol.asyncIterator]();
    for (const watchId of [0n, 1n]) expect((await responses.next()).value).toMatchObject({ watchId, canceled: false });
  });

  it.each([true, false])("logs each call with --experimental-enable-grpc-logging=%s", async (isLogged) => {
    await using member = (await FakeServer.start()).on(KV.methods.put, () => ({}));
    using proxy = await openProxy(member, `--experimental-enable-grpc-logging=${isLogged}`);
    using info = vi.spyOn(silentLogger, "info");
    await proxy.client.kv.put("a", "secret");
    expect(info.mock.calls).toEqual(isLogged ? [["finished call", { method: KV.methods.put.path, code: "OK" }]] : []);
  });

  it("forwards a limited number of calls for each connection", async () => {
    await using member = await FakeServer.start();
    const released = Promise.withResolvers<void>();
    let reads = 0;
    member
      .on(KV.methods.put, () => ({}))
      .on(KV.methods.range, () => {
        reads++;
        return released.promise.then(() => ({}));
      });
    using proxy = await openProxy(member);
    await using other = await connect({ endpoints: proxy.endpoint });
    const answers = Array.from({ length: 200 }, () => proxy.client.kv.get("a"));
    await eventually(() => reads).toBeGreaterThanOrEqual(FORWARDED_PER_CONNECTION_MAX);
    await other.kv.put("a", "1");
    expect(reads).toBe(FORWARDED_PER_CONNECTION_MAX);
    released.resolve();
    expect(await Promise.all(answers)).toHaveLength(200);
  });

  it("answers a progress request after the events before it, and only to the client that has asked", async () => {
    await using member = await FakeServer.start();
    member.on(KV.methods.txn, () => ({ header: { revision: 10 } }));
    member.on(KV.methods.range, () => ({ header: { revision: 15 } }));
    let send: FakeStream<WatchRequest, WatchResponse>["send"] = () => {};
    const put = (revision: number) => ({ events: [{ kv: kv("a", "v", revision) }] });
    member.onStream(Watch.methods.watch, (stream) => {
      send = stream.send;
      stream.onRequest(({ requestUnion }) => {
        if (requestUnion?.kind === "createRequest") return stream.send({ header: { revision: 10 }, created: true });
        stream.send(put(12));
        stream.send({ header: { revision: 15 }, watchId: -1n });
      });
    });
    using proxy = await openProxy(member);
    const bystander = await startWatch(proxy.client, { key: bytes("a"), progressNotify: true });
    const watcher = proxy.client.kv.watch({ key: bytes("a") }, { createdNotify: true });
    const responses = watcher[Symbol.asyncIterator]();
    await responses.next();
    watcher.requestProgress();
    expect((await responses.next()).value?.events).toHaveLength(1);
    expect((await responses.next()).value).toMatchObject({ watchId: -1n, header: { revision: 15 }, events: [] });
    send(put(16));
    expect([await bystander(), await bystander()]).toEqual([["put v"], ["put v"]]);
  });

  it("starts a watch on a full etcd that refuses every transaction", async () => {
    await using member = await FakeServer.start();
    acceptWatches(member);
    member.on(KV.methods.txn, () => {
      throw new Status(8, "etcdserver: mvcc: database space exceeded");
    });
    using proxy = await openProxy(member);
    const stream = await proxy.client.duplex(Watch.methods.watch, {});
    stream.write({ requestUnion: { kind: "createRequest", value: { key: bytes("a") } } });
    const { value } = await stream[Symbol.asyncIterator]().next();
    expect(value).toMatchObject({ created: true, canceled: false, header: { revision: 10 } });
  });

  it("ends a watch stream with Unavailable if the cluster refuses its token, so that any client resumes", async () => {
    await using member = await FakeServer.start();
    const { creates, streams } = acceptWatches(member);
    using proxy = await openProxy(member);
    const stream = await proxy.client.duplex(Watch.methods.watch, { token: "old" });
    stream.write({ requestUnion: { kind: "createRequest", value: { key: bytes("a") } } });
    const responses = stream[Symbol.asyncIterator]();
    await responses.next();
    await eventually(() => creates.length).toBe(1);
    const cancelReason = "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token";
    streams[0]?.send({ canceled: true, cancelReason });
    await expect(responses.next()).rejects.toMatchObject({ code: 14 });
  });

  it("reports a compacted start revision", async () => {
    await using member = await FakeServer.start();
    const { creates, streams } = acceptWatches(member);
    using proxy = await openProxy(member);
    const next = await startWatch(proxy.client, { key: bytes("a"), startRevision: 3 });
    await eventually(() => creates.length).toBe(1);
    streams[0]?.send({ canceled: true, compactRevision: 8 });
    expect(await next()).toBe("canceled 8");
  });

  it("renews leases of all clients over one stream, and reopens the stream if it breaks", async () => {
    await using member = await FakeServer.start();
    const streams: { end(error?: Error): void }[] = [];
    member.onStream(Lease.methods.leaseKeepAlive, (stream) => {
      streams.push(stream);
      // The first stream breaks before it answers.
      if (streams.length === 1) stream.onRequest(() => stream.end(new Status(14, "gone")));
      else stream.onRequest(({ id }) => stream.send({ id, ttl: Number(id) }));
    });
    using proxy = await openProxy(member);
    await using other = await connect({ endpoints: proxy.endpoint });
    const renewals = [
      proxy.client.lease.keepAlive(5n, { aliveMs: 60_000 }),
      other.lease.keepAlive(6n, { aliveMs: 60_000 }),
    ];
    const renewed = await Promise.all(renewals.map((each) => each.next()));
    expect(renewed.map(({ value }) => value?.ttl)).toEqual([5, 6]);
    expect(streams).toHaveLength(2);
    for (const each of renewals) await each.return();
  });

  it("begins renewals at once, also after a client has left with many unanswered", async () => {
    await using member = await FakeServer.start();
    const asked = new Set<bigint>();
    let closed = 0;
    member.onStream(Lease.methods.leaseKeepAlive, (stream) => {
      stream.onRequest(({ id }) => void asked.add(id));
      stream.signal.addEventListener("abort", () => closed++);
    });
    using proxy = await openProxy(member);

    const first = await proxy.client.duplex(Lease.methods.leaseKeepAlive, {});
    for (let id = 1; id <= WAITING_RENEWALS_MAX; id++) first.write({ id: BigInt(id) });
    await eventually(() => asked.size).toBe(WAITING_RENEWALS_MAX);
    first.cancel();
    await eventually(() => closed).toBe(1);

    const second = await proxy.client.duplex(Lease.methods.leaseKeepAlive, {});
    for (const id of [-1n, -2n]) second.write({ id });
    await eventually(() => asked.has(-2n)).toBe(true);
  });
});
