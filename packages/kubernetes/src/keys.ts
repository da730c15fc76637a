// Where the API server keeps its objects: `<prefix>/<directory>/[<namespace>/]<name>`. The directory is the plural of a
// built-in kind, and `<group>/<plural>` for a custom resource.
import { toBytes } from "@etcd-ts/cli";
import { ENCRYPTED, PROTOBUF, storedObject } from "./object.ts";
import { CBOR_PREFIX } from "./cbor.ts";
import { startsWith, textAt } from "./values.ts";

/** The default of the API server's --etcd-prefix. */
export const DEFAULT_PREFIX = "/registry";
/** OpenShift keeps the objects of Kubernetes under the first prefix, and its own under the second. */
const OPENSHIFT = ["/kubernetes.io", "/openshift.io"] as const;
export const USUAL_PREFIXES: readonly string[] = [DEFAULT_PREFIX, ...OPENSHIFT];

/** Built-in resources whose directory is not their plural. */
const DIRECTORIES = new Map([
  ["apiservices", "apiregistration.k8s.io/apiservices"],
  ["customresourcedefinitions", "apiextensions.k8s.io/customresourcedefinitions"],
  ["endpoints", "services/endpoints"],
  ["ingresses", "ingress"],
  ["nodes", "minions"],
  ["replicationcontrollers", "controllers"],
  ["services", "services/specs"],
]);
const RESOURCES = new Map([...DIRECTORIES].map(([resource, directory]) => [directory, resource]));

/** The address of an object. */
export interface Place {
  readonly prefix: string;
  /** The plural, followed by `.<group>` for a custom resource. */
  readonly resource: string;
  /** Empty for an object of the whole cluster. */
  readonly namespace: string;
  readonly name: string;
}

/** Returns all prefixes of the control plane with this one. */
export const prefixesOf = (prefix: string): readonly string[] => (prefix === OPENSHIFT[0] ? OPENSHIFT : [prefix]);

/** Returns undefined if no object under one of the prefixes can have this key. */
export function placeOf(key: string, prefixes: readonly string[]): Place | undefined {
  for (const prefix of prefixes) {
    if (!key.startsWith(`${prefix}/`)) continue;
    const parts = key.slice(prefix.length + 1).split("/");
    const [first = "", second] = parts;
    const directory = parts.splice(0, first.includes(".") || first === "services" ? 2 : 1).join("/");
    const name = parts.pop();
    if (!name || parts.length > 1) continue;
    const resource = RESOURCES.get(directory) ?? (first.includes(".") ? `${second}.${first}` : directory);
    return { prefix, resource, namespace: parts[0] ?? "", name };
  }
  return undefined;
}

/** Returns the start of the keys of a resource. */
export function directoryOf({ prefix, resource }: Pick<Place, "prefix" | "resource">): string {
  return `${prefix}/${DIRECTORIES.get(resource) ?? resource.replace(/^([^.]+)\.(.+)$/, "$2/$1")}/`;
}

export const keyOf = (place: Place): string =>
  `${directoryOf(place)}${place.namespace && `${place.namespace}/`}${place.name}`;

/** Returns the place of an object of the whole cluster. */
export const clusterPlace = (prefix: string, resource: string, name: string): Place => ({
  prefix,
  resource,
  namespace: "",
  name,
});

export const namespaceKey = (prefix: string, name: string): string => keyOf(clusterPlace(prefix, "namespaces", name));

/** Names an object as --object and --exclude take it, such as `services/web`. */
export const shortName = ({ resource, name }: Place): string => `${resource}/${name}`;

/** Names an object in a message. */
export const placeText = (place: Place): string => `${shortName(place)}${place.namespace && ` in ${place.namespace}`}`;

const KEY_STARTS = USUAL_PREFIXES.map((prefix) => toBytes(`${prefix}/`));
const JSON_START = toBytes('{"apiVersion":"');

/** Returns whether a value is in a format that only Kubernetes uses. */
export const isKubernetesValue = (value: Uint8Array): boolean =>
  startsWith(value, PROTOBUF) || startsWith(value, ENCRYPTED);

/** Tells the API server's JSON from that of other programs, which may have `kind` and `apiVersion` too, but no UID. */
export function isApiServerValue(value: Uint8Array): boolean {
  if (isKubernetesValue(value)) return true;
  const object = storedObject(value);
  return textAt(object, "metadata", "uid") !== "" || textAt(object, "kind") === "RangeAllocation";
}

/** Returns whether an API server seems to have stored this, under whatever prefix. Decodes nothing. */
export function isKubernetes({ key, value }: { readonly key: Uint8Array; readonly value: Uint8Array }): boolean {
  if (KEY_STARTS.some((start) => startsWith(key, start)) || isKubernetesValue(value)) return true;
  if (!startsWith(value, JSON_START) && !startsWith(value, CBOR_PREFIX)) return false;
  const bytes = Buffer.from(value.buffer, value.byteOffset, value.length);
  return bytes.includes("creationTimestamp") && bytes.includes("uid");
}
