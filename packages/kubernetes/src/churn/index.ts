/** Which resources of Kubernetes come and go, and which are never expendable. Needs none of the large tables. */
import { fromBytes } from "@etcd-ts/cli";

/**
 * - `churning`: deleted in large numbers as part of Kubernetes' work
 * - `neverRestored`: does not come back, even with its namespace
 * - `transient`: deleted when its work is done
 * - `scaled`: its owner decides how many there are, and deletes any that it does not want
 * - `recreated`: a controller makes it again, although it is not the owner
 * - `precious`: its loss is a loss of data
 * - `disk`: stands for a disk, so its deletion is never routine
 * - `lingering`: its deletion can be held up for long, so that it matters before the key is gone
 */
type Role = "churning" | "neverRestored" | "transient" | "scaled" | "recreated" | "precious" | "disk" | "lingering";

const ROLES: ReadonlyMap<string, readonly Role[]> = new Map<string, readonly Role[]>([
  ["certificaterequests.cert-manager.io", ["scaled"]],
  ["certificatesigningrequests", ["churning", "transient"]],
  ["controllerrevisions", ["churning", "scaled"]],
  ["customresourcedefinitions", ["lingering"]],
  ["endpoints", ["recreated"]],
  ["endpointslices", ["churning", "scaled"]],
  ["events", ["churning", "neverRestored"]],
  ["ipaddresses", ["churning", "neverRestored"]],
  ["jobs", ["churning", "transient", "scaled"]],
  ["leases", ["churning", "transient", "recreated"]],
  ["masterleases", ["churning", "neverRestored"]],
  ["namespaces", ["lingering"]],
  ["peerserverleases", ["neverRestored"]],
  ["persistentvolumeclaims", ["precious", "disk", "lingering"]],
  ["persistentvolumes", ["precious", "disk", "lingering"]],
  ["pods", ["churning", "scaled"]],
  ["replicasets", ["churning", "scaled"]],
  ["secrets", ["precious"]],
  ["volumeattachments", ["churning", "transient"]],
]);

export const hasRole = ({ resource }: { readonly resource: string }, role: Role): boolean =>
  ROLES.get(resource)?.includes(role) ?? false;

/** Returns a pattern for the keys of the resources with a role. Its group is the API server's prefix. */
export function keysWithRole(role: Role): RegExp {
  const resources = [...ROLES.keys()].filter((resource) => hasRole({ resource }, role));
  return new RegExp(`^(.*?)/(?:${resources.join("|")})/[^/]+(?:/[^/]+)?$`);
}

/** Returns a test for churning keys, which learns an unusual --etcd-prefix from the values that it sees. */
export function churnTest(): (key: Uint8Array, value: Uint8Array) => boolean {
  const [prefixes, churning] = [new Set(["/registry", "/kubernetes.io"]), keysWithRole("churning")];
  return (key, value) => {
    const prefix = churning.exec(fromBytes(key))?.[1];
    if (prefix === undefined) return false;
    if (/^k8s[\0:]/.test(fromBytes(value.subarray(0, 4)))) prefixes.add(prefix);
    return prefixes.has(prefix);
  };
}
