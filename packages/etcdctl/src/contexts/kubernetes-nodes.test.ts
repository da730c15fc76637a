import fs from "node:fs";
import { expect, onTestFinished, test, vi } from "vitest";
import { distributionHint } from "./kubernetes-nodes.ts";

test.for([
  ["/etc/kubernetes/pki/etcd", /context add k8s --from=kubeadm --protected /],
  ["/var/lib/rancher/rke2/server", /context add k8s --from=rke2/],
  ["/var/lib/rancher/k3s/agent", /^$/],
] as const)("a machine with %s gets the hint %s", ([folder, hint]) => {
  const exists = vi.spyOn(fs, "existsSync").mockImplementation((name) => name === folder);
  onTestFinished(() => exists.mockRestore());
  expect(distributionHint()).toMatch(hint);
});
