import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { expect, it, onTestFinished, vi } from "vitest";
import { type Clock, systemClock } from "../lib/clock.ts";
import { silentLogger } from "../lib/log.ts";
import { yieldToEventLoop } from "../lib/wait.ts";
import { HTTP_BODY_TIMEOUT_MS } from "./limits.ts";
import { OnePortListener } from "./listener.ts";
import { PIECE_ITEMS_MAX } from "./paced-socket.ts";
import { type Http1Handler, openResponses, reserveConnection } from "./pipelining.ts";

const get = (path: string, headers = "") => `GET ${path} HTTP/1.1\r\nHost: a\r\n${headers}\r\n`;
const UPGRADE = "Connection: Upgrade\r\nUpgrade: websocket\r\n";

/** Serves `http` on a new listener and returns a client socket connected to it. */
async function connectTo(http: Http1Handler, clock = systemClock): Promise<Socket> {
  const listener = await OnePortListener.bind({ url: "http://127.0.0.1:0", clock, logger: silentLogger });
  await listener.serve({ http });
  const socket = connect({ port: listener.port, host: "127.0.0.1", allowHalfOpen: true }).on("error", () => {});
  onTestFinished(() => {
    socket.destroy();
    listener.destroy();
  });
  return socket;
}

it("pipelined requests run one after the other, and only a few are parsed ahead", async () => {
  let running = 0;
  let unansweredMax = 0;
  const socket = await connectTo(async (request, response) => {
    running++;
    unansweredMax = Math.max(unansweredMax, openResponses(request.socket).length);
    await yieldToEventLoop();
    response.end(`${request.url}:${running--}`);
  });
  const paths = Array.from({ length: 500 }, (_, n) => `/${n}`);
  socket.end(paths.map((path) => get(path)).join(""));
  expect((await socket.toArray()).join("").match(/\/\d+:\d+/g)).toEqual(paths.map((path) => `${path}:1`));
  expect(unansweredMax).toBeLessThan(PIECE_ITEMS_MAX);
});

it.each([
  ["an unknown expectation", get("/", "Expect: x\r\n"), "417"],
  ["a request without a host", "GET / HTTP/1.1\r\n\r\n", "400"],
  ["a WebSocket request, as a normal one,", get("/", UPGRADE), "200"],
])("%s is answered when pipelined behind another request", async (_name, second, status) => {
  const socket = await connectTo((_request, response) => setImmediate(() => response.end()));
  socket.end(get("/") + second);
  expect((await socket.toArray()).join("").match(/(?<=HTTP\/1\.1 )\d+/g)).toEqual(["200", status]);
});

it("a refused WebSocket request closes its connection, even if the client keeps it open", async () => {
  let closed: Promise<unknown> | undefined;
  const socket = await connectTo((request, response) => {
    closed = once(request.socket, "close");
    response.writeHead(404).end();
  });
  socket.write(`${get("/", UPGRADE)}more`);
  expect(String(await once(socket, "data"))).toMatch(/^HTTP\/1\.1 404/);
  await closed;
});

it.each([
  ["a later request", [get("/ends"), get("/stays"), get("/late")]],
  ["a request that is already queued", [get("/ends") + get("/stays") + get("/late")]],
  ["an unknown expectation", [get("/ends"), get("/stays"), get("/late", "Expect: x\r\n")]],
  ["a request without a host", [get("/ends"), get("/stays"), "GET /late HTTP/1.1\r\n\r\n"]],
])("reserveConnection() closes the connection for %s", async (_name, writes) => {
  const started: unknown[] = [];
  const socket = await connectTo((request, response) => {
    started.push(request.url);
    if (request.url === "/stays" || writes.length > 1) reserveConnection(request.socket, response);
    if (request.url === "/ends") response.end("x");
    else response.write("x");
  });
  for (const text of writes.slice(0, -1)) {
    socket.write(text);
    await once(socket, "data");
  }
  socket.write(writes.at(-1) as string);
  await socket.toArray();
  expect(started).toEqual(["/ends", "/stays"]);
});

it("a WebSocket request waits for a response that has ended but is not sent yet", async () => {
  const socket = await connectTo((request, response) => response.end(`upgrade ${Reflect.get(request, "upgrade")};`));
  socket.write(get("/") + get("/", UPGRADE));
  expect((await socket.toArray()).join("").match(/upgrade \w+/g)).toEqual(["upgrade false", "upgrade true"]);
});

it("a response that has ended no longer reserves its connection, even if it is not sent yet", async () => {
  const socket = await connectTo((request, response) => {
    if (request.url === "/stream") reserveConnection(request.socket, response);
    response.end(request.url === "/stream" ? Buffer.alloc(16_000_000) : "next");
  });
  socket.end(get("/stream") + get("/"));
  expect(String(Buffer.concat(await socket.toArray()).subarray(-4))).toBe("next");
});

it("closes a connection whose handler has stopped reading the body", async () => {
  const socket = await connectTo(async (request, response) => {
    for await (const _piece of request) break;
    response.writeHead(400).end();
  });
  socket.write("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 999999\r\n\r\nbody");
  expect((await socket.toArray()).join("")).toMatch(/^HTTP\/1\.1 400/);
});

it.each([
  ["a request that was read", "POST /read HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\n\r\n1"],
  ["an incomplete request", "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 9\r\n\r\n1"],
  ["a refused WebSocket request", get("/", UPGRADE)],
])("no timer keeps %s in memory after its connection has closed", async (_name, text) => {
  let timers = 0;
  const after: Clock["after"] = (ms) => {
    const count = Number(ms === HTTP_BODY_TIMEOUT_MS);
    timers += count;
    return {
      cancel() {
        timers -= count;
      },
    };
  };
  const clock = { after } as Clock;
  const socket = await connectTo(async (request, response) => {
    if (request.url === "/read") await Promise.all([once(request, "close"), request.toArray()]);
    response.end();
  }, clock);
  socket.write(text);
  await once(socket, "data");
  await yieldToEventLoop();
  socket.destroy();
  await vi.waitFor(() => expect(timers).toBe(0), 60_000);
});
