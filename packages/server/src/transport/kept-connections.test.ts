import { once } from "node:events";
import http from "node:http";
import net, { type AddressInfo } from "node:net";
import { performance } from "node:perf_hooks";
import { expect, it, onTestFinished, vi } from "vitest";
import { type FrequentRequest, KeptConnections } from "./kept-connections.ts";
import { CONCURRENT_DIALS_MAX, KEPT_CONNECTIONS_MAX } from "./limits.ts";

const PATIENT = { timeout: 60_000 };

async function setUp(server: net.Server, { scheme = "http", timeoutMs = 60_000, connectionsMax = 0 } = {}) {
  const sockets: net.Socket[] = [];
  server.on("connection", (socket) => sockets.push(socket.on("error", () => {})));
  await once(server.listen(0, "127.0.0.1"), "listening");
  const url = `${scheme}://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const pool = new KeptConnections({ timeoutMs, connectionsMax });
  onTestFinished(() => {
    pool[Symbol.dispose]();
    for (const socket of sockets) socket.destroy();
    server.close();
  });
  const ask = (path: string, more: Partial<FrequentRequest> = {}): Promise<string> =>
    pool.request(url, { path, method: "POST", ...more }).then(
      ({ body }) => body.toString(),
      (error: Error) => error.message,
    );
  const askMany = (count: number, path: string) => Promise.all(Array.from({ length: count }, () => ask(path)));
  return { ask, askMany, pool, sockets };
}

/** Echoes each body, but leaves the responses for /slow in `held`. */
const peer = (held: http.ServerResponse[] = []) =>
  http.createServer((request, response) => (request.url === "/slow" ? held.push(response) : request.pipe(response)));

it("bursts of requests reuse their connections, and each request gets its own response", async () => {
  const { ask, sockets } = await setUp(peer());
  const texts = Array.from({ length: 30 }, (_, n) => `request ${n}`);
  for (let round = 0; round < 5; round++) {
    expect(await Promise.all(texts.map((text) => ask("/", { body: Buffer.from(text) })))).toEqual(texts);
  }
  expect(sockets.length).toBeLessThanOrEqual(texts.length);
});

it("slow requests get a bounded number of connections, and do not hold up another path", async () => {
  const held: http.ServerResponse[] = [];
  const { ask, askMany, sockets } = await setUp(peer(held));
  void askMany(KEPT_CONNECTIONS_MAX, "/slow");
  const abandoned = ask("/slow", { isAbandoned: () => true });
  await expect.poll(() => held.length, PATIENT).toBe(KEPT_CONNECTIONS_MAX);
  expect(await ask("/")).toBe("");
  expect(sockets).toHaveLength(KEPT_CONNECTIONS_MAX + 1);
  held[0]?.end();
  expect(await abandoned).toBe("context canceled");
});

it("requests that have waited long for a slow peer get further connections, as far as CPU and open files allow", async () => {
  const held: http.ServerResponse[] = [];
  const connectionsMax = KEPT_CONNECTIONS_MAX + 20;
  const { ask, askMany, sockets } = await setUp(peer(held), { connectionsMax });
  const load = vi.spyOn(performance, "eventLoopUtilization").mockReturnValue({ idle: 0, active: 1, utilization: 1 });
  onTestFinished(() => load.mockRestore());
  void askMany(connectionsMax + 20, "/slow");
  await expect.poll(() => held.length, PATIENT).toBe(KEPT_CONNECTIONS_MAX);
  load.mockClear();
  await expect.poll(() => load.mock.calls.length, PATIENT).toBeGreaterThan(100);
  expect(sockets).toHaveLength(KEPT_CONNECTIONS_MAX);

  load.mockReturnValue({ idle: 1, active: 0, utilization: 0 });
  await expect.poll(() => held.length, PATIENT).toBe(connectionsMax);
  expect(await ask("/")).toBe("");
  expect(sockets).toHaveLength(connectionsMax + 1);
});

it("a burst starts only a few TLS handshakes at a time, and closing the pool fails its requests", async () => {
  const { askMany, pool, sockets } = await setUp(net.createServer(), { scheme: "https" });
  const answers = askMany(100, "/");
  await expect.poll(() => sockets.length, PATIENT).toBe(CONCURRENT_DIALS_MAX);
  pool[Symbol.dispose]();
  expect(new Set(await answers)).toEqual(new Set(["the transport has stopped"]));
});

it.each(["http", "https"])(
  "all requests to a silent %s peer time out, also those without a connection",
  async (scheme) => {
    const { askMany } = await setUp(net.createServer(), { scheme, timeoutMs: 50 });
    expect(new Set(await askMany(2 * KEPT_CONNECTIONS_MAX, "/"))).toEqual(new Set(["i/o timeout"]));
  },
);

it("an aborted request closes its connection, so that no other request gets its response", async () => {
  const held: http.ServerResponse[] = [];
  const { ask, sockets } = await setUp(peer(held));
  const abort = new AbortController();
  const answer = ask("/slow", { signal: abort.signal });
  await expect.poll(() => held.length, PATIENT).toBe(1);
  abort.abort();
  expect(await answer).toBe("context canceled");
  await expect.poll(() => sockets[0]?.destroyed, PATIENT).toBe(true);
});

it("a request is repeated only once if the peer keeps closing the connection", async () => {
  const { ask, sockets } = await setUp(http.createServer((request) => request.socket.end()));
  expect([await ask("/"), sockets.length]).toEqual(["EOF", 2]);
});
