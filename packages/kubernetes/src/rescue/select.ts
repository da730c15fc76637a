// Chooses what a rescue brings back, and refuses to begin while Kubernetes would delete it again.
import { badArgs, ERROR, ExitError, fromBytes, terminalText } from "@etcd-ts/cli";
import { clusterPlace, isApiServerValue, keyOf, namespaceKey, type Place, placeText, shortName } from "../keys.ts";
import type { ObjectName } from "../kinds.ts";
import type { Cluster } from "./cluster.ts";
import { isNamespace, type Target } from "./moment.ts";
import { describe, listText, type Stored, withDependents } from "./stored.ts";
import { deletableVolumes, retainCommand } from "./volumes.ts";

/** @param namespace empty for an object of the whole cluster @throws ExitError */
export async function findTarget(cluster: Cluster, namespace: string, object: ObjectName | undefined): Promise<Target> {
  const { prefix } = cluster;
  let place: Place = clusterPlace(prefix, "namespaces", namespace);
  if (object) {
    const resource = await cluster.resourceOf(prefix, object.kind);
    if (resource === undefined) {
      const cure = "if its CustomResourceDefinition was deleted, bring that back first with --object crd/PLURAL.GROUP";
      throw new ExitError(ERROR, terminalText(`the cluster has no kind ${object.kind}; ${cure}`));
    }
    place = { prefix, resource, namespace, name: object.name };
    if (isNamespace(place) && namespace !== "") throw badArgs("a namespace is in no namespace: leave out --object");
  }
  if (place.namespace !== "" && !cluster.has(namespaceKey(prefix, namespace))) {
    const cure =
      place.resource === "persistentvolumes"
        ? "a volume is in no namespace, so leave out --namespace"
        : "leave out --object to bring back all of it, or create it with kubectl";
    throw new ExitError(ERROR, `the namespace ${namespace} does not exist: ${cure}`);
  }
  const present = await cluster.object(keyOf(place));
  return { place, isPresent: present !== undefined && !present.isTerminating, isTerminating: present?.isTerminating };
}

/** A Namespace or a definition cannot be taken back, because its controller goes on deleting what it holds. */
export const holdsOthers = (place: Place): boolean =>
  isNamespace(place) || place.resource === "customresourcedefinitions";

/** Returns the objects with what they own, and with the contents of the namespaces among them. */
export function withContents(roots: readonly Stored[], all: readonly Stored[]): Set<Stored> {
  let found = new Set(roots);
  for (let size = 0; size < found.size;) {
    size = found.size;
    const namespaces = new Set([...found].flatMap(({ place }) => (isNamespace(place) ? place.name : [])));
    found = withDependents([...found, ...all.filter(({ place }) => namespaces.has(place.namespace))], all);
  }
  return found;
}

export async function stillTerminating(cluster: Cluster, place: Place): Promise<string> {
  const start = `${placeText(place)} is still terminating`;
  if (!holdsOthers(place)) return `${start}: add --replace ${shortName(place)} to take its deletion back`;
  const all = isNamespace(place) ? await deletableVolumes(cluster, place.prefix) : [];
  const volumes = all.filter(({ claim }) => claim.namespace === place.name).map(({ name }) => name);
  const first =
    volumes.length > 0 ? `save the disks of its volumes now with ${retainCommand(volumes)}, and only then ` : "";
  return (
    `${start}, and Kubernetes would delete everything again: ${first}wait until it is gone ` +
    "(kubectl describe shows the finalizers that hold it)"
  );
}

export interface Selection {
  /** The object that was asked for by name; undefined for the objects of a deletion. */
  readonly target: Stored | undefined;
  /** With the target. */
  readonly objects: readonly Stored[];
  readonly warnings: readonly string[];
}

type SourceKeys = Iterable<{ readonly key: Uint8Array; readonly state: { readonly value: Uint8Array } | undefined }>;

/** Returns those of the keys of a restore point that belong to the target or, without one, all objects. @throws ExitError */
export function select(cluster: Cluster, place: Place | undefined, keys: SourceKeys): Selection {
  const all: Stored[] = [];
  for (const { key, state } of keys) {
    const each = cluster.placeOf(fromBytes(key));
    const isObject = each && state && isApiServerValue(state.value);
    const stored = isObject && describe(fromBytes(key), each, state.value, cluster.encryption);
    if (stored) all.push(stored);
  }
  const target = place && all.find(({ key }) => key === keyOf(place));
  if (place && !target) throw new ExitError(ERROR, terminalText(`${keyOf(place)} is not an object of Kubernetes`));
  const belonging = target && !isNamespace(target.place) ? withContents([target], all) : new Set(all);
  const missing = all.filter(({ key }) => !cluster.has(key));
  const warnings: string[] = [];
  const warn = (objects: readonly Stored[], text: string): void => {
    if (objects.length > 0) warnings.push(`${text}: ${listText(objects.map((each) => shortName(each.place)))}`);
  };
  warn(
    missing.filter((each) => each.isTerminating && belonging.has(each)),
    "left out, because they were already being deleted",
  );
  warn(
    missing.filter((each) => each.isOpaque && !belonging.has(each)),
    "left out, because without a key from --encryption-config their owners cannot be read",
  );
  warn(
    missing.filter((each) => place?.resource === "customresourcedefinitions" && each.place.resource === place.name),
    "the resources of this definition are still missing; etcdctl deletions prints the command that restores them",
  );
  return { target, objects: [...belonging].filter((each) => !each.isTerminating), warnings };
}
