/** Tests authorization and restarts on a complete member with auth enabled. The member opens no ports. */
import { generateKeyPairSync } from "node:crypto";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import {
  AlarmAction,
  AlarmType,
  CompactionRequest,
  DowngradeAction,
  EtcdError,
  HashKVRequest,
  LeaseGrantRequest,
  LeaseTimeToLiveRequest,
  MemberListRequest,
  PermissionType,
  PutRequest,
  RangeRequest,
  TxnRequest,
} from "@etcd-ts/client/wire";
import { afterEach, describe, expect, it } from "vitest";
import { type RunningMember, startMember } from "./boot.ts";
import type { Config } from "./config/index.ts";
import { configFromArguments } from "./config/testing/from-arguments.ts";
import type { RequestContext, Server } from "./etcdserver/index.ts";
import { EMPTY_BYTES, utf8Bytes } from "./lib/bytes.ts";
import { systemClock } from "./lib/clock.ts";
import { silentLogger } from "./lib/log.ts";
import { systemRandom } from "./lib/random.ts";

const cleanUps: (() => Promise<void> | void)[] = [];
afterEach(async () => {
  for (const cleanUp of cleanUps.splice(0).reverse()) await cleanUp();
});

function temporaryDir(): string {
  const dir = fs.mkdtempSync(path.join(os.tmpdir(), "boot-auth-test-"));
  cleanUps.push(() => fs.rmSync(dir, { recursive: true, force: true }));
  return dir;
}

async function start(dataDir: string, changes: Partial<Config> = {}): Promise<RunningMember> {
  const member = await startMember(
    { ...configFromArguments(["--data-dir", dataDir]), bcryptCost: 4, ...changes },
    {
      clock: systemClock,
      random: systemRandom,
      logger: silentLogger,
      onFatal: (error) => {
        throw error;
      },
      backendCommits: "inline",
    },
  );
  cleanUps.push(() => member.stop());
  await member.server.ready;
  return member;
}

const bytes = utf8Bytes;
const openEnd = Uint8Array.of(0);
const outcome = (promise: unknown): Promise<string> =>
  Promise.resolve(promise).then(
    () => "ok",
    (error: unknown) => (error instanceof EtcdError ? error.kind : Promise.reject(error)),
  );
const thrown = (check: () => unknown): Promise<string> => outcome((async () => check())());
const put = (key: string, init: Partial<PutRequest> = {}) =>
  PutRequest.create({ key: bytes(key), value: bytes("v"), ...init });
const range = (key: string, rangeEnd: Uint8Array = EMPTY_BYTES, init: Partial<RangeRequest> = {}) =>
  RangeRequest.create({ key: bytes(key), rangeEnd, ...init });

/** Creates the users root and ann, then enables auth. ann may read and write [a, c), read d, and write w. */
async function withUsers(server: Server): Promise<void> {
  await server.users.userAdd({ name: "root", password: "rootpw", options: undefined, hashedPassword: "" }, {});
  await server.users.userGrantRole({ user: "root", role: "root" }, {});
  await server.users.userAdd({ name: "ann", password: "annpw", options: undefined, hashedPassword: "" }, {});
  await server.users.roleAdd({ name: "r" }, {});
  const grant = (permType: PermissionType, key: string, rangeEnd: string) =>
    server.users.roleGrantPermission({ name: "r", perm: { permType, key: bytes(key), rangeEnd: bytes(rangeEnd) } }, {});
  await grant(PermissionType.ReadWrite, "a", "c");
  await grant(PermissionType.Read, "d", "");
  await grant(PermissionType.Write, "w", "");
  await server.users.userGrantRole({ user: "ann", role: "r" }, {});
  for (const key of ["a", "b", "d", "s", "w"]) await server.keys.put(put(key), {});
  await server.users.authEnable({}, {});
}

async function login(server: Server, name: string): Promise<RequestContext> {
  const { token } = await server.users.authenticate({ name, password: `${name}pw` }, {});
  return { token };
}

describe("every call", () => {
  it("a token with the index of a future log entry is refused without waiting for that entry", async () => {
    // The request timeout is longer than the time limit of this test.
    const { server } = await start(temporaryDir(), { electionTicks: 5000 });
    await withUsers(server);
    expect(await outcome(server.keys.put(put("a"), { token: "invented.99999999" }))).toBe("InvalidAuthToken");
  });

  it.each(["3.6", "3.7"] as const)(
    "a member that acts as %s refuses maintenance calls with the usual errors",
    async (emulatedVersion) => {
      const { server } = await start(temporaryDir(), { emulatedVersion });
      await withUsers(server);
      const { maintenance } = server;
      const callers = {
        UserEmpty: {},
        PermissionDenied: await login(server, "ann"),
        InvalidAuthToken: { token: "old.1" },
      };
      for (const [kind, ctx] of Object.entries(callers)) {
        const calls = [
          maintenance.defragment(ctx),
          maintenance.hash(ctx),
          maintenance.hashKv(HashKVRequest.create(), ctx),
          maintenance.snapshot(ctx),
        ];
        expect(await Promise.all(calls.map(outcome))).toEqual([kind, kind, kind, kind]);
      }
    },
  );

  it("every call is authorized for its caller", async () => {
    const { server } = await start(temporaryDir());
    await withUsers(server);
    const root = await login(server, "root");
    const ann = await login(server, "ann");
    const { id: lease } = await server.leases.grant(LeaseGrantRequest.create({ ttl: 1000 }), root);
    const { id: annLease } = await server.leases.grant(LeaseGrantRequest.create({ ttl: 1000 }), ann);
    await server.keys.put(put("s", { lease }), root);
    await server.keys.put(put("a", { lease: annLease }), ann);

    const nobody = "UserEmpty";
    const admins = [nobody, "PermissionDenied", "ok"];
    const users = [nobody, "ok", "ok"];
    const blunt = ["AuthInnerUserEmpty", "AuthInnerPermissionDenied", "ok"];
    const nested = (request: TxnRequest["success"][number]["request"]) => {
      const inner = TxnRequest.create({ failure: [{ request }] });
      return TxnRequest.create({ success: [{ request: { kind: "requestTxn", value: inner } }] });
    };
    const perm = { permType: PermissionType.Read, key: bytes("x"), rangeEnd: EMPTY_BYTES };
    /** Expected outcomes for an anonymous caller, for ann and for root. */
    const calls: Record<string, [(ctx: RequestContext) => unknown, string[]]> = {
      "range, allowed": [(ctx) => server.reads.range(range("a", bytes("c")), ctx), users],
      "range, serializable": [(ctx) => server.reads.range(range("a", EMPTY_BYTES, { serializable: true }), ctx), users],
      "range, too wide": [(ctx) => server.reads.range(range("a", bytes("d")), ctx), admins],
      "range, other": [(ctx) => server.reads.range(range("s"), ctx), admins],
      "put, allowed": [(ctx) => server.keys.put(put("b"), ctx), users],
      "put, other": [(ctx) => server.keys.put(put("d"), ctx), admins],
      "put, not read": [(ctx) => server.keys.put(put("w"), ctx), users],
      "put, prev_kv not read": [(ctx) => server.keys.put(put("w", { prevKv: true }), ctx), admins],
      "put, on a foreign lease": [(ctx) => server.keys.put(put("a", { lease }), ctx), admins],
      "deleteRange, other": [
        (ctx) => server.keys.deleteRange({ key: bytes("d"), rangeEnd: EMPTY_BYTES, prevKv: false }, ctx),
        admins,
      ],
      "deleteRange, prev_kv not read": [
        (ctx) => server.keys.deleteRange({ key: bytes("w"), rangeEnd: EMPTY_BYTES, prevKv: true }, ctx),
        admins,
      ],
      "txn, read only": [
        (ctx) =>
          server.keys.txn(
            TxnRequest.create({ success: [{ request: { kind: "requestRange", value: range("s") } }] }),
            ctx,
          ),
        admins,
      ],
      "txn, a read nested": [
        (ctx) => server.keys.txn(nested({ kind: "requestRange", value: range("s") }), ctx),
        admins,
      ],
      "txn, a write nested": [(ctx) => server.keys.txn(nested({ kind: "requestPut", value: put("s") }), ctx), admins],
      "txn, a put with prev_kv": [
        (ctx) => server.keys.txn(nested({ kind: "requestPut", value: put("w", { prevKv: true }) }), ctx),
        admins,
      ],
      "txn, a put on a foreign lease": [
        (ctx) => server.keys.txn(nested({ kind: "requestPut", value: put("a", { lease }) }), ctx),
        admins,
      ],
      "txn, allowed": [(ctx) => server.keys.txn(nested({ kind: "requestPut", value: put("a") }), ctx), users],
      compact: [
        (ctx) => server.keys.compact(CompactionRequest.create({ revision: 1 }), ctx),
        [nobody, "PermissionDenied", "Compacted"],
      ],
      "watch, allowed": [(ctx) => server.reads.checkWatch(bytes("d"), EMPTY_BYTES, ctx), users],
      "watch, to the end": [(ctx) => server.reads.checkWatch(bytes("d"), openEnd, ctx), admins],
      leaseGrant: [(ctx) => server.leases.grant(LeaseGrantRequest.create({ ttl: 1000 }), ctx), users],
      "leaseKeepAlive, own": [(ctx) => server.leases.keepAlive(annLease, ctx), users],
      "leaseKeepAlive, foreign": [(ctx) => server.leases.keepAlive(lease, ctx), admins],
      leaseTimeToLive: [(ctx) => server.leases.timeToLive(LeaseTimeToLiveRequest.create({ id: lease }), ctx), users],
      "leaseTimeToLive, keys": [
        (ctx) => server.leases.timeToLive(LeaseTimeToLiveRequest.create({ id: lease, keys: true }), ctx),
        admins,
      ],
      "leaseTimeToLive, own keys": [
        (ctx) => server.leases.timeToLive(LeaseTimeToLiveRequest.create({ id: annLease, keys: true }), ctx),
        users,
      ],
      leaseLeases: [(ctx) => server.leases.list(ctx), admins],
      memberList: [(ctx) => server.members.list(MemberListRequest.create(), ctx), users],
      memberAdd: [
        (ctx) => server.members.add({ peerUrls: ["http://localhost:2380"], isLearner: true }, ctx),
        [nobody, "PermissionDenied", "PeerURLExist"],
      ],
      memberRemove: [(ctx) => server.members.remove({ id: 1n }, ctx), [nobody, "PermissionDenied", "MemberNotFound"]],
      memberUpdate: [
        (ctx) => server.members.update({ id: 1n, peerUrls: ["http://localhost:1"] }, ctx),
        [nobody, "PermissionDenied", "MemberNotFound"],
      ],
      memberPromote: [(ctx) => server.members.promote({ id: 1n }, ctx), [nobody, "PermissionDenied", "MemberNotFound"]],
      "alarm, get": [
        (ctx) => server.maintenance.alarm({ action: AlarmAction.Get, memberId: 0n, alarm: AlarmType.None }, ctx),
        users,
      ],
      "alarm, disarm": [
        (ctx) =>
          server.maintenance.alarm({ action: AlarmAction.Deactivate, memberId: 1n, alarm: AlarmType.NoSpace }, ctx),
        admins,
      ],
      status: [(ctx) => server.maintenance.status(ctx), users],
      moveLeader: [
        (ctx) => server.maintenance.moveLeader({ targetId: 1n }, ctx),
        [nobody, "PermissionDenied", "BadLeaderTransferee"],
      ],
      downgrade: [
        (ctx) => server.versions.downgrade({ action: DowngradeAction.Validate, version: "x" }, ctx),
        [nobody, "PermissionDenied", "WrongDowngradeVersionFormat"],
      ],
      defragment: [(ctx) => server.maintenance.defragment(ctx), blunt],
      hash: [(ctx) => server.maintenance.hash(ctx), blunt],
      hashKv: [(ctx) => server.maintenance.hashKv(HashKVRequest.create(), ctx), blunt],
      snapshot: [(ctx) => server.maintenance.snapshot(ctx).then((snapshot) => snapshot.close()), blunt],
      authStatus: [(ctx) => server.users.authStatus({}, ctx), admins],
      authEnable: [(ctx) => server.users.authEnable({}, ctx), admins],
      userAdd: [
        (ctx) => server.users.userAdd({ name: "ann", password: "", options: undefined, hashedPassword: "" }, ctx),
        [nobody, "PermissionDenied", "UserAlreadyExist"],
      ],
      "userGet, oneself": [(ctx) => server.users.userGet({ name: "ann" }, ctx), users],
      "userGet, another": [(ctx) => server.users.userGet({ name: "root" }, ctx), admins],
      userList: [(ctx) => server.users.userList({}, ctx), admins],
      userDelete: [(ctx) => server.users.userDelete({ name: "x" }, ctx), [nobody, "PermissionDenied", "UserNotFound"]],
      "userChangePassword, unknown user": [
        (ctx) => server.users.userChangePassword({ name: "x", password: "p", hashedPassword: "" }, ctx),
        [nobody, "PermissionDenied", "UserNotFound"],
      ],
      userGrantRole: [(ctx) => server.users.userGrantRole({ user: "ann", role: "r" }, ctx), admins],
      userRevokeRole: [
        (ctx) => server.users.userRevokeRole({ name: "ann", role: "x" }, ctx),
        [nobody, "PermissionDenied", "RoleNotGranted"],
      ],
      roleAdd: [(ctx) => server.users.roleAdd({ name: "r" }, ctx), [nobody, "PermissionDenied", "RoleAlreadyExist"]],
      "roleGet, held": [(ctx) => server.users.roleGet({ role: "r" }, ctx), users],
      "roleGet, not held": [
        (ctx) => server.users.roleGet({ role: "x" }, ctx),
        [nobody, "PermissionDenied", "RoleNotFound"],
      ],
      roleList: [(ctx) => server.users.roleList({}, ctx), admins],
      roleDelete: [(ctx) => server.users.roleDelete({ role: "x" }, ctx), [nobody, "PermissionDenied", "RoleNotFound"]],
      roleGrantPermission: [
        (ctx) => server.users.roleGrantPermission({ name: "x", perm }, ctx),
        [nobody, "PermissionDenied", "RoleNotFound"],
      ],
      roleRevokePermission: [
        (ctx) => server.users.roleRevokePermission({ role: "x", key: bytes("x"), rangeEnd: EMPTY_BYTES }, ctx),
        [nobody, "PermissionDenied", "RoleNotFound"],
      ],
      "leaseRevoke, foreign": [(ctx) => server.leases.revoke({ id: lease }, ctx), admins],
      authDisable: [(ctx) => server.users.authDisable({}, ctx), admins],
    };
    // Compact to a later revision first, so that the compaction in the table fails for root.
    await server.keys.compact(CompactionRequest.create({ revision: 2 }), root);
    for (const [name, [call, expected]] of Object.entries(calls)) {
      const forged = await thrown(() => call({ token: "abcdefghijklmnop.1" }));
      expect(forged, `${name} with a false token`).toMatch(/^(Auth(Inner)?InvalidToken|InvalidAuthToken)$/);
      const seen: string[] = [];
      for (const ctx of [{}, ann, root]) seen.push(await thrown(() => call(ctx)));
      expect(seen, name).toEqual(expected);
    }
    expect(await outcome(server.users.userList({}, {}))).toBe("ok");
  });

  it("user and role names may have up to 1024 bytes; longer ones are refused before they are proposed", async () => {
    const { server } = await start(temporaryDir());
    const user = { password: "", options: { noPassword: true }, hashedPassword: "" };
    const before = server.raftView().committedIndex;
    const long = "é".repeat(513);
    expect(await thrown(() => server.users.userAdd({ name: long, ...user }, {}))).toBe("InvalidAuthManagement");
    expect(await thrown(() => server.users.roleAdd({ name: long }, {}))).toBe("InvalidAuthManagement");
    expect(server.raftView().committedIndex).toBe(before);
    expect(await thrown(() => server.users.userAdd({ name: "é".repeat(512), ...user }, {}))).toBe("ok");
  });

  it("authorization still applies while an alarm is active", async () => {
    const { server } = await start(temporaryDir());
    await withUsers(server);
    const [root, ann] = [await login(server, "root"), await login(server, "ann")];
    for (const alarm of [AlarmType.NoSpace, AlarmType.Corrupt]) {
      await server.maintenance.alarm({ action: AlarmAction.Activate, memberId: server.member.id, alarm }, root);
      expect(await outcome(server.keys.put(put("s"), ann))).toBe("PermissionDenied");
      expect(
        await outcome(server.keys.deleteRange({ key: bytes("s"), rangeEnd: EMPTY_BYTES, prevKv: false }, ann)),
      ).toBe("PermissionDenied");
    }
  });
});

describe("logins", () => {
  it("a login needs the right password, and its token becomes invalid when the password changes", async () => {
    const { server } = await start(temporaryDir());
    expect(await outcome(server.users.authenticate({ name: "root", password: "x" }, {}))).toBe("AuthNotEnabled");
    await withUsers(server);
    const root = await login(server, "root");
    const ann = await login(server, "ann");
    for (const [name, password] of [
      ["ann", "x"],
      ["ann", ""],
      ["x", "x"],
    ] as const) {
      expect(await outcome(server.users.authenticate({ name, password }, {}))).toBe("AuthFailed");
    }
    await server.users.userAdd({ name: "cert", password: "", options: { noPassword: true }, hashedPassword: "" }, root);
    expect(await outcome(server.users.authenticate({ name: "cert", password: "" }, {}))).toBe("NoPasswordUser");
    const long = "p".repeat(73);
    expect(
      await outcome(server.users.userChangePassword({ name: "ann", password: long, hashedPassword: "" }, root)),
    ).toBe("PasswordTooLong");
    expect(await outcome(server.reads.range(range("a"), ann))).toBe("ok");
    expect(await outcome(server.reads.range(range("a"), { token: `Bearer ${ann.token}` }))).toBe("ok");
    await server.users.userChangePassword({ name: "ann", password: "new", hashedPassword: "" }, root);
    expect(await outcome(server.reads.range(range("a"), ann))).toBe("InvalidAuthToken");
    expect(await outcome(server.users.authenticate({ name: "ann", password: "annpw" }, {}))).toBe("AuthFailed");
    expect(await outcome(server.users.authenticate({ name: "ann", password: "new" }, {}))).toBe("ok");
  });

  it("a restart of the member invalidates simple tokens, but keeps users and roles", async () => {
    const dataDir = temporaryDir();
    const member = await start(dataDir);
    await withUsers(member.server);
    const ann = await login(member.server, "ann");
    const revision = member.server.authRevision();
    await member.stop();
    const { server } = await start(dataDir);
    expect(server.authRevision()).toBe(revision);
    expect(await outcome(server.reads.range(range("a"), ann))).toBe("InvalidAuthToken");
    const again = await login(server, "ann");
    expect(await outcome(server.reads.range(range("a"), again))).toBe("ok");
    expect(await outcome(server.reads.range(range("s"), again))).toBe("PermissionDenied");
  });

  it("JWTs survive a restart, but give no access to keys once users or roles have changed", async () => {
    const dataDir = temporaryDir();
    const keyFile = path.join(temporaryDir(), "key.pem");
    const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
    fs.writeFileSync(keyFile, privateKey.export({ type: "pkcs8", format: "pem" }));
    const changes = { authToken: `jwt,sign-method=ES256,priv-key=${keyFile}` };
    const member = await start(dataDir, changes);
    await withUsers(member.server);
    const ann = await login(member.server, "ann");
    const root = await login(member.server, "root");
    await member.stop();
    const { server } = await start(dataDir, changes);
    expect(await outcome(server.reads.range(range("a"), ann))).toBe("ok");
    expect(await thrown(() => server.reads.checkWatch(bytes("a"), EMPTY_BYTES, ann))).toBe("ok");
    expect(await thrown(() => server.reads.checkWatch(bytes("s"), EMPTY_BYTES, ann))).toBe("PermissionDenied");
    await server.users.roleAdd({ name: "another" }, root);
    expect(await outcome(server.reads.range(range("a"), ann))).toBe("AuthOldRevision");
    expect(await outcome(server.keys.put(put("a"), ann))).toBe("AuthOldRevision");
    expect(await outcome(server.users.userList({}, root))).toBe("ok");
  });

  it("a client certificate identifies the user, unless there is a token", async () => {
    const { server } = await start(temporaryDir(), { clientCertAuth: true });
    await withUsers(server);
    const read = (ctx: RequestContext) => outcome(server.reads.range(range("a"), ctx));
    expect(await read({ certCommonName: "ann" })).toBe("ok");
    expect(await read({ certCommonName: "stranger" })).toBe("PermissionDenied");
    expect(await read({ certCommonName: "" })).toBe("PermissionDenied");
    expect(await read({ certCommonName: "ann", token: "x" })).toBe("InvalidAuthToken");
    expect(await read({ certCommonName: "ann", isFromGateway: true })).toBe("UserEmpty");
    expect(await outcome(server.users.userList({}, { certCommonName: "root" }))).toBe("ok");
  });

  it("certificates identify nobody unless --client-cert-auth is set", async () => {
    const { server } = await start(temporaryDir());
    await withUsers(server);
    expect(await outcome(server.reads.range(range("a"), { certCommonName: "ann" }))).toBe("UserEmpty");
    expect(await outcome(server.reads.range(range("s"), { asRoot: true }))).toBe("ok");
  });

  it("a request that waits for the log entry of its token ends when the call is cancelled", async () => {
    const { server } = await start(temporaryDir());
    await withUsers(server);
    const gaveUp = new AbortController();
    const reading = outcome(
      server.reads.range(range("a"), { token: "abcdefghijklmnop.1000000", signal: gaveUp.signal }),
    );
    gaveUp.abort();
    expect(await reading).toBe("InvalidAuthToken");
  });

  it("the server revokes an expired lease by itself while auth is enabled", async () => {
    const { server } = await start(temporaryDir());
    await withUsers(server);
    const root = await login(server, "root");
    const { id } = await server.leases.grant(LeaseGrantRequest.create({ ttl: 1 }), root);
    await server.keys.put(put("s", { lease: id }), root);
    while (((await server.reads.range(range("s"), root)).count ?? 0) > 0) await systemClock.sleep(50);
    expect((await server.leases.list(root)).leases).toEqual([]);
  });
});
