// Finds the CA whose expiry ends a chain of certificates.
import { X509Certificate } from "node:crypto";
import { shellCommand, terminalText } from "@etcd-ts/cli";
import { pemBlocks } from "@etcd-ts/client/net";
import type { Certificate } from "./measurements.ts";

/** A server chooses its chain, so the search needs a bound. Go has the same. */
const SIGNATURE_CHECKS_MAX = 100;
/** `openssl x509` would print only the first certificate of its input. */
const PRINT_DATES =
  "openssl crl2pkcs7 -nocrl -certfile /dev/stdin | openssl pkcs7 -print_certs -text -noout | grep -E 'Not After|Subject:'";

export interface CaFile {
  readonly name: string;
  readonly trusted: readonly X509Certificate[];
}

export const certificatesIn = (bytes: Uint8Array | undefined): X509Certificate[] =>
  bytes ? pemBlocks({ name: "", bytes }).map(({ der }) => new X509Certificate(der)) : [];

/** Returns a server's certificate, followed by the others that it has sent. */
export const presentedWith = (certificate: X509Certificate | undefined): X509Certificate[] =>
  certificate ? [certificate, ...presentedWith(certificate.issuerCertificate)] : [];

export const datesOf = ({ validFrom, validTo }: X509Certificate): Pick<Certificate, "validFromMs" | "validToMs"> => ({
  validFromMs: Date.parse(validFrom),
  validToMs: Date.parse(validTo),
});

const byExpiry = (certificates: readonly X509Certificate[]): X509Certificate[] =>
  certificates.toSorted((a, b) => Date.parse(a.validTo) - Date.parse(b.validTo));

/**
 * Returns the CA that expires first, in the chain that lasts longest: one that has been renewed, or that no chain needs,
 * does not count. If no chain reaches a trusted CA, only the leaf's issuer is known to be needed.
 */
function limitingAuthority(
  [leaf, ...presented]: readonly X509Certificate[],
  trusted: readonly X509Certificate[],
): X509Certificate | undefined {
  if (!leaf || trusted.some(({ raw }) => raw.equals(leaf.raw))) return undefined;
  // A trusted CA ends the chain, also if the server sends a copy of it.
  const candidates = [
    ...trusted,
    ...presented.filter((each) => ![leaf, ...trusted].some(({ raw }) => raw.equals(each.raw))),
  ];
  let checks = 0;
  const issuersOf = (certificate: X509Certificate): X509Certificate[] =>
    candidates.filter(
      (each) => certificate.checkIssued(each) && ++checks <= SIGNATURE_CHECKS_MAX && certificate.verify(each.publicKey),
    );
  const limitsOf = (issuer: X509Certificate, below: readonly X509Certificate[]): X509Certificate[] => {
    if (below.includes(issuer)) return [];
    const chain = [...below, issuer];
    return trusted.includes(issuer)
      ? byExpiry(chain).slice(0, 1)
      : issuersOf(issuer).flatMap((next) => limitsOf(next, chain));
  };

  const issuers = issuersOf(leaf);
  const limits = issuers.flatMap((issuer) => limitsOf(issuer, []));
  return byExpiry(limits.length > 0 ? limits : issuers).at(-1);
}

/**
 * Returns the CA that limits a chain, if one is known.
 * @param printChain a command that prints the chain as PEM
 */
export function authorityOf(
  chain: readonly X509Certificate[],
  printChain: string,
  { name: caFile, trusted }: CaFile,
): Certificate[] {
  const authority = limitingAuthority(chain, trusted);
  if (!authority) return [];
  const title = `CA certificate "${terminalText((authority.subject ?? "").replaceAll("\n", ", "))}"`;
  const source = trusted.includes(authority) ? shellCommand(["cat", caFile]) : printChain;
  return [
    { title, isAuthority: true, ...datesOf(authority), member: undefined, command: `${source} | ${PRINT_DATES}` },
  ];
}
