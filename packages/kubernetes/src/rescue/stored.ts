// What a rescue needs to know of a stored value. It keeps this instead of the object, which may be large.
import { toBytes } from "@etcd-ts/cli";
import { withoutDeletionMark } from "../encode.ts";
import { type Encryption, encrypt, labelOf } from "../encryption.ts";
import type { Place } from "../keys.ts";
import { pluralOf } from "../kinds.ts";
import { storedObject } from "../object.ts";
import { fieldAt, isObject, type KubernetesObject, listAt, textAt } from "../values.ts";
import { type Likeness, likenessOf } from "./substitute.ts";

/** The resources of which the checks read more than the metadata. */
const KEPT_WHOLE = new Set(["ipaddresses", "namespaces", "persistentvolumeclaims", "persistentvolumes", "services"]);

export interface Stored extends Likeness {
  readonly key: string;
  /** Names the key with which the value is encrypted. */
  readonly label: string;
  /** The value is encrypted and cannot be opened, so the following fields are empty. */
  readonly isOpaque: boolean;
  readonly apiVersion: string;
  readonly uid: string;
  /** The creationTimestamp. */
  readonly created: string;
  /** The object has a deletionTimestamp. */
  readonly isTerminating: boolean;
  readonly owners: readonly KubernetesObject[];
  /** The names of the claims that a Pod mounts. */
  readonly claims: readonly string[];
  /** Only for some resources. */
  readonly object: KubernetesObject | undefined;
}

/** Returns undefined if the value is neither encrypted nor an object. */
export function describe(key: string, place: Place, value: Uint8Array, encryption: Encryption): Stored | undefined {
  const plain = encryption.open(toBytes(key), value)?.plain;
  const object = plain && storedObject(plain);
  if (plain && !object) return undefined;
  return {
    key,
    ...likenessOf(place, value, object),
    label: labelOf(value),
    isOpaque: !plain,
    apiVersion: textAt(object, "apiVersion"),
    uid: textAt(object, "metadata", "uid"),
    created: textAt(object, "metadata", "creationTimestamp"),
    isTerminating: Boolean(fieldAt(object, "metadata", "deletionTimestamp")),
    owners: listAt(object, "metadata", "ownerReferences").filter(isObject),
    claims: listAt(object, "spec", "volumes").flatMap(
      (each) => textAt(each, "persistentVolumeClaim", "claimName") || [],
    ),
    object: KEPT_WHOLE.has(place.resource) ? object : undefined,
  };
}

/** Takes the mark of its deletion from a stored object. Returns any other value unchanged. */
export function unmarked(key: Uint8Array, value: Uint8Array, encryption: Encryption): Uint8Array {
  const opened = encryption.open(key, value);
  if (!opened || !fieldAt(storedObject(opened.plain), "metadata", "deletionTimestamp")) return value;
  return encrypt(opened.by, key, withoutDeletionMark(opened.plain));
}

/** Finds objects by the references of their dependents. */
export class OwnerIndex {
  readonly #byUid = new Map<string, Stored>();
  /** An object that cannot be opened is known only by kind and name. */
  readonly #opaque = new Map<string, Stored>();

  constructor(objects: Iterable<Stored>) {
    for (const each of objects) {
      const { resource, namespace, name } = each.place;
      if (each.isOpaque) this.#opaque.set(`${resource.split(".")[0]}/${namespace}/${name}`, each);
      else if (each.uid !== "") this.#byUid.set(each.uid, each);
    }
  }

  find({ place }: Stored, reference: KubernetesObject): Stored | undefined {
    const opaqueIn = (namespace: string): Stored | undefined =>
      this.#opaque.get(`${pluralOf(textAt(reference, "kind"))}/${namespace}/${textAt(reference, "name")}`);
    return this.#byUid.get(textAt(reference, "uid")) ?? opaqueIn(place.namespace) ?? opaqueIn("");
  }

  ownersOf(dependent: Stored): Stored[] {
    return dependent.owners.flatMap((reference) => this.find(dependent, reference) ?? []);
  }
}

/** Returns the objects with all that they own, directly or not. */
export function withDependents(roots: readonly Stored[], objects: readonly Stored[]): Set<Stored> {
  const index = new OwnerIndex(objects);
  const dependents = groupBy(
    objects.flatMap((dependent) => index.ownersOf(dependent).map((owner) => ({ owner, dependent }))),
    ({ owner }) => owner,
  );
  const found = new Set(roots);
  for (const owner of found) for (const { dependent } of dependents.get(owner) ?? []) found.add(dependent);
  return found;
}

/** `Map.groupBy()`, with a type that says that no group is empty. */
export const groupBy = <T, K>(items: Iterable<T>, keyOf: (item: T) => K) =>
  Map.groupBy(items, keyOf) as Map<K, [T, ...T[]]>;

/** Maximum number of objects that a message names. */
const NAMES_MAX = 5;

export function listText(names: readonly string[]): string {
  const more = names.length > NAMES_MAX ? ` and ${names.length - NAMES_MAX} more` : "";
  return `${names.slice(0, NAMES_MAX).join(", ")}${more}`;
}
