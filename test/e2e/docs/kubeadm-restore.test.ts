/** Runs the first two steps of the restore with kubeadm on a copy of a node's files. */
import { execFileSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { expect, it } from "vitest";
import { repoRoot, temporaryFolder } from "../harness/processes.ts";

it("the steps for kubeadm set aside the directory on the host, and not the path in the container", () => {
  using folder = temporaryFolder("kubeadm");
  const at = (name: string) => path.join(folder.path, name);
  for (const name of ["manifests", "host/member", "container/member"]) fs.mkdirSync(at(name), { recursive: true });
  for (const name of ["apiserver", "controller-manager", "scheduler"])
    fs.writeFileSync(at(`manifests/kube-${name}.yaml`), "");
  const manifest = `spec:
  containers:
  - command:
    - --data-dir=${at("container")}
    livenessProbe:
      httpGet:
        path: /livez
    volumeMounts:
    - mountPath: ${at("container")}
      name: etcd-data
  volumes:
  - hostPath:
      path: ${at("pki")}
    name: etcd-certs
  - hostPath:
      path: ${at("host")}
    name: etcd-data
`;
  fs.writeFileSync(at("manifests/etcd.yaml"), manifest);
  const page = fs.readFileSync(path.join(repoRoot, "docs/operating/restore-cluster.md"), "utf8");
  const blocks = [...page.split("## Kubernetes with kubeadm")[1]!.matchAll(/```bash\n(.*?)```/gs)].slice(0, 2);
  const script = blocks
    .map(([, block]) => block)
    .join("\n")
    .replaceAll("/etc/kubernetes", folder.path);
  expect(execFileSync("bash", ["-ec", `crictl() { :; }\n${script}`]).toString()).toContain(`is in ${at("host")}\n`);
  expect([fs.existsSync(at("host/member")), fs.existsSync(at("container/member"))]).toEqual([false, true]);
});
