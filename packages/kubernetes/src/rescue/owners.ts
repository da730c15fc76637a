// The garbage collector deletes an object as soon as it sees that all its owners are missing. And an owner's controller
// makes a substitute as soon as it sees that a dependent is missing, unless the namespace is missing too.
import { toBytes } from "@etcd-ts/cli";
import { hasRole } from "../churn/index.ts";
import { withOwners } from "../encode.ts";
import { encrypt } from "../encryption.ts";
import { directoryOf, keyOf, namespaceKey, placeText } from "../keys.ts";
import { fieldAt, type KubernetesObject, textAt } from "../values.ts";
import type { Cluster } from "./cluster.ts";
import { isNamespace } from "./moment.ts";
import type { Edit, Outcome } from "./outcome.ts";
import type { Selection } from "./select.ts";
import { describe, groupBy, OwnerIndex, type Stored } from "./stored.ts";

/** Other objects fail or are deleted without these, although these do not own them. */
const FIRST_RESOURCES = new Set(["customresourcedefinitions", "serviceaccounts", "services"]);

const referenceText = (owner: KubernetesObject): string => `${textAt(owner, "kind")}/${textAt(owner, "name")}`;

/** Returns the owner that the cluster has after the changes; `unknown` if it does not know the owner's kind. */
async function ownerOf(
  outcome: Outcome,
  { place }: Stored,
  reference: KubernetesObject,
): Promise<Stored | "unknown" | undefined> {
  const keys = await outcome.cluster.ownerKeys(place, reference);
  if (!keys) return "unknown";
  for (const key of keys) {
    const owner = await outcome.object(key);
    if (owner && (owner.isOpaque || owner.uid === textAt(reference, "uid"))) return owner;
  }
  return undefined;
}

/** Reads the existing owners of all objects in a few requests, so that the checks need not ask for each. */
export async function readOwners({ cluster, puts, deletes }: Outcome): Promise<void> {
  const keys: string[] = [];
  for (const { place, owners } of puts.values()) {
    for (const reference of owners) keys.push(...((await cluster.ownerKeys(place, reference)) ?? []));
  }
  await cluster.objects(keys.filter((key) => !puts.has(key) && !deletes.has(key)));
}

/**
 * Takes the missing Pods and other scaled objects out that a living owner has replaced, or no longer wants. A ReplicaSet
 * would keep old Pods that claim to be ready, and delete those that run.
 * @param selection undefined for a plain revert of keys, which leaves out only what has a successor
 */
export async function dropReplaced(
  outcome: Outcome,
  selection: Selection | undefined,
  sourceRevision: number,
): Promise<void> {
  const { cluster, puts, deletes } = outcome;
  const { target, objects } = selection ?? { objects: [...puts.values()] };
  // The only key of a plain revert is what was asked for.
  if (!selection && puts.size === 1) return;
  const isNew = (key: string): boolean => (cluster.listed(key)?.createRevision ?? 0) > sourceRevision;
  const oldUids = new Set(objects.map(({ uid }) => uid));
  const dependents = [...puts.values()].filter(
    ({ key, place, owners }) =>
      owners.length > 0 && key !== target?.key && !cluster.has(key) && hasRole(place, "scaled"),
  );
  const dropped = new Set<Stored>();
  for (const same of groupBy(dependents, ({ place }) => `${directoryOf(place)}${place.namespace}`).values()) {
    const [{ place }] = same;
    const later = cluster.keysOf(place).filter((each) => each.place.namespace === place.namespace && isNew(each.key));
    const kept = await cluster.objects(later.map(({ key }) => key).filter((key) => !deletes.has(key)));
    const successors = kept.filter(({ uid }) => !oldUids.has(uid));
    const replacing = new Set(successors.flatMap(({ owners }) => owners.map((each) => textAt(each, "uid"))));
    for (const object of same) {
      for (const reference of object.owners) {
        const owner = await ownerOf(outcome, object, reference);
        if (typeof owner !== "object" || puts.has(owner.key)) continue;
        // An owner that is new has been restored by a run that did not finish.
        const isUnwanted = replacing.has(owner.uid) || (selection && !isNew(owner.key));
        if (isUnwanted && puts.delete(object.key)) dropped.add(object);
      }
    }
  }
  outcome.leaveOut(dropped, "their owners exist and have replaced or removed them");
}

/** Takes out the Pods whose claims stay missing. A StatefulSet makes new claims only for a Pod that has not run yet. */
export async function dropWithoutClaims(outcome: Outcome, { target }: Selection): Promise<void> {
  const dropped = new Set<Stored>();
  for (const pod of outcome.putsOf("pods").filter(({ key, owners }) => owners.length > 0 && key !== target?.key)) {
    for (const name of pod.claims)
      if (!(await outcome.object(keyOf({ ...pod.place, resource: "persistentvolumeclaims", name })))) dropped.add(pod);
  }
  outcome.leaveOut(dropped, "their claims are missing");
}

/**
 * Takes the objects out that the garbage collector would delete at once; with a claim, it might delete the volume.
 * @param isRequired returns whether to refuse instead
 */
export async function dropOrphans(outcome: Outcome, isRequired: (object: Stored) => boolean): Promise<void> {
  const { puts } = outcome;
  const index = new OwnerIndex(puts.values());
  const exists = async (dependent: Stored, reference: KubernetesObject): Promise<boolean> => {
    const planned = index.find(dependent, reference);
    // The garbage collector leaves an object alone if it does not know the owner's kind.
    return (planned && puts.has(planned.key)) || (await ownerOf(outcome, dependent, reference)) !== undefined;
  };
  const dropped = new Set<Stored>();
  for (let size = -1; size !== puts.size;) {
    size = puts.size;
    for (const object of puts.values()) {
      let hasOwner = object.owners.length === 0;
      for (const reference of object.owners) hasOwner ||= await exists(object, reference);
      if (hasOwner) continue;
      puts.delete(object.key);
      const owner = referenceText(object.owners[0] as KubernetesObject);
      if (!isRequired(object)) dropped.add(object);
      else {
        const problem = `the owner ${owner} of ${placeText(object.place)} is gone, so Kubernetes would delete it again`;
        const cure = `bring back the owner with --object ${owner}, print this object with get -w yaml --for-apply`;
        outcome.problems.push(`${problem}: ${outcome.orExclude(cure, object.place)}`);
      }
    }
  }
  outcome.leaveOut(dropped, "their owners are gone");
}

/**
 * Returns the stage in which each object is written. Owners come first, then volumes, which are released without their
 * claims, and the Namespace last.
 * @param avoidsSubstitutes in a namespace that exists, writes dependents before their owners
 */
export function stagesOf({ puts, cluster }: Outcome, avoidsSubstitutes: boolean): Map<Stored, number> {
  const objects = [...puts.values()];
  const index = new OwnerIndex(objects);
  const earlier = new Map(objects.map((each) => [each, [] as Stored[]]));
  const isLast = ({ place }: Stored): boolean => isNamespace(place) || place.resource === "persistentvolumes";
  for (const dependent of objects) {
    const { prefix, namespace } = dependent.place;
    const isReversed = avoidsSubstitutes && (namespace === "" || cluster.has(namespaceKey(prefix, namespace)));
    for (const owner of index.ownersOf(dependent).filter((each) => !isLast(each))) {
      if (isReversed) earlier.get(owner)?.push(dependent);
      else earlier.get(dependent)?.push(owner);
    }
  }
  const stagesFrom = (opaqueStage: number): Map<Stored, number> => {
    const stages = new Map<Stored, number>();
    const stageOf = (object: Stored): number => {
      let stage = stages.get(object);
      if (stage !== undefined) return stage;
      stage = object.isOpaque ? opaqueStage : FIRST_RESOURCES.has(object.place.resource) ? 0 : 1;
      // Ends a cycle of owners.
      stages.set(object, stage);
      for (const each of earlier.get(object) ?? []) stage = Math.max(stage, stageOf(each) + 1);
      stages.set(object, stage);
      return stage;
    };
    for (const object of objects) stageOf(object);
    return stages;
  };
  const after = (stages: Map<Stored, number>): number => [...stages.values()].reduce((a, b) => Math.max(a, b), 0) + 1;
  // The owners of an opaque value are unknown, so it follows all that can be read.
  const stages = stagesFrom(after(stagesFrom(0)));
  const end = after(stages);
  for (const object of objects.filter(isLast)) stages.set(object, end + Number(isNamespace(object.place)));
  return stages;
}

/** Returns an edit that gives an object these owners back, unless a controller has adopted it meanwhile. */
export function ownersEdit({ encryption }: Cluster, object: Stored, owners: readonly KubernetesObject[]): Edit {
  const key = toBytes(object.key);
  const apply = async (value: Uint8Array | undefined): Promise<Uint8Array | undefined> => {
    const opened = value && encryption.open(key, value);
    const now = opened && describe(object.key, object.place, opened.plain, encryption);
    if (!opened || !now || now.uid !== object.uid) return undefined;
    const missing = missingOwners(now, owners);
    if (missing.length === 0) return undefined;
    return encrypt(opened.by, key, withOwners(opened.plain, [...now.owners, ...missing]));
  };
  return { key, apply };
}

/** Returns those of the owners that an object lacks and can take: it may have only one controller. */
export function missingOwners(object: Stored, owners: readonly KubernetesObject[]): KubernetesObject[] {
  const hasController = object.owners.some((each) => fieldAt(each, "controller"));
  return owners.filter(
    (owner) =>
      !object.owners.some((each) => textAt(each, "uid") === textAt(owner, "uid")) &&
      !(hasController && fieldAt(owner, "controller")),
  );
}
