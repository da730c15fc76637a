// The control plane of a kubeadm node: its static pods, and how to stop them.
import path from "node:path";
import { commandLine, sentence, shellCommand } from "@etcd-ts/cli";
import { DISTRIBUTIONS } from "../contexts/kubernetes-nodes.ts";
import { KUBERNETES } from "./api-server.ts";
import { expiredOn } from "./certificates.ts";
import { linesOf } from "./execute.ts";
import { logReport, type Runner } from "./runner.ts";
import { type Host, shell } from "./network.ts";
import { errorsOf, HostError, onAll } from "./steps.ts";
import { journalOf, stopUnits, type Unit } from "./systemd.ts";

export const ETCD_MANIFEST = `${KUBERNETES}/manifests/etcd.yaml`;
export const API_SERVER_MANIFEST = `${KUBERNETES}/manifests/kube-apiserver.yaml`;
const CERTIFICATE_NAMES = { server: "etcd-server", peer: "etcd-peer", peerClient: "etcd-peer" };
const ETCD_CLIENTS = ["kube-apiserver", "kube-controller-manager", "kube-scheduler"];

/** A user's pod may have a container of the same name. */
const listing = (names: readonly string[]): string[] => [
  ...["crictl", "ps", "-q", "--name", `^(${names.join("|")})$`],
  ...["--label", "io.kubernetes.pod.namespace=kube-system"],
];

/** Returns the IDs of etcd's containers. */
export async function listEtcd(host: Host): Promise<string[]> {
  const listed = await host.run(listing(["etcd"]));
  if (listed.code === 0) return linesOf(listed.stdout);
  const advice = sentence(
    "This command needs it to stop the control plane's containers. If it is missing, install the package cri-tools.",
  );
  throw new HostError(`root cannot run crictl on ${host.address}`, errorsOf(listed), advice);
}

/** One may also end by itself meanwhile, so only the second look counts. */
async function stopContainers(host: Host, names: readonly string[], graceSeconds: number): Promise<void> {
  const list = async () => linesOf((await host.must(listing(names), "cannot list the containers")).stdout);
  const ids = await list();
  if (ids.length === 0) return;

  const stop = (id: string) => host.run(["crictl", "stop", "--timeout", String(graceSeconds), id]);
  const results = await onAll(ids, stop);
  if ((await list()).length > 0)
    throw new HostError(`cannot stop the control plane's containers on ${host.address}`, results.map(errorsOf));
}

/** The kubelet begins a file for each start of a container. Returns the newest first. */
const etcdLogs = async (host: Host): Promise<string[]> =>
  linesOf((await host.run(shell('ls -t "$1"/kube-system_etcd-*/etcd/*.log', "/var/log/pods"))).stdout);

async function endOf(host: Host, files: readonly string[]): Promise<string> {
  const { stdout } = await host.run(["tail", "-q", "-n", "500", "--", ...files]);
  return stdout.replace(/^\S+ std(?:err|out) [FP] /gm, "");
}

export const kubeadmRunner = (kubelet: Unit): Runner => ({
  unit: kubelet,
  title: `${kubelet.name} and the control plane`,
  stopCommand: `systemctl stop ${kubelet.name} && ${shellCommand(listing(["etcd"]))} | xargs -r crictl stop`,
  source: { manifest: ETCD_MANIFEST },
  startsAlone: true,
  notes: {
    restore: "This is a kubeadm node, so its kubelet and its control plane will be stopped.",
    reboot: "The node is not drained.",
    otherDirectory:
      "If an earlier restore has changed that hostPath, stop the control plane and set it back, as kubeadm upgrade would.",
  },
  obstaclesOn: expiredOn,
  renewalOf: (role) => `kubeadm certs renew ${CERTIFICATE_NAMES[role]}`,

  clientFiles(settings) {
    const { folder, files } = DISTRIBUTIONS["kubeadm"]!;
    const named = settings.file("trusted-ca-file") || settings.file("cert-file");
    const at = named === "" ? folder : path.posix.dirname(named);
    return { caFile: `${at}/${files.cacert}`, certFile: `${at}/${files.cert}`, keyFile: `${at}/${files.key}` };
  },

  stepsToAdd: (address) => [
    sentence(`To add it afterwards, run these as root on ${address}. NODE is its name in \`kubectl get nodes\`:`),
    commandLine("kubectl --kubeconfig /etc/kubernetes/admin.conf delete node NODE"),
    commandLine(
      'kubeadm token create --print-join-command --certificate-key "$(kubeadm init phase upload-certs --upload-certs | tail -n 1)"',
    ),
    sentence(
      "Run the printed `kubeadm join` on the new node. First copy the API server's other files to it, such as its encryption configuration, " +
        "and put any flags that were added to the manifests by hand into the ConfigMap kubeadm-config.",
    ),
  ],

  // The containers outlive the kubelet. An API server closes its port at once, and then only waits for its watches.
  async stop(host, { keepsData }) {
    await stopUnits(host, [kubelet.name]);
    if (!keepsData) return stopContainers(host, [...ETCD_CLIENTS, "etcd"], 1);
    await stopContainers(host, ETCD_CLIENTS, 2);
    await stopContainers(host, ["etcd"], 30);
  },

  lastLog: async (host) => endOf(host, (await etcdLogs(host)).slice(0, 1)),

  async watchStart(host) {
    const earlier = await etcdLogs(host);
    const starts = new Set<string>();
    const look = async (): Promise<string[]> => (await etcdLogs(host)).filter((file) => !earlier.includes(file));
    return {
      async hasExited() {
        for (const file of await look()) starts.add(file);
        return starts.size > 1;
      },
      async log() {
        const files = (await look()).slice(0, 2).reverse();
        if (files.length === 0)
          return logReport(`the kubelet's journal on ${host.address}`, await journalOf(host, kubelet));
        return logReport(`etcd's log on ${host.address}`, await endOf(host, files));
      },
    };
  },

  async releaseOf(_, { found }) {
    const version = /\/etcd:v?(3\.\d+\.\d+)/.exec(found.program)?.[1];
    return version === undefined ? undefined : { version, own: undefined };
  },
});
