/** The operator's main job on three members, of which one is short of disk. */
import { execFileSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { freeBytesOf } from "@etcd-ts/formats/disk-space";
import { expect, test } from "vitest";
import { must, ourBin, until } from "../harness/processes.ts";
import { fillProduction, PRODUCTION_BYTES } from "../harness/production-data.ts";
import { hasSmallDisks, smallDisk } from "../harness/small-disk.ts";
import { type Slot, TestCluster, threeOfOurs } from "../harness/test-cluster.ts";

const MIB = 2 ** 20;
const CALL = { timeoutMs: 60_000 };

test.runIf(hasSmallDisks)(
  "two members accept writes while the third is short of disk, saved, defragmented and restored",
  async () => {
    await using cluster = await TestCluster.start({ bins: threeOfOurs, electionMs: 3000 });
    const [leader, other, short] = cluster.slots as [Slot, Slot, Slot];
    await cluster.moveLeader(leader);
    await short.member?.stop();
    // Its reserve is 32 MiB.
    using disk = await smallDisk(short.dataDir, 512 * MIB, ourBin);
    fs.cpSync(`${short.dataDir}/member`, `${disk.root}/member`, { recursive: true });
    short.bin = disk.bin;
    await cluster.restart(short);
    const client = await cluster.client;
    const { revision } = await fillProduction(client, { bytes: PRODUCTION_BYTES.small });
    const put = ({ endpoint }: Slot) => client.put("beat", "x", { ...CALL, endpoint });
    const hashOf = async ({ endpoint }: Slot) =>
      (await client.maintenance.hashKv({ ...CALL, revision, endpoint })).hash;
    const ctl = (...words: string[]) =>
      must("etcdctl", [`--endpoints=${short.endpoint}`, "--dial-timeout=60s", "--command-timeout=60s", ...words]);
    const leaveFree = (bytes: number, name: string) =>
      execFileSync("fallocate", ["-l", String(freeBytesOf(disk.root) - bytes), `${disk.root}/${name}`]);
    await put(short);
    const hash = await hashOf(short);
    leaveFree(28 * MIB, "other");
    await until("the member refuses writes", () =>
      put(short).then(
        () => false,
        ({ kind }) => kind === "NoSpace",
      ),
    );

    const saved = path.join(cluster.folder.path, "saved.db");
    const initial = cluster.slots.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join();
    const maintain = async (): Promise<void> => {
      await ctl("snapshot", "save", saved);
      expect((await ctl("defrag", "--cluster")).match(/^Finished defragmenting/gm)).toHaveLength(3);
      await short.member?.stop();
      await must("etcdutl", ["defrag", `--data-dir=${short.dataDir}`], { bin: short.bin });
      await cluster.restart(short);
      for (const { name, peerUrl, dataDir, bin } of cluster.slots) {
        const member = [`--name=${name}`, `--initial-cluster=${initial}`, `--initial-advertise-peer-urls=${peerUrl}`];
        await must("etcdutl", ["snapshot", "restore", saved, `--data-dir=${dataDir}/restored`, ...member], { bin });
      }
      await expect(put(short)).rejects.toThrow("database space exceeded");

      expect(() => fs.writeFileSync(`${disk.root}/last`, Buffer.alloc(64 * MIB))).toThrow("ENOSPC");
      await until("the member exits on its full disk", async () => {
        await client.put("large", Buffer.alloc(MIB), { ...CALL, endpoint: leader.endpoint });
        return !short.member?.isRunning;
      });
      for (const name of ["last", "other"]) fs.rmSync(`${disk.root}/${name}`);
      await cluster.restart(short);
      await put(short);
    };
    let isDone = false;
    const write = async (): Promise<void> => {
      while (!isDone) for (const slot of [leader, other]) await put(slot);
    };
    await Promise.all([
      write(),
      maintain().finally(() => {
        isDone = true;
      }),
    ]);
    expect(await ctl("alarm", "list")).toBe("");
    expect(await Promise.all(cluster.slots.map(hashOf))).toEqual([hash, hash, hash]);

    for (const slot of cluster.slots) {
      await cluster.kill(slot);
      slot.flags = [...slot.flags, `--data-dir=${slot.dataDir}/restored`];
    }
    await Promise.all(cluster.slots.map((slot) => cluster.restart(slot)));
    expect(await Promise.all(cluster.slots.map(hashOf))).toEqual([hash, hash, hash]);
    expect(await ctl("get", "large")).toBe("");
    await put(short);
  },
  300_000,
);
