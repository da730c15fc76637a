import { once } from "node:events";
import fs from "node:fs";
import https from "node:https";
import path from "node:path";
import { type Client, compare, connect, deleteOp, getOp, putOp } from "@etcd-ts/client";
import { EventType, Lock, TxnRequest } from "@etcd-ts/client/wire";
import { expect, it } from "vitest";
import { WebSocket } from "ws";
import { parseAuditLine } from "../../../packages/formats/src/audit/index.ts";
import { SEED } from "../../seed.ts";
import { Authority } from "../harness/certificates.ts";
import {
  freePort,
  httpRequest,
  Member,
  must,
  ourBin,
  realBin,
  run,
  temporaryFolder,
  until,
} from "../harness/processes.ts";
import { type Slot, TestCluster } from "../harness/test-cluster.ts";
import { Random } from "../harness/traffic.ts";

const SECRET = "s3cr3t-";
const base64 = (text: string) => Buffer.from(text).toString("base64");

// biome-ignore lint/suspicious/noExplicitAny: JSON
type Line = any;
/** Leaves out a line that a kill has cut off. */
const linesOf = (file: string): Line[] =>
  fs
    .readFileSync(file, "utf8")
    .split("\n")
    .flatMap((line) => parseAuditLine(line) ?? []);
const untilLine = (file: string, wanted: object): Promise<Line> =>
  until(`${file} has ${JSON.stringify(wanted)}`, () =>
    linesOf(file).find((line) => expect.objectContaining(wanted).asymmetricMatch(line)),
  );

async function enableAuth(client: Client): Promise<void> {
  await client.auth.roleAdd("writer");
  await client.auth.roleGrantPermission("writer", 2, "k/", { prefix: true });
  for (const [user, role] of [
    ["root", "root"],
    ["alice", "writer"],
    ["bob", "writer"],
  ] as const) {
    await client.auth.userAdd(user, `${SECRET}${user}`);
    await client.auth.userGrantRole(user, role);
  }
  await client.auth.enable();
}

it.skipIf(!realBin)(
  "each member logs each revision once, with its author, across a killed leader and beside etcd",
  async () => {
    const logOf = ({ dataDir }: Slot) => `${dataDir}.audit`;
    await using cluster = await TestCluster.start({
      bins: [ourBin, ourBin, realBin as string],
      flags: ["--bcrypt-cost=4"],
      flagsOf: async (slot) => (slot.bin === ourBin ? ["--audit-log", logOf(slot)] : []),
    });
    const [m1, m2, stock] = cluster.slots as [Slot, Slot, Slot];
    await cluster.moveLeader(m1);
    await enableAuth(await cluster.client);
    const login = (username: string) =>
      connect({ endpoints: [m2.endpoint, stock.endpoint, m1.endpoint], username, password: `${SECRET}${username}` });
    await using alice = await login("alice");
    await using bob = await login("bob");
    await using root = await login("root");
    const random = new Random(SEED);
    const key = () =>
      random.below(5) === 0 ? Buffer.from([107, 47, 0xff, random.below(3)]) : `k/${random.below(6)}"\n`;
    /** Who was told that it made a revision. */
    const model = new Map<number, { user: string; slot: Slot }>();
    async function write(count: number, slots: Slot[]): Promise<void> {
      for (let i = 0; i < count; i++) {
        const [user, client] = random.pick([
          ["alice", alice],
          ["bob", bob],
        ] as const);
        const slot = random.pick(slots);
        const options = { endpoint: slot.endpoint, timeoutMs: 3000 };
        const nested = TxnRequest.create({
          compare: [compare(key(), "value", "=", `${SECRET}compared`)],
          success: [putOp("k/never", SECRET)],
          failure: [putOp(key(), `${SECRET}nested`), getOp("k/0")],
        } as never);
        const writes = [
          () => client.kv.put(key(), `${SECRET}value`, options),
          () =>
            client.kv
              .txn()
              .then({ request: { kind: "requestTxn", value: nested } }, deleteOp("k/lease"))
              .commit(options),
          () =>
            client.kv
              .delete("k/2", { rangeEnd: "k/5", ...options })
              .then((done) => (done.deleted > 0 ? done : undefined)),
          async () => {
            const { id } = await client.lease.grant(600, options);
            await client.kv.put("k/lease", SECRET, { lease: id, ...options });
            return client.lease.revoke(id, options);
          },
        ];
        const done = await random
          .pick<() => Promise<{ header?: { revision: number } | undefined } | undefined>>(writes)()
          .catch(() => undefined);
        if (done?.header) model.set(done.header.revision, { user, slot });
      }
    }
    await write(60, [m1, m2, stock]);
    // Nobody waits for the answers of these.
    for (let i = 0; i < 20; i++) alice.kv.put(key(), SECRET, { endpoint: m1.endpoint, timeoutMs: 5 }).catch(() => {});
    await root.kv.get("k/0", { endpoint: m1.endpoint });
    await cluster.kill(m1);
    await until("there is a new leader", () =>
      root.kv.put("k/new", SECRET, { endpoint: m2.endpoint, timeoutMs: 1000 }),
    );
    await write(40, [m2, stock]);
    await cluster.restart(m1);
    await write(40, [m1, m2, stock]);
    await bob.kv.put("k/story", SECRET, { endpoint: m2.endpoint });
    await alice.kv.delete("k/story", { endpoint: stock.endpoint });
    const last = (await root.kv.put("k/end", "", { endpoint: m2.endpoint })).header?.revision ?? 0;
    expect(model.size).toBeGreaterThan(50);

    const events = [];
    for await (const response of root.kv.watch(
      { key: Buffer.from("k/"), rangeEnd: Buffer.from("k0"), startRevision: 1 },
      { endpoint: stock.endpoint },
    )) {
      events.push(...response.events);
      if (events.at(-1)?.kv?.modRevision === last) break;
    }
    for (const slot of [m1, m2]) {
      await untilLine(logOf(slot), { revision: last });
      // The killed member may have stored its last revisions, but not their lines. It must say so.
      const marked = ({ fromRevision, toRevision }: Line) =>
        Array.from({ length: toRevision - fromRevision + 1 }, (_, i) => ({ revision: fromRevision + i, isLost: true }));
      const lines = linesOf(logOf(slot)).flatMap((line) =>
        line.revision ? [line] : slot === m1 && line.fromRevision ? marked(line) : [],
      );
      expect(lines.filter(({ isLost }) => isLost).length).toBeLessThan(last / 2);
      expect(lines.map((line) => line.revision)).toEqual(Array.from({ length: last - 1 }, (_, i) => i + 2));
      for (const [revision, { user, slot: taker }] of model) {
        const line = lines[revision - 2];
        if (line.isLost) continue;
        expect([line.user, line.origin]).toEqual([user, taker.id?.toString(16)]);
        if (taker === slot && !line.replayed) expect(line.client).toMatch(/^127\.0\.0\.1:\d+$/);
      }
      for (const { type, kv } of events) {
        const wanted = Buffer.from(kv?.key ?? []);
        const isNamed = (item: Line) =>
          item.type === (type === EventType.Put ? "put" : "delete") &&
          (item.end
            ? `${wanted}` >= item.key && `${wanted}` < item.end
            : wanted.equals(item.keyBase64 ? Buffer.from(item.keyBase64, "base64") : Buffer.from(item.key)));
        const line = lines[(kv?.modRevision ?? 0) - 2];
        expect(line.isLost || line.keys.some(isNamed)).toBe(true);
      }
      const text = fs.readFileSync(logOf(slot), "utf8");
      for (const secret of [SECRET, base64(SECRET).slice(0, 8), "$2", base64("$2a"), "k/never"])
        expect(text).not.toContain(secret);
      expect(text).not.toMatch(/[a-zA-Z]{16}\.\d/);
    }
    const history = [
      "history",
      "k/story",
      "--audit",
      logOf(m1),
      logOf(m2),
      `--endpoints=${stock.endpoint}`,
      `--user=bob:${SECRET}bob`,
    ];
    expect(await must("etcdctl", history)).toMatch(
      /DELETE\n {2}by user alice (at|before) \S+ \(DeleteRange on member \w+, whose line .* is missing\)\n.*PUT.*\n {2}by user bob from 127\.0\.0\.1:\d+ at \S+ \(Put on member m2\)/,
    );
  },
  120_000,
);

it("every entrance is logged with its client, as are refusals, chosen reads, snapshots and expiries", async () => {
  using folder = temporaryFolder("audit");
  const file = path.join(folder.path, "audit.log");
  const authority = await Authority.create(folder.path);
  const [server, alice] = [await authority.issue("server", "server"), await authority.issue("alice", "alice")];
  const [clientPort, tlsPort] = [await freePort(), await freePort()];
  await using member = await Member.start({
    dataDir: path.join(folder.path, "data"),
    clientPort,
    flags: [
      ...["--audit-log", file, "--audit-log-read-prefixes=k/secret/", "--bcrypt-cost=4"],
      ...["--listen-client-urls", `http://127.0.0.1:${clientPort},https://127.0.0.1:${tlsPort}`, "--client-cert-auth"],
      ...["--cert-file", server.certFile, "--key-file", server.keyFile, "--trusted-ca-file", authority.caFile],
    ],
  });
  const has = (wanted: object) => untilLine(file, { client: expect.stringMatching(/^127\.0\.0\.1:\d+$/), ...wanted });
  const keys = (type: string, key: string) => [expect.objectContaining({ type, key })];
  await using anonymous = await connect({ endpoints: member.endpoint });
  await enableAuth(anonymous);
  await has({ op: "UserGrantRole", targetUser: "bob", role: "writer", result: "ok" });
  await using bob = await connect({ endpoints: member.endpoint, username: "bob", password: `${SECRET}bob` });
  await using root = await connect({ endpoints: member.endpoint, username: "root", password: `${SECRET}root` });
  const { token } = await anonymous.auth.authenticate("bob", `${SECRET}bob`);

  const tls = [
    "--endpoints",
    `https://127.0.0.1:${tlsPort}`,
    "--cacert",
    authority.caFile,
    "--cert",
    alice.certFile,
    "--key",
    alice.keyFile,
  ];
  await must("etcdctl", [...tls, "put", "k/tls", SECRET]);
  await has({ op: "Put", user: "alice", certificate: "alice", keys: keys("put", "k/tls") });

  const body = (key: string) => JSON.stringify({ key: base64(key), value: base64(SECRET) });
  const [ca, cert, key] = [authority.caFile, alice.certFile, alice.keyFile].map((name) => fs.readFileSync(name));
  const request = https.request(`https://127.0.0.1:${tlsPort}/v3/kv/put`, {
    method: "POST",
    ca,
    cert,
    key,
    headers: { authorization: token, "x-forwarded-for": "192.0.2.1" },
  });
  const [response] = await once(request.end(body("k/gateway")), "response");
  await has({
    user: "bob",
    certificate: "alice",
    client: `127.0.0.1:${response.socket.localPort}`,
    keys: keys("put", "k/gateway"),
  });
  response.destroy();

  const socket = new WebSocket(`ws://${member.endpoint}/v3/kv/put`, { headers: { authorization: token } });
  await once(socket, "open");
  socket.send(body("k/socket"));
  await has({ user: "bob", keys: keys("put", "k/socket") });
  socket.terminate();

  const { id } = await bob.lease.grant(3);
  const lease = id.toString(16).padStart(16, "0");
  const locked = await bob.call(Lock.methods.lock, { name: Buffer.from("k/lock"), lease: id });
  const lockKey = Buffer.from(locked.key).toString();
  await has({ op: "Txn", call: "Lock", user: "bob", keys: keys("put", lockKey) });

  const forged = 'mallory"}\n{"op","x\u001b[2J\u009b\u202e';
  await expect(anonymous.auth.authenticate(`${forged}:${SECRET}`, `${SECRET}wrong`)).rejects.toThrow();
  await has({ op: "Authenticate", user: `${forged}:***`, result: "denied" });
  await expect(bob.kv.put("other", SECRET)).rejects.toThrow();
  await expect(bob.kv.get("other")).rejects.toThrow();
  await expect(bob.maintenance.snapshot().next()).rejects.toThrow();
  await expect(bob.cluster.memberRemove(1n)).rejects.toThrow();
  await httpRequest(
    `${member.clientUrl}/v3/kv/range`,
    { method: "POST", timeout: 30_000, headers: { authorization: `${SECRET}token` } },
    body("k/0"),
  );
  await run("etcdctl", ["--endpoints", member.endpoint, `--user=bob:${SECRET}bob`, "watch", "other"]);
  await has({ op: "Watch", user: "bob", result: "denied" });
  expect(
    linesOf(file)
      .filter(({ result }) => result === "denied")
      .map(({ op, user }) => `${op} ${user}`)
      .slice(1),
  ).toEqual(["Put bob", "Range bob", "Snapshot bob", "MemberRemove bob", "Range undefined", "Watch bob"]);

  await bob.kv.get("k/public");
  await bob.kv.get("k/", { prefix: true });
  await bob.kv.txn().then(getOp("k/secret/a")).commit();
  await has({ op: "Txn", user: "bob", keys: keys("get", "k/secret/a") });
  expect(
    linesOf(file)
      .filter(({ op, result }) => op === "Range" && result === "ok")
      .map((line) => line.keys),
  ).toEqual([[{ type: "get", key: "k/", end: "k0" }]]);

  for await (const _piece of root.maintenance.snapshot());
  await has({ op: "Snapshot", user: "root", result: "ok" });
  const expiry = await untilLine(file, { op: "LeaseRevoke", lease, expired: true, keys: keys("delete", lockKey) });
  expect(expiry).not.toHaveProperty("user");
  await root.kv.compact(expiry.revision);
  await has({ op: "Compact", user: "root", compactRevision: expiry.revision });
  await root.cluster.memberAdd(["http://127.0.0.1:1"], { isLearner: true });
  await has({ op: "MemberAdd", user: "root", learner: true });
  const text = fs.readFileSync(file, "utf8");
  for (const hidden of [SECRET, token, "\u001b", "\u009b", "\u202e"]) expect(text).not.toContain(hidden);
});

it("history tells the changes before and after a restore apart, and reaches behind a compaction", async () => {
  using folder = temporaryFolder("audit");
  const cwd = folder.path;
  const flags = ["--audit-log", path.join(cwd, "audit.log")];
  const ctl = (member: Member, ...args: string[]) =>
    must("etcdctl", ["--endpoints", member.endpoint, ...args], { cwd });
  {
    await using member = await Member.start({ dataDir: path.join(cwd, "old"), flags });
    await ctl(member, "put", "/app", "one");
    await ctl(member, "snapshot", "save", "snapshot.db");
    await ctl(member, "backup", "run", "repository", "--once");
    await ctl(member, "del", "/", "--prefix");
    await ctl(member, "put", "/app", "lost");
    await ctl(member, "backup", "run", "repository", "--once");
    await member.stop();
  }
  await must("etcdutl", ["snapshot", "restore", "snapshot.db", "--data-dir=new"], { cwd });
  {
    // Revisions 3 and 4 are made again, the second one while the log is off.
    await using member = await Member.start({ dataDir: path.join(cwd, "new"), flags });
    await ctl(member, "put", "/app", "two");
    await member.stop();
  }
  {
    await using member = await Member.start({ dataDir: path.join(cwd, "new") });
    await ctl(member, "put", "/app", "unlogged");
    await member.stop();
  }
  {
    await using member = await Member.start({ dataDir: path.join(cwd, "new"), flags });
    await untilLine(flags[1] as string, { op: "Lost", fromRevision: 4, toRevision: 4 });
    await member.stop();
  }
  await using member = await Member.start({ dataDir: path.join(cwd, "new"), flags });
  const history = async () =>
    (await ctl(member, "history", "/app", "--audit=audit.log", "-w=json"))
      .trim()
      .split("\n")
      .map((line) => JSON.parse(line));
  const summary = ({ kv, audit, compacted }: Line) => [kv.mod_revision, audit?.op, compacted];
  expect((await history()).map(summary)).toEqual([
    [4, undefined, undefined],
    [3, "Put", undefined],
    [2, "Put", undefined],
  ]);
  expect(await ctl(member, "history", "/app", "--audit=audit.log")).toContain(
    "no line for this change in the audit logs",
  );

  const recorded = await must("etcdutl", ["history", "repository", "/app", "--audit", "audit.log"], { cwd });
  expect(recorded).toMatch(
    /3 {2}DELETE {2}\/app {2}\(made between .*\)\n {2}by a client without a name from \S+ at \S+ \(DeleteRange on member default\)\n.*4 {2}PUT.*\n {2}by a client/,
  );

  await ctl(member, "del", "/app");
  await ctl(member, "put", "/other", "");
  await ctl(member, "compact", "6");
  await untilLine(flags[1] as string, { op: "Compact" });
  expect(linesOf(flags[1] as string).filter(({ op }) => op === "Lost")).toHaveLength(1);
  expect((await history()).map(summary)).toEqual([
    [5, "DeleteRange", true],
    [3, "Put", true],
    [2, "Put", true],
  ]);
});

it("history claims no compacted deletion that the logs do not prove, and leaves none out", async () => {
  using folder = temporaryFolder("audit");
  const file = path.join(folder.path, "audit.log");
  await using member = await Member.start({ dataDir: path.join(folder.path, "data"), flags: ["--audit-log", file] });
  await using client = await connect({ endpoints: member.endpoint });
  const { id: lease } = await client.lease.grant(600);
  await Promise.all(Array.from({ length: 130 }, (_, i) => client.kv.put(`/leased/${100 + i}`, "", { lease })));
  await client.kv.put("/leased/kept-lease", "", { lease });
  await client.kv.put("/leased/kept-lease", "", { ignoreLease: true });
  await client.lease.revoke(lease);
  await client.kv.put("/range/a", "");
  await client.kv.delete("/range/", { prefix: true });
  await client.kv.compact((await client.kv.put("/end", "")).header?.revision ?? 0);
  await untilLine(file, { op: "Compact" });
  const history = (key: string) => run("etcdctl", ["--endpoints", member.endpoint, "history", key, "--audit", file]);
  expect((await history("/range/a")).stdout).toMatch(/^revision \d+: DELETE/);
  expect((await history("/range/never")).stdout).toMatch(/^revision \d+: a range was deleted; it is unknown whether/);
  expect((await history("/leased/229")).stdout).toMatch(/^revision \d+: DELETE .*\n.*revocation of lease/);
  expect((await history("/leased/kept-lease")).stdout).toMatch(/^revision \d+: DELETE .*\n.*revocation of lease/);

  await client.kv.put("/range/b", "");
  const nested = TxnRequest.create({ success: [putOp("/range/late", "")] } as never);
  const many = TxnRequest.create({ success: Array.from({ length: 64 }, (_, i) => putOp(`/many/${i}`, "")) } as never);
  const more = TxnRequest.create({ success: Array.from({ length: 64 }, (_, i) => putOp(`/more/${i}`, "")) } as never);
  const parts = [many, more, nested].map((value) => ({ request: { kind: "requestTxn" as const, value } }));
  const { header } = await client.kv
    .txn()
    .then(...parts)
    .commit();
  await client.kv.delete("/range/", { prefix: true });
  await member.stop();
  expect(await run("etcdctl", ["history", "/range/b", "--audit", file, "--audit-only"])).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(
      /^revision \d+: a range was deleted; it is unknown whether.*\n.*\nrevision \d+: PUT\n {2}by a/,
    ),
    stderr: expect.stringContaining(`they lack the keys of revision ${header?.revision},`),
  });
});

it("a member that joins does not date earlier changes to its arrival", async () => {
  await using cluster = await TestCluster.start({ bins: [ourBin] });
  await (await cluster.client).kv.put("early", "");
  const learner = await cluster.addMember(ourBin, { isLearner: true });
  const logs = path.join(cluster.folder.path, "logs");
  const file = path.join(logs, "learner/audit.log");
  fs.mkdirSync(path.dirname(file), { recursive: true });
  learner.flags = [...learner.flags, "--audit-log", file];
  await cluster.launch(learner);
  await untilLine(file, { revision: 2, replayed: true });
  const args = ["--endpoints", cluster.slots[0]?.endpoint as string, "history", "early", "--audit", logs];
  expect(await must("etcdctl", args)).toContain("by a client without a name before 2");

  const [voter] = cluster.slots as [Slot];
  await voter.member?.stop();
  voter.flags = [...voter.flags, "--force-new-cluster", "--audit-log", `${voter.dataDir}.audit`];
  await cluster.restart(voter);
  await untilLine(`${voter.dataDir}.audit`, {
    op: "MemberRemove",
    forced: true,
    targetMember: learner.id?.toString(16),
  });
});

it("a member marks the time without its log after a rotation, but not the changes that it excludes", async () => {
  using folder = temporaryFolder("audit");
  const file = path.join(folder.path, "audit.log");
  const on = ["--audit-log", file, "--audit-log-exclude-prefixes=/noisy/"];
  const session = async (flags: string[], work: (client: Client) => Promise<unknown>) => {
    await using member = await Member.start({ dataDir: path.join(folder.path, "data"), flags });
    await using client = await connect({ endpoints: member.endpoint });
    await work(client);
    await member.stop();
  };
  const summary = () =>
    linesOf(file).map(({ op, revision, excluded, fromRevision, toRevision }) =>
      [op, revision, fromRevision, toRevision, excluded && `after ${excluded} excluded`].filter(Boolean).join(" "),
    );
  await session(on, async ({ kv }) => {
    await kv.put("/noisy/a", "");
    await kv
      .txn()
      .if(compare("/noisy/a", "version", ">", 0))
      .then(putOp("/noisy/a", ""))
      .else(getOp("/noisy/a"))
      .commit();
    await kv.txn().then(putOp("/noisy/a", ""), putOp("/quiet", "")).commit();
    await kv.delete("/no", { prefix: true });
    await expect(kv.put("/noisy/a", "", { lease: 1n })).rejects.toThrow();
    await kv.put("/noisy/a", "");
  });
  await session(on, async () => {});
  expect(summary()).toEqual([
    "Start",
    "Txn 4 after 2 excluded",
    "DeleteRange 5",
    "Put",
    "Stop after 1 excluded",
    "Start",
  ]);
  await session([], ({ kv }) => kv.put("/unlogged", ""));
  fs.rmSync(file);
  await session(on, async () => {});
  expect(summary()).toEqual(["Start", "Lost 7 7"]);
});
