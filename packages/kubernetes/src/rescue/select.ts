// Chooses what a rescue brings back, and refuses to begin while Kubernetes would delete it again.
import { badArgs, ERROR, ExitError, fromBytes, terminalText } from "@etcd-ts/cli";
import { clusterPlace, keyOf, namespaceKey, type Place, placeText, shortName } from "../keys.ts";
import type { ObjectName } from "../kinds.ts";
import type { Cluster } from "./cluster.ts";
import { isNamespace, type Target } from "./moment.ts";
import { describe, listText, type Stored, withDependents } from "./stored.ts";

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
    const cure = "leave out --object to bring back all of it, or create it with kubectl";
    throw new ExitError(ERROR, `the namespace ${namespace} does not exist: ${cure}`);
  }
  const present = await cluster.object(keyOf(place));
  if (present?.isTerminating) throw new ExitError(ERROR, terminalText(stillTerminating(place)));
  return { place, isPresent: present !== undefined };
}

export const stillTerminating = (place: Place): string =>
  `${placeText(place)} is still terminating, and Kubernetes would delete everything again: wait until it is gone ` +
  "(kubectl describe shows the finalizers that hold it)";

export interface Selection {
  readonly target: Stored;
  /** With the target. */
  readonly objects: readonly Stored[];
  readonly warnings: readonly string[];
}

/** Returns those of the keys of a moment that belong to the target. @throws ExitError */
export function select(
  cluster: Cluster,
  { place }: Target,
  keys: Iterable<{ readonly key: Uint8Array; readonly state: { readonly value: Uint8Array } | undefined }>,
): Selection {
  const all: Stored[] = [];
  for (const { key, state } of keys) {
    const each = cluster.placeOf(fromBytes(key));
    const stored = each && state && describe(fromBytes(key), each, state.value, cluster.encryption);
    if (stored) all.push(stored);
  }
  const target = all.find(({ key }) => key === keyOf(place));
  if (!target) throw new ExitError(ERROR, terminalText(`${keyOf(place)} is not an object of Kubernetes`));
  const belonging = isNamespace(place) ? new Set(all) : withDependents([target], all);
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
  return { target, objects: [...belonging].filter((each) => !each.isTerminating), warnings };
}
