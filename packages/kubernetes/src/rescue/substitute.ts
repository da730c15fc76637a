// Decides whether a new object makes up for a deleted one. The list of deletions and the verdict both go by this.
import { createHash } from "node:crypto";
import { hasRole } from "../churn/index.ts";
import { type Place, shortName } from "../keys.ts";
import { fieldAt, isObject, jsonText, type KubernetesObject, listAt } from "../values.ts";

export interface Likeness {
  readonly place: Place;
  /** A digest of what the user has set: labels, annotations, and all but the metadata and the status. */
  readonly content: string;
  /** It has more than metadata and a status. */
  readonly hasSettings: boolean;
  readonly hasOwner: boolean;
  /** Of a Namespace: its labels and annotations, such as the Pod security level. */
  readonly marks: readonly string[] | undefined;
}

const marksOf = (object: KubernetesObject): string[] =>
  ["labels", "annotations"].flatMap((field) =>
    Object.entries(fieldAt(object, "metadata", field) ?? {}).flatMap(([name, value]) =>
      name.startsWith("kubectl.") ? [] : `${field} ${name}=${value}`,
    ),
  );

/** @param object undefined if the value cannot be decrypted */
export function likenessOf(place: Place, value: Uint8Array, object: KubernetesObject | undefined): Likeness {
  const { apiVersion: _, kind: _kind, metadata, status: _status, ...settings } = object ?? {};
  const given = fieldAt(metadata, "annotations");
  // Controllers count their rollouts in annotations, and kubectl keeps a copy of the object there.
  const annotations = Object.entries(isObject(given) ? given : {}).filter(
    ([name]) => !/^(deployment|deprecated|kubectl)\./.test(name),
  );
  const content = object ? jsonText([settings, fieldAt(metadata, "labels") ?? null, annotations]) : value;
  return {
    place,
    content: createHash("sha256").update(content).digest("base64"),
    hasSettings: Object.keys(settings).length > 0,
    hasOwner: listAt(metadata, "ownerReferences").length > 0,
    marks: place.resource === "namespaces" ? marksOf(object ?? {}) : undefined,
  };
}

/**
 * Controllers make these in every namespace, or for every Service, although they do not own them. The default
 * ServiceAccount comes without what was added to it, such as a pull secret.
 */
export const isAlwaysRecreated = ({ place, hasSettings }: Likeness): boolean =>
  hasRole(place, "recreated") ||
  shortName(place) === "configmaps/kube-root-ca.crt" ||
  (shortName(place) === "serviceaccounts/default" && !hasSettings);

/** @param now has the key of the old object, and another UID */
export function servesAsWell(old: Likeness, now: Likeness): boolean {
  // Its tokens name the old UID.
  if (old.place.resource === "serviceaccounts") return false;
  if (old.content === now.content || isAlwaysRecreated(old)) return true;
  if (old.hasOwner && now.hasOwner && !hasRole(old.place, "precious")) return true;
  return old.marks?.every((each) => now.marks?.includes(each)) ?? false;
}
