// Where distributions of Kubernetes keep a client certificate for their etcd.
import fs from "node:fs";

const RANCHER_FILES = { cacert: "server-ca.crt", cert: "client.crt", key: "client.key" };

interface Distribution {
  readonly folder: string;
  readonly files: typeof RANCHER_FILES;
  /** Exists on a control plane node, and is visible to every user. */
  readonly sign: string;
}

export const DISTRIBUTIONS: Readonly<Record<string, Distribution>> = {
  kubeadm: {
    folder: "/etc/kubernetes/pki/etcd",
    files: { cacert: "ca.crt", cert: "healthcheck-client.crt", key: "healthcheck-client.key" },
    sign: "/etc/kubernetes/pki/etcd",
  },
  k3s: { folder: "/var/lib/rancher/k3s/server/tls/etcd", files: RANCHER_FILES, sign: "/var/lib/rancher/k3s/server" },
  rke2: { folder: "/var/lib/rancher/rke2/server/tls/etcd", files: RANCHER_FILES, sign: "/var/lib/rancher/rke2/server" },
};

/** Returns a line for a user who has failed to connect without a certificate; empty on other machines. Reads no key. */
export function distributionHint(): string {
  const [name] = Object.entries(DISTRIBUTIONS).find(([, { sign }]) => fs.existsSync(sign)) ?? [];
  if (name === undefined) return "";
  return `This is a ${name} node. To use its certificates, run as root: etcdctl context add k8s --from=${name} --protected && etcdctl context use k8s\nFor backups, give that context all members in --endpoints.\n`;
}
