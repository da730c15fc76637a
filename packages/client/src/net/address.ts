/** Compares IP addresses as addresses, and host names with the names in a certificate. */
import { isIP, SocketAddress } from "node:net";
import type { PeerCertificate } from "node:tls";

/** Returns the one form of an IP address in which Go prints it, without a zone; undefined if it is none. */
export function canonicalIp(text: string): string | undefined {
  const address = text.replace(/^\[(.*)\]$/, "$1").replace(/%.*$/, "");
  const version = isIP(address);
  if (version !== 6) return version === 4 ? address : undefined;
  return new SocketAddress({ address, family: "ipv6" }).address.replace(/^::ffff:(?=\d+\.)/, "");
}

export function isLoopback(host: string): boolean {
  return host.toLowerCase() === "localhost" || /^(?:127\.|::1$)/.test(canonicalIp(host) ?? "");
}

/**
 * Returns the host to pass to `listen()`. As in Go, every spelling of "any address" means IPv4 and IPv6, which Node
 * gives, where the system has IPv6, if there is no host.
 */
export function listenHost(host: string): string | undefined {
  if (host === "" || ["0.0.0.0", "::"].includes(canonicalIp(host) ?? "")) return undefined;
  return host === "localhost" ? "127.0.0.1" : host;
}

type Named = Pick<PeerCertificate, "subjectaltname">;

/** Parses a certificate's subjectAltName in Node's format, which puts unusual values in JSON quotes. */
export function alternativeNames(certificate: Named): {
  readonly dns: readonly string[];
  readonly ip: readonly string[];
} {
  const dns: string[] = [];
  const ip: string[] = [];
  const names = /([^:,]+):("(?:[^"\\]|\\.)*"|[^,]*)(?:, |$)/g;
  for (const [, kind, value = ""] of (certificate.subjectaltname ?? "").matchAll(names)) {
    if (kind === "DNS") dns.push(value.startsWith('"') ? (JSON.parse(value) as string) : value);
    else if (kind === "IP Address") ip.push(canonicalIp(value) ?? value);
  }
  return { dns, ip };
}

/** Matches a host name against a certificate name as Go does: exactly, or with a leading `*.` for one label. */
export function matchesName(pattern: string, host: string): boolean {
  const wanted = host.toLowerCase().replace(/\.$/, "");
  const name = pattern.toLowerCase();
  if (!/^\w[\w-]*(?:\.\w[\w-]*)*$/.test(wanted) || name.endsWith("."))
    return wanted !== "" && name === host.toLowerCase();
  return name === wanted || name === wanted.replace(/^[^.]+\./, "*.");
}

/** Returns whether a certificate is for this host name or IP address. */
export function isCertificateFor(certificate: Named, host: string): boolean {
  const { dns, ip } = alternativeNames(certificate);
  const address = canonicalIp(host);
  return address === undefined ? dns.some((name) => matchesName(name, host)) : ip.includes(address);
}
