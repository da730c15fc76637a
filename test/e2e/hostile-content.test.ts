/** Tests requests within the size limit whose content would take seconds or hours without further limits. */
import path from "node:path";
import { putOp } from "@etcd-ts/client";
import { AuthRoleGetRequest, MemberAddRequest, PutRequest, TxnRequest } from "@etcd-ts/client/wire";
import { expect, it } from "vitest";
import { Member, temporaryFolder, until } from "./harness/processes.ts";
import { call, connect } from "./harness/raw-grpc.ts";

it("long URLs, peer requests and numbers are refused, with short errors", async () => {
  using folder = temporaryFolder("content");
  await using member = await Member.start({ dataDir: path.join(folder.path, "d") });
  const session = await connect(member.clientUrl);
  const many = Array.from({ length: 1000 }, (_, n) => `http://127.0.0.1:1?${n}`);
  for (const peerUrls of [[`a${" ".repeat(1_000_000)}a`], many]) {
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
