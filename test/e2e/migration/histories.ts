/** The histories of the clusters in `testdata`. To record one again, delete its file and run `recorded.test.ts`. */
import fs from "node:fs";
import { httpRequest, must } from "../harness/processes.ts";
import { BINS, peerUrlOf, type Release, type StockCluster } from "./stock-cluster.ts";

export interface History {
  readonly target: Release;
  readonly obstacles: readonly string[];
  /** The flag without which the migration refuses. */
  readonly flag?: string;
  /** What the target does without a migration: the message with which it exits, or its wrong list of members. */
  readonly failure?: RegExp;
  /** The name in the URL of a learner that was added, and has not started. */
  readonly learner?: string;
  /** Leaves the cluster running. Each running member has the URL of `peerUrlOf`, and is a voter. */
  stage(cluster: StockCluster): Promise<unknown>;
}

const v2 = ({ first }: StockCluster, method: string, key: string) =>
  httpRequest(`${first.clientUrl}/v2/keys/${key}`, { method });

async function passThrough(cluster: StockCluster, ...releases: Release[]): Promise<void> {
  for (const release of releases) {
    await cluster.start(release);
    await cluster.untilVersion(release.slice(0, 3));
  }
}

const AT_OLD_URL = [`--initial-cluster=a=${peerUrlOf("old")}`, `--initial-advertise-peer-urls=${peerUrlOf("old")}`];

export const HISTORIES: Readonly<Record<string, History>> = {
  healthy: { target: "3.6", obstacles: [], stage: (cluster) => passThrough(cluster, "3.5.16") },
  "promoted-learners": {
    target: "3.6",
    obstacles: ["members"],
    failure: /too many learner members/,
    async stage(cluster) {
      await passThrough(cluster, "3.5.16");
      for (const name of ["b", "c"]) {
        const { member } = await cluster.call("cluster/member/add", { peerURLs: [peerUrlOf(name)], isLearner: true });
        cluster.names.push(name);
        const added = await cluster.launch(name, "3.5.16", "--initial-cluster-state=existing");
        await cluster.call("cluster/member/promote", { ID: member.ID });
        await added.ready();
      }
    },
  },
  "waiting-learner": {
    target: "3.6",
    obstacles: [],
    learner: "b",
    async stage(cluster) {
      await passThrough(cluster, "3.5.16");
      await cluster.call("cluster/member/add", { peerURLs: [peerUrlOf("b")], isLearner: true });
    },
  },
  "restored-by-3.4": {
    target: "3.6",
    // etcd 3.4 logs each health probe.
    obstacles: ["members", "v2 requests"],
    failure: /unix:\/\/old/,
    async stage(cluster) {
      await cluster.start("3.4", ...AT_OLD_URL);
      const options = { bin: BINS["3.4"] as string, cwd: cluster.folder.path };
      await must("etcdctl", ["--endpoints", cluster.first.endpoint, "snapshot", "save", "s.db"], options);
      await cluster.stop();
      fs.rmSync(cluster.at("a"), { recursive: true });
      const identity = ["--name=a", ...AT_OLD_URL.map((flag) => flag.replace("old", "a"))];
      await must("etcdctl", ["snapshot", "restore", "s.db", "--data-dir=a", ...identity], options);
      await passThrough(cluster, "3.4", "3.5.16");
    },
  },
  "updated-url": {
    target: "3.6",
    obstacles: ["members"],
    failure: /unix:\/\/old/,
    async stage(cluster) {
      await cluster.start("3.5.16", ...AT_OLD_URL);
      const { members } = await cluster.call("cluster/member/list");
      await cluster.call("cluster/member/update", { ID: members[0].ID, peerURLs: [peerUrlOf("a")] });
    },
  },
  "v2-probes": {
    target: "3.6",
    obstacles: ["v2 requests"],
    failure: /disallowed v2 WAL/,
    stage: (cluster) => cluster.start("3.5", "--enable-v2"),
  },
  "v2-keys-in-log": {
    target: "3.6",
    obstacles: ["v2 requests", "v2 keys"],
    flag: "--drop-v2-keys",
    failure: /disallowed v2 WAL/,
    async stage(cluster) {
      await cluster.start("3.5", "--enable-v2");
      for (const key of ["kept/1", "kept/2", "gone/1"]) await v2(cluster, "PUT", `${key}?value=x`);
      await v2(cluster, "DELETE", "gone?recursive=true");
    },
  },
  "v2-keys-in-snapshot": {
    target: "3.6",
    obstacles: ["v2 keys"],
    flag: "--drop-v2-keys",
    failure: /disallowed custom content in v2store/,
    async stage(cluster) {
      await cluster.start("3.5", "--enable-v2");
      await v2(cluster, "PUT", "forgotten?value=x");
      await cluster.start("3.5", "--snapshot-count=1");
      await cluster.first.untilSnapshot();
    },
  },
  "upgraded-to-3.6": {
    target: "3.7",
    obstacles: ["v2 requests"],
    failure: /unmarshal should never fail/,
    stage: (cluster) => passThrough(cluster, "3.5", "3.6"),
  },
  "three-of-3.6": {
    target: "3.5",
    obstacles: ["cluster version"],
    flag: "--cluster-stopped",
    failure: /invalid downgrade/,
    stage(cluster) {
      cluster.names = ["a", "b", "c"];
      return passThrough(cluster, "3.6");
    },
  },
  "one-of-3.7": {
    target: "3.6",
    obstacles: ["cluster version"],
    failure: /3\.7\.0.{1,2} is not supported/,
    stage: (cluster) => passThrough(cluster, "3.7"),
  },
  "downgrade-enabled": {
    target: "3.5",
    obstacles: [],
    async stage(cluster) {
      cluster.names = ["a", "b"];
      await passThrough(cluster, "3.6");
      await cluster.call("maintenance/downgrade", { action: "ENABLE", version: "3.5" });
      await cluster.untilVersion("3.5");
    },
  },
};

/** Writes the key `last`, and kills the members after one more health probe, which their databases do not record. */
export async function endHistory(cluster: StockCluster): Promise<void> {
  await cluster.call("kv/put", { key: btoa("last"), value: btoa("write") });
  for (const member of cluster.members.values()) {
    await member.ready();
    // Hashing commits the database.
    await cluster.call("maintenance/hash", {}, member);
    await member.ready();
  }
  await cluster.kill();
}
