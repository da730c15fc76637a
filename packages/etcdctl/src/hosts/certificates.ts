// A control plane with expired certificates goes on working on its open connections, but does not come back after a stop.
import { X509Certificate } from "node:crypto";
import { commandLine, type Report, sentence, shellCommand } from "@etcd-ts/cli";
import { type ControlPlane, KUBERNETES } from "./kubeadm.ts";
import type { Machine } from "./machine.ts";
import { type Host, shell } from "./ssh.ts";
import { HostError, onAll } from "./steps.ts";

/** Prints the first certificate of a PEM file or a kubeconfig. No private key leaves the host. */
const PRINT_CERTIFICATE = `file=$(sed -n 's/^ *client-certificate: *//p' "$1")
{ sed -n 's/^ *client-certificate-data: *//p' "$1" | base64 -d; cat "\${file:-$1}"; } |
  sed -n '/BEGIN CERTIFICATE/,/END CERTIFICATE/p'`;

interface Needed {
  readonly file: string;
  /** Undefined for a CA, which kubeadm cannot renew. */
  readonly cure: string | undefined;
}

function neededBy({ etcd, apiServer }: ControlPlane): Needed[] {
  const renewed = (name: string, file: string): Needed => ({ file, cure: `kubeadm certs renew ${name}` });
  const ofEtcd = [
    { file: etcd.file("trusted-ca-file"), cure: undefined },
    renewed("etcd-server", etcd.file("cert-file")),
    renewed("etcd-peer", etcd.file("peer-cert-file")),
    renewed("etcd-healthcheck-client", `${KUBERNETES}/pki/etcd/healthcheck-client.crt`),
  ];
  if (!apiServer) return ofEtcd;

  const user = ["--org=system:nodes", `--client-name=system:node:${etcd.flag("name")}`];
  const kubelet = `${KUBERNETES}/kubelet.conf`;
  const newKubelet = `${shellCommand(["kubeadm", "kubeconfig", "user", ...user])} >${kubelet}.new`;
  return [
    ...ofEtcd,
    { file: apiServer.file("client-ca-file"), cure: undefined },
    renewed("apiserver", apiServer.file("tls-cert-file")),
    renewed("apiserver-etcd-client", apiServer.file("etcd-certfile")),
    renewed("controller-manager.conf", `${KUBERNETES}/controller-manager.conf`),
    renewed("scheduler.conf", `${KUBERNETES}/scheduler.conf`),
    { file: kubelet, cure: `${newKubelet} && mv ${kubelet}.new ${kubelet}` },
  ];
}

/** Returns when the file's certificates end. A bundle of CAs may keep an old one beside its successor. */
async function expiryOf(host: Host, { file, cure }: Needed): Promise<Date | undefined> {
  const { stdout } = await host.run(shell(PRINT_CERTIFICATE, file));
  const all = stdout.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? [];
  try {
    const ends = (cure === undefined ? all : all.slice(0, 1)).map((pem) =>
      Date.parse(new X509Certificate(pem).validTo),
    );
    return ends.length === 0 ? undefined : new Date(Math.max(...ends));
  } catch {
    return undefined;
  }
}

async function expiredOn({ host, controlPlane }: Machine): Promise<Report[]> {
  if (!controlPlane) return [];
  const nowMs = 1000 * Number((await host.must(["date", "+%s"], "cannot read the clock")).stdout);
  const found: Report[] = [];
  for (const needed of neededBy(controlPlane).filter(({ file }) => file !== "")) {
    const end = await expiryOf(host, needed);
    if (end === undefined || end.getTime() >= nowMs) continue;

    const fact = `${host.address}:${needed.file} expired at ${end.toISOString().replace(".000", "")}.`;
    found.push(
      needed.cure === undefined
        ? sentence(`${fact} It is a CA: see "Manual Rotation of CA Certificates" in Kubernetes' manual.`)
        : [sentence(`${fact} Run as root there:`), commandLine(needed.cure)],
    );
  }
  return found;
}

/** @throws HostError with the commands that renew */
export async function requireValidCertificates(machines: readonly Machine[]): Promise<void> {
  const expired = (await onAll(machines, expiredOn)).flat();
  if (expired.length === 0) return;
  throw new HostError("a certificate has expired, so the control plane would not start again", expired);
}
