// Judges the names in a member's certificate, as those who dial the member do.
import type { X509Certificate } from "node:crypto";
import { isCertificateFor, parseEndpoint } from "@etcd-ts/client/net";

const withDomains = (host: string): string[] => host.split(".").map((_, i, labels) => labels.slice(i).join("."));

/**
 * Returns the member's host if the certificate is for none of its URLs. A client that uses DNS discovery asks for the
 * domain instead. A peer does so only until its first restart, so a peer certificate must name the host.
 */
export function missingHostOf(
  leaf: X509Certificate,
  role: "server" | "peer",
  urls: readonly string[],
): string | undefined {
  const names = { subjectaltname: leaf.subjectAltName ?? "" };
  const isFor = (host: string): boolean =>
    (role === "server" ? withDomains(host) : [host]).some((name) => isCertificateFor(names, name));
  const addresses = urls.map((url) => parseEndpoint(url, true));
  const isUsable = addresses.some(({ host, path, isTls }) => !isTls || path !== undefined || isFor(host));
  return isUsable ? undefined : addresses[0]?.host;
}
