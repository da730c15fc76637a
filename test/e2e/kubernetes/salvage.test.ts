/** A real API server on a stock etcd that was salvaged. */
import fs from "node:fs";
import path from "node:path";
import { expect, it } from "vitest";
import { allocateMembers, launchAt, type MemberConfig } from "../harness/cluster.ts";
import { must, realBin, temporaryFolder } from "../harness/processes.ts";
import { ControlPlane, hasKubernetes } from "./control-plane.ts";

const KINDS = "namespaces,configmaps,secrets,services,clusterroles,priorityclasses";
const LIST = ["get", KINDS, "--all-namespaces", "--output=custom-columns=:kind,:metadata.name,:metadata.uid,:data.n"];

it.skipIf(!realBin || !hasKubernetes)("an API server starts on a salvaged member, and lists its objects", async () => {
  using folder = temporaryFolder("salvage");
  const [config] = (await allocateMembers(folder.path, [realBin as string])) as [MemberConfig];
  const { dataDir, name, peerUrl } = config;
  const database = path.join(dataDir, "member", "snap", "db");
  const planeIn = (subfolder: string) => new ControlPlane(fs.mkdtempSync(path.join(folder.path, subfolder)));
  let objects: string;
  let oldDatabase: Buffer;
  {
    await using etcd = await launchAt(config, [config], ["--snapshot-count=20"]);
    await using plane = planeIn("before");
    await plane.start([`--etcd-servers=${etcd.clientUrl}`]);
    oldDatabase = fs.readFileSync(database);
    const metadata = (i: number) => ({ name: `map-${i}`, namespace: "default" });
    const items = Array.from({ length: 40 }, (_, i) => ({
      apiVersion: "v1",
      kind: "ConfigMap",
      metadata: metadata(i),
    }));
    await plane.kubectl(["create", "-f", "-"], JSON.stringify({ apiVersion: "v1", kind: "List", items }));
    await plane.kubectl(["patch", "configmap", "map-1", '--patch={"data":{"n":"changed"}}']);
    await plane.kubectl(["delete", "configmap", "map-2"]);
    objects = await plane.kubectl(LIST);
  }
  fs.writeFileSync(database, oldDatabase);
  await using damaged = await launchAt(config, [config]);
  await damaged.ended();
  expect(damaged.log).toContain("snap: snapshot file doesn't exist");

  const output = path.join(folder.path, "salvaged.db");
  await must("etcdutl", ["salvage", dataDir, "--output", output]);
  fs.rmSync(dataDir, { recursive: true });
  const cluster = ["--name", name, "--initial-cluster", `${name}=${peerUrl}`, "--initial-advertise-peer-urls", peerUrl];
  const bump = ["--bump-revision=1000000000", "--mark-compacted"];
  await must("etcdutl", ["snapshot", "restore", output, "--data-dir", dataDir, ...cluster, ...bump], {
    bin: config.bin,
  });
  await using etcd = await launchAt(config, [config]);
  await using plane = planeIn("after");
  await plane.start([`--etcd-servers=${etcd.clientUrl}`]);
  expect(objects).toMatch(/map-1 .* changed/);
  expect((await plane.kubectl(LIST)).split("\n")).toEqual(expect.arrayContaining(objects.split("\n")));
  await expect(plane.kubectl(["get", "configmap", "map-2"])).rejects.toThrow("NotFound");
});
