/** Tests writes that a member applies in several slices. */
import path from "node:path";
import { putOp } from "@etcd-ts/client";
import { DeleteRangeRequest, TxnRequest } from "@etcd-ts/client/wire";
import { expect, it } from "vitest";
import { Member, temporaryFolder, until } from "../harness/processes.ts";
import { call, connect } from "../harness/raw-grpc.ts";

const ALL = { key: btoa("k"), range_end: btoa("l") };
const keyOf = (n: number): string => `k${1_000_000 + n}`;

async function fill(member: Member, keys: number): Promise<void> {
  const session = await connect(member.clientUrl);
  for (let first = 0; first < keys; first += 100) {
    const success = Array.from({ length: 100 }, (_, n) => putOp(keyOf(first + n), "v"));
    await call(session, "/etcdserverpb.KV/Txn", TxnRequest.encode({ success }));
  }
  session.destroy();
}

async function post(member: Member, method: string, body: object): Promise<Record<string, unknown>> {
  const response = await fetch(`${member.clientUrl}/v3/${method}`, { method: "POST", body: JSON.stringify(body) });
  return (await response.json()) as Record<string, unknown>;
}

it.for(["kill", "stop"] as const)("a deletion interrupted by a %s is applied once and in full", async (end) => {
  using folder = temporaryFolder("long-write");
  const dataDir = path.join(folder.path, "d");
  await using member = await Member.start({ dataDir });
  await fill(member, 10_000);
  // Repeating the deletion makes the transaction slow to apply without needing more keys.
  const value = DeleteRangeRequest.create({ key: Buffer.from("k"), rangeEnd: Buffer.from("l") });
  const success = Array(128).fill({ request: { kind: "requestDeleteRange", value } });
  const session = await connect(member.clientUrl);
  session.on("error", () => {});
  const commitIndex = async () => Number((await post(member, "maintenance/status", {}))["raftIndex"]);
  const before = await commitIndex();
  call(session, "/etcdserverpb.KV/Txn", TxnRequest.encode({ success })).catch(() => {});
  await until("the deletion is committed", async () => (await commitIndex()) > before);
  session.destroy();
  await member[end]();

  await using restarted = await Member.start({ dataDir });
  expect(await post(restarted, "kv/range", ALL)).toEqual({ header: expect.objectContaining({ revision: "102" }) });
  expect(await post(restarted, "kv/range", { ...ALL, revision: 101, count_only: true })).toMatchObject({
    count: "10000",
  });
});

it("deletions return thousands of previous pairs in order, alone and in a transaction", async () => {
  using folder = temporaryFolder("long-write");
  await using member = await Member.start({ dataDir: path.join(folder.path, "d") });
  const request = { ...ALL, prev_kv: true };
  const pairs = Array.from({ length: 2500 }, (_, n) => ({ key: btoa(keyOf(n)), value: btoa("v") }));
  const expected = { deleted: "2500", prev_kvs: pairs };
  await fill(member, pairs.length);
  expect(await post(member, "kv/deleterange", request)).toMatchObject({ header: { revision: "27" }, ...expected });
  await fill(member, pairs.length);
  expect(await post(member, "kv/txn", { success: [{ request_delete_range: request }] })).toMatchObject({
    header: { revision: "53" },
    responses: [{ response_delete_range: expected }],
  });
});
