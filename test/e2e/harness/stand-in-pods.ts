/** Presents the members of a test cluster as the pods etcd-0 to etcd-2, to a stand-in for kubectl. */
import { once } from "node:events";
import fs from "node:fs";
import net from "node:net";
import path from "node:path";
import { FakeApi } from "../../../packages/etcdctl/src/testing/pods/api.ts";
import { SHARED_CACHE } from "./processes.ts";
import type { Slot, TestCluster } from "./test-cluster.ts";

export interface StandInPods extends AsyncDisposable {
  readonly api: FakeApi;
  /** Puts the stand-in on the PATH. */
  readonly env: Record<string, string>;
}

/** The cluster's folder is the volume of each pod. */
export async function standInPods(cluster: TestCluster): Promise<StandInPods> {
  const { slots, folder } = cluster;
  const argsOf = (slot: Slot): string[] => [
    `--name=${slot.name}`,
    `--data-dir=${slot.dataDir}`,
    `--initial-advertise-peer-urls=${slot.peerUrl}`,
    ...slot.flags,
  ];
  const volumeMounts = [{ name: "data", mountPath: folder.path }];
  const containers = slots.map((slot) => ({ name: "etcd", image: "etcd", args: argsOf(slot), volumeMounts }));
  const api = new FakeApi(containers, {
    isRunning: (index) => slots[index]!.member?.isRunning === true,
    start: (index) => cluster.launch(slots[index]!),
    stop: (index) => slots[index]!.member?.stop(),
  });

  const server = net.createServer({ allowHalfOpen: true }, async (socket) => {
    const pieces = await Array.fromAsync(socket.on("error", () => {}).iterator({ destroyOnReturn: false })).catch(
      () => [],
    );
    socket.end(pieces.length > 0 ? JSON.stringify(await api.kubectl(JSON.parse(pieces.join("")))) : "");
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const standIn = path.join(import.meta.dirname, "stand-in-kubectl.ts");
  fs.writeFileSync(`${folder.path}/kubectl`, `#!/bin/sh\nexec "${process.execPath}" "${standIn}" "$@"\n`, {
    mode: 0o755,
  });
  const env = {
    ...SHARED_CACHE,
    PATH: `${folder.path}:${process.env["PATH"]}`,
    STAND_IN_API: `${(server.address() as net.AddressInfo).port}`,
  };
  return { api, env, [Symbol.asyncDispose]: () => server[Symbol.asyncDispose]() };
}
