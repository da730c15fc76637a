// Checks that what restored objects refer to is still there: namespaces, definitions of custom resources, and volumes.
import { mapBounded, shellCommand } from "@etcd-ts/cli";
import { clusterPlace, keyOf, namespaceKey, placeText, shortName } from "../keys.ts";
import { fieldAt, listAt, textAt } from "../values.ts";
import { isNamespace } from "./moment.ts";
import type { Outcome } from "./outcome.ts";
import { stillTerminating } from "./select.ts";
import { groupBy, listText, type Stored } from "./stored.ts";
import { isDeletedWhenReleased } from "./volumes.ts";

const READS_AT_ONCE = 8;

export async function checkNamespaces(outcome: Outcome): Promise<void> {
  const { puts, problems, warnings } = outcome;
  for (const { place, isTerminating } of puts.values()) {
    if (!isTerminating) continue;
    const text = `${placeText(place)} was terminating at that revision, and Kubernetes would delete it again`;
    if (isNamespace(place)) problems.push(`${text}: use --namespace ${place.name}, which finds the state before`);
    else warnings.push(text);
  }
  const inside = [...puts.values()].filter(({ place }) => place.namespace !== "" && place.prefix !== "/openshift.io");
  for (const [key, objects] of groupBy(inside, ({ place }) => namespaceKey(place.prefix, place.namespace))) {
    const namespace = await outcome.object(key);
    const name = objects[0].place.namespace;
    if (!namespace) warnings.push(`the namespace ${name} does not exist; --namespace ${name} brings back all of it`);
    else if (namespace.isTerminating && !puts.has(key))
      outcome.refuse(objects, await stillTerminating(outcome.cluster, namespace.place));
  }
}

/** An object of a version that its definition lacks makes every list of that kind fail. */
export async function checkDefinitions(outcome: Outcome): Promise<void> {
  const custom = [...outcome.puts.values()].filter(({ place }) => place.resource.includes("."));
  const definitionKey = ({ place }: Stored): string =>
    keyOf(clusterPlace(place.prefix, "customresourcedefinitions", place.resource));
  for (const [key, objects] of groupBy(custom, definitionKey)) {
    const { prefix, resource } = (objects[0] as Stored).place;
    const definition = await outcome.object(key);
    const names = listText(objects.map(({ place }) => shortName(place)));
    const orOmit = `or leave that kind out with --exclude ${resource}`;
    if (!definition || definition.isTerminating) {
      // An aggregated API server may share this etcd, and needs no definition.
      const services = outcome.cluster.keysOf({ prefix, resource: "apiservices" });
      const group = resource.slice(resource.indexOf("."));
      const own = services.filter(({ place }) => place.name.slice(place.name.indexOf(".")) === group);
      const served = await mapBounded(own, READS_AT_ONCE, (each) => outcome.cluster.wholeObject(each.key));
      if (served.some((each) => fieldAt(each, "spec", "service"))) continue;
      const cure = `install it, bring it back with --object crd/${resource}, ${orOmit}`;
      outcome.refuse(objects, `the CustomResourceDefinition ${resource} of ${names} is missing: ${cure}`);
      continue;
    }
    if (outcome.puts.has(key)) continue;
    const whole = await outcome.cluster.wholeObject(key);
    const versions = listAt(whole, "spec", "versions").map((each) => textAt(each, "name"));
    const stored = new Set(objects.flatMap(({ apiVersion }) => apiVersion.split("/")[1] ?? []));
    for (const version of versions.length > 0 ? stored : []) {
      if (versions.includes(version)) continue;
      const problem = `the CustomResourceDefinition ${resource} no longer has the version ${version} of ${names}`;
      outcome.refuse(objects, `${problem}: add the version to it again, ${orOmit}`);
    }
  }
}

/** A claim binds again if its volume is free, or still refers to the claim's UID. Otherwise it becomes Lost. */
export async function checkVolumes(outcome: Outcome): Promise<void> {
  for (const wanted of outcome.putsOf("persistentvolumeclaims")) {
    const { key, place, uid, object } = wanted;
    const name = textAt(object, "spec", "volumeName");
    if (name === "" || (await outcome.cluster.object(key))?.uid === uid) continue;
    const volume = await outcome.object(keyOf(clusterPlace(place.prefix, "persistentvolumes", name)));
    const subject = `the volume ${name} of ${placeText(place)}`;
    if (!volume || volume.isTerminating) {
      const cure = `if its disk still exists, bring it back first with a command of its own, --object pv/${name} without --namespace`;
      outcome.refuse([wanted], `${subject} is ${volume ? "being deleted" : "gone"}: ${outcome.orExclude(cure, place)}`);
      continue;
    }
    const claim = fieldAt(volume.object, "spec", "claimRef");
    const isReserved =
      textAt(claim, "uid") === "" &&
      textAt(claim, "namespace") === place.namespace &&
      textAt(claim, "name") === place.name;
    if (claim && !isReserved && textAt(claim, "uid") !== uid) {
      const other = `${textAt(claim, "namespace")}/${textAt(claim, "name")}`;
      const free = shellCommand(["kubectl", "patch", "pv", name, "-p", '{"spec":{"claimRef":null}}']);
      const cure = `if ${other} no longer needs the volume, first set the reclaim policy to Retain, or the disk will be deleted; then delete ${other}, and free the volume (${free})`;
      outcome.refuse([wanted], `${subject} is bound to another claim, ${other}: ${outcome.orExclude(cure, place)}`);
    } else if (claim && !isReserved && !outcome.puts.has(volume.key) && isDeletedWhenReleased(volume)) {
      outcome.warnings.push(`${subject} has the reclaim policy Delete, so its disk may be gone already`);
    }
  }
  for (const volume of outcome.putsOf("persistentvolumes")) {
    const claim = fieldAt(volume.object, "spec", "claimRef");
    if (!textAt(claim, "uid") || !isDeletedWhenReleased(volume)) continue;
    const existing = await outcome.cluster.object(volume.key);
    const hasSameClaim = textAt(existing?.object, "spec", "claimRef", "uid") === textAt(claim, "uid");
    if (existing && hasSameClaim && isDeletedWhenReleased(existing)) continue;
    const [namespace, name] = [textAt(claim, "namespace"), textAt(claim, "name")];
    const now = await outcome.object(keyOf({ ...volume.place, resource: "persistentvolumeclaims", namespace, name }));
    if (now?.uid === textAt(claim, "uid") || now?.isOpaque) continue;
    const problem = `${placeText(volume.place)} has the reclaim policy Delete and no claim, so its disk would be deleted`;
    const print = `get ${volume.key} -w yaml --for-apply, with the same --from and --rev set to the revision above`;
    const cure = `print it with ${print}; set the policy Retain, remove claimRef, and apply that`;
    outcome.refuse([volume], `${problem}: ${outcome.orExclude(cure, volume.place)}`);
  }
}
