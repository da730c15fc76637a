import { fileURLToPath } from "node:url";
import { expect, it } from "vitest";
import { FakeCluster } from "../testing/hosts/cluster.ts";

/** Hosts in memory take any file for a snapshot. */
const SNAPSHOT = fileURLToPath(import.meta.url);

it.each([[["doctor"]], [["restart", "--dry-run"]], [["restore", SNAPSHOT, "--dry-run"]]])(
  "cluster %j warns of a changed hostPath without a data directory, and not on kubeadm's own manifest",
  async (words) => {
    const cluster = new FakeCluster();
    for (const host of cluster.hosts.values()) host.useKubeadm();
    const printed = async (): Promise<string> => {
      const { exit, out, err } = await cluster.run([...words, "a", "b", "c"]);
      expect(exit, err).toBe(0);
      return `${out}${err}`.replace(/\s+/g, " ");
    };
    expect(await printed()).not.toContain("hostPath");

    cluster.host("b").moreSettings = { movedData: { hostPath: "/mnt/restored", mountPath: "/var/lib/etcd" } };
    expect(await printed()).toContain("/mnt/restored, which the next kubeadm upgrade sets back to /var/lib/etcd");
  },
);
