// The control plane of a kubeadm node: its static pods, and how to stop them.
import path from "node:path";
import { sentence } from "@etcd-ts/cli";
import { listAt, textAt } from "@etcd-ts/kubernetes";
import { linesOf } from "./execute.ts";
import { readYaml } from "./settings.ts";
import type { Host } from "./ssh.ts";
import { errorsOf, HostError, onAll } from "./steps.ts";

export const KUBERNETES = "/etc/kubernetes";
export const ETCD_MANIFEST = `${KUBERNETES}/manifests/etcd.yaml`;
const ETCD_CLIENTS = ["kube-apiserver", "kube-controller-manager", "kube-scheduler"];

export interface StaticPod {
  /** Returns the value of a flag of its program; empty if it is not set. */
  flag(name: string): string;
  /** Like `flag`, for a file. Returns its path on the host. */
  file(name: string): string;
  /** The directories of the host that it mounts. */
  readonly hostPaths: readonly string[];
}

export interface ControlPlane {
  readonly etcd: StaticPod;
  /** Undefined on a node that has only etcd. */
  readonly apiServer: StaticPod | undefined;
  /** Where kubectl can ask that API server. Undefined if nowhere. */
  readonly kubectlHost: Host | undefined;
}

const normalized = (directory: string): string => path.posix.resolve("/", directory);

export async function readStaticPod(host: Host, name: string): Promise<StaticPod | undefined> {
  const pod = await readYaml(host, `${KUBERNETES}/manifests/${name}.yaml`);
  if (pod === undefined) return undefined;

  const [container] = listAt(pod, "spec", "containers");
  const words = [...listAt(container, "command"), ...listAt(container, "args")].map(String);
  const volumes = listAt(pod, "spec", "volumes").filter((volume) => textAt(volume, "hostPath", "path") !== "");
  const mounts = listAt(container, "volumeMounts")
    .flatMap((mount) => {
      const volume = volumes.find((each) => textAt(each, "name") === textAt(mount, "name"));
      if (volume === undefined) return [];
      const outside = path.posix.join(textAt(volume, "hostPath", "path"), textAt(mount, "subPath"));
      return { inside: normalized(textAt(mount, "mountPath")), outside };
    })
    .sort((a, b) => b.inside.length - a.inside.length);

  const flag = (flagName: string): string => {
    const at = words.findLastIndex((word) => word === `--${flagName}` || word.startsWith(`--${flagName}=`));
    return at < 0 ? "" : words[at]?.slice(flagName.length + 3) || words[at + 1]?.replace(/^--.*/s, "") || "";
  };
  const file = (flagName: string): string => {
    const inside = flag(flagName);
    const mount = mounts.find((each) => `${inside}/`.startsWith(`${each.inside}/`));
    return mount ? normalized(mount.outside + inside.slice(mount.inside.length)) : inside;
  };
  return { flag, file, hostPaths: volumes.map((volume) => normalized(textAt(volume, "hostPath", "path"))) };
}

export const mounts = (pod: StaticPod, directory: string): boolean => pod.hostPaths.includes(normalized(directory));

export async function readControlPlane(host: Host, etcd: StaticPod): Promise<ControlPlane> {
  const listed = await host.run(listing(["etcd"]));
  if (listed.code !== 0) {
    const advice = sentence(
      "It stops the control plane's containers. If it is missing, install the package cri-tools.",
    );
    throw new HostError(`root cannot run crictl on ${host.address}`, errorsOf(listed), advice);
  }

  const apiServer = await readStaticPod(host, "kube-apiserver");
  const hasKubectl = apiServer !== undefined && (await host.succeeds(["kubectl", "version", "--client"]));
  return { etcd, apiServer, kubectlHost: hasKubectl ? host : undefined };
}

/** A user's pod may have a container of the same name. */
const listing = (names: readonly string[]): string[] => [
  ...["crictl", "ps", "-q", "--name", `^(${names.join("|")})$`],
  ...["--label", "io.kubernetes.pod.namespace=kube-system"],
];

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

/**
 * Stops the containers, which outlive the kubelet. An API server closes its port at once, and then only waits for its
 * watches, so it gets little time.
 * @param keepsData lets requests end, and etcd transfer its leadership
 */
export async function stopControlPlane(host: Host, keepsData: boolean): Promise<void> {
  if (!keepsData) return stopContainers(host, [...ETCD_CLIENTS, "etcd"], 1);
  await stopContainers(host, ETCD_CLIENTS, 2);
  await stopContainers(host, ["etcd"], 30);
}
