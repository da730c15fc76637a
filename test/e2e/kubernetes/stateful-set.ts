/** The manual's `stop_etcd` under a real controller manager. There is no kubelet, so no pod runs. */
import path from "node:path";
import { expect } from "vitest";
import { codeBlocks } from "../harness/doc-blocks.ts";
import { runFile, until } from "../harness/processes.ts";
import type { ControlPlane } from "./control-plane.ts";

const labels = { app: "etcd" };
const storage = { accessModes: ["ReadWriteOnce"], resources: { requests: { storage: "1Gi" } } };
const STATEFUL_SET = {
  apiVersion: "apps/v1",
  kind: "StatefulSet",
  metadata: { name: "etcd" },
  spec: {
    replicas: 3,
    serviceName: "etcd",
    podManagementPolicy: "Parallel",
    selector: { matchLabels: labels },
    persistentVolumeClaimRetentionPolicy: { whenScaled: "Delete" },
    template: { metadata: { labels }, spec: { containers: [{ name: "etcd", image: "etcd" }] } },
    volumeClaimTemplates: [{ metadata: { name: "data" }, spec: storage }],
  },
};

export async function stopsWithoutLosingClaims(plane: ControlPlane, folder: string): Promise<void> {
  await plane.kubectl(["create", "-f", "-"], JSON.stringify(STATEFUL_SET));
  await until("the members have pods", () => plane.kubectl(["get", "pod/etcd-0", "pod/etcd-1", "pod/etcd-2"]), 200_000);

  const [, functions] = codeBlocks("docs/operating/containers.md", "bash");
  const env = { KUBECONFIG: path.join(folder, "kubeconfig"), HOME: folder };
  const stopped = await runFile("bash", ["-c", `${functions}\nmount_volume() { :; }; stop_etcd`], { env, cwd: folder });
  expect(stopped).toMatchObject({ code: 0, stdout: expect.stringContaining("Changed whenScaled") });

  await plane.garbageIsCollected();
  const { items } = JSON.parse(await plane.kubectl(["get", "pvc", "-o", "json"]));
  const isSafe = ({ metadata }: { metadata: object }) =>
    !("deletionTimestamp" in metadata || "ownerReferences" in metadata);
  expect(items.filter(isSafe)).toHaveLength(3);
}
