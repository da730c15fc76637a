// Reads what decides whether others accept a member's certificate, apart from its dates.
import type { X509Certificate } from "node:crypto";
import { Certificate, isCertificateFor, parseEndpoint } from "@etcd-ts/client/net";
import type { Fitness, Issuer } from "./measurements.ts";

const ANY_USAGE = "2.5.29.37.0";
const SERVER_AUTH = "1.3.6.1.5.5.7.3.1";
const CLIENT_AUTH = "1.3.6.1.5.5.7.3.2";
const AUTHORITY_KEY_ID = "2.5.29.35";
const KEY_ID_TAG = 0x80;

/** Members with --auto-tls or --peer-auto-tls make such a certificate, and nobody verifies it. */
const isAutomatic = ({ subject, issuer }: X509Certificate): boolean => subject === "O=etcd" && issuer === subject;

function issuerOf({ raw, issuer = "" }: X509Certificate): Issuer {
  const keyId = new Certificate(raw).extension(AUTHORITY_KEY_ID)?.sequence().optional(KEY_ID_TAG);
  return { name: issuer.replaceAll("\n", ", "), keyId: keyId?.content.toString("hex") };
}

/** With DNS discovery, etcd asks for the name of the domain instead of the host's. */
const withDomains = (host: string): string[] => host.split(".").map((_, i, labels) => labels.slice(i).join("."));

/**
 * Returns undefined for a certificate that is not meant to be verified.
 * @param urls where the member presents it
 */
export function fitnessOf(
  chain: readonly X509Certificate[],
  role: Fitness["role"],
  urls: readonly string[],
): Fitness | undefined {
  const [leaf] = chain;
  if (!leaf || isAutomatic(leaf)) return undefined;

  // Node's keyUsage is the extended one. A certificate without it may be used for anything.
  const usages = leaf.keyUsage ?? [ANY_USAGE];
  const addresses = urls.map((url) => parseEndpoint(url, true));
  const names = { subjectaltname: leaf.subjectAltName ?? "" };
  const isNamed = addresses.some(
    ({ host, path, isTls }) =>
      !isTls || path !== undefined || withDomains(host).some((name) => isCertificateFor(names, name)),
  );
  return {
    role,
    allowsServer: usages.includes(SERVER_AUTH) || usages.includes(ANY_USAGE),
    allowsClient: usages.includes(CLIENT_AUTH) || usages.includes(ANY_USAGE),
    missingHost: isNamed ? undefined : addresses[0]?.host,
    issuers: chain.map(issuerOf),
  };
}
