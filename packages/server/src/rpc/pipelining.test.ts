import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { expect, it, onTestFinished } from "vitest";
import { systemClock } from "../lib/clock.ts";
import { silentLogger } from "../lib/log.ts";
import { yieldToEventLoop } from "../lib/wait.ts";
import { OnePortListener } from "./listener.ts";
import { PIECE_ITEMS_MAX } from "./paced-socket.ts";
import { type Http1Handler, reserveConnection, unansweredRequests } from "./pipelining.ts";

const get = (path: string, headers = "") => `GET ${path} HTTP/1.1\r\nHost: a\r\n${headers}\r\n`;
const UPGRADE = "Connection: Upgrade\r\nUpgrade: websocket\r\n";

/** Returns a client's connection to `http`. */
async function connectTo(http: Http1Handler): Promise<Socket> {
  const listener = await OnePortListener.bind({ url: "http://127.0.0.1:0", clock: systemClock, logger: silentLogger });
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
    unansweredMax = Math.max(unansweredMax, unansweredRequests(request.socket));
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
])("%s is answered behind another request", async (_name, second, status) => {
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
  ["a request that waits already", [get("/ends") + get("/stays") + get("/late")]],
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
