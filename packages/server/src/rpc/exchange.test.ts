import { once } from "node:events";
import http2 from "node:http2";
import { buffer, text } from "node:stream/consumers";
import { afterAll, beforeAll, beforeEach, describe, expect, it } from "vitest";
import { systemClock } from "../lib/clock.ts";
import { silentLogger } from "../lib/log.ts";
import { createRpcServer } from "./grpc/server.ts";
import type { HttpHandler } from "./http.ts";
import { OnePortListener } from "./listener.ts";

/** Larger than a stream's flow-control windows plus its send queue. */
const LARGE_BYTES = 3_000_000;
let listener: OnePortListener;
let session: http2.ClientHttp2Session;
let handler: HttpHandler;

beforeAll(async () => {
  const grpc = createRpcServer({
    services: [],
    limits: { requestBytesMax: 1000, concurrentStreamsMax: 100 },
    keepAlive: { minTimeMs: 0, intervalMs: 0, timeoutMs: 0 },
    clock: systemClock,
    logger: silentLogger,
    onFatal: () => {},
  });
  listener = await OnePortListener.bind({ url: "http://127.0.0.1:0", clock: systemClock, logger: silentLogger });
  await listener.serve({ grpc, httpOnHttp2: (request, response) => handler(request, response) });
  session = http2.connect(`http://127.0.0.1:${listener.port}`);
});
afterAll(() => {
  session.destroy();
  listener.destroy();
});
beforeEach(() => {
  handler = (_request, response) => response.end("hello");
});

async function ask(headers: http2.OutgoingHttpHeaders, body?: Uint8Array) {
  const stream = session.request(headers, { endStream: body === undefined });
  if (body) stream.end(body);
  const [answer] = (await once(stream, "response")) as [http2.IncomingHttpHeaders];
  return { status: answer[":status"], headers: answer, body: await buffer(stream) };
}

describe("a request over HTTP/2 that is not gRPC", () => {
  it("reaches the same handler as over HTTP/1", async () => {
    let seen: unknown;
    handler = (request, response) => {
      const { method, url, headers, socket } = request;
      seen = [method, url, headers["host"], headers["x-a"], headers["cookie"], socket.remoteAddress];
      response.setHeader("X-Answer", "1");
      response.writeHead(404, { "Content-Type": "text/plain", Connection: "close" });
      response.end("gone");
    };
    const answer = await ask({ ":path": "/a?b", "x-a": ["1", "2"], cookie: ["c=1", "d=2"] });
    expect(seen).toEqual(["GET", "/a?b", `127.0.0.1:${listener.port}`, "1, 2", "c=1; d=2", "127.0.0.1"]);
    expect([answer.status, String(answer.body)]).toEqual([404, "gone"]);
    expect(answer.headers).toMatchObject({ "x-answer": "1", "content-type": "text/plain", date: expect.any(String) });
  });

  it("carries bodies larger than the windows in both directions", async () => {
    handler = async (request, response) => response.end(await buffer(request));
    const body = Buffer.alloc(LARGE_BYTES, "0123456789");
    const answer = await ask({ ":method": "POST" }, body);
    expect(answer.body.equals(body)).toBe(true);
  });

  it("is answered before its body has been read", async () => {
    const answer = await ask({ ":method": "POST" }, Buffer.alloc(LARGE_BYTES));
    expect(String(answer.body)).toBe("hello");
  });

  it("gets no response body for HEAD", async () => {
    expect((await ask({ ":method": "HEAD" })).body.length).toBe(0);
  });

  it("gets status 500 if the handler throws, and the connection stays open", async () => {
    handler = () => {
      throw new Error("odd");
    };
    expect((await ask({})).status).toBe(500);
    handler = (_request, response) => response.end("well");
    expect(String((await ask({})).body)).toBe("well");
  });

  it("notifies the handler when the client cancels the stream", async () => {
    const gone = new Promise((resolve) => {
      handler = (request, response) => {
        response.flushHeaders();
        response.once("close", () => resolve(text(request).catch((error: Error) => error.message)));
      };
    });
    const stream = session.request({ ":method": "POST" });
    stream.on("error", () => {});
    await once(stream, "response");
    stream.close(http2.constants.NGHTTP2_CANCEL);
    expect(await gone).toBe("aborted");
  });

  it("goes to the gRPC server if its content type says so", async () => {
    const answer = await ask({ ":method": "POST", "content-type": "application/grpc+proto" }, Buffer.alloc(0));
    expect(answer.headers["grpc-status"]).toBe("12");
  });
});
