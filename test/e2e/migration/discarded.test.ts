/** Logs with discarded entries after a raft snapshot at their end, as `migrate` of 0.5.0 and etcd itself leave them. */
import fs from "node:fs";
import { expect, it } from "vitest";
import { parseTargetVersion, verifyDataDir } from "@etcd-ts/server/storage";
import { migrateVersion } from "../../../packages/server/src/storage/testing/migrate-version.ts";
import { run as utl } from "../../../packages/etcdutl/src/testing/harness.ts";
import { silentLogger as logger } from "../../../packages/server/src/lib/log.ts";
import { Entry, type Snapshot } from "../../../packages/server/src/pb/raftpb.ts";
import { Snapshot as WalSnapshot } from "../../../packages/server/src/pb/walpb.ts";
import { SnapStore } from "../../../packages/server/src/storage/snap/index.ts";
import { FaultyFiles } from "../../../packages/server/src/storage/testing/faulty-files.ts";
import { readWal } from "../../../packages/server/src/storage/testing/read-wal.ts";
import { segmentName } from "../../../packages/server/src/storage/wal/names.ts";
import { RecordBuffer, RecordType } from "../../../packages/server/src/storage/wal/record-buffer.ts";
import { realBin } from "../harness/processes.ts";
import { put, WAL_OPTIONS } from "./random-log.ts";
import { StockCluster } from "./stock-cluster.ts";

const migrate = (cluster: StockCluster, ...flags: string[]) =>
  utl(["migrate", "--data-dir", cluster.at("a"), ...flags]);
const verify = (cluster: StockCluster) => utl(["verify", cluster.at("a")]);

/** The key `last` has the value `write`, and ten discarded entries would change it. */
async function affectedMember(): Promise<StockCluster> {
  const cluster = StockCluster.recorded("healthy");
  for (const version of ["3.6", "3.5"]) await migrate(cluster, "--target-version", version);
  const snaps = new SnapStore({ ...WAL_OPTIONS, dir: cluster.at("a/member/snap") });
  const { metadata: at } = (await snaps.newest()) as Snapshot;
  const { metadata, hardState, entries } = await readWal(cluster.at("a/member/wal"), { index: 0, term: 0 });
  const discarded = Array.from({ length: 11 }, (_, i) =>
    Entry.create({ ...put("last", "discarded"), term: at.term - 1, index: at.index + i }),
  );
  const records = new RecordBuffer();
  records.crc(0);
  let crc = records.data(RecordType.metadata, metadata, 0);
  crc = records.data(RecordType.snapshot, WalSnapshot.encode({ index: 0, term: 0 }), crc);
  for (const entry of entries.toSpliced(-1, 0, ...discarded)) crc = records.entry(entry, crc);
  records.data(RecordType.snapshot, WalSnapshot.encode(at), records.hardState(hardState, crc));
  fs.writeFileSync(cluster.at("a/member/wal", segmentName(0, 0).name), Buffer.concat(records.pieces()));
  return cluster;
}

async function servedValue(cluster: StockCluster): Promise<string> {
  await cluster.start("3.5", "--heartbeat-interval=10", "--election-timeout=50");
  const { kvs } = await cluster.call("kv/range", { key: btoa("last") });
  await cluster.stop();
  return atob(kvs[0].value);
}

it.skipIf(!realBin)(
  "verify finds entries that etcd would revive, and its advice keeps the acknowledged write",
  async () => {
    await using cluster = await affectedMember();
    const { code, out } = await verify(cluster);
    expect([code, out]).toEqual([10, expect.stringContaining("would apply discarded entries")]);
    const advice = /`etcdutl migrate (.*)`/.exec(out)?.[1]?.split(" ") ?? [];
    expect(await utl(["migrate", ...advice])).toMatchObject({ code: 0 });
    expect(await verify(cluster)).toMatchObject({ code: 0 });
    expect(await servedValue(cluster)).toBe("write");
  },
);

it.skipIf(!realBin)("a move back to etcd hides such entries too", async () => {
  await using cluster = await affectedMember();
  for (const to of ["lmdb", "bbolt"]) expect(await migrate(cluster, "--to", to)).toMatchObject({ code: 0 });
  expect(await servedValue(cluster)).toBe("write");
});

it.skipIf(!realBin)("verify tells that etcd has revived entries, and the log stays readable", async () => {
  await using cluster = await affectedMember();
  expect(await servedValue(cluster)).toBe("discarded");
  expect(await verify(cluster)).toMatchObject({ code: 0, out: expect.stringMatching(/revived .* entries \d+ to \d+/) });
  expect((await utl(["history", cluster.at("a"), "last"])).out).toMatch(/write.*discarded|discarded.*write/s);
  expect(await migrate(cluster, "--to=lmdb")).toMatchObject({ code: 0 });
  await cluster.start("ours");
  expect((await cluster.call("kv/range", { key: btoa("last") })).kvs).toMatchObject([{ version: "11" }]);
});

it("after a kill at any step of beginning the segment, the member is whole, and a second run completes the work", async () => {
  await using affected = await affectedMember();
  let step = 0;
  for (let isKilled = true; isKilled;) {
    await using cluster = new StockCluster();
    fs.cpSync(affected.at("a"), cluster.at("a"), { recursive: true });
    const options = { dataDir: cluster.at("a"), walDir: "", logger, force: false, target: parseTargetVersion("3.6") };
    const files = new FaultyFiles("kill", ++step);
    await migrateVersion({ ...options, files }).catch((error: Error) => expect(error.message).toContain("killed"));
    isKilled = files.operations.length >= step;
    const place = files.operations.at(-1);
    expect((await verifyDataDir(options)).verdict, place).not.toBe("lost");
    await migrateVersion(options);
    expect(await verifyDataDir(options), place).toMatchObject({ verdict: "clean", revision: 2 });
    expect(
      fs.readdirSync(cluster.at("a/member/wal")).filter((name) => name.endsWith(".wal")),
      place,
    ).toHaveLength(2);
  }
  expect(step).toBeGreaterThan(10);
});
