import { createServer } from "node:http";
import { type AddressInfo, connect } from "node:net";
import { afterAll, beforeAll, expect, it } from "vitest";
import { systemClock } from "../../lib/clock.ts";
import { requestTarget } from "../../rpc/index.ts";
import { pprofRoutes } from "./pprof.ts";

const TRACE_BYTES_MAX = 20_000;
let url: string;
const server = createServer((request, response) => {
  const asked = requestTarget(request);
  Promise.resolve(routes.get(asked.path)?.(request, response, asked)).catch((error: unknown) =>
    response.writeHead(500).end(String(error)),
  );
});
// Allow half-open connections, as the real listener does.
Object.assign(server, { httpAllowHalfOpen: true });
const routes = pprofRoutes({ clock: systemClock, argv: [], traceBytesMax: TRACE_BYTES_MAX });

beforeAll(async () => {
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/debug/pprof`;
});
afterAll(() => {
  server.closeAllConnections();
  server.close();
});

it("a trace ends early at its byte limit, and the next one works as well", { tags: ["slow"] }, async () => {
  // Generates many events: Node delivers them in batches of several tens of thousands.
  let isOver = false;
  const busy = (async () => {
    while (!isOver) await Promise.all(Array.from({ length: 1000 }, () => new Promise((done) => setImmediate(done))));
  })();
  for (let i = 0; i < 2; i++) {
    // 600 s is longer than the test's own timeout.
    const response = await fetch(`${url}/trace?seconds=600`);
    expect(response.status).toBe(200);
    const text = await response.text();
    expect(text.length).toBeLessThan(2 * TRACE_BYTES_MAX);
    expect((JSON.parse(text) as { traceEvents: unknown[] }).traceEvents.length).toBeGreaterThan(10);
  }
  isOver = true;
  await busy;
});

it("only one trace runs at a time, and a client that disconnects ends its trace", async () => {
  const gone = new AbortController();
  const statusOf = async (): Promise<number> => {
    const response = await fetch(`${url}/trace?seconds=0.01`);
    await response.arrayBuffer();
    return response.status;
  };
  // A long trace is refused if a short one started first. Retry until a long one runs and a short one is refused.
  const long: Promise<unknown>[] = [];
  do long.push(fetch(`${url}/trace?seconds=600`, { signal: gone.signal }).catch(() => "gone"));
  while ((await statusOf()) !== 500);
  gone.abort();
  expect(await Promise.all(long)).toContain("gone");
  while ((await statusOf()) !== 200);
});

it("a profile ends early when its client closes the connection", async () => {
  const socket = connect({ port: (server.address() as AddressInfo).port, host: "127.0.0.1", allowHalfOpen: true });
  socket.end("GET /debug/pprof/profile?seconds=600 HTTP/1.1\r\nHost: a\r\n\r\n");
  expect((await socket.toArray()).join("")).toMatch(/^HTTP\/1\.1 200/);
});
