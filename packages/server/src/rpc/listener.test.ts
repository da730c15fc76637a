import { once } from "node:events";
import fs from "node:fs";
import net from "node:net";
import { afterEach, describe, expect, it } from "vitest";
import { systemClock } from "../lib/clock.ts";
import { VirtualClock } from "../lib/testing/virtual-clock.ts";
import { type LogFields, silentLogger } from "../lib/log.ts";
import type { HttpHandler } from "./http.ts";
import { FIRST_BYTES_TIMEOUT_MS, HTTP_BODY_TIMEOUT_MS } from "./limits.ts";
import { type ListenOptions, OnePortListener } from "./listener.ts";

const open: OnePortListener[] = [];
const sockets: net.Socket[] = [];
afterEach(() => {
  for (const socket of sockets.splice(0)) socket.destroy();
  for (const listener of open.splice(0)) listener.destroy();
});

async function serve(http: HttpHandler, options: Partial<ListenOptions> = {}) {
  const warnings: LogFields[] = [];
  const logger = { ...silentLogger, warn: (_message: string, fields: LogFields = {}) => warnings.push(fields) };
  const listener = await OnePortListener.bind({ url: "http://127.0.0.1:0", clock: systemClock, logger, ...options });
  open.push(listener);
  const accept = (socket: net.Socket) => socket.end("http2");
  await listener.serve({ http, grpc: { accept: accept as never, stop: async () => {}, destroy: () => {} } });
  return { port: listener.port, warnings };
}

/** Connects to the port; `closed` resolves with everything the server sent before it closed the connection. */
function dial(port: number) {
  const socket = net.connect({ port, host: "127.0.0.1", noDelay: true, allowHalfOpen: true });
  sockets.push(socket);
  let text = "";
  socket.on("data", (chunk) => {
    text += chunk;
  });
  socket.on("error", () => {});
  socket.on("end", () => socket.destroy());
  const closed = new Promise<string>((resolve) => socket.on("close", () => resolve(text)));
  return { socket, closed };
}

function ask(port: number): Promise<string> {
  const { socket, closed } = dial(port);
  socket.write(REQUEST);
  return closed;
}

const REQUEST = "POST /x HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n";
const PREFACE = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

describe("OnePortListener", () => {
  it("returns the real port for a URL with port 0", async () => {
    const listener = await OnePortListener.bind({
      url: "http://127.0.0.1:0",
      clock: systemClock,
      logger: silentLogger,
    });
    open.push(listener);
    expect(listener.port).toBeGreaterThan(0);
    expect(listener.address).toBe(`127.0.0.1:${listener.port}`);
  });

  it.each([
    ["HTTP/1", REQUEST, /^HTTP\/1\.1 200 OK\r\n.*\/x$/s],
    ["HTTP/2", PREFACE, /^http2$/],
  ])("recognizes %s wherever its first bytes are split", async (_name, bytes, expected) => {
    const { port } = await serve((request, response) => response.end(request.url));
    const answers = Array.from({ length: PREFACE.length }, async (_, cut) => {
      const { socket, closed } = dial(port);
      socket.write(bytes.substring(0, cut));
      // The server has read the first part once it has answered a request that was sent later.
      await ask(port);
      socket.write(bytes.substring(cut));
      return closed;
    });
    for (const answer of await Promise.all(answers)) expect(answer).toMatch(expected);
  });

  it.skipIf(process.platform !== "linux")("enables TCP keep-alive on connections", async () => {
    const { port } = await serve((_request, response) => response.write("begun"));
    const { socket } = dial(port);
    socket.write(REQUEST);
    await once(socket, "data");
    const hex = (value: number): string => value.toString(16).toUpperCase().padStart(4, "0");
    const ends = `:${hex(port)} 0100007F:${hex(socket.localPort as number)} 01`;
    const timerKind = () => new RegExp(`${ends} \\S+ (\\d\\d):`).exec(fs.readFileSync("/proc/net/tcp", "utf8"))?.[1];
    // The timer kind is 01 until the response is acknowledged, then 02 with keep-alive or 00 without.
    await expect.poll(timerKind, { timeout: 10_000 }).not.toBe("01");
    expect(timerKind()).toBe("02");
  });

  it("answers a client that has closed its sending side", async () => {
    const { port } = await serve(async (_request, response) => {
      await new Promise((resolve) => setImmediate(resolve));
      response.end("late");
    });
    const { socket, closed } = dial(port);
    socket.end(REQUEST);
    expect(await closed).toMatch(/late$/);
  });

  it("closes a connection that half-closes before it shows its protocol", async () => {
    const { port } = await serve((_request, response) => response.end());
    const { socket, closed } = dial(port);
    socket.end("PRI");
    expect(await closed).toBe("");
  });

  it("closes connections that do not show their protocol in time, even if they keep sending bytes", async () => {
    const clock = new VirtualClock();
    const { port } = await serve((_request, response) => response.end("served"), { clock });
    const { socket, closed } = dial(port);
    socket.write("PR");
    expect(await ask(port)).toMatch(/served$/);
    clock.advance(FIRST_BYTES_TIMEOUT_MS - 1);
    socket.write("I");
    clock.advance(1);
    expect(await closed).toBe("");
  });

  it("disconnects a client that keeps sending after the response", async () => {
    const clock = new VirtualClock();
    const { port } = await serve((_request, response) => response.end("served"), { clock });
    const { socket, closed } = dial(port);
    socket.write("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 9\r\n\r\n1");
    await once(socket, "data");
    clock.advance(HTTP_BODY_TIMEOUT_MS);
    expect(await closed).toMatch(/served$/);
  });

  it("at the connection limit, closes the oldest silent connection, or the new one if none is silent", async () => {
    const serveForEver: HttpHandler = (_request, response) => response.write("served");
    const { port, warnings } = await serve(serveForEver, { connectionsMax: 2 });
    const silent = [dial(port), dial(port)];
    for (const { socket } of silent) await once(socket, "connect");
    const busy = [dial(port), dial(port)];
    for (const { socket } of busy) {
      socket.write(REQUEST);
      expect(String(await once(socket, "data"))).toMatch(/^HTTP\/1\.1 200/);
    }
    expect(await Promise.all(silent.map(({ closed }) => closed))).toEqual(["", ""]);
    expect([await ask(port), await ask(port)]).toEqual(["", ""]);
    expect(warnings).toEqual([{ address: "http://127.0.0.1:0", open: 2 }]);
    expect(busy.map(({ socket }) => socket.destroyed)).toEqual([false, false]);
  });

  it("closes idle HTTP/1 connections at the connection limit", async () => {
    const { port } = await serve((_request, response) => response.end("served"), { connectionsMax: 1 });
    const idle = dial(port);
    idle.socket.write(REQUEST.replace("close", "keep-alive"));
    await once(idle.socket, "data");
    expect(await ask(port)).toBe("");
    expect(await idle.closed).toMatch(/served$/);
    expect(await ask(port)).toMatch(/served$/);
  });

  it.each<[string, HttpHandler, RegExp]>([
    [
      "throws",
      () => {
        throw new Error("odd");
      },
      /^HTTP\/1\.1 500 .*Internal Server Error\n$/s,
    ],
    ["rejects", () => Promise.reject(new Error("odd")), /^HTTP\/1\.1 500 .*Internal Server Error\n$/s],
    [
      "throws after it has sent the headers",
      (_request, response) => {
        response.flushHeaders();
        throw new Error("odd");
      },
      /^HTTP\/1\.1 200 .*\r\n\r\n$/s,
    ],
  ])("survives a handler that %s, and logs it once", async (_name, handler, expected) => {
    const { port, warnings } = await serve(handler);
    const { socket, closed } = dial(port);
    socket.write(REQUEST);
    expect(await closed).toMatch(expected);
    expect(warnings).toEqual([{ method: "POST", path: "/x", error: new Error("odd") }]);
  });
});
