import { once } from "node:events";
import { type ClientRequest, createServer, type IncomingMessage, request as httpRequest } from "node:http";
import { type AddressInfo, connect } from "node:net";
import { text as readText } from "node:stream/consumers";
import {
  AuthRoleListResponse,
  Code,
  type Codec,
  Election,
  EtcdError,
  type Init,
  KV,
  PutRequest,
  PutResponse,
  RangeRequest,
  RangeResponse,
  SnapshotResponse,
  SortOrder,
  TxnRequest,
  TxnResponse,
  Watch,
  WatchRequest,
  WatchResponse,
} from "@etcd-ts/client/wire";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { WebSocket } from "ws";
import { VirtualClock } from "../../lib/testing/virtual-clock.ts";
import { JsonError, parseJson } from "../../lib/json.ts";
import { silentLogger } from "../../lib/log.ts";
import {
  EncodedMessage,
  HTTP_BODY_TIMEOUT_MS,
  StatusError,
  serve,
  serveWebSocketRequests,
  UpgradableRequest,
} from "../../rpc/index.ts";
import { createGateway } from "./gateway.ts";
import { fromJson, toJson } from "./json.ts";
import { JsonSplitter } from "./json-splitter.ts";
import { JSON_PART_BYTES, jsonParts } from "./json-stream.ts";

const bytes = (text: string) => Buffer.from(text);
const unimplemented = () => {
  throw new StatusError(Code.Unimplemented, "not in this test");
};

const compacting = Promise.withResolvers<void>();
const compactionEnded = Promise.withResolvers<void>();
const seen: { token?: string | undefined; accept?: string | undefined } = {};
const kv = serve(KV, {
  range(request, call) {
    seen.token = call.metadata.get("token") ?? call.metadata.get("authorization");
    seen.accept = call.metadata.get("grpcgateway-accept");
    if (bytes("none").equals(request.key)) throw new EtcdError("LeaseNotFound");
    return new EncodedMessage([RangeResponse.encode({ count: request.limit, header: { clusterId: 1n << 63n } })]);
  },
  put: (request) => ({ header: { revision: request.value.length } }),
  deleteRange: unimplemented,
  txn: () => {
    throw new TypeError("a mistake");
  },
  // Never ends by itself.
  async compact(_, { signal }) {
    compacting.resolve();
    await once(signal, "abort");
    compactionEnded.resolve();
    throw signal.reason;
  },
  rangeStream: unimplemented,
});
const watch = serve(Watch, {
  async watch(requests, out) {
    for await (const { requestUnion } of requests) {
      if (requestUnion?.kind === "cancelRequest") throw new EtcdError("NoLeader");
      out.write({ created: true, header: { revision: 3 } });
      out.write({ events: [{ kv: { key: bytes("a") } }] });
    }
  },
});

/** Receives the signal of each call that waits until its client is gone. */
let onWaiting: (signal: AbortSignal) => void;
async function waitForever(signal: AbortSignal): Promise<never> {
  onWaiting(signal);
  await once(signal, "abort");
  throw signal.reason;
}
const election = serve(Election, {
  campaign: (_, { signal }) => waitForever(signal),
  proclaim: unimplemented,
  leader: () => ({ kv: { value: Buffer.alloc(100 * JSON_PART_BYTES) } }),
  async observe(requests, _out, { signal }) {
    await requests[Symbol.asyncIterator]().next();
    await waitForever(signal);
  },
  resign: unimplemented,
});

const clock = new VirtualClock();
let sentBytes = 0;
const gateway = createGateway({
  services: [kv, watch, election],
  hooks: {
    sent: (_call, byteLength) => {
      sentBytes += byteLength;
    },
  },
  clock,
  logger: silentLogger,
  messageBytesMax: 1000,
  valuesMax: 100,
  concurrentStreamsMax: 2,
  onFatal: () => {},
});
const server = createServer({ IncomingMessage: UpgradableRequest }, gateway.handler);
serveWebSocketRequests(server, gateway.handler);
// Allow half-open connections, as the real listener does.
Object.assign(server, { httpAllowHalfOpen: true });
beforeAll(() => new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve)));
afterAll(() => {
  server.closeAllConnections();
  server.close();
});

function post(path: string, body: string, { method = "POST", headers = {} } = {}) {
  return new Promise<{ status: number; type: string; body: string }>((resolve, reject) => {
    const { port } = server.address() as AddressInfo;
    const call = httpRequest({ host: "127.0.0.1", port, path, method, headers }, (response) => {
      let text = "";
      response.on("data", (chunk) => {
        text += chunk;
      });
      response.on("end", () =>
        resolve({ status: response.statusCode ?? 0, type: response.headers["content-type"] ?? "", body: text }),
      );
    });
    call.on("error", reject);
    call.end(body);
  });
}

function notBytes(text: string): [string, undefined] {
  return [text, undefined];
}

describe("JSON encoding of messages", () => {
  it("omits zero values, and writes 64-bit integers as strings and bytes as base64", () => {
    expect(toJson(RangeRequest, { key: bytes("a"), limit: 5, sortOrder: SortOrder.Descend, serializable: true })).toBe(
      '{"key":"YQ==","limit":"5","sort_order":"DESCEND","serializable":true}',
    );
    expect(toJson(RangeRequest, {})).toBe("{}");
    expect(toJson(PutRequest, { lease: -1n })).toBe('{"lease":"-1"}');
  });

  it("accepts camelCase and snake_case, quoted and bare integers and numeric enums, and skips unknown fields", () => {
    const json = '{"rangeEnd":"Yg==","limit":"7","sort_order":1,"min_mod_revision":9007199254740993,"nope":{"a":[1]}}';
    const request = RangeRequest.create(fromJson(RangeRequest, parseJson(json)));
    expect(request).toMatchObject({ limit: 7, sortOrder: 1, minModRevision: Number.MAX_SAFE_INTEGER });
    expect(Buffer.from(request.rangeEnd).toString()).toBe("b");
  });

  it("skips an unknown enum name, and accepts both base64 alphabets", () => {
    const json = '{"sort_order":"UP","key":"-_-_","range_end":"Yg"}';
    const { sortOrder, key, rangeEnd } = RangeRequest.create(fromJson(RangeRequest, parseJson(json)));
    expect([sortOrder, Buffer.from(key).toString("hex"), Buffer.from(rangeEnd).toString()]).toEqual([0, "fbffbf", "b"]);
  });

  it("encodes and decodes oneofs and nested messages", () => {
    const json =
      '{"compare":[{"key":"YQ==","target":"VERSION","version":"3"}],"success":[{"request_range":{"key":"YQ=="}}]}';
    const message = TxnRequest.create(fromJson(TxnRequest, parseJson(json)));
    expect(message.compare[0]?.targetUnion).toEqual({ kind: "version", value: 3 });
    expect(toJson(TxnRequest, message)).toBe(
      '{"compare":[{"key":"YQ==","version":"3"}],"success":[{"request_range":{"key":"YQ=="}}]}',
    );
  });

  const refused = [
    ...['{"limit":1.5}', '{"limit":"x"}', '{"limit":"007"}', `{"limit":"${"9".repeat(30)}"}`, '{"limit":""}'],
    ...['{"serializable":3}', '{"serializable":"true"}', '{"key":97}', '{"key":["YQ=="]}', "[]", "7"],
  ];
  it.each(refused)("refuses %s", (json) => {
    expect(() => fromJson(RangeRequest, parseJson(json))).toThrow(JsonError);
  });

  // The expected results are those of etcd 3.5.16.
  const base64: [string, string | undefined][] = [
    ...["YWJjZA==", "YWJjZA"].map((text): [string, string] => [text, "abcd"]),
    ...["-_8=", "-_8", "+/8=", "+/8"].map((text): [string, string] => [text, "\xfb\xff"]),
    ["YR==", "a"],
    ["YWJj\\n", "abc"],
    ...["abcde", "a", "ab=", "abcd=", "abcd==", "YWJjZA=", "=", "====", "YQ=a", "YQ==YQ=="].map(notBytes),
    ...["?", " YQ==", "YQ== ", "YQ==\\n", "Y\\nQ==", "-+==", "\u00e4\u00e4\u00e4\u00e4"].map(notBytes),
  ];
  it.each(base64)("reads bytes from %j as etcd does", (text, bytesText) => {
    const read = () => RangeRequest.create(fromJson(RangeRequest, parseJson(`{"key":"${text}"}`)));
    if (bytesText === undefined) expect(read).toThrow("proto: invalid value for bytes field key");
    else expect(Buffer.from(read().key).toString("latin1")).toBe(bytesText);
  });

  it("decodes what it has encoded", () => {
    const message = WatchRequest.create({
      requestUnion: { kind: "createRequest", value: { key: bytes("k"), watchId: -(1n << 62n), filters: [1] } },
    });
    expect(WatchRequest.create(fromJson(WatchRequest, parseJson(toJson(WatchRequest, message))))).toEqual(message);
    expect(toJson(WatchResponse, { cancelReason: "<&>" })).toBe('{"cancel_reason":"\\u003c\\u0026\\u003e"}');
  });
});

describe("JsonSplitter", () => {
  it("splits the text into whole values, wherever it is cut into pieces", () => {
    const text = ' {"a":"}\\"{"}\n{"b":[{},[]]}{}';
    for (let size = 1; size <= text.length; size++) {
      const splitter = new JsonSplitter();
      const found: string[] = [];
      for (let at = 0; at < text.length; at += size) found.push(...splitter.push(text.substring(at, at + size)));
      expect(found).toEqual([' {"a":"}\\"{"}', '\n{"b":[{},[]]}', "{}"]);
      expect(splitter.rest()).toBe("");
    }
  });

  it("scans each character only once", () => {
    const splitter = new JsonSplitter();
    splitter.push('{"value":"');
    // If each push() rescanned the earlier input, this would take minutes.
    for (let i = 0; i < 500_000; i++) splitter.push("YWJjZGVmZ2hp");
    expect(splitter.push('"}')[0]?.length).toBe(12 * 500_000 + 12);
  });
});

describe("jsonParts", () => {
  const join = async (codec: Codec<unknown>, pieces: readonly Uint8Array[]) => {
    const parts: string[] = [];
    for await (const part of jsonParts(codec, pieces)) parts.push(part);
    return parts;
  };

  it("writes the same JSON as toJson(), wherever the message is cut and whichever field is large", async () => {
    const header = { clusterId: 1n, revision: 5 };
    const pairs = (count: number, bytesEach: number) =>
      Array.from({ length: count }, (_, i) => ({ key: bytes(`k${i}`), value: Buffer.alloc(bytesEach, i) }));
    const ranges: Init<RangeResponse>[] = [
      {},
      { header: {} },
      { count: 3 },
      { header, kvs: pairs(3, 10), more: true, count: 9 },
      { header, kvs: pairs(5000, 50), count: 5000 },
      { header, kvs: [...pairs(2, 10), ...pairs(2, 3 * JSON_PART_BYTES), ...pairs(2, 10)], more: true },
    ];
    const messages: [Codec<unknown>, unknown][] = [
      ...ranges.map((range): [Codec<unknown>, unknown] => [RangeResponse, range]),
      [
        TxnResponse,
        {
          header,
          succeeded: true,
          responses: [...ranges, {}].map((value) => ({ response: { kind: "responseRange", value } })),
        },
      ],
      [SnapshotResponse, { remainingBytes: 7, blob: Buffer.alloc(3 * JSON_PART_BYTES, 1) }],
      [AuthRoleListResponse, { header, roles: Array.from({ length: 20_000 }, (_, i) => `role ${i}`) }],
    ];
    for (const [codec, message] of messages) {
      const encoded = codec.encode(message as never);
      const expected = toJson(codec, codec.decode(encoded) as never);
      for (const size of [encoded.length, 1000, 70_001]) {
        const pieces: Uint8Array[] = [];
        for (let at = 0; at < encoded.length; at += size) pieces.push(encoded.subarray(at, at + size));
        const parts = await join(codec, pieces);
        expect(parts.join("") === expected).toBe(true);
      }
    }
  });

  it("limits the size of a part, unless a single value is larger", async () => {
    const kvs = Array.from({ length: 20_000 }, () => ({ key: bytes("key"), value: Buffer.alloc(50) }));
    const response = { response: { kind: "responseRange" as const, value: { kvs } } };
    const parts = await join(TxnResponse, [TxnResponse.encode({ responses: [response] })]);
    expect(Math.max(...parts.map((part) => part.length))).toBeLessThan(3 * JSON_PART_BYTES);
  });
});

describe("the JSON gateway", () => {
  it("answers a unary call", async () => {
    expect(await post("/v3/kv/range", '{"key":"YQ==","limit":2}')).toEqual({
      status: 200,
      type: "application/json",
      body: '{"header":{"cluster_id":"9223372036854775808"},"count":"2"}',
    });
  });

  it("treats an empty body as an empty message", async () => {
    expect((await post("/v3/kv/put", "")).body).toBe('{"header":{}}');
  });

  it("maps an error to an HTTP status and includes its text", async () => {
    const text = "etcdserver: requested lease not found";
    expect(await post("/v3/kv/range", '{"key":"bm9uZQ=="}')).toEqual({
      status: 404,
      type: "application/json",
      body: `{"error":"${text}","code":5,"message":"${text}"}`,
    });
  });

  it("refuses invalid JSON and messages that are too large", async () => {
    expect((await post("/v3/kv/range", "{")).status).toBe(400);
    expect((await post("/v3/kv/range", '{"key":7}')).status).toBe(400);
    expect((await post("/v3/kv/range", `{"x":[${"1,".repeat(100)}1]}`)).body).toContain("too many values");
    const large = await post("/v3/kv/put", `{"value":"${Buffer.alloc(2000).toString("base64")}"}`);
    expect([large.status, JSON.parse(large.body).code]).toEqual([429, 8]);
  });

  it("closes a connection whose request is not complete in time", async () => {
    const socket = connect((server.address() as AddressInfo).port, "127.0.0.1");
    socket.write("POST /v3/kv/range HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nContent-Length: 20\r\n\r\n{");
    expect(String((await once(socket, "data"))[0])).toMatch(/^HTTP\/1\.1 100/);
    clock.advance(HTTP_BODY_TIMEOUT_MS);
    await once(socket, "close");
  });

  it("sends the error to a client that reads only after sending an oversized body", async () => {
    const { port } = server.address() as AddressInfo;
    const socket = connect({ host: "127.0.0.1", port, allowHalfOpen: true });
    socket.pause();
    const body = Buffer.alloc(32 * 1024 * 1024, "QUFB");
    socket.write(`POST /v3/kv/put HTTP/1.1\r\nHost: a\r\nContent-Length: ${body.length + 10}\r\n\r\n{"value":"`);
    await new Promise((resolve) => socket.write(body, resolve));
    const [answer] = (await once(socket.resume(), "data")) as [Buffer];
    expect(answer.toString()).toMatch(/^HTTP\/1.1 429 .*grpc: received message larger than max/s);
    socket.destroy();
  });

  it("counts the bytes that gRPC would have sent", async () => {
    sentBytes = 0;
    await post("/v3/kv/put", '{"key":"YQ==","value":"YmJi"}');
    expect(sentBytes).toBe(PutResponse.encode({ header: { revision: 3 } }).length);
    sentBytes = 0;
    await post("/v3/watch", '{"create_request":{}}');
    const created = WatchResponse.encode({ created: true, header: { revision: 3 } });
    expect(sentBytes).toBe(created.length + WatchResponse.encode({ events: [{ kv: { key: bytes("a") } }] }).length);
  });

  it("returns Internal for an exception in a handler", async () => {
    expect(await post("/v3/kv/txn", "{}")).toMatchObject({ status: 500, body: expect.stringContaining('"code":13') });
  });

  it("returns 404 for unknown paths and 405 for other methods", async () => {
    expect(await post("/v3/nope", "{}")).toMatchObject({ status: 404, body: "Not Found\n" });
    expect(await post("/v3/kv/range", "", { method: "GET" })).toMatchObject({
      status: 405,
      body: "Method Not Allowed\n",
    });
    expect((await post("/v3beta/kv/range", "{}")).status).toBe(200);
  });

  it("forwards tokens, and marks calls as coming from the gateway", async () => {
    await post("/v3/kv/range", "{}", { headers: { authorization: "t.1" } });
    expect(seen).toEqual({ token: "t.1", accept: "*/*" });
    await post("/v3/kv/range", "{}", { headers: { "Grpc-Metadata-Token": "t.2", accept: "text/html" } });
    expect(seen).toEqual({ token: "t.2", accept: "text/html" });
  });

  it("limits concurrent calls, and starts a waiting one when another ends", async () => {
    const { port } = server.address() as AddressInfo;
    const open = () =>
      new Promise<ClientRequest>((resolve, reject) => {
        const call = httpRequest({ host: "127.0.0.1", port, path: "/v3/watch", method: "POST" }, (response) => {
          response.on("error", () => {});
          response.once("data", () => resolve(call));
        });
        call.on("error", reject);
        call.write('{"create_request":{"key":"YQ=="}}');
      });
    const one = await open();
    const two = await open();
    let isAnswered = false;
    const third = post("/v3/kv/put", '{"key":"YQ==","value":"YmJi"}').finally(() => {
      isAnswered = true;
    });
    // Once a request on another connection is answered, the server has also received the third call.
    await expect(post("/v3/nowhere", "{}")).resolves.toMatchObject({ status: 404 });
    expect(isAnswered).toBe(false);
    one.destroy();
    await expect(third).resolves.toMatchObject({ status: 200 });
    two.destroy();
  });

  it("sends a stream as one JSON object per line", async () => {
    const { body, status } = await post("/v3/watch", '{"create_request":{"key":"YQ=="}}');
    expect(status).toBe(200);
    expect(body).toBe(
      '{"result":{"header":{"revision":"3"},"created":true}}\n{"result":{"events":[{"kv":{"key":"YQ=="}}]}}\n',
    );
  });

  it("ends a failed stream with an error object", async () => {
    expect(await post("/v3/watch", '{"cancel_request":{}}')).toMatchObject({
      status: 503,
      body: '{"error":{"grpc_code":14,"http_code":503,"message":"etcdserver: no leader","http_status":"Service Unavailable"}}\n',
    });
  });
});

describe("the JSON gateway over a WebSocket", () => {
  /** `next` resolves with the next message, or undefined when the server has closed the connection. */
  const open = async (path: string, protocols: string[] = [], headers: Record<string, string> = {}) => {
    const socket = new WebSocket(`ws://127.0.0.1:${(server.address() as AddressInfo).port}${path}`, protocols, {
      headers,
    });
    const messages: string[] = [];
    let wake = Promise.withResolvers<void>();
    socket.on("message", (data) => {
      messages.push(data.toString());
      wake.resolve();
    });
    socket.on("close", () => wake.resolve());
    const next = async () => {
      while (messages.length === 0 && socket.readyState !== WebSocket.CLOSED) {
        await wake.promise;
        wake = Promise.withResolvers<void>();
      }
      return messages.shift();
    };
    await once(socket, "open");
    return { socket, next };
  };

  it("carries streams: a request may span messages, and each response is one message", async () => {
    const { socket, next } = await open("/v3/watch");
    for (let i = 0; i < 2; i++) {
      socket.send('{"create_request":{');
      socket.send('"key":"YQ=="}}');
      expect(await next()).toBe('{"result":{"header":{"revision":"3"},"created":true}}');
      expect(await next()).toBe('{"result":{"events":[{"kv":{"key":"YQ=="}}]}}');
    }
    socket.ping();
    await once(socket, "pong");
    socket.send('{"cancel_request":{}}');
    expect(JSON.parse((await next()) ?? "")).toMatchObject({
      error: { grpc_code: 14, message: "etcdserver: no leader" },
    });
    expect(await next()).toBeUndefined();
  });

  it("carries unary calls, and accepts the token as a subprotocol or a cookie", async () => {
    for (const [protocols, headers] of [
      [["Bearer", "t.3"], {}],
      [[], { cookie: "a=b; token=t.3" }],
    ] as const) {
      const { socket, next } = await open("/v3/kv/range", [...protocols], headers);
      socket.send('{"limit":"4"}');
      expect(await next()).toContain('"count":"4"');
      expect(await next()).toBeUndefined();
      expect([socket.protocol, seen.token]).toEqual([protocols[0] ?? "", "t.3"]);
    }
  });

  it("closes a connection after an oversized message, and still serves others", async () => {
    const { socket } = await open("/v3/watch");
    socket.send("x".repeat(2001));
    expect((await once(socket, "close"))[0]).toBe(1009);
    expect((await post("/v3/kv/put", "")).status).toBe(200);
  });

  it("ends a waiting call whose client sends more messages and disconnects", async () => {
    const waiting = Promise.withResolvers<AbortSignal>();
    onWaiting = waiting.resolve;
    const { socket } = await open("/v3/election/campaign");
    socket.send("{}");
    const ended = once(await waiting.promise, "abort");
    for (let n = 0; n < 200; n++) socket.send(" ".repeat(1000));
    socket.close();
    await ended;
  });

  it("treats a request without `Connection: Upgrade` as a normal one", async () => {
    const headers = { upgrade: "websocket", "sec-websocket-version": "13", "sec-websocket-key": `${"A".repeat(22)}==` };
    expect((await post("/v3/watch", "", { method: "GET", headers })).body).toBe("Method Not Allowed\n");
  });

  it("ignores upgrades to protocols other than WebSocket", async () => {
    const headers = { connection: "Upgrade, HTTP2-Settings", upgrade: "h2c", "http2-settings": "" };
    expect((await post("/v3/kv/put", '{"key":"YQ==","value":"YmJi"}', { headers })).status).toBe(200);
  });
});

it("ends the call of a client that has closed its sending side", async () => {
  const socket = connect({ port: (server.address() as AddressInfo).port, host: "127.0.0.1", allowHalfOpen: true });
  socket.write(
    "POST /v3/kv/compaction HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: 2\r\n\r\n{}",
  );
  await compacting.promise;
  socket.end();
  await compactionEnded.promise;
  expect(await readText(socket)).toContain("context canceled");
});

it.each(["campaign", "observe"])("ends %s when its client sends extra data and disconnects", async (method) => {
  const waiting = Promise.withResolvers<AbortSignal>();
  onWaiting = waiting.resolve;
  const socket = connect((server.address() as AddressInfo).port, "127.0.0.1").resume();
  socket.write(`POST /v3/election/${method} HTTP/1.1\r\nHost: a\r\nContent-Length: 200002\r\n\r\n{}`);
  const ended = once(await waiting.promise, "abort");
  socket.end(" ".repeat(200_000));
  await ended;
});

it("completes a large response for a client that closes its sending side meanwhile", async () => {
  const socket = connect({ port: (server.address() as AddressInfo).port, host: "127.0.0.1", allowHalfOpen: true });
  socket.write("POST /v3/election/leader HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\n{}");
  await once(socket, "readable");
  socket.end();
  expect((await readText(socket)).slice(-9)).toBe("}}\r\n0\r\n\r\n");
});

it("stop() ends streams and incomplete requests at once, and refuses new calls", async () => {
  const { port } = server.address() as AddressInfo;
  const open = (path: string, body: string) => {
    const call = httpRequest({ host: "127.0.0.1", port, path, method: "POST" });
    call.write(body);
    return call;
  };
  const stream = open("/v3/watch", '{"create_request":{}}');
  const [response] = (await once(stream, "response")) as [IncomingMessage];
  const half = open("/v3/kv/put", '{"key":');
  // Once a request on another connection is answered, the server has also received the earlier ones.
  await post("/v3/nowhere", "{}");
  const refused = once(half, "response") as Promise<[IncomingMessage]>;
  await gateway.stop(60_000);
  const text = await readText(response);
  expect(text).toContain('"message":"etcdserver: server stopped"');
  expect((await refused)[0].statusCode).toBe(503);
  expect((await post("/v3/kv/put", "{}")).status).toBe(503);
});
