/** Migrates data directories that the real etcd has written. Where the target's program is present, it is the judge. */
import fs from "node:fs";
import { beforeAll, describe, expect, it } from "vitest";
import {
  dataDirPaths,
  decodeSnapFile,
  decodeV2Store,
  hasV2UserData,
  memberFromJson,
  openStore,
  validSnapshots,
  verifyDataDir,
} from "@etcd-ts/server/storage";
import { readWal } from "../../../packages/server/src/storage/testing/read-wal.ts";
import { run as utl } from "../../../packages/etcdutl/src/testing/harness.ts";
import { until } from "../harness/processes.ts";
import { endHistory, HISTORIES } from "./histories.ts";
import { BINS, peerUrlOf, recordingOf, StockCluster } from "./stock-cluster.ts";

function contentOf({ folder }: StockCluster): string[] {
  const files = fs.readdirSync(folder.path, { recursive: true, withFileTypes: true }).filter((entry) => entry.isFile());
  return files.map(({ parentPath, name }) => name + fs.readFileSync(`${parentPath}/${name}`, "latin1"));
}

/** Reads what etcd reads at its start. */
async function factsOf(dataDir: string) {
  const { boltFile, snapDir, walDir } = dataDirPaths(dataDir);
  const newest = fs.readdirSync(snapDir).findLast((name) => name.endsWith(".snap"));
  const { data = new Uint8Array(), metadata } = decodeSnapFile(fs.readFileSync(`${snapDir}/${newest}`));
  expect((await validSnapshots(walDir)).at(-1)).toMatchObject(metadata);
  using database = openStore(boltFile, "bbolt");
  const rows: ReturnType<typeof memberFromJson>[] = [];
  for (const cursor = database.cursor("members"); cursor.next();) rows.push(memberFromJson(cursor.value.toString()));
  const store = decodeV2Store(data);
  expect(new Set(store.members.values())).toEqual(new Set(rows));
  const idsOf = (learners: boolean) => new Set(rows.flatMap(({ id, isLearner }) => (isLearner === learners ? id : [])));
  expect(new Set(metadata.confState.voters)).toEqual(idsOf(false));
  expect(new Set(metadata.confState.learners)).toEqual(idsOf(true));
  expect(database.get("cluster", Buffer.from("clusterVersion"))?.toString()).toBe(store.version);
  const members = rows.map(({ name, peerUrls, isLearner }) => `${name} ${peerUrls} ${isLearner}`).sort();
  return { members, store, entries: (await readWal(walDir, metadata)).entries };
}

describe.each(Object.entries(HISTORIES))("%s", (history, { target, obstacles, flag, failure, learner, stage }) => {
  const consent = flag ? [flag] : [];
  const migrate = (dir: string, ...flags: string[]) =>
    utl(["migrate", "--data-dir", dir, "--target-version", target, ...flags]);

  beforeAll(async () => {
    if (fs.existsSync(recordingOf(history))) return;
    await using cluster = new StockCluster();
    await stage(cluster);
    await endHistory(cluster);
    cluster.record(history);
  }, 120_000);

  it("the dry run lists the obstacles, and neither it nor a refusal changes anything", async () => {
    await using cluster = StockCluster.recorded(history);
    const before = contentOf(cluster);
    const { code, out } = await migrate(cluster.at("a"), "--dry-run", "-w", "json");
    expect(JSON.parse(out).obstacles).toMatchObject(obstacles.map((kind) => ({ kind })));
    expect(code).toBe(flag ? 1 : 0);
    if (flag) expect(await migrate(cluster.at("a"))).toMatchObject({ code: 1, err: expect.stringContaining(flag) });
    expect(contentOf(cluster)).toEqual(before);
  });

  it("the migration leaves the true members, and nothing that the target refuses", async () => {
    await using cluster = StockCluster.recorded(history);
    const dirs = { dataDir: cluster.at("a"), walDir: "" };
    const { memberId, clusterId, revision, lastIndex } = await verifyDataDir(dirs);
    expect(await migrate(dirs.dataDir, ...consent)).toMatchObject({ code: 0 });
    const { members, store, entries } = await factsOf(dirs.dataDir);
    const voters = cluster.names.map((name) => `${name} ${peerUrlOf(name)} false`);
    expect(members).toEqual(learner ? [` ${peerUrlOf(learner)} true`, ...voters] : voters);
    expect(hasV2UserData(store)).toBe(false);
    expect(Number.parseFloat(store.version ?? "")).toBeLessThanOrEqual(Number(target));
    if (obstacles.length > 0) expect(entries).toEqual([]);
    expect(await verifyDataDir(dirs)).toMatchObject({ verdict: "clean", memberId, clusterId, revision, lastIndex });
    expect((await migrate(dirs.dataDir, "--dry-run")).err).toContain("has no obstacle");
  });

  it.skipIf(!BINS[target])(
    `etcd ${target} serves after the migration${failure ? ", and fails without it" : ""}`,
    async () => {
      if (failure) {
        await using untouched = StockCluster.recorded(history);
        const member = await untouched.launch("a", target);
        await until(`etcd logs ${failure}`, () => failure.test(member.log));
      }
      await using cluster = StockCluster.recorded(history);
      for (const name of cluster.names) expect(await migrate(cluster.at(name), ...consent)).toMatchObject({ code: 0 });
      await cluster.start(target);
      // The cluster keeps its version until all members have started.
      if (!learner) await cluster.untilVersion(target);
      expect((await cluster.call("kv/range", { key: btoa("last") })).kvs).toMatchObject([{ value: btoa("write") }]);
      const { members }: { members: { peerURLs: string[]; isLearner?: boolean }[] } =
        await cluster.call("cluster/member/list");
      expect(members.flatMap(({ peerURLs, isLearner }) => (isLearner ? [] : peerURLs)).sort()).toEqual(
        cluster.names.map(peerUrlOf),
      );
    },
  );
});
