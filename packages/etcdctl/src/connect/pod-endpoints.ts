// Recognises the endpoints `statefulset/NAME` and `pod/NAME`, and fixes the Kubernetes cluster and namespace that they are in.
import { badArgs, ERROR, ExitError, type Flags, type Io, terminalText } from "@etcd-ts/cli";

export const KUBE_FLAGS = ["kube-namespace", "kube-context"] as const;
export const NO_KUBECTL = "cannot reach a pod, because kubectl is not installed, or not on the PATH";

const KIND = /^\s*(?:(statefulsets?(?:\.apps)?|sts)|pods?)\//;
const NAME = /^[a-z\d][a-z\d.-]*$/;
/** A call may have to wait for kubectl to start again, and for its login to Kubernetes. */
const TUNNEL_TIMEOUT = "15s";

export interface PodEndpoint {
  readonly kind: "statefulset" | "pod";
  readonly name: string;
}

/** Each is empty if kubectl has no configuration, as inside a pod. */
export type KubeScope = { readonly [Name in (typeof KUBE_FLAGS)[number] | "kube-server"]: string };

export const namesPods = (endpoints: readonly string[]): boolean => endpoints.some((each) => KIND.test(each));

/** @throws ExitError 128 unless all endpoints name pods */
export function parsePodEndpoints(endpoints: readonly string[]): PodEndpoint[] {
  return endpoints.map((endpoint) => {
    const [prefix, set] = KIND.exec(endpoint) ?? [];
    const name = endpoint.slice(prefix?.length).trim();
    if (prefix && NAME.test(name)) return { kind: set ? "statefulset" : "pod", name };
    const problem = prefix ? "does not have the form statefulset/NAME or pod/NAME" : "cannot be mixed with pods";
    throw badArgs(terminalText(`the endpoint "${endpoint}" ${problem}`));
  });
}

/** Returns the StatefulSets that endpoints name, also by one of their pods. */
export const statefulSetsOf = (endpoints: readonly string[]): string[] =>
  parsePodEndpoints(endpoints.filter((each) => KIND.test(each))).map(({ kind, name }) =>
    kind === "pod" ? name.replace(/-\d+$/, "") : name,
  );

interface KubeConfig {
  readonly contexts?: readonly { readonly name: string; readonly context: { readonly namespace?: string } }[];
  readonly clusters?: readonly { readonly cluster: { readonly server?: string } }[];
}

/**
 * Reads kubectl's configuration, and gives its values to the flags that are not set. The user may switch kubectl's context
 * in another terminal while the command runs. @throws ExitError
 */
export function resolveKubeScope(flags: Flags, { env }: Io): KubeScope {
  parsePodEndpoints(flags.list("endpoints"));
  const chosen = flags.string("kube-context");
  const args = [...(chosen ? [`--context=${chosen}`] : []), "config", "view", "--minify", "--output=json"];
  // Loaded here, so that other endpoints do not pay for it.
  const { spawnSync } = process.getBuiltinModule("node:child_process");
  const { error, status, stdout, stderr } = spawnSync("kubectl", args, { env, encoding: "utf8" });
  if (error)
    throw new ExitError(ERROR, (error as NodeJS.ErrnoException).code === "ENOENT" ? NO_KUBECTL : error.message);
  const isInPod = chosen === "" && Boolean(env["KUBERNETES_SERVICE_HOST"]);
  if (status !== 0 && !isInPod)
    throw new ExitError(ERROR, terminalText(`cannot read kubectl's configuration: ${stderr.trim()}`));

  const { contexts, clusters }: KubeConfig = status === 0 ? JSON.parse(stdout) : {};
  const current = contexts?.[0];
  const scope = {
    "kube-namespace": flags.string("kube-namespace") || (current ? current.context.namespace || "default" : ""),
    "kube-context": current?.name ?? "",
    "kube-server": clusters?.[0]?.cluster.server ?? "",
  };
  for (const name of KUBE_FLAGS) if (!flags.changed(name)) flags.reset(name, scope[name]);
  return scope;
}

export function allowTimeForTunnel(flags: Flags): void {
  for (const name of ["dial-timeout", "command-timeout"]) if (!flags.changed(name)) flags.reset(name, TUNNEL_TIMEOUT);
}

/** Someone who types `-n` may believe that it limits the command to a namespace's keys. @throws ExitError 128 */
export function refuseUnusedKubeFlags(flags: Flags): void {
  const unused = KUBE_FLAGS.find((name) => flags.isTyped(name));
  if (unused === undefined || namesPods(flags.list("endpoints"))) return;
  const title = unused === "kube-namespace" ? "--kube-namespace (-n, --namespace)" : `--${unused}`;
  throw badArgs(`${title} is only for --endpoints statefulset/NAME or pod/NAME`);
}
