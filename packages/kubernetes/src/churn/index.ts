/** Recognizes the keys that Kubernetes deletes in large numbers as part of its work. Needs none of the large tables. */
import { fromBytes } from "@etcd-ts/cli";

const RESOURCES = [
  ...["certificatesigningrequests", "controllerrevisions", "endpointslices", "events", "ipaddresses", "jobs"],
  ...["leases", "masterleases", "pods", "replicasets", "volumeattachments"],
];
const CHURNING = new RegExp(`^(.*?)/(?:${RESOURCES.join("|")})/[^/]+(?:/[^/]+)?$`);

/** Returns a test for keys, which learns an unusual --etcd-prefix from the values that it sees. */
export function churnTest(): (key: Uint8Array, value: Uint8Array) => boolean {
  const prefixes = new Set(["/registry", "/kubernetes.io"]);
  return (key, value) => {
    const prefix = CHURNING.exec(fromBytes(key))?.[1];
    if (prefix === undefined) return false;
    if (/^k8s[\0:]/.test(fromBytes(value.subarray(0, 4)))) prefixes.add(prefix);
    return prefixes.has(prefix);
  };
}
