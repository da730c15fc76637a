/** A member whose disk is too small for its quota. */
import fs from "node:fs";
import path from "node:path";
import { connect } from "@etcd-ts/client";
import { KV } from "@etcd-ts/client/wire";
import { describe, expect, test } from "vitest";
import { httpRequest, Member, must, ourBin, run, temporaryFolder, until } from "../harness/processes.ts";
import { stalledDownload } from "../harness/raw-grpc.ts";
import { hasSmallDisks, smallDisk } from "../harness/small-disk.ts";
import { type Slot, TestCluster, threeOfOurs } from "../harness/test-cluster.ts";

const MIB = 2 ** 20;
const ctl = ({ endpoint }: Pick<Slot, "endpoint">, ...args: string[]) =>
  must("etcdctl", [`--endpoints=${endpoint}`, "--dial-timeout=60s", "--command-timeout=60s", ...args]);

/** Writes 50 values of a size that LMDB pads to twice as much. Returns the revision. */
async function putPods({ endpoint }: Pick<Slot, "endpoint">, first: number): Promise<number> {
  await using client = await connect({ endpoints: endpoint });
  const success = Array.from({ length: 50 }, (_, i) => ({
    request: {
      kind: "requestPut" as const,
      value: { key: Buffer.from(`pod/${first + i}`), value: Buffer.alloc(4200) },
    },
  }));
  return (await client.call(KV.methods.txn, { success }, { timeoutMs: 60_000 })).header?.revision ?? 0;
}

async function untilRefused(write: (round: number) => Promise<unknown>): Promise<void> {
  const fill = async () => {
    for (let round = 0; round < 1000; round++) await write(round);
  };
  await expect(fill()).rejects.toThrow("database space exceeded");
}

describe.runIf(hasSmallDisks)("a disk that fills", () => {
  test("with history and the log refuses writes; the member serves reads, starts again and recovers", async () => {
    using folder = temporaryFolder("full-disk");
    const dataDir = path.join(folder.path, "data");
    using disk = await smallDisk(dataDir, 40 * MIB, ourBin);
    await using first = await Member.start({ bin: disk.bin, dataDir });
    await untilRefused(() => putPods(first, 0));
    expect(first.log).toContain("the disk is too full for further writes");
    expect(await httpRequest(`${first.clientUrl}/health`, { timeout: 60_000 })).toMatchObject({ status: 503 });
    await first.ready();
    expect(await ctl(first, "get", "pod/7", "--keys-only")).toContain("pod/7");
    const { stdout } = await run("etcdctl", [
      `--endpoints=${first.endpoint}`,
      "doctor",
      "--interval=50ms",
      "-w",
      "json",
    ]);
    expect(JSON.parse(stdout).findings).toContainEqual(expect.objectContaining({ step: "disk space" }));
    await first.kill();
    await using second = await Member.start({ bin: disk.bin, dataDir });
    await ctl(second, "space", "recover");
    await putPods(second, 0);
  }, 240_000);

  test("with the pages that a stalled download holds ends the download", async () => {
    using folder = temporaryFolder("full-disk");
    const dataDir = path.join(folder.path, "data");
    using disk = await smallDisk(dataDir, 24 * MIB, ourBin);
    await using member = await Member.start({ bin: disk.bin, dataDir, flags: [`--wal-dir=${disk.outside}/wal`] });
    await using client = await connect({ endpoints: member.endpoint });
    for (let first = 0; first < 400; first += 50) await putPods(member, first);
    using _download = await stalledDownload(member.clientUrl);
    const churn = async () =>
      client.call(KV.methods.compact, { revision: await putPods(member, 0), physical: true }, { timeoutMs: 60_000 });
    // The download may end before a write is refused.
    await until("the download is ended", async () => {
      await churn().catch((error) => expect(error.message).toContain("database space exceeded"));
      return member.log.includes("ended a snapshot download");
    });
    await ctl(member, "put", "any", "").catch(() => {});
    await run("etcdctl", [`--endpoints=${member.endpoint}`, "--command-timeout=60s", "space", "recover"]);
    await putPods(member, 0);
  }, 240_000);

  test("with other files makes a commit wait, and loses no write", async () => {
    using folder = temporaryFolder("full-disk");
    const dataDir = path.join(folder.path, "data");
    using disk = await smallDisk(dataDir, 24 * MIB, ourBin);
    const flags = [`--wal-dir=${disk.outside}/wal`, "--backend-batch-interval=1h"];
    await using member = await Member.start({ bin: disk.bin, dataDir, flags });
    const revision = await putPods(member, 0);
    expect(() => fs.writeFileSync(`${disk.root}/other`, Buffer.alloc(24 * MIB))).toThrow("ENOSPC");
    const compaction = ctl(member, "compaction", "--physical", String(revision));
    await until("the commit waits", () => member.log.includes("waiting for free space"));
    await expect(putPods(member, 50)).rejects.toThrow("database space exceeded");
    expect(await ctl(member, "get", "pod/7", "--keys-only")).toContain("pod/7");
    const words = [`--endpoints=${member.endpoint}`, "--command-timeout=60s", "space", "recover", "--without-alarm"];
    const { stderr } = await run("etcdctl", words, { interruptAt: /is short of space/ });
    expect(stderr).toMatch(/Waiting: still removing the history up to revision \d+\.\n.* is short of space: /);
    fs.rmSync(`${disk.root}/other`);
    await compaction;
    await putPods(member, 50);

    expect(() => fs.writeFileSync(`${disk.root}/other`, Buffer.alloc(24 * MIB))).toThrow("ENOSPC");
    await member.stop();
    fs.rmSync(`${disk.root}/other`);
    await using restarted = await Member.start({ bin: disk.bin, dataDir, flags });
    expect(await ctl(restarted, "get", "pod/", "--prefix", "--count-only", "-w", "fields")).toContain('"Count" : 100');
  }, 240_000);

  test("is not sent the leader's database again and again; one with room for two copies takes it", async () => {
    const quotaBytes = 8 * MIB;
    const flags = [
      `--quota-backend-bytes=${quotaBytes}`,
      "--snapshot-count=5",
      "--experimental-snapshot-catchup-entries=2",
    ];
    await using cluster = await TestCluster.start({ bins: threeOfOurs, flags, electionMs: 2000, hasProxies: true });
    const [leader, other, follower] = cluster.slots as [Slot, Slot, Slot];
    await cluster.moveLeader(leader);
    for (let first = 0; first < 1800; first += 50) await putPods(leader, first);
    await cluster.settledHash();
    await follower.member?.stop();
    const walDir = `${follower.dataDir}.wal`;
    fs.renameSync(`${follower.dataDir}/member/wal`, walDir);
    using disk = await smallDisk(follower.dataDir, 2.5 * quotaBytes, ourBin);
    fs.cpSync(`${follower.dataDir}/member`, `${disk.root}/member`, { recursive: true });
    for (let i = 0; i < 20; i++) await (await cluster.client).put("small", "x", { endpoint: leader.endpoint });
    [follower.bin, follower.flags] = [disk.bin, [...follower.flags, `--wal-dir=${walDir}`]];
    const member = await cluster.launch(follower);
    await until("the database does not fit", () => member.log.includes("no space left on device"));
    for (let i = 0; i < 20; i++) await putPods(leader, 0).catch(() => {});
    expect(member.log.split("no space left on device").length).toBeLessThan(5);
    disk.resize(3.5 * quotaBytes);
    await member.ready();
    await cluster.settledHash();

    // A download holds the old file, so the same disk is too small until it ends.
    using download = await stalledDownload(member.clientUrl);
    const client = await cluster.client;
    const compactions = (): number => leader.member?.log.split("compacted Raft logs").length ?? 0;
    cluster.network.isolate(follower.name, [leader.name, other.name], "reset");
    for (const before = compactions(); compactions() < before + 3;)
      await client.delete("absent", { endpoint: leader.endpoint });
    cluster.network.heal();
    await until("the download is named", () => !member.isRunning || member.log.includes("keeps the old database"));
    expect(member.isRunning).toBe(true);
    download[Symbol.dispose]();
    await until("the member catches up", () => member.log.split('"applied snapshot"').length > 2);
    await cluster.settledHash();
  }, 240_000);
});
