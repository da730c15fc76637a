/**
 * The operator's main job on three members with TLS, auth and production-shaped data: save, restore, both
 * defragmentations, migrate and salvage. After each step, the members serve the same keys.
 */
import { createHash } from "node:crypto";
import fs from "node:fs";
import path from "node:path";
import { expect } from "vitest";
import { followAdvice, runInstalled } from "../harness/advice.ts";
import { ourBin, realBin } from "../harness/processes.ts";
import { fillProduction, PRODUCTION_BYTES } from "../harness/production-data.ts";
import { type Programs, secureCluster } from "./secure-cluster.ts";

type Cluster = Awaited<ReturnType<typeof secureCluster>>;
type State = Awaited<ReturnType<typeof stateAt>>;

/** About a third of the data set is history, so a defragmentation after a compaction leaves less than this share. */
const SHARE_LEFT_MAX = 0.8;
const LATEST = 0;

/** Values are hashed, so that a failure prints a readable difference. */
async function keysAt({ ctl, urls }: Cluster, revision: number, bin?: string): Promise<unknown[]> {
  const { kvs } = JSON.parse(await ctl(`get --prefix / --rev=${revision} -w json`, urls, bin));
  return kvs.map((kv: { value: string }) => ({ ...kv, value: createHash("sha1").update(kv.value).digest("hex") }));
}

async function stateAt(cluster: Cluster, revision: number) {
  return { revision, keys: await keysAt(cluster, revision), hash: await cluster.hash(revision) };
}

const put = async ({ ctl }: Cluster): Promise<number> =>
  JSON.parse(await ctl("put /written yes -w json")).header.revision;

async function expectServed(cluster: Cluster, state: State): Promise<void> {
  expect(await stateAt(cluster, state.revision)).toEqual(state);
  expect(await put(cluster)).toBeGreaterThan(state.revision);
}

/** A compaction waits only for the member that it is sent to, so each gets one. */
async function dropHistory(cluster: Cluster): Promise<State> {
  for (const url of cluster.urls) await cluster.ctl(`compaction --physical ${await put(cluster)}`, [url]);
  return stateAt(cluster, await put(cluster));
}

const databaseSizes = ({ cwd, urls }: Cluster, round: string, name: string): number[] =>
  urls.map((_, i) => fs.statSync(path.join(cwd, `${round}-${i}/member/snap`, name)).size);

/** A running etcd extends its file ahead of time, so this asks the members. */
const reportedSizes = async ({ ctl }: Cluster): Promise<number[]> =>
  JSON.parse(await ctl("endpoint status -w json")).map((each: { Status: { dbSize: number } }) => each.Status.dbSize);

function expectShrunk(before: readonly number[], after: readonly number[]): void {
  for (const [i, bytes] of before.entries()) expect(after[i]).toBeLessThan(SHARE_LEFT_MAX * bytes);
}

async function saveAndDefragment(cluster: Cluster, { server }: Programs): Promise<State> {
  const { ctl, utl, urls } = cluster;
  await using _members = await cluster.start("old", undefined);
  await cluster.enableAuth();
  await using client = await cluster.connect();
  await fillProduction(client, { bytes: PRODUCTION_BYTES.small });
  const saved = await stateAt(cluster, await put(cluster));
  expect(saved.keys.length).toBeGreaterThan(1000);
  expect(await keysAt(cluster, saved.revision, server)).toEqual(saved.keys);
  await ctl("snapshot save saved.db", urls.slice(0, 1));
  expect(JSON.parse(await utl("snapshot", "status", "saved.db", "-w", "json")).revision).toBe(saved.revision);

  const compacted = await dropHistory(cluster);
  const sizes = await reportedSizes(cluster);
  expect((await ctl("defrag --cluster")).match(/^Finished defragmenting/gm)).toHaveLength(3);
  expectShrunk(sizes, await reportedSizes(cluster));
  await expectServed(cluster, compacted);
  return saved;
}

/** Returns the state of the restored cluster after a compaction, and the sizes of its databases. */
async function restore(cluster: Cluster, saved: State): Promise<{ state: State; sizes: number[] }> {
  await cluster.restore("new", "saved.db");
  const snapshotBytes = fs.statSync(path.join(cluster.cwd, "saved.db")).size;
  // etcd's own etcdutl extends the file ahead of time too.
  if (cluster.tools !== realBin) {
    for (const bytes of databaseSizes(cluster, "new", "db")) expect(bytes).toBeLessThan(1.02 * snapshotBytes);
  }
  await using members = await cluster.start("new", undefined);
  await expectServed(cluster, saved);
  expect(await cluster.ctl("auth status")).toContain("Authentication Status: true");
  const result = { state: await dropHistory(cluster), sizes: await reportedSizes(cluster) };
  await members.stop();
  return result;
}

/** Converts the database of the first member to the other format, and back. */
async function migrate({ cwd, utl }: Cluster, { server }: Programs): Promise<void> {
  for (const format of server === ourBin ? ["bbolt", "lmdb"] : ["lmdb", "bbolt"]) {
    await utl("migrate", "--data-dir=new-0", `--to=${format}`);
    expect(fs.existsSync(path.join(cwd, "new-0/member/snap/db.lmdb"))).toBe(format === "lmdb");
  }
}

/** Damages the log of a member, follows the advice of `verify`, and restores all members from its result. */
async function salvage(cluster: Cluster, keys: readonly unknown[]): Promise<void> {
  const { cwd, utl, initial, names } = cluster;
  const wal = path.join(cwd, "new-1/member/wal");
  for (const name of fs.readdirSync(wal))
    fs.writeFileSync(path.join(wal, name), Buffer.alloc(64, 0xff), { flag: "r+" });
  const { stdout } = await runInstalled("etcdutl", ["verify", "new-1"], { cwd });
  await followAdvice(stdout, {
    cwd,
    only: /salvage new-1/,
    // 20 says that the damaged part of the log may have had further writes.
    exitCodes: [0, 20],
    async check() {
      await utl("snapshot", "restore", "salvaged.db", "--all", initial, "--data-dir=all");
      for (const [i, name] of names.entries()) fs.renameSync(`${cwd}/all/${name}`, `${cwd}/salvaged-${i}`);
      await using _members = await cluster.start("salvaged", undefined);
      expect(await keysAt(cluster, LATEST)).toEqual(keys);
      await put(cluster);
    },
  });
}

export async function mainJob(programs: Programs): Promise<void> {
  using cluster = await secureCluster(programs);
  const { state, sizes } = await restore(cluster, await saveAndDefragment(cluster, programs));
  // etcd's etcdutl cannot open the database of this server.
  if (programs.tools === realBin) return;
  for (const i of cluster.urls.keys()) await cluster.utl("defrag", `--data-dir=new-${i}`);
  expectShrunk(sizes, databaseSizes(cluster, "new", programs.server === ourBin ? "db.lmdb" : "db"));
  await migrate(cluster, programs);
  await using members = await cluster.start("new", undefined);
  await expectServed(cluster, state);
  // Advice runs with the tools of the checkout.
  if (programs.tools !== ourBin) return;
  const keys = await keysAt(cluster, LATEST);
  await members.stop();
  await salvage(cluster, keys);
}
