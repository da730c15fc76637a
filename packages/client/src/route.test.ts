import { once } from "node:events";
import { createServer, type ServerHttp2Session } from "node:http2";
import type { AddressInfo } from "node:net";
import { ServerCredentials } from "@grpc/grpc-js";
import { afterEach, expect, onTestFinished, test, vi } from "vitest";
import { type ConnectOptions, connect } from "./index.ts";
import { CLIENT_WINDOW_BYTES, machineNames } from "./net/index.ts";
import { CA, hosts, issue } from "./net/testing/pki.ts";
import { startProxy } from "./net/testing/proxy.ts";
import { FakeServer } from "./testing/fake-server.ts";
import { KV } from "./wire/index.ts";

afterEach(() => {
  vi.unstubAllEnvs();
  vi.restoreAllMocks();
});

const root = await issue("root", { extensions: CA });
const mid = await issue("mid", { by: root, extensions: CA });
const own = await issue("server", { by: mid, extensions: [hosts("etcd.test", "127.0.0.1")] });

async function serve(isTls = false): Promise<string> {
  const credentials = isTls
    ? ServerCredentials.createSsl(null, [{ cert_chain: own.cert, private_key: own.key }])
    : undefined;
  const server = await FakeServer.start(0, credentials);
  onTestFinished(() => server.stop());
  server.on(KV.methods.range, () => ({ count: 1 }));
  return server.endpoint.replace(/.*:/, "");
}

async function read(options: ConnectOptions, timeoutMs = 10_000): Promise<number> {
  await using client = await connect(options);
  return (await client.kv.get("k", { timeoutMs })).count;
}

test("the client connects to every spelling of an endpoint", async () => {
  const port = await serve();
  for (const start of ["", "http://", "[127.0.0.1]", "HTTP://[127.0.0.1]", "localhost", "dns:///127.0.0.1"]) {
    expect(await read({ endpoints: `${start}:${port}` })).toBe(1);
  }
});

test.each([false, true])(
  "the client goes through HTTPS_PROXY, without a look-up of its own (TLS: %s)",
  async (isTls) => {
    const port = await serve(isTls);
    using proxy = await startProxy();
    vi.stubEnv("HTTPS_PROXY", `http://ann:pw@${proxy.address}`);
    vi.stubEnv("NO_PROXY", "other.test");
    expect(await read({ endpoints: `etcd.test:${port}`, tls: isTls ? { ca: mid.cert } : undefined })).toBe(1);
    expect(proxy.asked).toEqual([`etcd.test:${port} Basic ${btoa("ann:pw")}`]);
  },
);

test("a proxy's refusal is the cause of the timeout", async () => {
  using proxy = await startProxy(407);
  vi.stubEnv("HTTPS_PROXY", proxy.address);
  vi.stubEnv("NO_PROXY", "other.test");
  await expect(read({ endpoints: `etcd.test:${await serve()}` }, 1000)).rejects.toMatchObject({
    cause: { message: expect.stringContaining("the proxy answered with status 407") },
  });
});

test("the client follows a name that is unknown at first, then silent, then has an old address", async () => {
  vi.stubEnv("NO_PROXY", "*");
  vi.spyOn(machineNames, "addressesOf")
    .mockRejectedValueOnce(new Error("no such host"))
    .mockReturnValueOnce(new Promise(() => {}))
    .mockResolvedValueOnce(["::1"])
    .mockResolvedValue(["127.0.0.1"]);
  expect(await read({ endpoints: `etcd.test:${await serve()}` })).toBe(1);
}, 15_000);

test("tls.reload is asked for each connection", async () => {
  const reload = vi
    .fn()
    .mockReturnValueOnce({ ca: root.cert })
    .mockReturnValueOnce({ ca: root.cert })
    .mockReturnValue({ ca: mid.cert });
  expect(await read({ endpoints: `127.0.0.1:${await serve(true)}`, tls: { reload } })).toBe(1);
});

test("the client opens windows that fill a long link", async () => {
  const server = createServer();
  onTestFinished(() => void server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  const opened = once(server, "session");
  await using client = await connect({ endpoints: `127.0.0.1:${(server.address() as AddressInfo).port}` });
  client.kv.get("k").catch(() => {});
  const [session] = (await opened) as [ServerHttp2Session];
  onTestFinished(() => session.destroy());
  await vi.waitFor(() => expect(session.state.remoteWindowSize).toBe(CLIENT_WINDOW_BYTES), 5000);
  expect(session.remoteSettings.initialWindowSize).toBe(CLIENT_WINDOW_BYTES);
});
