import { spawnSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { Code } from "@etcd-ts/client/wire";
import { describe, expect, test } from "vitest";
import {
  damageRounds,
  damageValue as damage,
  diverge,
  markUnverified,
  SECOND_FAULTS,
  tightDiskEnv,
  tightDiskFile,
} from "../harness/damage.ts";
import { byteFlips, databaseOf } from "../harness/flips.ts";
import {
  httpGet,
  httpRequest,
  Member,
  must,
  ourBin,
  realBin,
  run,
  temporaryFolder,
  until,
} from "../harness/processes.ts";
import { STARTS, startAs } from "../harness/starts.ts";
import { type Slot, TestCluster, threeOfOurs } from "../harness/test-cluster.ts";

const DAMAGED = "etcdserver: the database of this member is damaged";
const FAST = { heartbeatMs: 50, electionMs: 500 };
const QUIET = { seed: 1, cluster: FAST, print: () => {} };
const ctl = ({ endpoint }: Pick<Slot, "endpoint">, ...args: string[]) =>
  run("etcdctl", ["--endpoints", endpoint, ...args]);

const verify = ({ dataDir }: Pick<Slot, "dataDir">) => run("etcdutl", ["verify", "--data-dir", dataDir]);

async function fill(member: Pick<Slot, "endpoint">, keys = ["account", "b", "c"]): Promise<void> {
  for (const key of keys)
    expect((await ctl(member, "put", key, key === "account" ? "balance=1000" : "x")).code).toBe(0);
}

async function damageFindings(via: Pick<Slot, "endpoint">): Promise<unknown[]> {
  const { stdout } = await ctl(via, "doctor", "--interval=50ms", "-w", "json");
  return JSON.parse(stdout).findings.filter(({ step }: { step: string }) => step === "damage");
}

const PAY = 'value("account") = "balance=1000"\n\nput paid yes\n\n\n';

describe("a member without peers", () => {
  test("fails the damaged read, serves the rest, reports the damage, and is repaired by its advice", async () => {
    using folder = temporaryFolder("damage");
    const dataDir = path.join(folder.path, "m");
    await using first = await Member.start({ dataDir });
    await fill(first);
    await first.stop();
    expect(damage(first)).toBe(true);
    expect((await verify(first)).stdout).toContain("nothing is lost: rename it to db.lmdb.damaged");
    await using member = await Member.launch({ dataDir });
    await until("the member serves", async () => (await ctl(member, "get", "c")).stdout === "c\nx\n");
    expect(member.log).toContain('revision 2 of key \\"account\\" is damaged');
    for (const args of [
      ["get", "account"],
      ["put", "d", "x"],
      ["watch", "--rev=1", "account"],
    ]) {
      const { code, stdout, stderr } = await ctl(member, ...args);
      expect([code === 0, stdout, stderr]).toEqual([false, "", expect.stringContaining(DAMAGED)]);
    }
    const repair = "mv member/snap/db.lmdb member/snap/db.lmdb.damaged";
    expect(JSON.parse(await httpGet(`${member.clientUrl}/health`))).toEqual({
      health: "false",
      reason: expect.stringContaining(repair),
    });
    expect(await httpGet(`${member.clientUrl}/metrics`)).toContain("\netcd_ts_database_damaged 1\n");
    expect((await ctl(member, "alarm", "list")).stdout).toContain("alarm:CORRUPT");
    const doctor = await ctl(member, "doctor", "--interval=50ms", "-w", "json");
    expect(JSON.parse(doctor.stdout).findings).toContainEqual(
      expect.objectContaining({ step: "damage", next: repair }),
    );
    await member.stop();
    expect(spawnSync("sh", ["-c", repair], { cwd: dataDir }).status).toBe(0);
    await using repaired = await Member.start({ dataDir });
    expect((await ctl(repaired, "get", "account")).stdout).toBe("account\nbalance=1000\n");
  }, 120_000);

  test("stops applying at an entry that needs a damaged row, and keeps reporting it", async () => {
    using folder = temporaryFolder("damage");
    const dataDir = path.join(folder.path, "m");
    await using first = await Member.start({ dataDir });
    await fill(first);
    await first.stop();
    await using member = await Member.start({ dataDir });
    damage(member);
    expect((await run("etcdctl", ["--endpoints", member.endpoint, "txn"], { stdin: PAY })).stderr).toContain(DAMAGED);
    expect((await ctl(member, "get", "", "--prefix", "--consistency=s")).stderr).toContain(DAMAGED);
    expect(await httpGet(`${member.clientUrl}/health`)).toContain(DAMAGED);
    await member.stop();
    expect(member.process.signalCode).toBe("SIGTERM");
  }, 120_000);

  test.runIf(process.platform === "linux")(
    "maps twice its quota",
    async () => {
      using folder = temporaryFolder("map");
      const flags = ["--quota-backend-bytes", `${3 * 2 ** 30}`];
      await using member = await Member.start({ dataDir: path.join(folder.path, "m"), flags });
      await must("etcdctl", ["--endpoints", member.endpoint, "defrag"]);
      const maps = fs.readFileSync(`/proc/${member.process.pid}/maps`, "utf8");
      const [, from, to] = /^(\w+)-(\w+) .*db\.lmdb$/m.exec(maps) ?? [];
      expect(Number(`0x${to}`) - Number(`0x${from}`)).toBe(6 * 2 ** 30);
    },
    120_000,
  );
});

async function untilRepaired(slot: Slot): Promise<void> {
  const member = slot.member!;
  const isRepaired = async () =>
    (await httpGet(`${member.clientUrl}/metrics`)).includes("\netcd_ts_database_repairs_total 1\n");
  await until("the member is repaired", () => !member.isRunning || isRepaired());
  await member.ready();
}

async function expectRepaired(cluster: TestCluster, slot: Slot): Promise<void> {
  await untilRepaired(slot);
  expect(slot.member?.log).toContain("repairing it from the leader");
  expect((await ctl(slot, "get", "account", "--consistency=s")).stdout).toBe("account\nbalance=1000\n");
  await cluster.settledHash();
}

describe("a member with peers", () => {
  test("repairs itself while it runs, as the leader, with one peer, or without its file; a wiped one exits", async () => {
    await using cluster = await TestCluster.start({ ...FAST, bins: threeOfOurs, flags: ["--snapshot-count=2"] });
    const [a, b, c] = cluster.slots as [Slot, Slot, Slot];
    await fill(a);
    for (const slot of [a, b]) {
      await slot.member?.stop();
      await cluster.restart(slot);
    }
    await cluster.moveLeader(a);
    damage(a);
    expect(await must("etcdctl", ["--endpoints", b.endpoint, "txn"], { stdin: PAY })).toContain("SUCCESS");
    await expectRepaired(cluster, a);
    expect((await ctl(a, "get", "paid")).stdout).toBe("paid\nyes\n");

    await c.member?.stop();
    await until("two members have a leader", () => b.member?.isHealthy());
    damage(b);
    expect((await ctl(b, "get", "account", "--consistency=s")).stdout).not.toContain("9000");
    // The quorum needs the member, which therefore goes on working until the third is back.
    await fill(b, ["e", "f", "g"]);
    expect(b.member?.log).not.toContain("starting again");
    await cluster.restart(c);
    await expectRepaired(cluster, b);

    await cluster.kill(b);
    damage(b);
    expect((await verify(b)).stdout).toContain("start it, and it repairs itself");
    fs.rmSync(databaseOf(b));
    expect(await verify(b)).toMatchObject({ code: 20, stdout: expect.stringContaining("it repairs itself") });
    await cluster.launch(b);
    await expectRepaired(cluster, b);

    await cluster.moveLeader(a);
    await fill(c, ["d"]);
    await c.member?.stop();
    fs.rmSync(c.dataDir, { recursive: true });
    c.flags = [...c.flags, "--initial-cluster-state=existing"];
    const wiped = await cluster.launch(c);
    await wiped.ended();
    expect(wiped.process.exitCode).toBe(1);
    expect(wiped.log).toMatch(/"fatal".*has lost log entries that it had acknowledged.*etcdctl member replace/);
    expect(await run("etcdutl", ["inspect", c.dataDir])).toMatchObject({
      code: 20,
      stdout: expect.stringMatching(/ empty\n/),
    });
  }, 240_000);

  test("exits with advice if its log is an older copy too", async () => {
    await using cluster = await TestCluster.start({ ...FAST, bins: threeOfOurs, flags: ["--snapshot-count=2"] });
    const [a, b] = cluster.slots as [Slot, Slot];
    await fill(a);
    await cluster.settledHash();
    await b.member?.stop();
    fs.cpSync(b.dataDir, `${b.dataDir}.old`, { recursive: true });
    await cluster.restart(b);
    await cluster.moveLeader(a);
    await fill(b, ["d", "e"]);
    await b.member?.stop();
    fs.rmSync(b.dataDir, { recursive: true });
    fs.renameSync(`${b.dataDir}.old`, b.dataDir);
    expect(damage(b)).toBe(true);
    const member = await cluster.launch(b);
    await until("the member ends", () => !member.isRunning);
    await member.ended();
    expect(member.process.exitCode).toBe(1);
    expect(member.log).toContain("repairing it from the leader");
    expect(member.log).toMatch(/"fatal".*has lost log entries that it had acknowledged.*etcdctl member replace/);
  }, 240_000);

  test("names a leader that is damaged too, and is repaired once a sound member leads", async () => {
    await using cluster = await TestCluster.start({ ...FAST, bins: threeOfOurs, flags: ["--snapshot-count=2"] });
    const [a, b, c] = cluster.slots as [Slot, Slot, Slot];
    await fill(a);
    for (const slot of [a, b]) {
      await slot.member?.stop();
      await cluster.restart(slot);
    }
    await c.member?.stop();
    await a.member?.stop();
    expect([damage(a), damage(b)]).toEqual([true, true]);
    await cluster.launch(a);
    await until("the member names the cause", async () =>
      (await httpGet(`http://${a.endpoint}/health`)).includes("is damaged too; start the other members"),
    );
    await cluster.launch(c);
    // It may wait with its own repair until the first one is done, and has no hash meanwhile.
    await untilRepaired(b);
    await expectRepaired(cluster, a);
  }, 240_000);

  test("gets the leader's snapshot although its log has every entry, and uses the log if no member is intact", async () => {
    await using cluster = await TestCluster.start({ ...FAST, bins: threeOfOurs });
    const [a] = cluster.slots as [Slot];
    await fill(a);
    await cluster.settledHash();
    await Promise.all(cluster.slots.map(({ member }) => member?.stop()));
    expect(cluster.slots.map(damage)).toEqual([true, true, true]);
    expect((await run("etcdutl", ["inspect", a.dataDir])).stdout).toMatch(/is damaged.*etcdutl salvage /s);
    await Promise.all(cluster.slots.map((slot) => cluster.restart(slot)));
    for (const slot of cluster.slots) await expectRepaired(cluster, slot);
    expect(cluster.logs(1000)).toMatch(/rebuilding the database from the log.*verified the database/s);

    await a.member?.stop();
    expect(damage(a)).toBe(true);
    await cluster.launch(a);
    await expectRepaired(cluster, a);
    expect(a.member?.log).not.toContain("from the log");
  }, 240_000);

  test("does not take the log of a restored cluster for all of its keys", async () => {
    await using cluster = await TestCluster.start({ ...FAST, bins: threeOfOurs });
    const [a, b, c] = cluster.slots as [Slot, Slot, Slot];
    await fill(a);
    await startAs("restored", cluster, threeOfOurs);
    await a.member?.stop();
    fs.rmSync(path.dirname(databaseOf(a)), { recursive: true });
    await cluster.launch(a);
    await expectRepaired(cluster, a);

    await Promise.all([a, b, c].map((slot) => cluster.kill(slot)));
    fs.rmSync(path.dirname(databaseOf(b)), { recursive: true });
    b.flags = [...b.flags, "--force-new-cluster"];
    const alone = await cluster.launch(b);
    await alone.ended();
    expect(alone.log).toMatch(/"fatal".*this cluster was restored from a snapshot/);
  }, 240_000);

  test("compares what it has rebuilt with the others before it serves, and replaces it if a majority differs", async () => {
    await using cluster = await TestCluster.start({ ...FAST, bins: threeOfOurs });
    const [a, b, c] = cluster.slots as [Slot, Slot, Slot];
    await fill(a);
    await cluster.settledHash();
    await b.member?.stop();
    await diverge(b);
    markUnverified(b);
    const marker = `${databaseOf(b)}.unverified`;
    // One member against another is no majority.
    await c.member?.stop();
    await cluster.launch(b);
    const reason = await until("the member reports the disagreement", async () => {
      const health = await httpGet(`http://${b.endpoint}/health`);
      return health.includes("no majority has the same keys") && health;
    });
    expect(reason).not.toContain("damaged");
    expect(fs.existsSync(`${databaseOf(b)}.diverged.1`)).toBe(false);
    await cluster.launch(c);
    await expectRepaired(cluster, b);
    expect(b.member?.log.split("ready to serve client requests")[0]).toMatch(
      /keys differ from the cluster's.*with the hash/,
    );
    expect(fs.existsSync(marker)).toBe(false);
    expect(fs.existsSync(`${databaseOf(b)}.diverged.1`)).toBe(true);

    // The latest revision is compacted, and has no hash of its own.
    await must("etcdctl", [
      "--endpoints",
      a.endpoint,
      "compaction",
      "--physical",
      `${(await cluster.settledHash()).revision}`,
    ]);
    await b.member?.stop();
    markUnverified(b);
    await cluster.restart(b);
    expect(b.member?.log).toMatch(/verified the database against other members.*ready to serve client requests/s);
  }, 240_000);

  test.for(["answers only Raft's messages", "cannot catch up"])(
    "takes no data without a comparison while a connected voter %s",
    { timeout: 240_000 },
    async (fault) => {
      await using cluster = await TestCluster.start({ ...FAST, bins: threeOfOurs, hasProxies: true });
      const [a, odd, slow] = cluster.slots as [Slot, Slot, Slot];
      await fill(a);
      await cluster.settledHash();
      await odd.member?.stop();
      await diverge(odd);
      await cluster.restart(odd);
      await a.member?.stop();
      await cluster.moveLeader(odd);
      expect(damage(a)).toBe(true);
      if (fault === "cannot catch up") {
        cluster.network.cut(odd.name, slow.name, "hold");
        cluster.network.cut(slow.name, odd.name, "hold");
      } else cluster.network.cut(undefined, slow.name, "hold");
      await cluster.launch(a);
      const log = () => a.member?.log ?? "";
      await until(
        "the member waits, or serves",
        () => /stop one that does not answer|ready to serve/.test(log()),
        120_000,
      );
      expect(fs.existsSync(`${databaseOf(a)}.damaged`), "the database was replaced").toBe(false);
      cluster.network.heal();
      await until("the member names the disagreement", async () =>
        (await httpGet(`http://${a.endpoint}/health`)).includes("the other members disagree"),
      );
    },
  );

  test("founds no cluster if its log has disappeared before its repair", async () => {
    await using cluster = await TestCluster.start({ ...FAST, bins: threeOfOurs });
    const [a] = cluster.slots as [Slot];
    await fill(a);
    await until("the value is in the file", () => damage(a));
    fs.renameSync(path.join(a.dataDir, "member/wal"), `${a.dataDir}.wal`);
    await ctl(a, "get", "account");
    await a.member?.ended();
    expect(a.member?.log).toMatch(/"fatal".*the write-ahead log has disappeared/);
  }, 240_000);

  test("serves no changed byte, and does not diverge", async () => {
    const outcomes = await byteFlips({ rounds: 8, seed: 1, cluster: FAST, print: () => {} });
    expect([...outcomes.keys()].filter((outcome) => outcome !== "without effect")).not.toEqual([]);
  }, 240_000);

  test("keeps the cluster available through each second fault", async () => {
    const faults = SECOND_FAULTS;
    await damageRounds({ ...QUIET, rounds: faults.length, faults, hasSnapshots: true, starts: ["new"] });
  }, 240_000);

  test.each(STARTS.filter((start) => start !== "new"))(
    "keeps the members and keys of a %s cluster",
    (start) => damageRounds({ ...QUIET, rounds: 1, hasSnapshots: false, starts: [start] }),
    240_000,
  );

  test("raises no alarm when it rebuilds more than its quota from the log", async () => {
    const faults = ["a near quota", "a full disk"] as const;
    // A leader of ours would send a snapshot.
    const bins = realBin ? [ourBin, realBin, realBin] : threeOfOurs;
    await damageRounds({ ...QUIET, rounds: 2, faults, bins, hasSnapshots: false, starts: ["new"] });
  }, 240_000);

  test("serves on while the disk has no room for a repair, and answers probes during one", async () => {
    await using cluster = await TestCluster.start({
      ...FAST,
      bins: threeOfOurs,
      flags: ["--snapshot-count=2"],
      env: tightDiskEnv,
    });
    const [a, b] = cluster.slots as [Slot, Slot];
    await fill(a);
    await b.member?.stop();
    await cluster.restart(b);
    fs.writeFileSync(tightDiskFile(b), "");
    damage(b);
    const client = await cluster.client;
    for (let i = 0; i < 6; i++) expect((await client.get("account"))?.string()).toBe("balance=1000");
    const read = { key: Buffer.from("account").toString("base64") };
    const refusal = await httpRequest(`http://${b.endpoint}/v3/kv/range`, { method: "POST" }, JSON.stringify(read));
    expect(JSON.parse(refusal.text)).toMatchObject({ code: Code.Unavailable, message: DAMAGED });
    await fill(b, ["d"]);
    expect(await httpGet(`http://${b.endpoint}/health`)).toContain("free some space");
    expect(await damageFindings(a)).toMatchObject([{ member: b.name, next: "df -h" }]);

    await cluster.kill(b);
    await cluster.launch(b);
    const probe = (route: string) => until("the member answers", () => httpRequest(`http://${b.endpoint}${route}`));
    expect(await probe("/livez")).toEqual({ status: 200, text: "ok\n" });
    for (const route of ["/readyz", "/health"])
      expect(await probe(route)).toEqual({ status: 503, text: expect.stringContaining("free some space") });
    expect((await probe("/metrics")).text).toContain("\netcd_ts_database_repairing 1\n");
    // On a busy machine, doctor may not wait long enough for the answer.
    const finding = await until("doctor reports the repair", async () => (await damageFindings(a))[0]);
    expect(finding).toMatchObject({ text: expect.stringContaining("is repairing"), next: "df -h" });
    fs.rmSync(tightDiskFile(b));
    await expectRepaired(cluster, b);
    expect((await probe("/metrics")).text).toContain("\netcd_ts_database_repairing 0\n");
  }, 240_000);

  const releases = { "3.5": realBin, "3.6": process.env["ETCD_REAL_36_BIN"], "3.7": process.env["ETCD_REAL_37_BIN"] };
  describe.each(Object.entries(releases))("beside etcd %s", (version, bin = "") => {
    test.runIf(bin).each([
      ["snapshot", ["--snapshot-count=2"]],
      ["uncompacted log", []],
    ])(
      "repairs itself from etcd's %s",
      async (_source, flags) => {
        const flagsOf = async (slot: Slot) =>
          slot.bin === ourBin ? ["--snapshot-count=2", `--emulated-version=${version}`] : flags;
        await using cluster = await TestCluster.start({ ...FAST, bins: [ourBin, bin, bin], flagsOf });
        const [ours] = cluster.slots as [Slot];
        await fill(ours);
        await ours.member?.stop();
        expect(damage(ours)).toBe(true);
        await cluster.launch(ours);
        await expectRepaired(cluster, ours);
        await ours.member?.stop();
        await cluster.restart(ours);
        await cluster.settledHash();
      },
      240_000,
    );
  });
});
