// The commands that start a member and show its log. They depend on what runs etcd, which no member tells.
import { X509Certificate } from "node:crypto";
import fs from "node:fs";
import { shellCommand } from "@etcd-ts/cli";
import { DISTRIBUTIONS } from "../../contexts/kubernetes-nodes.ts";
import type { Examination } from "./measurements.ts";

export interface ServiceCommands {
  readonly start: string;
  readonly status: string;
  readonly settings: string;
  readonly wholeLog: string;
  readonly recentLog: string;
}

const SYSTEMD: ServiceCommands = {
  start: "systemctl start etcd",
  status: "systemctl status etcd",
  settings: "systemctl cat etcd",
  wholeLog: "journalctl -u etcd",
  recentLog: "journalctl -u etcd -n 50",
};

/** These files can be read without crictl and without an API server. */
const POD_LOGS = "/var/log/pods/kube-system_etcd-*/etcd/*.log";
const KUBEADM: ServiceCommands = {
  start: "systemctl start kubelet",
  status: `systemctl is-active kubelet; tail ${POD_LOGS}`,
  settings: "cat /etc/kubernetes/manifests/etcd.yaml",
  wholeLog: `cat ${POD_LOGS}`,
  recentLog: `tail -n 50 ${POD_LOGS}`,
};

/** A placeholder, which advice.ts replaces if a finding is about one pod. */
export const ANY_POD = "pod/NAME";

/** Kubernetes starts a pod again by itself, so its events show what prevents that. */
const podCommands = (kubectl: string): ServiceCommands => ({
  start: `${kubectl} describe ${ANY_POD}`,
  status: `${kubectl} logs --tail=50 ${ANY_POD}`,
  settings: `${kubectl} get --output=yaml ${ANY_POD}`,
  wholeLog: `${kubectl} logs ${ANY_POD}`,
  recentLog: `${kubectl} logs --tail=50 ${ANY_POD}`,
});

export function serviceCommands({ isKubeadm, kubectlWords }: Examination): ServiceCommands {
  if (kubectlWords) return podCommands(shellCommand(kubectlWords));
  return isKubeadm ? KUBEADM : SYSTEMD;
}

/**
 * Returns whether the client certificate is one that kubeadm makes for an etcd that it runs. The directory alone does
 * not show that, because the certificates of an external etcd are often copied there.
 */
export function isKubeadmCertificate(file: string, pem: Uint8Array | undefined): boolean {
  if (pem === undefined) return false;
  if (/^CN=kube-etcd-healthcheck-client$/m.test(new X509Certificate(pem).subject ?? "")) return true;
  return (
    file.startsWith(`${DISTRIBUTIONS["kubeadm"]?.folder}/`) && fs.existsSync("/etc/kubernetes/manifests/etcd.yaml")
  );
}
