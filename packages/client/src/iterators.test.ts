import { once } from "node:events";
import net from "node:net";
import { Readable } from "node:stream";
import { expect, it, vi } from "vitest";
import { type Client, connect, Election, watchInit } from "./index.ts";
import { FakeServer } from "./testing/fake-server.ts";
import { KV, Lease, Maintenance, Watch } from "./wire/index.ts";

const WAIT = { timeout: 60_000 };

const STREAMS: Record<string, (client: Client) => AsyncIterable<unknown> | Promise<AsyncIterable<unknown>>> = {
  "watch()": (client) => client.watch("a"),
  "watchAll() of a namespace": (client) => client.namespace("n/").watchAll("a"),
  "kv.watch()": (client) => client.kv.watch(watchInit("a")),
  "duplex()": (client) => client.duplex(Watch.methods.watch),
  "duplex() of a namespace": (client) => client.namespace("n/").duplex(Watch.methods.watch),
  "keepAlive()": (client) => client.lease.keepAlive(1n, { aliveMs: 600_000 }),
  "observe()": (client) => new Election({ client, leaseId: 0n }, "e").observe(),
  "snapshot()": (client) => client.maintenance.snapshot(),
};

it.each(Object.keys(STREAMS))("a destroyed stream of %s closes, and ends its call on the server", async (name) => {
  await using fake = await FakeServer.start();
  const calls: AbortSignal[] = [];
  const hold = ({ signal }: { signal: AbortSignal }) => void calls.push(signal);
  fake.on(KV.methods.range, () => ({}));
  fake.onStream(Watch.methods.watch, hold);
  fake.onStream(Lease.methods.leaseKeepAlive, hold);
  fake.onStream(Maintenance.methods.snapshot, hold);
  await using client = await connect({ endpoints: fake.endpoint });
  const stream = Readable.from((await STREAMS[name]?.(client)) ?? []).resume();
  await vi.waitFor(() => expect(calls).not.toEqual([]), WAIT);
  await once(stream.destroy(), "close");
  await vi.waitFor(() => expect(calls.every(({ aborted }) => aborted)).toBe(true), WAIT);
});

it.each<[string, (client: Client) => AsyncIterable<unknown>]>([
  ["getStream()", (client) => client.kv.getStream("a", { prefix: true })],
  ["getAll()", (client) => client.getAll("a")],
])("throw() ends %s while it waits for a page", async (_name, open) => {
  await using fake = await FakeServer.start();
  let isAsked = false;
  fake.on(KV.methods.range, () => {
    isAsked = true;
    return new Promise<never>(() => {});
  });
  await using client = await connect({ endpoints: fake.endpoint });
  const iterator = open(client)[Symbol.asyncIterator]();
  const waiting = iterator.next();
  await vi.waitFor(() => expect(isAsked).toBe(true), WAIT);
  await expect(iterator.throw?.(new Error("gone"))).rejects.toThrow("gone");
  expect(await waiting).toEqual({ done: true, value: undefined });
});

it("return() ends a waiting iteration of a cache, and the cache stays open", async () => {
  await using fake = await FakeServer.start();
  fake.on(KV.methods.range, () => ({}));
  fake.onStream(Watch.methods.watch, () => {});
  await using client = await connect({ endpoints: fake.endpoint });
  await using cache = await client.cache("a", { timeoutMs: 60_000 });
  const iterator = cache[Symbol.asyncIterator]();
  await iterator.next();
  const waiting = iterator.next();
  await iterator.return();
  expect([(await waiting).done, cache.size]).toEqual([true, 0]);
});

it.each(["refuses", "is silent"])("a watch fails if its endpoint %s from the start", async (kind) => {
  const server = net.createServer((socket) => socket.on("error", () => {})).listen(0, "127.0.0.1");
  await once(server, "listening");
  const endpoints = `127.0.0.1:${(server.address() as net.AddressInfo).port}`;
  if (kind === "refuses") server.close();
  await using client = await connect({ endpoints, dialTimeoutMs: 50 });
  await expect(client.watch("a").next()).rejects.toThrow(`no connection to ${endpoints}`);
  server.close();
});
