// Finds a pod and the others of its StatefulSet, and decides whether that pod may be held and replaced.
import { sentence } from "@etcd-ts/cli";
import type { Session } from "../hosts/session.ts";
import { errorsOf, HostError, onAll } from "../hosts/steps.ts";
import { type Kubectl, SEE_MANUAL_PROCEDURE } from "./kubectl.ts";
import { controllerOf, ownerOf, type Pod, type StatefulSet } from "./objects.ts";
import { type EtcdPod, SettingsReader } from "./settings.ts";

/** Twice the default grace period. */
const REPLACEMENT_WAIT_MS = 60_000;
const RIGHTS = [
  { verb: "patch", subresource: "ephemeralcontainers", title: "add an ephemeral container to" },
  { verb: "create", subresource: "exec", title: "run a command in" },
  { verb: "patch", subresource: "", title: "change" },
  { verb: "delete", subresource: "", title: "delete" },
];

export interface PodGroup {
  readonly set: StatefulSet;
  /** The pod that joins. */
  readonly own: EtcdPod;
  /** All existing pods of the StatefulSet, including `own`. */
  readonly all: readonly EtcdPod[];
}

/** Returns why a pod is not on a node. */
function absenceOf(pod: Pod | undefined): string | false {
  if (!pod) return "does not exist";
  if (pod.metadata.deletionTimestamp) return "is terminating";
  return !pod.spec.nodeName && "is not scheduled on a node";
}

/** Waits for a pod that is being replaced, as after an interrupted run. @throws HostError unless it is on a node */
export async function findPod(session: Session, kubectl: Kubectl, name: string): Promise<Pod> {
  const first = await kubectl.pod(name);
  if (!first) throw new HostError(`pod/${name} does not exist`, sentence("Check its name, -n and --kube-context."));
  if (!absenceOf(first)) return first;

  const pod = await session.wait(
    () => kubectl.pod(name),
    (last) => absenceOf(last) && `pod/${name}, which ${absenceOf(last)}`,
    { timeoutMs: REPLACEMENT_WAIT_MS },
  );
  if (pod && !absenceOf(pod)) return pod;
  throw new HostError(
    `pod/${name} ${absenceOf(pod)}`,
    sentence("To see why, run:"),
    kubectl.line("describe", `pod/${name}`),
    sentence(
      "If its node or its volume is lost for good, delete its volume claim and the pod, and repeat this command.",
    ),
  );
}

export async function podsOf(kubectl: Kubectl, { metadata, spec }: StatefulSet): Promise<Pod[]> {
  const labels = Object.entries(spec.selector.matchLabels ?? {}).map((pair) => pair.join("="));
  const { items = [] } = (await kubectl.get<{ items: Pod[] }>("pods", `--selector=${labels}`)) ?? {};
  return items.filter((pod) => ownerOf(pod) === metadata.name);
}

/** @throws HostError unless the pod belongs to a StatefulSet, and its settings are known */
export async function findGroup(kubectl: Kubectl, pod: Pod): Promise<PodGroup> {
  const { name } = pod.metadata;
  const owner = ownerOf(pod);
  const set = owner === undefined ? undefined : await kubectl.get<StatefulSet>(`statefulset/${owner}`);
  if (!set) {
    const advice = sentence("For the etcd of a control plane, name its host instead.");
    throw new HostError(`pod/${name} belongs to no StatefulSet`, advice);
  }

  const reader = new SettingsReader(kubectl);
  const own = await reader.read(pod);
  if (!own.settings.isKnown)
    throw new HostError(
      `cannot read etcd's settings from the spec of pod/${name}, because ${own.settings.doubt}`,
      SEE_MANUAL_PROCEDURE,
    );

  const others = (await podsOf(kubectl, set)).filter((each) => each.metadata.name !== name);
  return { set, own, all: [own, ...(await onAll(others, (each) => reader.read(each)))] };
}

/** @throws HostError if a controller could delete the held pod, or would not create the next one */
export function requireReplaceable({ set, own: { pod }, all }: PodGroup): void {
  const { replicas, ordinals, updateStrategy, podManagementPolicy } = set.spec;
  const title = `the StatefulSet ${set.metadata.name}`;
  const address = `pod/${pod.metadata.name}`;
  const indexOf = ({ metadata }: Pod): number => Number(metadata.name.split("-").at(-1)) - (ordinals?.start ?? 0);

  const operator = controllerOf(set);
  if (operator) {
    const advice = sentence("Let that Kubernetes operator replace the member, or pause it first.");
    throw new HostError(`${title} belongs to the ${operator.kind} ${operator.name}`, advice, SEE_MANUAL_PROCEDURE);
  }
  if (indexOf(pod) >= replicas) throw new HostError(`${title} has ${replicas} replicas, and will delete ${address}`);

  const isOutdated = pod.metadata.labels?.["controller-revision-hash"] !== set.status.updateRevision;
  const isRolled =
    updateStrategy?.type !== "OnDelete" && indexOf(pod) >= (updateStrategy?.rollingUpdate?.partition ?? 0);
  if (isOutdated && isRolled) {
    const advice = sentence("Delete that pod, so that it gets the new template, and repeat this command.");
    throw new HostError(`a rollout of ${title} could delete ${address} at any time`, advice, SEE_MANUAL_PROCEDURE);
  }

  const isReady = ({ status }: Pod) =>
    status.conditions?.some((each) => each.type === "Ready" && each.status === "True");
  const earlier = all.find((each) => indexOf(each.pod) < indexOf(pod) && !isReady(each.pod))?.pod.metadata.name;
  if (earlier && podManagementPolicy !== "Parallel")
    throw new HostError(
      `${title} would not create ${address} again before pod/${earlier} is ready, so join that pod first`,
    );
}

/** @throws HostError if Kubernetes would refuse a later step */
export async function requireRights(kubectl: Kubectl, name: string): Promise<void> {
  await onAll(RIGHTS, async ({ verb, subresource, title }) => {
    const result = await kubectl.run(["auth", "can-i", verb, `pods/${name}`, `--subresource=${subresource}`]);
    if (result.code === 0) return;
    if (!result.stdout.startsWith("no"))
      throw new HostError("cannot read your permissions in Kubernetes", errorsOf(result));
    const right = `${verb} on ${["pods", subresource].filter(Boolean).join("/")}`;
    throw new HostError(
      `you may not ${title} pod/${name}, which needs the RBAC permission ${right}`,
      SEE_MANUAL_PROCEDURE,
    );
  });
}
