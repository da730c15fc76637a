/**
 * The real etcd must serve the same keys and members before and after our programs have written to a member's log.
 * The seeds take turns among the writers. ETCD_TS_LOGS sets their number.
 */
import fs from "node:fs";
import { expect, it } from "vitest";
import { run as utl } from "../../../packages/etcdutl/src/testing/harness.ts";
import { MemberDisk } from "../../../packages/server/src/etcdserver/consensus/member-disk.ts";
import { SeededRandom } from "../../../packages/server/src/lib/testing/seeded-random.ts";
import { Entry, type Snapshot } from "../../../packages/server/src/pb/raftpb.ts";
import { SnapStore } from "../../../packages/server/src/storage/snap/index.ts";
import { createWal } from "../../../packages/server/src/storage/wal/index.ts";
import { SEED } from "../../seed.ts";
import { until } from "../harness/processes.ts";
import { METADATA, put, WAL_OPTIONS, writeRandomLog } from "./random-log.ts";
import { BINS, type Release, StockCluster } from "./stock-cluster.ts";

/** The only voter needs no time for an election. */
const QUICK = ["--heartbeat-interval=10", "--election-timeout=50", "--unsafe-no-fsync"];

async function served(cluster: StockCluster, release: Release, ...flags: string[]) {
  await cluster.start(release, ...QUICK, ...flags);
  const { kvs = [], header } = await cluster.call("kv/range", { key: btoa("\0"), range_end: btoa("\0") });
  const { members } = await cluster.call("cluster/member/list");
  await cluster.stop();
  return {
    revision: header.revision,
    keys: kvs.map(
      ({ key, value, mod_revision }: Record<"key" | "value" | "mod_revision", string>) =>
        `${atob(key)}=${atob(value)} at ${mod_revision}`,
    ),
    members: members
      .map(({ ID, peerURLs, isLearner = false }: Record<string, unknown>) => `${ID} ${peerURLs} ${isLearner}`)
      .sort(),
  };
}

async function succeed(cluster: StockCluster, command: string, ...flags: string[]): Promise<void> {
  const { code, err } = await utl([command, `--data-dir=${cluster.at("a")}`, ...flags]);
  expect(code, err).toBe(0);
}

async function migrate(cluster: StockCluster, ...versions: string[]): Promise<void> {
  for (const version of versions) await succeed(cluster, "migrate", `--target-version=${version}`, "--cluster-stopped");
}

/** Runs etcd-ts until it has a raft snapshot at its last entry, and moves the member back. */
async function visitOurServer(cluster: StockCluster, ...flags: string[]): Promise<void> {
  await succeed(cluster, "migrate", "--to=lmdb");
  await cluster.start("ours", ...QUICK, "--snapshot-count=1", ...flags);
  // An entry that changes no key. A snapshot is due after every second entry.
  await until("the snapshot is at the last entry", async () => {
    await cluster.call("kv/deleterange", { key: btoa("absent") });
    const { raftIndex } = await cluster.call("maintenance/status");
    return cluster.first.log.includes(`"local-member-applied-index":${raftIndex},`);
  });
  await cluster.stop();
  await succeed(cluster, "migrate", "--to=bbolt");
}

/** Gives the member the log of a deposed leader, and then its own state as a snapshot from the new leader. */
async function receiveSnapshot(cluster: StockCluster, random: SeededRandom): Promise<void> {
  await migrate(cluster, "3.6", "3.5");
  const snaps = new SnapStore({ ...WAL_OPTIONS, dir: cluster.at("a/member/snap") });
  const snapshot = (await snaps.newest()) as Snapshot;
  const { index, term } = snapshot.metadata;
  fs.rmSync(cluster.at("a/member/wal"), { recursive: true });
  await using wal = await createWal(cluster.at("a/member/wal"), METADATA, WAL_OPTIONS);
  const entryAt = (_: unknown, i: number): Entry => Entry.create({ ...put("k0", "discarded"), term: 1, index: i + 1 });
  await wal.save({ term: 1, vote: 0n, commit: 0 }, Array.from({ length: index - 3 + random.below(30) }, entryAt));
  const disk = new MemberDisk(wal, snaps, { maxSnapshotFiles: 5, maxWalFiles: 5 });
  await disk.saveSnapshot(snapshot, { term, vote: 0n, commit: index }, []);
}

interface Writer {
  readonly name: string;
  /** The version that starts on the result. */
  readonly judge?: Release;
  /** Whether the member goes on alone, so that only the keys must stay. */
  readonly leavesCluster?: boolean;
  readonly flags?: readonly string[];
  write(cluster: StockCluster, random: SeededRandom): Promise<void>;
}

const WRITERS: readonly Writer[] = [
  { name: "migrate to a later version and back", write: (cluster) => migrate(cluster, "3.6", "3.5") },
  { name: "our server's own snapshot", write: (cluster) => visitOurServer(cluster) },
  { name: "a snapshot from the leader", write: receiveSnapshot },
  {
    name: "our server with --force-new-cluster",
    leavesCluster: true,
    write: (cluster) => visitOurServer(cluster, "--force-new-cluster"),
  },
  {
    name: "backup of a migrated member",
    leavesCluster: true,
    flags: ["--force-new-cluster"],
    async write(cluster) {
      await migrate(cluster, "3.6", "3.5");
      await succeed(cluster, "backup", "--with-v3", `--backup-dir=${cluster.at("copy")}`);
      fs.rmSync(cluster.at("a"), { recursive: true });
      fs.renameSync(cluster.at("copy"), cluster.at("a"));
    },
  },
  { name: "migrate to 3.6", judge: "3.6", write: (cluster) => migrate(cluster, "3.6") },
  { name: "migrate to 3.7", judge: "3.7", write: (cluster) => migrate(cluster, "3.7") },
];

const COUNT = Number(process.env["ETCD_TS_LOGS"] || WRITERS.length);

for (let seed = SEED; seed < SEED + COUNT; seed++) {
  const { name, judge = "3.5", leavesCluster, flags = [], write } = WRITERS.at(seed % WRITERS.length) as Writer;
  it.skipIf(!BINS["3.5"] || !BINS[judge])(`etcd serves the same after ${name} (seed ${seed})`, async () => {
    const random = new SeededRandom(seed);
    await using cluster = new StockCluster();
    await writeRandomLog(cluster.at("a/member/wal"), random);
    // etcd builds the database from the log.
    await served(cluster, "3.5");
    await using copy = new StockCluster();
    fs.cpSync(cluster.at("a"), copy.at("a"), { recursive: true });
    const before = await served(copy, "3.5");
    expect(before.keys.join()).not.toContain("discarded");

    await write(cluster, random);
    const verified = await utl(["verify", cluster.at("a")]);
    const after = await served(cluster, judge, ...flags);
    expect(after).toEqual(leavesCluster ? { ...before, members: [expect.any(String)] } : before);
    expect(verified.code, verified.out).toBe(0);
  });
}
