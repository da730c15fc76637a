// Maps between pods and the addresses under which their members are known inside Kubernetes.
import { parseEndpoint } from "@etcd-ts/client/net";
import type { EtcdPod } from "./settings.ts";
import { hostOf } from "../members/member-urls.ts";

const DEFAULT_CLIENT_PORT = 2379;

/** Returns the URLs of a setting, without those that have a variable of unknown value. */
const urlsOf = ({ settings }: EtcdPod, name: string): string[] =>
  settings.list(name).filter((url) => /^https?:\/\/[^\s$'"]+:\d+\/?$/.test(url));

/** Returns the name that the headless Service of its StatefulSet gives a pod, without the cluster's domain. */
const dnsNameOf = ({ pod: { metadata, spec } }: EtcdPod): string =>
  spec.subdomain ? `${metadata.name}.${spec.subdomain}.${metadata.namespace}.svc` : metadata.name;

/** Returns whether a host means "this machine", and so is the same for all pods. */
const isLocal = (host: string): boolean => ["localhost", "127.0.0.1", "::1", "0.0.0.0", "::"].includes(host);

/** If the pod's spec does not show etcd's settings, the container's ports decide. */
export function clientPortsOf(own: EtcdPod): number[] {
  const advertised = urlsOf(own, "advertise-client-urls").map((url) => parseEndpoint(url, false).port);
  const declared = own.container.ports?.find(({ name }) => name?.includes("client"))?.containerPort;
  return advertised.length > 0 ? advertised : [declared ?? DEFAULT_CLIENT_PORT];
}

/** `kubectl port-forward` connects to localhost in the pod. On the host's network, another etcd may listen there. */
export function listensOnLocalhost(own: EtcdPod): boolean {
  const urls = urlsOf(own, "listen-client-urls");
  return (
    urls.length < own.settings.list("listen-client-urls").length || urls.length === 0 || urls.map(hostOf).some(isLocal)
  );
}

/** Returns the pods that a host stands for: one for a pod's own name, and several for a Service. */
export function podsAt(host: string, all: readonly EtcdPod[]): EtcdPod[] {
  const name = `${host.toLowerCase().replace(/\.$/, "")}.`;
  const isOwnName = (each: EtcdPod): boolean => {
    const own = `${dnsNameOf(each)}.`;
    return own.startsWith(name) || (own.endsWith(".svc.") && name.startsWith(own)) || host === each.pod.status.podIP;
  };
  const isAdvertisedBy = (each: EtcdPod): boolean =>
    ["advertise-client-urls", "initial-advertise-peer-urls"].some((setting) =>
      urlsOf(each, setting).some((url) => `${hostOf(url)}.` === name),
    );
  if (isLocal(host)) return [...all];
  return all.some(isOwnName) ? all.filter(isOwnName) : all.filter(isAdvertisedBy);
}

/** Returns an endpoint that leads only to this pod. It prefers the names that the member's certificate is likely to have. */
export function endpointOf(own: EtcdPod, all: readonly EtcdPod[]): string {
  const isOwn = (url: string): boolean =>
    !isLocal(hostOf(url)) && podsAt(hostOf(url), all).every((each) => each === own);
  const urls = urlsOf(own, "advertise-client-urls");
  const advertised = urls.find(isOwn);
  if (advertised) return advertised;

  const peer = urlsOf(own, "initial-advertise-peer-urls").find(isOwn);
  const scheme = urls[0] ? `${new URL(urls[0]).protocol}//` : "";
  return `${scheme}${peer ? new URL(peer).hostname : dnsNameOf(own)}:${clientPortsOf(own)[0]}`;
}
