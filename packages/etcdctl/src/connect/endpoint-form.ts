// Tells a mistyped endpoint from one that is merely unreachable.
import { canonicalIp, parseEndpoint } from "@etcd-ts/client/net";

const PORT_MAX = 65_535;

/** Returns false if no connection to the endpoint can succeed, as with an unknown scheme. Looks up no name. */
export function isWellFormed(endpoint: string): boolean {
  const { path, host, port } = parseEndpoint(endpoint, false);
  if (path !== undefined) return path !== "";
  return port <= PORT_MAX && (/^[^\s/:;]+$/.test(host) || canonicalIp(host) !== undefined);
}
