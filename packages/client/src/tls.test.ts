// @module-tag slow
import "reflect-metadata";
import { ServerCredentials } from "@grpc/grpc-js";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { type ClientOptions, connect } from "./index.ts";
import { type Authority, makeAuthority, type Pair } from "./testing/certificates.ts";
import { FakeServer } from "./testing/fake-server.ts";
import { Code, KV } from "./wire/index.ts";

let ca: Authority;
let stranger: Authority;
let server: FakeServer;
let mutual: FakeServer;
let alice: Pair;

beforeAll(async () => {
  ca = await makeAuthority("ca");
  stranger = await makeAuthority("stranger");
  alice = await ca.issue("alice");
  const pair = await ca.issue("server", ["127.0.0.1", "etcd.example"]);
  const files = { cert_chain: pair.cert, private_key: pair.key };
  server = await FakeServer.start(0, ServerCredentials.createSsl(null, [files]));
  mutual = await FakeServer.start(0, ServerCredentials.createSsl(ca.cert, [files], true));
  for (const each of [server, mutual]) each.on(KV.methods.range, () => ({ count: 1 }));
});

afterAll(async () => {
  await server.stop();
  await mutual.stop();
});

/** Returns `ok` or the code of the failed read. If the handshake fails, the read waits for its timeout. */
async function read(target: FakeServer, options: Partial<ClientOptions>): Promise<string> {
  await using client = await connect({ endpoints: [target.endpoint], ...options });
  try {
    await client.kv.get("k", { timeoutMs: 1_000 });
    return "ok";
  } catch (error) {
    return String((error as { code: number }).code);
  }
}

const refused = String(Code.DeadlineExceeded);

describe("TLS", () => {
  // Must be the first test: Node prints this warning only once per process.
  it("connects to a server whose CA is trusted, without Node's warning about an IP address as server name", async () => {
    const warnings: Error[] = [];
    const keep = (warning: Error) => warnings.push(warning);
    process.on("warning", keep);
    expect(await read(server, { tls: { ca: ca.cert } })).toBe("ok");
    process.off("warning", keep);
    expect(warnings).toEqual([]);
  });

  it("https:// selects TLS, http:// plain text", async () => {
    const { endpoint } = server;
    expect(await read(server, { endpoints: [`https://${endpoint}`], tls: { ca: ca.cert } })).toBe("ok");
    expect(await read(server, { endpoints: [`http://${endpoint}`], tls: { ca: ca.cert } })).toBe(refused);
  });

  it("rejects a certificate of an unknown CA unless verification is disabled", async () => {
    expect(await read(server, { tls: { ca: stranger.cert } })).toBe(refused);
    expect(await read(server, { tls: {} })).toBe(refused);
    expect(await read(server, { tls: { skipVerify: true } })).toBe("ok");
  });

  it("checks the name in the certificate against serverName", async () => {
    expect(await read(server, { tls: { ca: ca.cert, serverName: "etcd.example" } })).toBe("ok");
    expect(await read(server, { tls: { ca: ca.cert, serverName: "other.example" } })).toBe(refused);
  });

  it("requires the dialled IP address in the certificate", async () => {
    const pair = await ca.issue("elsewhere", ["127.0.0.2", "etcd.example"]);
    const files = { cert_chain: pair.cert, private_key: pair.key };
    await using other = await FakeServer.start(0, ServerCredentials.createSsl(null, [files]));
    other.on(KV.methods.range, () => ({ count: 1 }));
    expect(await read(other, { tls: { ca: ca.cert } })).toBe(refused);
    expect(await read(other, { tls: { ca: ca.cert, serverName: "etcd.example" } })).toBe("ok");
  });

  it("presents its client certificate when the server requests one", async () => {
    expect(await read(mutual, { tls: { ca: ca.cert, ...alice } })).toBe("ok");
    expect(await read(mutual, { tls: { ca: ca.cert } })).not.toBe("ok");
  });
});
