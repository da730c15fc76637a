// Asks the API server of one kubeadm node, and not the load balancer in front of all.
import { commandLine, type Report, sentence, shellCommand, warning } from "@etcd-ts/cli";
import { fieldAt, type KubernetesJson, listAt, textAt } from "@etcd-ts/kubernetes";
import { answerOf, type Result } from "./execute.ts";
import type { ApiServer, Machine } from "./machine.ts";
import type { Session } from "./session.ts";
import { errorsOf, HostError } from "./steps.ts";

export const KUBERNETES = "/etc/kubernetes";
const ROLE = "node-role.kubernetes.io/control-plane";
const CLIENT_URLS = "kubeadm.kubernetes.io/etcd.advertise-client-urls";
const OTHER_NODE_WAIT_MS = 5_000;
/** A kubelet tries to register its node at least every 7 s. */
const REGISTRATION_WAIT_MS = 60_000;

export const stackedApiServer = ({ apiServers }: Machine): ApiServer | undefined =>
  apiServers.find(({ isStacked }) => isStacked);

export const hasApiServer = (machine: Machine): boolean => stackedApiServer(machine) !== undefined;

/** Returns the API servers of a machine that use this cluster, or whose settings do not tell. */
export function apiServersOn({ apiServers }: Machine, machines: readonly Machine[]): ApiServer[] {
  const parsed = (urls: readonly string[]): URL[] => urls.filter((url) => URL.canParse(url)).map((url) => new URL(url));
  const own = parsed(
    machines.flatMap(({ data, settings }) => [
      ...data.members.flatMap(({ clientURLs }) => clientURLs),
      ...settings.list("advertise-client-urls"),
    ]),
  );
  const hostnames = [...own.map(({ hostname }) => hostname), "localhost", "127.0.0.1", "[::1]"];
  // A second cluster on the same hosts, as for events, has another port.
  const isOwn = ({ hostname, port }: URL): boolean =>
    hostnames.includes(hostname) && own.some((url) => url.port === port);
  return apiServers.filter(
    ({ isStacked, settings }) => isStacked || !settings.isKnown || parsed(settings.list("etcd-servers")).some(isOwn),
  );
}

/** Returns the machines whose API server uses this cluster, although kubeadm does not run their etcd. */
export const withLooseApiServer = (machines: readonly Machine[]): Machine[] =>
  machines.filter((machine) => apiServersOn(machine, machines).some(({ isStacked }) => !isStacked));

export const lacksKubectl = (machine: Machine): boolean =>
  hasApiServer(machine) && !stackedApiServer(machine)?.kubectlHost;

/** Gives a node without kubectl that of another. Without its address, the other would ask its own API server. */
export function shareKubectl(machines: readonly Machine[]): Machine[] {
  const kubectlHost = machines.find((machine) => stackedApiServer(machine)?.kubectlHost)?.host;
  return machines.map((machine) => {
    const apiServer = stackedApiServer(machine);
    if (!lacksKubectl(machine) || !apiServer?.settings.flag("advertise-address")) return machine;
    return { ...machine, apiServers: [{ ...apiServer, kubectlHost }] };
  });
}

function kubectl(machine: Machine, user: "admin" | "scheduler", ...args: string[]): Promise<Result> {
  const apiServer = stackedApiServer(machine);
  const host = apiServer?.kubectlHost ?? machine.host;
  const address = apiServer?.settings.flag("advertise-address") ?? "";
  const port = apiServer?.settings.flag("secure-port") || "6443";
  const server = `https://${address.includes(":") ? `[${address}]` : address || "127.0.0.1"}:${port}`;
  // Each certificate of an API server has that name.
  const flags = [`--server=${server}`, "--tls-server-name=kubernetes", "--request-timeout=10s"];
  return host.run(["kubectl", `--kubeconfig=${KUBERNETES}/${user}.conf`, ...flags, ...args]);
}

/** Every user may ask that, and a node may lack admin.conf. */
const askReadiness = (machine: Machine): Promise<Result> => kubectl(machine, "scheduler", "get", "--raw=/readyz");

/** Returns undefined if the machine has none. */
export const isApiServerReady = async (machine: Machine): Promise<boolean | undefined> =>
  hasApiServer(machine) ? (await askReadiness(machine)).code === 0 : undefined;

/** Returns etcd's client URLs from kubeadm's notes. The load balancer may lead to this node, whose etcd has lost them. */
export async function etcdUrlsInKubernetes(session: Session, machine: Machine): Promise<string[]> {
  if (!hasApiServer(machine) || lacksKubectl(machine)) return [];
  const words = ["kubectl", `--kubeconfig=${KUBERNETES}/admin.conf`, "--request-timeout=5s", "get", "pods"];
  const ask = async (): Promise<string[]> => {
    const result = await machine.host.run([
      ...words,
      "--namespace=kube-system",
      "--selector=component=etcd",
      "--output=json",
    ]);
    return listAt(answerOf<KubernetesJson>(result), "items").flatMap((pod) =>
      textAt(pod, "metadata", "annotations", CLIENT_URLS).split(",").filter(Boolean),
    );
  };
  return session.wait(ask, ({ length }) => length < 2 && "Kubernetes to name the other members", {
    timeoutMs: OTHER_NODE_WAIT_MS,
  });
}

/** @throws HostError if the API server is not ready in time */
export async function awaitApiServer(session: Session, machine: Machine, timeoutMs: number): Promise<void> {
  const awaited = ({ code }: Result) => code !== 0 && `the API server on ${machine.address}`;
  const last = await session.wait(() => askReadiness(machine), awaited, { timeoutMs });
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
export async function markControlPlane(session: Session, machine: Machine): Promise<Report> {
  // kubeadm names each member after its node.
  const name = machine.settings.flag("name");
  const admin = (...args: string[]): Promise<Result> => kubectl(machine, "admin", ...args);
  const byHand = (result: Result): Report => [
    warning(`the role of the node ${name} is unknown. If it has joined since the snapshot, run as root there:`),
    commandLine(shellCommand(["kubeadm", "init", "phase", "mark-control-plane", `--node-name=${name}`])),
    errorsOf(result),
  ];

  const getNode = () => admin("get", "node", "--ignore-not-found", "--output=json", "--", name);
  const awaited = ({ code, stdout }: Result) => code === 0 && stdout.trim() === "" && `the node ${name} to register`;
  const found = await session.wait(getNode, awaited, { timeoutMs: REGISTRATION_WAIT_MS });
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
  return sentence(
    `The snapshot lacks the node ${name}, so its role${needsTaint ? " and taint were" : " was"} set again.`,
  );
}
