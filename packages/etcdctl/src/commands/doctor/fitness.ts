// Reads what decides whether others accept a member's certificate, apart from its dates.
import type { X509Certificate } from "node:crypto";
import { allowsUsage, Certificate } from "@etcd-ts/client/net";
import { missingHostOf } from "../../members/certificate-names.ts";
import type { Fitness, Issuer } from "./measurements.ts";

const AUTHORITY_KEY_ID = "2.5.29.35";
const KEY_ID_TAG = 0x80;

/** Members with --auto-tls or --peer-auto-tls make such a certificate, and nobody verifies it. */
const isAutomatic = ({ subject, issuer }: X509Certificate): boolean => subject === "O=etcd" && issuer === subject;

function issuerOf({ raw, issuer = "" }: X509Certificate): Issuer {
  const keyId = new Certificate(raw).extension(AUTHORITY_KEY_ID)?.sequence().optional(KEY_ID_TAG);
  return { name: issuer.replaceAll("\n", ", "), keyId: keyId?.content.toString("hex") };
}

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

  const certificate = new Certificate(leaf.raw);
  return {
    role,
    allowsServer: allowsUsage(certificate, "serverAuth"),
    allowsClient: allowsUsage(certificate, "clientAuth"),
    missingHost: missingHostOf(leaf, role, urls),
    issuers: chain.map(issuerOf),
  };
}
