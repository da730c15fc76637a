import fs from "node:fs";
import { expect, it } from "vitest";
import { ourBin, realBin, run } from "../harness/processes.ts";
import { standInPods } from "../harness/stand-in-pods.ts";
import { type Slot, TestCluster } from "../harness/test-cluster.ts";

/** Only the tunnel leads to these names. */
const ownFlags = ({ name, clientPort, dataDir }: Slot): string[] => [
  `--advertise-client-urls=http://${name}.etcd.invalid:${clientPort}`,
  `--wal-dir=${dataDir}/wal`,
];

it.runIf(process.platform === "linux")(
  "cluster join replaces the damaged member of a pod through forwarded ports, keeps its files, and goes on after a cut",
  { tags: ["slow"] },
  async () => {
    const bins = Array(3).fill(realBin ?? ourBin);
    await using cluster = await TestCluster.start({ bins, flagsOf: async (slot) => ownFlags(slot) });
    const volume = cluster.folder.path;
    await using pods = await standInPods(cluster);
    const { api } = pods;
    const env = { ...pods.env, TMPDIR: fs.mkdtempSync(`${volume}/tmp-`) };
    const join = () => run("etcdctl", ["cluster", "join", "pod/etcd-2", "--yes", "-w=json"], { env, cwd: volume });

    const { member, dataDir, endpoint } = cluster.slots[2]!;
    await run("etcdctl", ["put", "before", "1", `--endpoints=${endpoint}`]);
    await member!.stop();
    const database = realBin ? "snap/db" : "snap/db.lmdb";
    fs.writeFileSync(`${dataDir}/member/${database}`, "damaged");
    for (const note of ["member_id", "../member_removal.log"]) fs.writeFileSync(`${dataDir}/${note}`, "old");

    api.failing = /member_removal/;
    expect((await join()).stderr).toMatch(/m3 is a learner.*has a placeholder image.*kubectl .* delete pod\/etcd-2\n/s);
    api.failing = undefined;
    const { code, stdout, stderr } = await join();
    expect(code, stderr).toBe(0);

    const { keptDir } = JSON.parse(stdout);
    expect(fs.readFileSync(`${keptDir}/${database}`, "utf8")).toBe("damaged");
    expect(fs.globSync("{member_*,wal/*.wal}", { cwd: keptDir })).toHaveLength(3);
    expect(fs.globSync("{.etcd-join-*,member_removal.log,tmp-*/etcd-join-*}", { cwd: volume })).toEqual([]);
    expect((await cluster.refreshIds()).filter(({ isLearner }) => !isLearner)).toHaveLength(3);
    expect((await cluster.settledHash()).revision).toBe(2);
    expect(JSON.parse((await join()).stdout)).toMatchObject({ isChanged: false });
  },
);
