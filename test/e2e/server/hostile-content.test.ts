/** Tests requests that fit the size limit but would take seconds or hours to process without further limits. */
import { once } from "node:events";
import http from "node:http";
import path from "node:path";
import { gzipSync } from "node:zlib";
import { connect as connectClient, putOp } from "@etcd-ts/client";
import {
  AuthRoleGetRequest,
  Cluster,
  CompareTarget,
  LeaseKeepAliveRequest,
  LeaseKeepAliveResponse,
  LockRequest,
  MemberAddRequest,
  PutRequest,
  TxnRequest,
} from "@etcd-ts/client/wire";
import { expect, it } from "vitest";
import { Inspector, inspectable } from "../harness/inspector.ts";
import { httpGet, Member, temporaryFolder, until } from "../harness/processes.ts";
import { call, connect, framed, unframed } from "../harness/raw-grpc.ts";
import { TestCluster, threeOfOurs } from "../harness/test-cluster.ts";

it("long URLs, peer requests and numbers are refused, with short errors", async () => {
  using folder = temporaryFolder("content");
  await using member = await Member.start({ dataDir: path.join(folder.path, "d") });
  const session = await connect(member.clientUrl);
  const many = Array.from({ length: 1000 }, (_, n) => `http://127.0.0.1:1?${n}`);
  for (const peerUrls of [[`a${" ".repeat(1_000_000)}a`], many, ["unix:/%2f :1"]]) {
    const request = MemberAddRequest.encode({ peerUrls, isLearner: true });
    const { message } = await call(session, "/etcdserverpb.Cluster/MemberAdd", request);
    expect(message).toBe("etcdserver: given member URLs are invalid");
  }
  expect((await call(session, `/${"%".repeat(5000)}/x`, Buffer.alloc(0))).message).toHaveLength(1024);
  session.destroy();

  const post = async (url: string, body: string) => (await fetch(url, { method: "POST", body })).text();
  expect(await post(`${member.peerUrl}/leases`, "\x08\x01".repeat(3000))).toBe("error reading body\n");
  const range = `${member.clientUrl}/v3/kv/range`;
  expect(await post(range, '{"key":"YQ==","sort_order":1e999}')).toContain("invalid value for enum field");
  expect(await post(range, `{"key":"YQ==","unknown":"${"€".repeat(1_500_000)}"}`)).toContain("larger than max");
});

it("failed requests with long keys and names leave short lines in the log", async () => {
  using folder = temporaryFolder("content");
  await using member = await Member.start({ dataDir: path.join(folder.path, "d") });
  const session = await connect(member.clientUrl);
  const key = Buffer.alloc(1_000_000, 0xff);
  const success = Array.from({ length: 128 }, (_, n) => putOp(key.subarray(0, 500 + n), "", { lease: 9n }));
  await call(session, "/etcdserverpb.KV/Put", PutRequest.encode({ key, lease: 9n }));
  await call(session, "/etcdserverpb.KV/Txn", TxnRequest.encode({ success }));
  await call(session, "/etcdserverpb.Auth/RoleGet", AuthRoleGetRequest.encode({ role: "\0".repeat(1_000_000) }));
  session.destroy();
  const lines = () => member.log.match(/failed to apply request.*\n/g) ?? [];
  await until("the failures are logged", () => lines().length === 3);
  for (const line of lines()) expect(line.length).toBeLessThan(15_000);
});

const GZIP_CALL = { ":method": "POST", "content-type": "application/grpc", te: "trailers", "grpc-encoding": "gzip" };
const compressed = (message: Uint8Array): Buffer => framed(gzipSync(message)).fill(1, 0, 1);

it("messages that arrive faster than they are read stay in order, and a truncated one fails the call", async () => {
  using folder = temporaryFolder("content");
  await using member = await Member.start({ dataDir: path.join(folder.path, "d") });
  const session = await connect(member.clientUrl);
  // More data than a stream's flow-control window.
  const ids = Array.from({ length: 40_000 }, (_, n) => 2n ** 60n + BigInt(n));
  const all = Buffer.concat(ids.map((id, n) => (n % 100 ? framed : compressed)(LeaseKeepAliveRequest.encode({ id }))));
  const send = async (bytes: Buffer) => {
    const stream = session.request({ ...GZIP_CALL, ":path": "/etcdserverpb.Lease/LeaseKeepAlive" }).end(bytes);
    const [pieces, [trailers]] = await Promise.all([stream.toArray(), once(stream, "trailers")]);
    const answered = unframed(Buffer.concat(pieces)).map((message) => LeaseKeepAliveResponse.decode(message).id);
    return { answered, status: trailers["grpc-status"] };
  };
  expect(await send(all)).toEqual({ answered: ids, status: "0" });
  expect((await send(all.subarray(0, -1))).status).toBe("13");
  session.destroy();
});

it("unread messages use little memory, even empty or compressed ones", async () => {
  using folder = temporaryFolder("content");
  await using member = await Member.start({ dataDir: path.join(folder.path, "d"), env: inspectable });
  using inspector = await Inspector.open(member);
  const session = await connect(member.clientUrl);
  const before = await inspector.liveMegabytes();
  const large = Array(5).fill(compressed(Buffer.alloc(2_000_000)));
  for (let n = 0; n < 4; n++) {
    const stream = session.request({ ...GZIP_CALL, ":path": "/grpc.health.v1.Health/Watch" }).on("error", () => {});
    await new Promise((resolve) =>
      stream.write(Buffer.concat([Buffer.alloc(5), ...large, Buffer.alloc(400_000)]), resolve),
    );
  }
  await call(session, "/grpc.health.v1.Health/Check", Buffer.alloc(0));
  expect((await inspector.liveMegabytes()) - before).toBeLessThan(20);
  session.destroy();
});

it("incomplete JSON bodies cannot fill the heap", async () => {
  using folder = temporaryFolder("content");
  const env = { NODE_OPTIONS: "--max-old-space-size=128" };
  await using member = await Member.start({ dataDir: path.join(folder.path, "d"), env });
  const body = Buffer.from(`{"key":"${"A".repeat(4_000_000)}`);
  const statuses: (number | undefined)[] = [];
  // Otherwise the member closes the connection after its answer, and the write may fail before that is read.
  const agent = new http.Agent({ keepAlive: true });
  const requests = Array.from({ length: 60 }, () => {
    const request = http.request(`${member.clientUrl}/v3/kv/range`, { method: "POST", agent });
    request.on("response", (response) => statuses.push(response.resume().statusCode));
    request.on("error", () => {});
    request.write(body);
    return request;
  });
  await until("most requests are answered", () => statuses.length > 30);
  expect(await httpGet(`${member.clientUrl}/version`)).toContain("etcdserver");
  expect([...new Set(statuses)]).toEqual([429]);
  for (const request of requests) request.destroy();
});

it("clients that wait for a lock with a long name cannot fill the heap", async () => {
  using folder = temporaryFolder("content");
  const env = { NODE_OPTIONS: "--max-old-space-size=128" };
  await using member = await Member.start({ dataDir: path.join(folder.path, "d"), env });
  const session = await connect(member.clientUrl);
  const request = LockRequest.encode({ name: Buffer.alloc(160_000, "n") });
  const errors = new Set<string>();
  const lock = async () => errors.add((await call(session, "/v3lockpb.Lock/Lock", request)).message);
  for (let n = 0; n < 64; n++) void lock().catch(() => {});
  await until("a call is refused", () => errors.has("etcdserver: too many requests"));
  session.destroy();
  expect(await httpGet(`${member.clientUrl}/version`)).toContain("etcdserver");
});

it("membership changes with impossible member IDs are refused, and the cluster continues", async () => {
  await using cluster = await TestCluster.start({ bins: threeOfOurs });
  for (const { endpoint } of cluster.slots) {
    await using client = await connectClient({ endpoints: [endpoint] });
    for (const id of [0n, 2n ** 64n - 2n, 2n ** 64n - 1n]) {
      const notFound = { kind: "MemberNotFound" };
      await expect(client.call(Cluster.methods.memberRemove, { id })).rejects.toMatchObject(notFound);
      const update = { id, peerUrls: ["http://127.0.0.1:1"] };
      await expect(client.call(Cluster.methods.memberUpdate, update)).rejects.toMatchObject(notFound);
      await expect(client.call(Cluster.methods.memberPromote, { id })).rejects.toMatchObject(notFound);
    }
    await client.kv.put("a", endpoint);
  }
  await cluster.settledHash();
});

it("requests that time out without a quorum cannot fill the heap", async () => {
  const env = async () => ({ NODE_OPTIONS: "--max-old-space-size=128" });
  await using cluster = await TestCluster.start({ bins: threeOfOurs, env });
  for (const slot of cluster.slots.slice(1)) await cluster.kill(slot);
  const member = cluster.slots[0]?.member as Member;
  const session = await connect(member.clientUrl);
  // The request takes 25 kB on the wire, and 1 MB when decoded.
  const gets = Array(60).fill({ request: { kind: "requestRange", value: { key: Buffer.from("a") } } });
  const request = TxnRequest.encode({
    success: Array(60).fill({ request: { kind: "requestTxn", value: { success: gets } } }),
  });
  const errors = new Set<string>();
  for (let n = 0; n < 400; n++) {
    errors.add((await call(session, "/etcdserverpb.KV/Txn", request, { "grpc-timeout": "5m" })).message);
  }
  session.destroy();
  expect(errors).toContain("etcdserver: too many requests");
  expect(await httpGet(`${member.clientUrl}/version`)).toContain("etcdserver");
});

it("the limit on txn comparisons does not reveal to an unauthorized client whether keys exist", async () => {
  using folder = temporaryFolder("content");
  await using member = await Member.start({ dataDir: path.join(folder.path, "d") });
  const client = await connectClient({ endpoints: [member.endpoint] });
  await Promise.all(Array.from({ length: 50 }, (_, n) => client.kv.put(`a${n}`, "v")));
  await client.auth.userAdd("root", "password");
  await client.auth.userGrantRole("root", "root");
  await client.auth.enable();
  const { token } = await client.auth.authenticate("root", "password");
  client.close();
  const session = await connect(member.clientUrl);
  const errorOf = async (prefix: string, headers = {}) => {
    const compare = { key: Buffer.from(prefix), rangeEnd: Buffer.from(`${prefix}~`), target: CompareTarget.Value };
    const inner = { request: { kind: "requestTxn", value: { compare: Array(100).fill(compare) } } } as const;
    return (await call(session, "/etcdserverpb.KV/Txn", TxnRequest.encode({ success: [inner] }), headers)).message;
  };
  expect(await errorOf("a", { token })).toBe("etcdserver: too many operations in txn request");
  expect(await errorOf("b", { token })).toBe("");
  expect(await errorOf("a")).toBe("etcdserver: user name is empty");
  expect(await errorOf("b")).toBe("etcdserver: user name is empty");
  session.destroy();
});
