/** Fills quotas and disks, follows the advice of `doctor` and `space recover`, and then writes a key. */
import fs from "node:fs";
import path from "node:path";
import { type Client, connect } from "@etcd-ts/client";
import { describe, expect, it } from "vitest";
import { Member, ourBin, realBin, run, temporaryFolder, until } from "../harness/processes.ts";
import { hasSmallDisks, smallDisk } from "../harness/small-disk.ts";
import type { Slot } from "../harness/test-cluster.ts";
import { bin, ctl, finding, follow, restartWith, start, write } from "./advice.ts";

const MIB = 2 ** 20;
const recover = (at: string) => run("etcdctl", [`--endpoints=${at}`, "--command-timeout=60s", "space", "recover"]);

async function putMany(client: Client, count: number, bytes: number, keys = count): Promise<void> {
  for (let i = 0; i < count; i++) await client.put(`large/${i % keys}`, Buffer.alloc(bytes), { timeoutMs: 60_000 });
}

/** Fills the quota with history. */
async function overfill({ endpoint }: Slot): Promise<void> {
  await using client = await connect({ endpoints: endpoint });
  await expect(putMany(client, 2000, 50_000, 1)).rejects.toThrow("database space exceeded");
}

/** Deletes what `putMany` has written, and its history. etcd counts the pages as free only after further commits. */
async function release(at: string): Promise<void> {
  const { header } = JSON.parse(await ctl(at, "del", "large/", "--prefix", "-w", "json"));
  await ctl(at, "compaction", "--physical", String(header.revision));
  await until("the pages are free", async () => {
    await write(at);
    const [{ Status }] = JSON.parse(await ctl(at, "endpoint", "status", "-w", "json"));
    return Status.dbSizeInUse < MIB;
  });
}

describe.skipIf(!realBin)("doctor's advice on the quota ends with a working cluster", () => {
  it("for a database that is nearly full, and then mostly free", async () => {
    await using cluster = await start(1);
    const [slot] = cluster.slots as [Slot];
    const { endpoint } = slot;
    await putMany(await cluster.client, 30, 500_000);
    // The size is final only after a commit.
    await restartWith(cluster, slot);
    const [{ Status }] = JSON.parse(await ctl(endpoint, "endpoint", "status", "-w", "json"));
    await restartWith(cluster, slot, `--quota-backend-bytes=${Math.round(Status.dbSize / 0.85)}`);
    expect(await follow(await finding(endpoint, /% of its quota \(/))).toContain("large/");
    await release(endpoint);
    expect(await follow(await finding(endpoint, /% of its quota \(\d\d MB free/))).toContain("Finished defragmenting");
    await putMany(await cluster.client, 10, 500_000);
  });

  it("for much free space far below the quota", async () => {
    await using cluster = await start(1);
    const [{ endpoint }] = cluster.slots as [Slot];
    await putMany(await cluster.client, 150, 1_450_000);
    await release(endpoint);
    expect(await follow(await finding(endpoint, /could be returned to the disk/))).toContain("defragmented from 2");
    await write(endpoint);
  });

  it("for NOSPACE while a voter is down", async () => {
    await using cluster = await start(3, "--quota-backend-bytes=1000000");
    const [a, b, c] = cluster.slots as [Slot, Slot, Slot];
    await overfill(a);
    await cluster.kill(c);
    const blocked = await finding(
      a.endpoint,
      /NOSPACE.*needs every voter, so first start m3. Remove a member only if it is lost for good/,
    );
    await cluster.restart(c);
    await until("it recovers", () => follow(blocked));
    await write(c.endpoint);

    await overfill(a);
    await cluster.kill(c);
    await Promise.all([a, b].map((slot) => restartWith(cluster, slot, "--quota-backend-bytes=100000000")));
    const raised = await finding(a.endpoint, /`etcdctl alarm disarm` is enough/);
    expect(raised.command).toMatch(/alarm disarm$/);
    await until("it is disarmed", () => follow(raised));
    await write(b.endpoint);
  });

  it("for a full learner", async () => {
    await using cluster = await start(1);
    const [voter] = cluster.slots as [Slot];
    const learner = await cluster.addMember(bin, { isLearner: true });
    learner.flags = [...learner.flags, "--quota-backend-bytes=4000000"];
    await cluster.launch(learner);
    await finding(voter.endpoint, /does not vote yet/);
    await overfill(voter);
    expect((await recover(voter.endpoint)).stderr).toContain("is full too");
    const full = await finding(voter.endpoint, /a learner cannot be defragmented while it runs/);
    expect(full.nextOn).toBe(learner.name);
    await learner.member?.stop();
    await follow(full, { DATA_DIR: learner.dataDir });
    await cluster.launch(learner);
    await until("it recovers", async () => (await recover(voter.endpoint)).code === 0);
    await putMany(await cluster.client, 5, 100_000);
    await finding(voter.endpoint, /does not vote yet/);
  });
});

describe.runIf(hasSmallDisks)("the advice on a full disk of etcd-ts ends with a working cluster", () => {
  it.for(["data", "wal"])("if other files fill the disk of the folder %s", async (name) => {
    using folder = temporaryFolder("disk-advice");
    const [dataDir, walDir] = [path.join(folder.path, "data"), path.join(folder.path, "wal", "log")];
    using disk = await smallDisk(path.join(folder.path, name), 64 * MIB, ourBin);
    await using member = await Member.start({
      bin: disk.bin,
      dataDir,
      flags: name === "wal" ? [`--wal-dir=${walDir}`] : [],
    });
    const { endpoint } = member;
    const { bavail, bsize } = fs.statfsSync(disk.root);
    fs.writeFileSync(`${disk.root}/other`, Buffer.alloc(bavail * bsize - 3 * MIB));
    await until("the idle member is short of disk", async () =>
      (await recover(endpoint)).stderr.includes("Free space"),
    );
    expect(await recover(endpoint)).toMatchObject({ code: 0, stdout: expect.stringContaining("nothing to do") });
    await until("a write is refused", async () =>
      (await run("etcdctl", [`--endpoints=${endpoint}`, "put", "k", "v"])).stderr.includes("space exceeded"),
    );

    const shortage = /refuses writes, because the disk of its WAL has [\d.]+ MB free.*Free space there/;
    expect(await finding(endpoint, shortage)).toMatchObject({ command: "df -h", nextOn: "default" });
    expect(await recover(endpoint)).toMatchObject({ code: 1, stderr: expect.stringMatching(shortage) });
    expect(await ctl(endpoint, "alarm", "list")).toBe("");

    fs.rmSync(`${disk.root}/other`);
    await until("a key is written", () => ctl(endpoint, "put", "k", "v"));
  });

  it("if the keys fill it, and a defragmentation does not fit", async () => {
    using folder = temporaryFolder("disk-advice");
    const dataDir = path.join(folder.path, "data");
    using disk = await smallDisk(dataDir, 24 * MIB, ourBin);
    await using member = await Member.start({ bin: disk.bin, dataDir, flags: [`--wal-dir=${disk.outside}/wal`] });
    await using client = await connect({ endpoints: member.endpoint });
    await expect(putMany(client, 1000, 200_000)).rejects.toThrow("database space exceeded");
    await ctl(member.endpoint, "del", "large/1", "large/3");
    expect((await finding(member.endpoint, /refuses writes/)).text).toContain(
      "`etcdctl space recover --without-alarm`",
    );
    expect(await recover(member.endpoint)).toMatchObject({
      code: 0,
      stdout: expect.stringContaining("writes are accepted again"),
      stderr: expect.stringContaining("its disk has no room for the copy"),
    });
    await putMany(client, 3, 200_000);
  });
});
