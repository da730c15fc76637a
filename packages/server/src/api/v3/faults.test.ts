/** An exception in any handler ends its call, and affects no other client. */
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import * as grpc from "@grpc/grpc-js";
import { type Codec, Health, HealthCheckResponse } from "@etcd-ts/client/wire";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { configFromArguments } from "../../config/testing/from-arguments.ts";
import type { EtcdServer } from "../../etcdserver/index.ts";
import { systemClock } from "../../lib/clock.ts";
import { silentLogger } from "../../lib/log.ts";
import { systemRandom } from "../../lib/random.ts";
import { CallbackResult } from "../../lib/wait.ts";
import { createRpcServer, OnePortListener, type RpcServer, type ServiceRegistration } from "../../rpc/index.ts";
import { createRpcServer as createGrpcJsServer } from "../../rpc/testing/grpc-js-server.ts";
import { createGateway } from "../gateway/gateway.ts";
import { toJson } from "../gateway/json.ts";
import { apiServices } from "./services.ts";

/** Ways in which every method of the fake server fails. */
const FAILURES: Readonly<Record<string, () => unknown>> = {
  "by throwing": () => {
    throw new TypeError("a mistake");
  },
  "by a promise": () => rejection(),
  "in a callback, later": () => {
    const later = new CallbackResult<never>();
    setImmediate(() => later.reject(new TypeError("a mistake")));
    return later;
  },
  "by the wrong answer": () => undefined,
  "while an answer is read": () => brokenServer(rejection),
};

/** Returns a rejected promise that is marked as handled, because some callers expect a value and do not await it. */
function rejection(): Promise<never> {
  const promise = Promise.reject(new TypeError("a mistake"));
  promise.catch(() => {});
  return promise;
}

/** Returns a server on which every property exists and can be called. */
function brokenServer(fail: () => unknown): EtcdServer {
  const broken: unknown = new Proxy(() => {}, {
    // Symbols and `then` would make the proxy look like a promise or an iterable. Metrics are not under test.
    get: (_target, name) => (typeof name === "symbol" || name === "then" || name === "observer" ? undefined : broken),
    apply: fail,
  });
  return broken as EtcdServer;
}

/** Returns a message with every field set. */
function sampleOf(codec: Codec<unknown>, depth = 0): Record<string, unknown> {
  const message: Record<string, unknown> = {};
  for (const field of codec.fields) {
    let value: unknown = field.isBigint ? 1n : 1;
    if (field.type === "message") {
      if (depth > 2) continue;
      value = sampleOf((field.message as () => Codec<unknown>)(), depth + 1);
    } else if (field.type === "bytes") value = Buffer.from("a");
    else if (field.type === "string") value = field.isRepeated ? "http://127.0.0.1:1" : "a";
    else if (field.type === "bool") value = false;
    else if (field.type === "enum") value = 0;
    if (field.oneof === undefined) message[field.key] = field.isRepeated ? [value] : value;
    else message[field.oneof] ??= { kind: field.key, value };
  }
  return message;
}

function servicesWith(fail: () => unknown): ServiceRegistration[] {
  const { onAllPorts, onClientPorts } = apiServices({
    server: brokenServer(fail),
    clock: systemClock,
    random: systemRandom,
    logger: silentLogger,
    config: { ...configFromArguments([]), messageBytesMax: 10_000 },
  });
  return [...onAllPorts, ...onClientPorts];
}

const limits = { requestBytesMax: 10_000, concurrentStreamsMax: 1000 };
const fatal: unknown[] = [];
const onFatal = (error: unknown) => fatal.push(error);
const asIs = (bytes: Buffer) => bytes;

describe.each([
  ["own", createRpcServer],
  ["grpc-js", createGrpcJsServer],
] as const)("over the transport %s", (_name, create) => {
  describe.each(Object.keys(FAILURES))("a server that fails %s", (failure) => {
    const services = servicesWith(FAILURES[failure] as () => unknown);
    let rpc: RpcServer;
    let listener: OnePortListener;
    let client: grpc.Client;
    beforeAll(async () => {
      rpc = create({
        services,
        limits,
        keepAlive: { minTimeMs: 0, intervalMs: 0, timeoutMs: 0 },
        clock: systemClock,
        logger: silentLogger,
        onFatal,
      });
      listener = await OnePortListener.bind({ url: "http://127.0.0.1:0", clock: systemClock, logger: silentLogger });
      await listener.serve({ grpc: rpc });
      client = new grpc.Client(`127.0.0.1:${listener.port}`, grpc.credentials.createInsecure());
    });
    afterAll(() => {
      client.close();
      rpc.destroy();
      listener.destroy();
    });

    it("ends each call without revealing the exception, and leaves other streams open", async () => {
      // A client that waits during the whole test must still be connected at the end.
      const other = client.makeServerStreamRequest(Health.methods.watch.path, asIs, asIs, Buffer.alloc(0));
      const first = Promise.withResolvers<Buffer>();
      other.on("data", (bytes: Buffer) => first.resolve(bytes));
      let otherEnd: unknown;
      other.on("error", (error) => {
        otherEnd = error;
      });
      expect(HealthCheckResponse.decode(await first.promise).status).toBe(1);
      for (const { service } of services) {
        if (service === Health) continue;
        for (const { path, kind, request } of Object.values(service.methods)) {
          const codec = request as Codec<unknown>;
          const bytes = Buffer.from(codec.encode(sampleOf(codec) as never));
          const call = client.makeBidiStreamRequest(path, asIs, asIs);
          const status = new Promise<grpc.StatusObject>((resolve) => call.on("status", resolve));
          call.on("error", () => {});
          call.resume();
          call.write(bytes);
          if (kind !== "bidi") call.end();
          else setImmediate(() => call.end());
          // The exception's text belongs in the log, not in the response.
          expect((await status).details, path).not.toContain("a mistake");
        }
      }
      expect(otherEnd).toBeUndefined();
      expect(fatal).toEqual([]);
      other.cancel();
    });
  });
});

/** HTTP statuses of calls that do not throw, because their handlers accept the fake server's result as valid. */
const OTHER_STATUSES: Readonly<Record<string, Readonly<Record<string, number>>>> = {
  // The pending callback is sent as an empty response.
  "in a callback, later": { "/v3/lease/keepalive": 200 },
};

describe.each(Object.keys(FAILURES))("over the gateway, a server that fails %s", (failure) => {
  const services = servicesWith(FAILURES[failure] as () => unknown);
  const gateway = createGateway({
    services,
    hooks: {},
    clock: systemClock,
    logger: silentLogger,
    messageBytesMax: 10_000,
    valuesMax: 1000,
    concurrentStreamsMax: 1000,
    onFatal,
  });
  const server = createServer(gateway.handler);
  beforeAll(() => new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve)));
  afterAll(() => {
    server.closeAllConnections();
    server.close();
  });

  it("answers each call with status 500, without revealing the exception", async () => {
    const { port } = server.address() as AddressInfo;
    for (const { service } of services) {
      for (const method of Object.values(service.methods)) {
        const codec = method.request as Codec<unknown>;
        const body = toJson(codec, sampleOf(codec) as never);
        for (const path of (method as { readonly routes?: readonly string[] }).routes ?? []) {
          const response = await fetch(`http://127.0.0.1:${port}${path}`, { method: "POST", body });
          const text = await response.text();
          const status = OTHER_STATUSES[failure]?.[path] ?? 500;
          expect(response.status, path).toBe(status);
          if (status === 500) expect(text, path).toContain('"message":"internal error"');
          expect(text, path).not.toContain("a mistake");
        }
      }
    }
    expect(fatal).toEqual([]);
  });
});
