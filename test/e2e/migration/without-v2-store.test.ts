/**
 * etcd's main branch writes no `.snap` files, and sends raft snapshots without data. The recordings are from its commit
 * c34dc7ee. To record one again, delete its file and set ETCD_REAL_MAIN_BIN.
 */
import fs from "node:fs";
import { beforeAll, expect, it } from "vitest";
import { run as utl } from "../../../packages/etcdutl/src/testing/harness.ts";
import { patchBuckets } from "../../../packages/server/src/storage/bolt/patch.ts";
import { systemFiles } from "../../../packages/server/src/storage/file-system.ts";
import { until } from "../harness/processes.ts";
import { endHistory } from "./histories.ts";
import { BINS, peerUrlOf, type Release, recordingOf, StockCluster } from "./stock-cluster.ts";

const SHORT_LOG = ["--snapshot-count=10", "--snapshot-catchup-entries=2", "--max-wals=1"];
const AS_3_7 = "--emulated-version=3.7";
const segmentsOf = (cluster: StockCluster, name: string) =>
  fs.readdirSync(cluster.at(name, "member/wal")).filter((file) => file.endsWith(".wal"));

async function write(cluster: StockCluster, count: number): Promise<void> {
  for (let i = 0; i < count; i++) await cluster.call("kv/put", { key: btoa(`k${i % 5}`), value: btoa("v") });
}

/** Starts `a` of the main branch, and lets it delete its first log segment. The requests that fill it change nothing. */
async function startPurged(cluster: StockCluster): Promise<void> {
  await cluster.start("main", ...SHORT_LOG);
  const key = btoa("x".repeat(1_000_000));
  while (segmentsOf(cluster, "a").length < 2) await cluster.call("kv/deleterange", { key });
  await write(cluster, 25);
  await cluster.start("main", ...SHORT_LOG);
  await until("the first segment is deleted", () => segmentsOf(cluster, "a").length === 1);
}

/** While `b` is down as a learner of 3.7, `a` moves to the main branch. `b` then gets a raft snapshot, and is promoted. */
async function outrunOlderMember(cluster: StockCluster, release: Release, ...flags: string[]): Promise<void> {
  await cluster.start("3.7");
  await cluster.untilVersion("3.7");
  const { member } = await cluster.call("cluster/member/add", { peerURLs: [peerUrlOf("b")], isLearner: true });
  await startPurged(cluster);
  cluster.names.push("b");
  const added = await cluster.launch("b", release, "--initial-cluster-state=existing", ...flags);
  await cluster.call("cluster/member/promote", { ID: member.ID });
  await added.ready();
  expect(added.log).toContain("applied snapshot");
}

const STAGES: Record<string, (cluster: StockCluster) => Promise<void>> = {
  async "main-purged"(cluster) {
    await startPurged(cluster);
    await cluster.untilVersion("3.8");
    await cluster.call("cluster/member/add", { peerURLs: [peerUrlOf("learner")], isLearner: true });
  },
  "main-beside-3.7": (cluster) => outrunOlderMember(cluster, "3.7"),
};

beforeAll(async () => {
  for (const [name, stage] of Object.entries(STAGES)) {
    if (fs.existsSync(recordingOf(name))) continue;
    await using cluster = new StockCluster();
    await stage(cluster);
    await endHistory(cluster);
    cluster.record(name);
  }
}, 300_000);

async function json(...words: string[]) {
  const { code, out, err } = await utl([...words, "-w", "json"]);
  expect(code, out + err).toBe(0);
  return JSON.parse(out);
}

async function expectServed(cluster: StockCluster): Promise<void> {
  for (const member of cluster.members.values()) {
    const { kvs } = await cluster.call("kv/range", { key: btoa("last") }, member);
    expect(kvs).toMatchObject([{ value: btoa("write") }]);
    const { members } = await cluster.call("cluster/member/list", {}, member);
    const voters = members.flatMap((each: Record<string, string[]>) => (each["isLearner"] ? [] : each["peerURLs"]));
    expect(voters.sort()).toEqual(cluster.names.map(peerUrlOf));
  }
}

const setMeta = (cluster: StockCluster, key: string, value: string) =>
  patchBuckets(cluster.at("a/member/snap/db"), [["meta", Buffer.from(key), Buffer.from(value)]], systemFiles);

it.each(Object.keys(STAGES))("verify, inspect and salvage find no damage in %s", async (name) => {
  await using cluster = StockCluster.recorded(name);
  expect(fs.readdirSync(cluster.at("a/member/snap"))).toEqual(["db"]);
  const dirs = cluster.names.map((each) => cluster.at(each));
  for (const dir of dirs) {
    expect(await json("verify", dir)).toMatchObject({ verdict: "clean", findings: [] });
    const { code, out, err } = await utl(["salvage", dir, "--dry-run"]);
    expect([code, out + err]).toEqual([0, expect.not.stringContaining("damaged")]);
  }
  const { code, out, err } = await utl(["inspect", ...dirs]);
  expect([code, out + err]).toEqual([0, expect.not.stringMatching(/damaged|salvage/)]);
});

it("--replace finds the members in the database", async () => {
  await using cluster = StockCluster.recorded("main-beside-3.7");
  const file = cluster.at("saved.db");
  expect(await utl(["salvage", cluster.at("a"), "--output", file])).toMatchObject({ code: 0 });
  for (const name of cluster.names) {
    const flags = ["--replace", "--data-dir", cluster.at(name), "--initial-cluster-token=new", "--bump-revision=9"];
    const { code, err } = await utl(["snapshot", "restore", file, ...flags, "--mark-compacted"]);
    expect(code, err).toBe(0);
  }
  await cluster.start(BINS["3.7"] ? "3.7" : "ours");
  await expectServed(cluster);
});

it("a member of 3.6 that lacks its .snap file has lost it", async () => {
  await using cluster = StockCluster.recorded("main-purged");
  await setMeta(cluster, "storageVersion", "3.6.0");
  expect((await utl(["verify", cluster.at("a")])).out).toMatch(/^(lost|repairable): .*there is no snapshot/m);
});

it("unknown content is a doubt in a later storage version, and damage in a known one", async () => {
  await using cluster = StockCluster.recorded("main-purged");
  await setMeta(cluster, "novelty", "1");
  expect(await json("verify", cluster.at("a"))).toMatchObject({
    verdict: "clean",
    findings: [{ severity: "note", consequence: expect.stringContaining("storage version 3.8 is newer") }],
  });
  expect(await utl(["salvage", cluster.at("a"), "--dry-run"])).toMatchObject({ code: 0 });
  expect((await utl(["migrate", "--data-dir", cluster.at("a"), "--target-version=3.7"])).err).toContain(
    'version "3.8.0" is not supported',
  );
  await setMeta(cluster, "storageVersion", "3.7.0");
  expect((await utl(["verify", cluster.at("a")])).out).toMatch(/^(lost|repairable): .*unknown key/m);
});

it("our server starts and restarts on such members", async () => {
  await using cluster = StockCluster.recorded("main-beside-3.7");
  for (let starts = 0; starts < 2; starts++) {
    await cluster.start("ours", AS_3_7);
    await expectServed(cluster);
  }
});

it("migrate gives such members the raft snapshot that an earlier version needs", async () => {
  await using cluster = StockCluster.recorded("main-beside-3.7");
  const target = BINS["3.6"] ? "3.6" : "3.5";
  for (const name of cluster.names) {
    const words = ["migrate", "--data-dir", cluster.at(name), "--target-version", target];
    expect(await utl(words)).toMatchObject({ code: 1, err: expect.stringContaining("--cluster-stopped") });
    expect(await utl([...words, "--cluster-stopped"])).toMatchObject({ code: 0 });
  }
  await cluster.start(BINS[target] ? target : "ours");
  await expectServed(cluster);
});

it.skipIf(!BINS.main || !BINS["3.7"])(
  "our member of 3.7 catches up by a raft snapshot of the main branch, and restarts",
  async () => {
    await using cluster = new StockCluster();
    await outrunOlderMember(cluster, "ours", AS_3_7);
    await cluster.call("kv/put", { key: btoa("last"), value: btoa("write") });
    await expectServed(cluster);
    await cluster.members.get("b")?.kill();
    await (await cluster.launch("b", "ours", AS_3_7)).ready();
    await expectServed(cluster);
  },
);
