// Decides by their text alone whether endpoints are those of a context.
import { endpointKey, parseEndpoint } from "@etcd-ts/client/net";
import { type KubeScope, namesPods, statefulSetsOf } from "../connect/pod-endpoints.ts";
import type { SavedContext } from "./file.ts";

/** Takes localhost for 127.0.0.1. */
const addressOf = (endpoint: string): string => endpointKey(endpoint).replace(/^localhost:/, "127.0.0.1:");

/** An address that is saved with TLS does not count without it, because a password would then travel in plain text. */
export function listsEndpoints(saved: SavedContext, endpoints: readonly string[]): boolean {
  if (namesPods(endpoints))
    return statefulSetsOf(endpoints).every((set) => statefulSetsOf(saved.endpoints).includes(set));
  const hasTls = saved.cacert !== undefined || saved.cert !== undefined || saved["insecure-transport"] === false;
  const isTls = (endpoint: string): boolean => parseEndpoint(endpoint, hasTls).isTls;
  const isListed = (given: string): boolean =>
    saved.endpoints.some((own) => addressOf(own) === addressOf(given) && (isTls(given) || !isTls(own)));
  return endpoints.every(isListed);
}

/** The API server's URL identifies a Kubernetes cluster, because many kubeconfig files give their context the same name. */
export function isInScope(saved: SavedContext, scope: KubeScope): boolean {
  const names = ["kube-namespace", saved["kube-server"] === undefined ? "kube-context" : "kube-server"] as const;
  return names.every((name) => (saved[name] ?? "") === scope[name]);
}
