import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import * as wire from "@etcd-ts/client/wire";
import { afterAll, beforeAll, expect, it } from "vitest";
import {
  configFromArguments,
  defaultServerConfig,
  type EtcdServer,
  silentLogger,
  startMember,
  systemClock,
  systemRandom,
} from "./index.ts";

const dataDir = fs.mkdtempSync(path.join(os.tmpdir(), "etcd-ts-deprecated-"));
const bytes = (text: string) => Buffer.from(text);
const leaders: bigint[] = [];
let lostAtStartMs: number | undefined;
let server: EtcdServer;
let stop: () => Promise<void>;

beforeAll(async () => {
  // Settings that the first release did not have are left out, as in a program that lists its settings.
  const { features, emulatedVersion, maxLearners, ...config } = defaultServerConfig(dataDir);
  const deps = { logger: silentLogger, clock: systemClock, random: systemRandom, onFatal: () => {} };
  ({ server, stop } = await startMember({ ...config, bcryptCost: 4 }, { ...deps, backendCommits: "inline" }));
  lostAtStartMs = server.leaderLostSinceMs();
  server.onLeaderChange((id) => leaders.push(id));
  await server.ready;
});

afterAll(async () => {
  await stop();
  fs.rmSync(dataDir, { recursive: true });
});

it("an embedded server reports when it has found a leader", () => {
  expect(lostAtStartMs).toBeTypeOf("number");
  expect(leaders).toEqual([server.member.id]);
  expect(server.leaderLostSinceMs()).toBeUndefined();
});

it("an embedded server writes and reads keys through its own methods", async () => {
  for (const key of ["a", "b"]) await server.put(wire.PutRequest.create({ key: bytes(key), value: bytes("1") }), {});
  await server.linearizableReadNotify({});
  const first = wire.RangeRequest.create({ key: bytes("a"), rangeEnd: bytes("c"), limit: 1 });
  const found = await server.range(first, {});
  expect([found.kvs.map(({ key }) => Buffer.from(key).toString()), found.count]).toEqual([["a"], 2]);
  expect(await server.rangePart(first, {})).toMatchObject({ kvs: found.kvs, more: true });
  const { pieces, count } = await server.rangeEncoded(first, {});
  expect([wire.RangeResponse.decode(Buffer.concat(pieces)), count]).toEqual([found, 2]);
  expect(await server.deleteRange(wire.DeleteRangeRequest.create({ key: bytes("a") }), {})).toMatchObject({
    deleted: 1,
  });
  expect(await server.txn(wire.TxnRequest.create({}), {})).toMatchObject({ succeeded: true });
});

it("an embedded server serves leases, members, maintenance and users through its own methods", async () => {
  const { id } = await server.leaseGrant(wire.LeaseGrantRequest.create({ ttl: 90 }), {});
  expect(await server.leaseKeepAlive(id, {})).toMatchObject({ id, ttl: 90 });
  expect((await server.leaseLeases({})).leases).toEqual([{ id }]);
  expect((await server.memberList(wire.MemberListRequest.create({}), {})).members).toMatchObject([{ name: "default" }]);
  expect(await server.status({})).toMatchObject({ leader: server.member.id });
  await server.roleAdd(wire.AuthRoleAddRequest.create({ name: "reader" }), {});
  expect((await server.roleList(wire.AuthRoleListRequest.create({}), {})).roles).toEqual(["reader"]);
});

it("--experimental-grpc-transport is accepted, and listed as having no effect", () => {
  const { withoutEffect, logLevel } = configFromArguments([
    "--experimental-grpc-transport=grpc-js",
    "--log-level=warn",
  ]);
  expect(withoutEffect.map(({ flag }) => flag)).toEqual(["experimental-grpc-transport"]);
  expect(logLevel).toBe("warn");
});
