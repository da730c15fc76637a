// What the search for accidents needs to know of a deleted object. It keeps this for every deletion, so it is small.
import { toBytes } from "@etcd-ts/cli";
import { hasRole } from "../churn/index.ts";
import type { Encryption } from "../encryption.ts";
import type { Place } from "../keys.ts";
import { storedObject } from "../object.ts";
import { type Likeness, likenessOf } from "../rescue/substitute.ts";
import { fieldAt, type KubernetesObject, listAt, textAt } from "../values.ts";

export interface ObjectFacts extends Likeness {
  /** Empty if the value is encrypted and cannot be opened, as are the other fields. */
  readonly kind: string;
  readonly uid: string;
  readonly ownerUids: readonly string[];
  /** The deletionTimestamp, which marks an object whose deletion has begun. */
  readonly markedMs: number | undefined;
  /** `NAMESPACE/NAME` of the Helm release that has installed the object, or that the object records. */
  readonly release: string | undefined;
  /** For Helm's record of a release: whether it says that the release is being uninstalled. */
  readonly isUninstalling: boolean;
  /** Kubernetes or a tool deletes such an object when its work is done. */
  readonly isTransient: boolean;
  /** Helm deletes a hook before it creates it again. */
  readonly isHook: boolean;
  /** Such as an event. */
  readonly isNeverRestored: boolean;
  /** A Job that has neither completed nor failed. */
  readonly isRunning: boolean;
  readonly created: string;
  /** Of a volume that has or had a claim. `isReleased`: that claim is gone. */
  readonly claim?: { readonly uid: string; readonly takesDisk: boolean; readonly isReleased: boolean } | undefined;
}

const HELM_RECORD = /^sh\.helm\.release\.v1\.(.+)\.v\d+$/;

/** Returns the name of the release that a Secret of Helm records. */
export const helmRecordOf = ({ resource, name }: Place): string | undefined =>
  resource === "secrets" ? HELM_RECORD.exec(name)?.[1] : undefined;

const isHook = (place: Place, object: KubernetesObject | undefined): boolean =>
  !hasRole(place, "disk") && textAt(object, "metadata", "annotations", "helm.sh/hook") !== "";

function isTransient(place: Place, object: KubernetesObject | undefined): boolean {
  // Charts also use hooks for passwords that are made once and must stay.
  const policy = textAt(object, "metadata", "annotations", "helm.sh/hook-delete-policy");
  if (hasRole(place, "precious")) return isHook(place, object) && policy.includes("hook-succeeded");
  const { resource } = place;
  const phase = textAt(object, "status", "phase");
  if (hasRole(place, "transient") || isHook(place, object)) return true;
  if (resource === "pods") return phase === "Succeeded" || phase === "Failed";
  // The controller makes these again for a Service with a selector.
  if (resource === "endpoints")
    return textAt(object, "metadata", "labels", "endpoints.kubernetes.io/managed-by") !== "";
  if (resource === "endpointslices")
    return textAt(object, "metadata", "labels", "endpointslice.kubernetes.io/managed-by").endsWith(".k8s.io");
  // The API server keeps one for each version of a CustomResourceDefinition.
  return (
    resource === "apiservices" &&
    textAt(object, "metadata", "labels", "kube-aggregator.kubernetes.io/automanaged") !== ""
  );
}

function claimOf(volume: KubernetesObject | undefined): ObjectFacts["claim"] {
  const uid = textAt(volume, "spec", "claimRef", "uid");
  const takesDisk = textAt(volume, "spec", "persistentVolumeReclaimPolicy") === "Delete";
  return uid === "" ? undefined : { uid, takesDisk, isReleased: textAt(volume, "status", "phase") === "Released" };
}

const hasFinished = (job: KubernetesObject | undefined): boolean =>
  listAt(job, "status", "conditions").some((each) => ["Complete", "Failed"].includes(textAt(each, "type")));

/** Returns undefined if the value is neither encrypted nor an object of an API server. */
export function factsOf(key: string, place: Place, value: Uint8Array, encryption: Encryption): ObjectFacts | undefined {
  const plain = encryption.open(toBytes(key), value)?.plain;
  const object = plain && storedObject(plain);
  const uid = textAt(object, "metadata", "uid");
  if (plain && uid === "") return undefined;
  const annotation = (name: string): string => textAt(object, "metadata", "annotations", `meta.helm.sh/${name}`);
  const record = helmRecordOf(place);
  const installed = annotation("release-name") && `${annotation("release-namespace")}/${annotation("release-name")}`;
  const marked = fieldAt(object, "metadata", "deletionTimestamp");
  return {
    kind: textAt(object, "kind"),
    ...likenessOf(place, value, object),
    uid,
    ownerUids: listAt(object, "metadata", "ownerReferences").map((reference) => textAt(reference, "uid")),
    markedMs: marked ? Date.parse(String(marked)) : undefined,
    release: record ? `${place.namespace}/${record}` : installed || undefined,
    isUninstalling: record !== undefined && textAt(object, "metadata", "labels", "status").startsWith("uninstall"),
    isTransient: isTransient(place, object),
    isHook: isHook(place, object),
    isNeverRestored: hasRole(place, "neverRestored"),
    isRunning: place.resource === "jobs" && !hasFinished(object),
    created: textAt(object, "metadata", "creationTimestamp"),
    claim: place.resource === "persistentvolumes" ? claimOf(object) : undefined,
  };
}
