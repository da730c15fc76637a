// Finds the pods behind the endpoints `statefulset/NAME` and `pod/NAME`, and opens the tunnel to them.
import type { Flags, Io } from "@etcd-ts/cli";
import { type PodEndpoint, parsePodEndpoints } from "../connect/pod-endpoints.ts";
import { HostError, onAll } from "../hosts/steps.ts";
import { Kubectl } from "./kubectl.ts";
import { ownerOf, type Pod, type StatefulSet } from "./objects.ts";
import { SettingsReader } from "./settings.ts";
import { podsOf } from "./stateful-set.ts";
import { Tunnel } from "./tunnel.ts";

/** Also returns the pods that do not exist at the moment, as the StatefulSet will create them. */
async function expectedPodsOf(kubectl: Kubectl, set: StatefulSet): Promise<Pod[]> {
  const { metadata, spec } = set;
  const existing = await podsOf(kubectl, set);
  const missing = Array.from({ length: spec.replicas }, (_, i) => `${metadata.name}-${i + (spec.ordinals?.start ?? 0)}`)
    .filter((name) => !existing.some((pod) => pod.metadata.name === name))
    .map((name) => ({
      metadata: { ...spec.template.metadata, name, namespace: metadata.namespace, uid: "" },
      spec: { ...spec.template.spec, subdomain: spec.serviceName },
      status: {},
    }));
  return [...existing, ...missing].sort((a, b) =>
    a.metadata.name.localeCompare(b.metadata.name, "en", { numeric: true }),
  );
}

/** Returns the pods that an endpoint names, and all pods of their StatefulSet, which `--cluster` needs. */
async function podsAt(kubectl: Kubectl, { kind, name }: PodEndpoint): Promise<{ named: Pod[]; all: Pod[] }> {
  const found = await kubectl.get<Pod | StatefulSet>(`${kind}/${name}`);
  if (!found)
    throw new HostError(
      `there is no ${kind}/${name} in ${kubectl.location}: check the name, --kube-namespace and --kube-context`,
    );
  if (kind === "statefulset") {
    const all = await expectedPodsOf(kubectl, found as StatefulSet);
    if (all.length === 0) throw new HostError(`${kind}/${name} in ${kubectl.location} is scaled to 0 replicas`);
    return { named: all, all };
  }

  const pod = found as Pod;
  const owner = ownerOf(pod);
  const set = owner === undefined ? undefined : await kubectl.get<StatefulSet>(`statefulset/${owner}`);
  return { named: [pod], all: set ? await expectedPodsOf(kubectl, set) : [] };
}

/** @throws HostError if kubectl cannot read the pods, or cannot forward a port of any that runs */
export async function openTunnel(flags: Flags, { env }: Io): Promise<Tunnel> {
  const scope = { context: flags.string("kube-context"), namespace: flags.string("kube-namespace") };
  // With a signal, kubectl may ask for its login on the terminal.
  const kubectl = new Kubectl(scope, { env, signal: new AbortController().signal });
  const found = await onAll(parsePodEndpoints(flags.list("endpoints")), (each) => podsAt(kubectl, each));
  const named = found.flatMap((each) => each.named);
  const pods = new Map([...named, ...found.flatMap(({ all }) => all)].map((pod) => [pod.metadata.name, pod]));

  const reader = new SettingsReader(kubectl, { needsConfigMaps: false });
  const all = await onAll([...pods.values()], (pod) => reader.read(pod));
  return Tunnel.open(kubectl, all, new Set(named.map(({ metadata }) => metadata.name)));
}
