// Asks the API server of one kubeadm node, and not the load balancer in front of all.
import { commandLine, type Report, sentence, shellCommand, warning } from "@etcd-ts/cli";
import { fieldAt, type KubernetesJson, listAt, textAt } from "@etcd-ts/kubernetes";
import { answerOf, type Result } from "./execute.ts";
import { KUBERNETES } from "./kubeadm.ts";
import type { Machine } from "./machine.ts";
import { errorsOf, HostError, poll } from "./steps.ts";

const ROLE = "node-role.kubernetes.io/control-plane";
/** A kubelet tries to register its node at least every 7 s. */
const REGISTRATION_WAIT_MS = 60_000;

export const hasApiServer = ({ controlPlane }: Machine): boolean => controlPlane?.apiServer !== undefined;

/** Returns the machines whose API server uses this cluster, although kubeadm does not run their etcd. */
export function withLooseApiServer(machines: readonly Machine[]): Machine[] {
  const parsed = (urls: readonly string[]): URL[] => urls.filter((url) => URL.canParse(url)).map((url) => new URL(url));
  const own = parsed(machines.flatMap(({ data }) => data.members.flatMap(({ clientURLs }) => clientURLs)));
  const hostnames = [...own.map(({ hostname }) => hostname), "localhost", "127.0.0.1", "[::1]"];
  // A second cluster on the same hosts, as for events, has another port.
  const isOwn = ({ hostname, port }: URL): boolean =>
    hostnames.includes(hostname) && own.some((url) => url.port === port);
  return machines.filter(({ looseApiServer }) =>
    parsed(looseApiServer?.flag("etcd-servers").split(",") ?? []).some(isOwn),
  );
}

export const lacksKubectl = (machine: Machine): boolean => hasApiServer(machine) && !machine.controlPlane?.kubectlHost;

/** Gives a node without kubectl that of another. Without its address, the other would ask its own API server. */
export function shareKubectl(machines: readonly Machine[]): Machine[] {
  const kubectlHost = machines.find(({ controlPlane }) => controlPlane?.kubectlHost)?.host;
  return machines.map((machine) => {
    const { controlPlane } = machine;
    if (!lacksKubectl(machine) || !controlPlane?.apiServer?.flag("advertise-address")) return machine;
    return { ...machine, controlPlane: { ...controlPlane, kubectlHost } };
  });
}

function kubectl(
  { host: own, controlPlane }: Machine,
  user: "admin" | "scheduler",
  ...args: string[]
): Promise<Result> {
  const host = controlPlane?.kubectlHost ?? own;
  const address = controlPlane?.apiServer?.flag("advertise-address") ?? "";
  const port = controlPlane?.apiServer?.flag("secure-port") || "6443";
  const server = `https://${address.includes(":") ? `[${address}]` : address || "127.0.0.1"}:${port}`;
  // Each certificate of an API server has that name.
  const flags = [`--server=${server}`, "--tls-server-name=kubernetes", "--request-timeout=10s"];
  return host.run(["kubectl", `--kubeconfig=${KUBERNETES}/${user}.conf`, ...flags, ...args]);
}

/** Every user may ask that, and a node may lack admin.conf. */
const askReadiness = (machine: Machine): Promise<Result> => kubectl(machine, "scheduler", "get", "--raw=/readyz");

/** @throws HostError if the API server is not ready in time */
export async function awaitApiServer(
  machine: Machine,
  wait: { timeoutMs: number; signal: AbortSignal },
): Promise<void> {
  const last = await poll(
    () => askReadiness(machine),
    ({ code }) => code === 0,
    wait,
  );
  if (last.code === 0) return;

  const failed = last.stderr.match(/\[-\][^\\\n"]*/g)?.map((check) => commandLine(check));
  throw new HostError(
    `the API server on ${machine.address} is not ready`,
    failed ?? errorsOf(last),
    sentence("Its log is in /var/log/pods/kube-system_kube-apiserver-* there."),
  );
}

const hasRole = (node: KubernetesJson | undefined): boolean => fieldAt(node, "metadata", "labels", ROLE) !== undefined;
const isTainted = (node: KubernetesJson): boolean =>
  listAt(node, "spec", "taints").some((taint) => textAt(taint, "key") === ROLE);

/** Gives kubeadm's label and taint to a node that its kubelet has registered anew. Returns what to tell the user. */
export async function markControlPlane(machine: Machine, signal: AbortSignal): Promise<Report> {
  // kubeadm names each member after its node.
  const name = machine.controlPlane?.etcd.flag("name") ?? "";
  const admin = (...args: string[]): Promise<Result> => kubectl(machine, "admin", ...args);
  const byHand = (result: Result): Report => [
    warning(`the role of the node ${name} is unknown. If it has joined since the snapshot, run as root there:`),
    commandLine(shellCommand(["kubeadm", "init", "phase", "mark-control-plane", `--node-name=${name}`])),
    errorsOf(result),
  ];

  const getNode = () => admin("get", "node", "--ignore-not-found", "--output=json", "--", name);
  const isFinal = ({ code, stdout }: Result): boolean => code !== 0 || stdout.trim() !== "";
  const found = await poll(getNode, isFinal, { timeoutMs: REGISTRATION_WAIT_MS, signal });
  const node = answerOf<KubernetesJson>(found);
  if (node === undefined) return byHand(found);
  if (hasRole(node)) return undefined;

  // Some clusters let ordinary Pods run on their control plane.
  const listed = await admin("get", "nodes", `--selector=${ROLE}`, "--output=json");
  const others = listAt(answerOf<KubernetesJson>(listed), "items");
  const needsTaint = others.length === 0 || others.some(isTainted);
  const labels = [`${ROLE}=`, "node.kubernetes.io/exclude-from-external-load-balancers="];
  const steps = [
    ...(needsTaint ? [["taint", "node", name, `${ROLE}:NoSchedule`]] : []),
    ["label", "node", name, ...labels],
  ];
  for (const step of steps) {
    const result = await admin(...step, "--overwrite");
    if (result.code !== 0) return byHand(result);
  }
  return sentence(`The snapshot lacks the node ${name}, so it has got its role${needsTaint ? " and taint" : ""} back.`);
}
