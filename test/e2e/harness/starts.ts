/** The ways in which the manual brings a cluster of three into being. Each keeps the keys that were written before. */
import fs from "node:fs";
import path from "node:path";
import { must, ourBin, realBin } from "./processes.ts";
import type { Slot, TestCluster } from "./test-cluster.ts";

/** Adds a learner with the flags of `like`, starts it and promotes it. */
async function join(cluster: TestCluster, like: Slot): Promise<Slot> {
  const slot = await cluster.addMember(like.bin, { isLearner: true });
  slot.flags = [...like.flags, ...slot.flags];
  await cluster.launch(slot);
  await cluster.promote(slot);
  await slot.member?.ready();
  (await cluster.client).setEndpoints(cluster.slots.map(({ endpoint }) => endpoint));
  return slot;
}

/** Each takes a running new cluster, and returns the member whose start was special, which is still running. */
const starts = {
  new: async (cluster: TestCluster) => cluster.slots[0] as Slot,

  async restored(cluster: TestCluster) {
    const { slots, folder } = cluster;
    const file = path.join(folder.path, "saved.db");
    await must("etcdctl", [
      "--endpoints",
      (await cluster.leader()).endpoint,
      "--dial-timeout=30s",
      "snapshot",
      "save",
      file,
    ]);
    await Promise.all(slots.map((slot) => cluster.kill(slot)));
    const initial = slots.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join();
    for (const { name, dataDir, peerUrl } of slots) {
      fs.rmSync(dataDir, { recursive: true });
      const flags = [`--name=${name}`, `--data-dir=${dataDir}`, `--initial-advertise-peer-urls=${peerUrl}`];
      await must("etcdutl", ["snapshot", "restore", file, ...flags, `--initial-cluster=${initial}`]);
    }
    await Promise.all(slots.map((slot) => cluster.restart(slot)));
    await cluster.refreshIds();
    return slots[0] as Slot;
  },

  /** The survivor goes on in the process that got `--force-new-cluster`. */
  async forced(cluster: TestCluster) {
    const [survivor, ...lost] = cluster.slots as [Slot, Slot, Slot];
    await cluster.settledHash();
    await Promise.all(lost.map((slot) => cluster.kill(slot)));
    await survivor.member?.stop();
    cluster.slots = [survivor];
    (await cluster.client).setEndpoints([survivor.endpoint]);
    const { flags } = survivor;
    survivor.flags = [...flags, "--force-new-cluster"];
    await cluster.restart(survivor);
    survivor.flags = flags;
    for (const slot of lost) await join(cluster, slot);
    return survivor;
  },

  /** The cluster must have been started with etcd. */
  async moved(cluster: TestCluster, bins: readonly string[]) {
    for (const [i, slot] of cluster.slots.entries()) {
      if (bins[i] !== ourBin) continue;
      await slot.member?.stop();
      slot.bin = ourBin;
      await cluster.restart(slot);
    }
    return cluster.slots[0] as Slot;
  },

  async replaced(cluster: TestCluster) {
    const [old] = cluster.slots as [Slot];
    await old.member?.stop();
    await cluster.remove(old);
    return join(cluster, old);
  },
} satisfies Record<string, (cluster: TestCluster, bins: readonly string[]) => Promise<Slot>>;

export type Start = keyof typeof starts;

/** `moved` needs etcd. */
export const STARTS = (Object.keys(starts) as Start[]).filter((start) => start !== "moved" || realBin);

/** Returns the programs with which to found a cluster that is to end up with `bins`. */
export const firstBins = (start: Start, bins: readonly string[]): readonly string[] =>
  start === "moved" ? bins.map((bin) => (bin === ourBin ? (realBin ?? bin) : bin)) : bins;

export const startAs = (start: Start, cluster: TestCluster, bins: readonly string[]): Promise<Slot> =>
  starts[start](cluster, bins);
