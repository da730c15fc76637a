/** `etcdctl cluster join pod/NAME` with real members, and a stand-in for kubectl. containers.test.ts has a real kubelet. */
import { once } from "node:events";
import fs from "node:fs";
import net from "node:net";
import path from "node:path";
import { expect, it } from "vitest";
import { FakeApi } from "../../../packages/etcdctl/src/testing/pods/api.ts";
import { ourBin, realBin, run, SHARED_CACHE } from "../harness/processes.ts";
import { type Slot, TestCluster } from "../harness/test-cluster.ts";

/** Only the tunnel leads to these names. */
const ownFlags = ({ name, clientPort, dataDir }: Slot): string[] => [
  `--advertise-client-urls=http://${name}.etcd.invalid:${clientPort}`,
  `--wal-dir=${dataDir}/wal`,
];

function apiOf(cluster: TestCluster): FakeApi {
  const { slots, folder } = cluster;
  const containers = slots.map((slot) => ({
    name: "etcd",
    image: "etcd",
    args: [`--name=${slot.name}`, `--data-dir=${slot.dataDir}`, `--initial-advertise-peer-urls=${slot.peerUrl}`]
      .concat(ownFlags(slot))
      .concat(slot.flags),
    volumeMounts: [{ name: "data", mountPath: folder.path }],
  }));
  return new FakeApi(containers, {
    isRunning: (index) => slots[index]!.member?.isRunning === true,
    start: (index) => cluster.launch(slots[index]!),
    stop: (index) => slots[index]!.member?.stop(),
  });
}

it.runIf(process.platform === "linux")(
  "cluster join replaces the damaged member of a pod through forwarded ports, keeps its files, and goes on after a cut",
  { tags: ["slow"] },
  async () => {
    const bins = Array(3).fill(realBin ?? ourBin);
    await using cluster = await TestCluster.start({ bins, flagsOf: async (slot) => ownFlags(slot) });
    const volume = cluster.folder.path;
    const api = apiOf(cluster);
    await using server = net.createServer({ allowHalfOpen: true }, async (socket) => {
      const pieces = await Array.fromAsync(socket.on("error", () => {}).iterator({ destroyOnReturn: false }));
      socket.end(JSON.stringify(await api.kubectl(JSON.parse(pieces.join("")))));
    });
    await once(server.listen(0, "127.0.0.1"), "listening");
    const standIn = path.join(import.meta.dirname, "../harness/stand-in-kubectl.ts");
    fs.writeFileSync(`${volume}/kubectl`, `#!/bin/sh\nexec "${process.execPath}" "${standIn}" "$@"\n`, { mode: 0o755 });
    const env = {
      ...SHARED_CACHE,
      PATH: `${volume}:${process.env["PATH"]}`,
      STAND_IN_API: `${(server.address() as net.AddressInfo).port}`,
      TMPDIR: fs.mkdtempSync(`${volume}/tmp-`),
    };
    const join = () => run("etcdctl", ["cluster", "join", "pod/etcd-2", "--yes", "-w=json"], { env, cwd: volume });

    const { member, dataDir, endpoint } = cluster.slots[2]!;
    await run("etcdctl", ["put", "before", "1", `--endpoints=${endpoint}`]);
    await member!.stop();
    const database = realBin ? "snap/db" : "snap/db.lmdb";
    fs.writeFileSync(`${dataDir}/member/${database}`, "damaged");
    for (const note of ["member_id", "../member_removal.log"]) fs.writeFileSync(`${dataDir}/${note}`, "old");

    api.failing = /member_removal/;
    expect((await join()).stderr).toMatch(/m3 is a learner.*is held.*kubectl .* delete pod\/etcd-2\n/s);
    api.failing = undefined;
    const { code, stdout, stderr } = await join();
    expect(code, stderr).toBe(0);

    const { keptDir } = JSON.parse(stdout);
    expect(fs.readFileSync(`${keptDir}/${database}`, "utf8")).toBe("damaged");
    expect(fs.globSync("{member_*,wal/*.wal}", { cwd: keptDir })).toHaveLength(3);
    expect(fs.globSync("{.etcd-join-*,member_removal.log,tmp-*/etcd-join-*}", { cwd: volume })).toEqual([]);
    expect((await cluster.refreshIds()).filter(({ isLearner }) => !isLearner)).toHaveLength(3);
    expect((await cluster.settledHash()).revision).toBe(2);
  },
);
