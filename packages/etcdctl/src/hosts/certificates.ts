// A control plane with expired certificates goes on working on its open connections, but does not come back after a stop.
import { X509Certificate } from "node:crypto";
import { commandLine, shellCommand } from "@etcd-ts/cli";
import { KUBERNETES, stackedApiServer } from "./api-server.ts";
import type { Obstacle } from "./obstacles.ts";
import type { Machine } from "./machine.ts";
import { type Host, shell } from "./network.ts";

/** Prints the first certificate of a PEM file or a kubeconfig. No private key leaves the host. */
const PRINT_CERTIFICATE = `file=$(sed -n 's/^ *client-certificate: *//p' "$1")
{ sed -n 's/^ *client-certificate-data: *//p' "$1" | base64 -d; cat "\${file:-$1}"; } |
  sed -n '/BEGIN CERTIFICATE/,/END CERTIFICATE/p'`;

interface Needed {
  readonly file: string;
  /** Undefined for a CA, which kubeadm cannot renew. */
  readonly cure: string | undefined;
}

/** Those of etcd itself are checked on every kind of host. */
function neededBy(machine: Machine): Needed[] {
  const etcd = machine.settings;
  const apiServer = stackedApiServer(machine)?.settings;
  const renewed = (name: string, file: string): Needed => ({ file, cure: `kubeadm certs renew ${name}` });
  const ofEtcd = [
    { file: etcd.file("trusted-ca-file"), cure: undefined },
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

export async function expiredOn(machine: Machine): Promise<Obstacle[]> {
  const { host } = machine;
  const nowMs = 1000 * Number((await host.must(["date", "+%s"], "cannot read the clock")).stdout);
  const found: Obstacle[] = [];
  for (const needed of neededBy(machine).filter(({ file }) => file !== "")) {
    const end = await expiryOf(host, needed);
    if (end === undefined || end.getTime() >= nowMs) continue;

    const fact = `${host.address}:${needed.file} expired at ${end.toISOString().replace(".000", "")}.`;
    const fix = needed.cure
      ? "Run as root there:"
      : 'It is a CA: see "Manual Rotation of CA Certificates" in Kubernetes\' manual.';
    found.push({
      text: `${fact} ${fix}`,
      details: needed.cure !== undefined && commandLine(needed.cure),
      weight: "certain",
    });
  }
  return found;
}
