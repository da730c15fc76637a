// Turns a stored object into one that `kubectl apply` accepts as new: without what the API server and the controllers
// have added to it.
import { ERROR, ExitError, keyText, shellCommand, terminalText, toBytes } from "@etcd-ts/cli";
import { groupOf } from "./kinds.ts";
import { readKubernetes } from "./object.ts";
import { fieldAt, isObject, jsonText, type KubernetesJson, type KubernetesObject, listAt, textAt } from "./values.ts";

type Path = readonly string[];

const within = (path: Path, ...names: readonly string[]): Path[] => names.map((name) => [...path, name]);
const annotations = (...names: readonly string[]): Path[] => within(["metadata", "annotations"], ...names);

const OF_ALL_KINDS: readonly Path[] = [
  ["status"],
  ...within(["metadata"], "creationTimestamp", "deletionGracePeriodSeconds", "deletionTimestamp", "finalizers"),
  ...within(["metadata"], "generation", "managedFields", "ownerReferences", "resourceVersion", "selfLink", "uid"),
  ...annotations("kubectl.kubernetes.io/last-applied-configuration"),
];

const JOB_LABELS = ["controller-uid", "batch.kubernetes.io/controller-uid"];

/** Further fields to remove, by group and kind. */
const OF_KIND: Readonly<Record<string, (object: KubernetesObject) => readonly Path[]>> = {
  "apps/DaemonSet": () => annotations("deprecated.daemonset.template.generation"),
  "apps/Deployment": () => annotations("deployment.kubernetes.io/revision"),
  "batch/Job": (job) =>
    fieldAt(job, "spec", "manualSelector")
      ? []
      : [
          ["spec", "selector"],
          ...within(["metadata", "labels"], ...JOB_LABELS),
          ...within(["spec", "template", "metadata", "labels"], ...JOB_LABELS),
        ],
  "/PersistentVolume": () => within(["spec", "claimRef"], "resourceVersion", "uid"),
  "/PersistentVolumeClaim": () =>
    annotations("pv.kubernetes.io/bind-completed", "pv.kubernetes.io/bound-by-controller"),
  "/Pod": () => within(["spec"], "ephemeralContainers", "nodeName", "priority"),
  "/Secret": (secret) =>
    textAt(secret, "type") === "kubernetes.io/service-account-token"
      ? [["data"], ...annotations("kubernetes.io/service-account.uid")]
      : [],
  "/Service": allocatedFields,
};

/** The addresses, and the node ports that no client has chosen; they may belong to other Services by now. */
function allocatedFields(service: KubernetesObject): readonly Path[] {
  const writes = listAt(service, "metadata", "managedFields");
  const isChosen = (...path: Path): boolean => writes.some((write) => fieldAt(write, "fieldsV1", "f:spec", ...path));
  const ports = listAt(service, "spec", "ports").flatMap((port, i) => {
    const id = `k:{"port":${fieldAt(port, "port")},"protocol":"${textAt(port, "protocol")}"}`;
    return isChosen("f:ports", id, "f:nodePort") ? [] : [["spec", "ports", String(i), "nodePort"]];
  });
  const keepsAddress = textAt(service, "spec", "clusterIP") === "None" || isChosen("f:clusterIP");
  return [
    ...ports,
    ...(keepsAddress ? [] : within(["spec"], "clusterIP", "clusterIPs")),
    ...(isChosen("f:healthCheckNodePort") ? [] : within(["spec"], "healthCheckNodePort")),
  ];
}

/** Also removes labels and annotations that become empty. */
function without(value: KubernetesJson, [name, ...rest]: Path): KubernetesJson {
  if (Array.isArray(value)) return value.map((each, i) => (String(i) === name ? without(each, rest) : each));
  if (!isObject(value) || name === undefined || value[name] === undefined) return value;
  const { [name]: child = null, ...others } = value;
  if (rest.length === 0) return others;
  const left = without(child, rest);
  return ["annotations", "labels"].includes(name) && jsonText(left) === "{}" ? others : { ...value, [name]: left };
}

/** Returns the command that lets a released volume bind to the next claim of its old claim's name. */
const releaseCommand = (volume: string): string =>
  shellCommand(["kubectl", "patch", "pv", volume, "-p", '{"spec":{"claimRef":{"uid":null,"resourceVersion":null}}}']);

/**
 * Returns the object in a plain value as JSON, without the fields that a new object must not have.
 * @param note called with each line of advice
 * @throws ExitError if the value is no object
 */
export function forApply(key: Uint8Array, value: Uint8Array, note: (line: string) => void): Uint8Array {
  const object = readKubernetes(value, { managedFields: true });
  if (!isObject(object)) throw new ExitError(ERROR, `${keyText(key)} is not an object of Kubernetes`);
  const kind = `${groupOf(textAt(object, "apiVersion"))}/${textAt(object, "kind")}`;
  const name = `${textAt(object, "kind")} ${textAt(object, "metadata", "name")}`;
  const volume = kind === "/PersistentVolumeClaim" ? textAt(object, "spec", "volumeName") : "";
  if (volume !== "") {
    const problem = `${name} asks for the volume ${volume}. If that was retained, it is still reserved for the old claim`;
    note(terminalText(`${problem}; free it for the new one with: ${releaseCommand(volume)}`));
  }
  for (const owner of listAt(object, "metadata", "ownerReferences")) {
    note(terminalText(`${name} is printed without its owner, ${textAt(owner, "kind")} ${textAt(owner, "name")}.`));
  }
  const paths = [...OF_ALL_KINDS, ...(OF_KIND[kind]?.(object) ?? [])];
  return toBytes(jsonText(paths.reduce(without, object)));
}
