/** The events that a backup exists for: large deletions, a wiped cluster, alarms, and objects that disappear. */
import fs from "node:fs";
import path from "node:path";
import { announceReader, Repository } from "@etcd-ts/backup";
import { type Client, connect, putOp } from "@etcd-ts/client";
import { AlarmAction, AlarmType, Maintenance } from "@etcd-ts/client/wire";
import { generateX25519Identity, identityToRecipient } from "age-encryption";
import { expect, it } from "vitest";
import { freePort, httpGet, Member, must, ourBin, realBin, run, temporaryFolder, until } from "../harness/processes.ts";
import { Backup, exported, rangesOf, segmentsOf, storedRevision, tools } from "./harness.ts";

/** A member, which is the real etcd where that is installed, and a place for its repository. */
async function stage(...flags: string[]) {
  const folder = temporaryFolder("backup-events");
  const inFolder = (name: string) => path.join(folder.path, name);
  const ports = { clientPort: await freePort(), peerPort: await freePort() };
  const start = (name: string) => Member.start({ dataDir: inFolder(name), bin: realBin ?? ourBin, flags, ...ports });
  let member = await start("data");
  const client = await connect({ endpoints: member.endpoint });
  const repository = inFolder("repository");
  const args = [repository, "--endpoints", member.endpoint, "--flush-interval=50ms"];
  return {
    client,
    repository,
    inFolder,
    follow: (...more: string[]) => new Backup([...args, ...more]),
    once: (...more: string[]) => must("etcdctl", ["backup", "run", ...args, "--once", ...more], { bin: tools }),
    stores: (revision: number) => until(`revision ${revision} is stored`, () => storedRevision(repository) >= revision),
    async restartOn(dataDir: string) {
      await member.kill();
      member = await start(dataDir);
    },
    async [Symbol.asyncDispose]() {
      client.close();
      await member.kill();
      folder[Symbol.dispose]();
    },
  };
}

const utl = (...args: string[]) => run("etcdutl", args, { bin: tools });
const backup = (...args: string[]) => run("etcdctl", ["backup", ...args], { bin: tools });

async function putMany(client: Client, count: number, lease = 0n): Promise<number> {
  for (let first = 0; first < count; first += 1000) {
    const keys = Array.from({ length: Math.min(1000, count) }, (_, n) => `/many/${first + n}/`.padEnd(100, "k"));
    await client.kv
      .txn()
      .then(...keys.map((key) => putOp(key, "v", { lease })))
      .commit();
  }
  return (await client.kv.get("k")).header!.revision;
}

it("the end of a lease with many keys is followed, and does not count as a loss", async () => {
  await using s = await stage("--max-txn-ops=1000");
  await using running = s.follow();
  await running.logs("saved the base");
  const { id } = await s.client.lease.grant(600);
  await putMany(s.client, 20_000, id);
  await s.client.lease.revoke(id);
  await s.stores((await s.client.put("after", "1")).modRevision);
  const { stdout, stderr } = await utl("get", s.repository, "", "--prefix");
  expect(stdout).toBe("after\n1\n");
  expect(stderr).toMatch(/^Using revision .*, with 1 key\.\n$/);
  expect(await running.end("SIGTERM")).toBe(0);
  expect((await backup("verify", s.repository)).stdout).toMatch(/as the cluster had\nclean\n$/);
});

it("a long way with large values is caught up in fragments", async () => {
  await using s = await stage();
  await s.once();
  for (let n = 0; n < 12; n++) await s.client.put(`/large/${n % 2}`, Buffer.alloc(1_400_000, `${n}`));
  await s.once("--max-recv-bytes=4000000");
  expect(await rangesOf(s.repository)).toMatchObject([{ firstRevision: 1, lastRevision: 13 }]);
  expect((await backup("verify", s.repository)).stdout).toMatch(/revision 13: .*as the cluster had\nclean\n$/);
});

it("after a wipe, a restore names the last moment before it, and prune keeps that until it is dropped by name", async () => {
  await using s = await stage();
  const last = await putMany(s.client, 20);
  await s.once();
  await s.restartOn("empty");
  await s.once("--keep-last=1");
  expect((await utl("export", s.repository)).stderr).toMatch(
    new RegExp(`Warning: .* wiped, restored or replaced after chain 1; use .--chain=1 --to-revision=${last}. `),
  );
  expect(Object.keys(await exported([s.repository, "--chain=1"]))).toHaveLength(20);
  expect((await backup("prune", s.repository, "--drop-chain=1")).stdout).toContain("Removed 1 of 2 bases");
  expect((await utl("export", s.repository)).stderr).not.toContain("Warning");
});

it("a restored cluster has the alarms of its moment, and a user who was added just before the backup stopped", async () => {
  await using s = await stage("--bcrypt-cost=4");
  const { memberId } = (await s.client.kv.get("k")).header!;
  const alarm = (action: AlarmAction) =>
    s.client.call(Maintenance.methods.alarm, { action, memberId, alarm: AlarmType.NoSpace });
  await alarm(AlarmAction.Activate);
  await s.once();
  expect((await utl("export", s.repository)).stderr).toContain("had the alarm NOSPACE at that restore point");
  await alarm(AlarmAction.Deactivate);
  await s.once();
  expect((await utl("export", s.repository)).stderr).not.toContain("alarm");
  await using running = s.follow();
  await s.stores((await s.client.put("k", "v")).modRevision);
  await s.client.auth.userAdd("late", "secret");
  expect(await running.end("SIGTERM")).toBe(0);
  await alarm(AlarmAction.Activate);
  await s.once();
  await must("etcdutl", ["snapshot", "restore", s.repository, "--data-dir", s.inFolder("restored")], { bin: tools });
  await s.restartOn("restored");
  expect((await s.client.auth.userList()).users).toEqual(["late"]);
  expect((await alarm(AlarmAction.Get)).alarms).toEqual([{ memberId, alarm: AlarmType.NoSpace }]);
});

it("a base that disappears is replaced, and a lost repository.json costs neither data nor encryption", async () => {
  await using s = await stage();
  const identity = await generateX25519Identity();
  fs.writeFileSync(s.inFolder("key.txt"), identity);
  await s.client.put("k", "v");
  await using running = s.follow("--hash-interval=100ms", "--recipient", await identityToRecipient(identity));
  await running.logs("saved the base");
  const [base] = (await rangesOf(s.repository))[0]!.bases;
  fs.rmSync(path.join(s.repository, base!.object));
  await running.logs(`${base!.object} is missing; saving a new base`);
  await until("there is another base", () => running.log.split("saved the base").length === 3);
  await running.end("SIGTERM");
  fs.rmSync(path.join(s.repository, "repository.json"));
  expect(await exported([s.repository, "--identity", s.inFolder("key.txt")])).toEqual({ k: "v" });
  await s.once();
  expect((await utl("export", s.repository)).stderr).toContain("is encrypted: give its private key");
});

it("a lost segment shows in the metrics, also if it was lost before the start", async () => {
  await using s = await stage();
  const address = `127.0.0.1:${await freePort()}`;
  const counts = async () =>
    /^etcd_backup_lost_objects_total (\d+)/m.exec(await httpGet(`http://${address}/metrics`))?.[1];
  await s.once();
  const stored = [];
  for (const value of ["1", "2", "3"]) {
    await s.client.put("k", value);
    await s.once();
    stored.push(segmentsOf(s.repository).at(-1)!);
  }
  fs.rmSync(stored[1]!);
  await using running = s.follow(`--listen-metrics=${address}`, "--hash-interval=100ms");
  await running.logs("saved the base");
  expect(await counts(), running.log).toBe("1");
  fs.rmSync(stored[0]!);
  await running.logs("to the next base cannot be restored");
  expect(await counts(), running.log).toBe("2");
});

it("files of a NAS are ignored in every folder, and prune waits for a reader", async () => {
  await using s = await stage();
  const litter = (folder: string) => {
    fs.mkdirSync(path.join(s.repository, folder, "@eaDir"), { recursive: true });
    fs.writeFileSync(path.join(s.repository, folder, "Thumbs.db"), "\0");
    fs.symlinkSync(".loop", path.join(s.repository, folder, ".loop"));
  };
  litter("");
  await s.once();
  for (const folder of ["writers", "readers", "chain-0001"]) litter(folder);
  await s.once("--base-interval=1ms");
  const reader = await announceReader(await Repository.open({ location: s.repository }));
  expect((await backup("prune", s.repository, "--keep-last=1")).stderr).toContain(`process ${process.pid} on `);
  expect((await rangesOf(s.repository))[0]!.bases).toHaveLength(2);
  await reader[Symbol.asyncDispose]();
  expect((await backup("prune", s.repository, "--keep-last=1")).stdout).toContain("Removed 1 of 2 bases");
  expect((await backup("verify", s.repository)).code).toBe(0);
});

it.each(["before", "after"])(
  "a running backup notices another history that differs only %s its start",
  async (when) => {
    await using s = await stage();
    const beat = async () => (await s.client.put("heartbeat", "alive")).modRevision;
    const configure = async (value: string, now: string) => {
      if (now === when) await s.client.put("config", value);
      return beat();
    };
    for (const now of ["before", "between", "after"]) await configure("restored", now);
    await s.client.put("more", "1");
    await s.restartOn("original");
    await configure("original", "before");
    await s.once();
    await using running = s.follow();
    for (const now of ["between", "after"]) await s.stores(await configure("original", now));
    await s.restartOn("data");
    await running.logs("the cluster has another history");
    await running.logs("saved the base");
    expect(await exported([s.repository])).toEqual({ config: "restored", heartbeat: "alive", more: "1" });
    expect(await exported([s.repository, "--chain=1"])).toEqual({ config: "original", heartbeat: "alive" });
  },
);

it("a running backup continues its chain after a restart of a member that has compacted", async () => {
  await using s = await stage();
  await using running = s.follow();
  await running.logs("saved the base");
  for (const value of ["1", "2", "3", "4"]) await s.stores((await s.client.put("k", value)).modRevision);
  await s.client.kv.compact(3, { physical: true });
  await s.restartOn("data");
  await s.stores((await s.client.put("k", "later")).modRevision);
  expect(await running.end("SIGTERM")).toBe(0);
  expect(await rangesOf(s.repository), running.log).toMatchObject([{ firstRevision: 1, lastRevision: 6 }]);
});

it("a restore is compacted as far as the cluster was, long before the next hash", async () => {
  await using s = await stage();
  await using running = s.follow();
  await running.logs("saved the base");
  let revision = 0;
  for (let i = 0; i < 40; i++) revision = (await s.client.put("big", Buffer.alloc(100_000, i))).modRevision;
  await s.stores(revision);
  await s.client.kv.compact(revision - 1);
  const status = async () => JSON.parse((await utl("snapshot", "status", s.repository, "-w", "json")).stdout);
  await until("the repository has the compaction", async () => (await status()).totalSize < 400_000);
  expect(JSON.parse((await utl("hashkv", s.repository, "-w", "json")).stdout).compactRevision).toBe(revision - 1);
});

it("a restore by revision has the compaction that came while that revision was the current one", async () => {
  await using s = await stage();
  await s.once();
  await s.client.put("key", "old");
  const { modRevision } = await s.client.put("key", "new");
  await s.once();
  await s.client.kv.compact(modRevision);
  await s.once();
  const { stdout } = await utl("hashkv", s.repository, `--to-revision=${modRevision}`, "-w", "json");
  expect(JSON.parse(stdout).compactRevision).toBe(modRevision);
});

it("the hash of a repository up to a revision is the cluster's", async () => {
  await using s = await stage();
  await s.once();
  const { modRevision: revision } = await s.client.put("key", "old");
  await s.client.put("key", "new");
  await s.once();
  const { hash } = await s.client.maintenance.hashKv({ revision });
  const { stdout } = await utl("hashkv", s.repository, `--rev=${revision}`, "-w", "json");
  expect(JSON.parse(stdout)).toMatchObject({ hash, hashRevision: revision });
});
