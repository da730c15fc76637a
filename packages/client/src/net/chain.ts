/**
 * Verifies a certificate chain by the rules of Go's crypto/x509, from the start and without using any result of
 * OpenSSL: every signature, validity period, CA constraint, extended key usage and critical extension. Unlike OpenSSL,
 * Go tries every issuer of the right name, and does not look at the leaf's keyUsage or nsCertType. A chain with
 * something that this file does not evaluate is refused.
 */
import type { Certificate } from "./certificate.ts";
import { DerReader, Tag } from "./der.ts";
import { SIGNATURE_CHECKS_MAX } from "./limits.ts";

export type Usage = "serverAuth" | "clientAuth";

/** A certificate is refused. `code` is one of those that Node reports for OpenSSL. */
export class VerifyError extends Error {
  readonly code: string;

  constructor(code: string, message: string) {
    super(message);
    this.code = code;
  }
}

export const NO_ISSUER = "UNABLE_TO_VERIFY_LEAF_SIGNATURE";

const refusal = (reason: string) =>
  new VerifyError("CERT_REJECTED", `tls: failed to verify certificate: x509: ${reason}`);

const KEY_USAGE = "2.5.29.15";
const BASIC_CONSTRAINTS = "2.5.29.19";
const EXTENDED_KEY_USAGE = "2.5.29.37";
const ANY_USAGE = "2.5.29.37.0";
const usages: Readonly<Record<Usage, string>> = { serverAuth: "1.3.6.1.5.5.7.3.1", clientAuth: "1.3.6.1.5.5.7.3.2" };
const KEY_CERT_SIGN = 0x04;

/** May be critical: the three above, subjectAltName, certificatePolicies and cRLDistributionPoints. */
const UNDERSTOOD = new Set([KEY_USAGE, BASIC_CONSTRAINTS, EXTENDED_KEY_USAGE, "2.5.29.17", "2.5.29.32", "2.5.29.31"]);
/** Restrict a chain, critical or not, in ways that only OpenSSL evaluates. */
const NOT_EVALUATED: Readonly<Record<string, string>> = {
  "2.5.29.30": "nameConstraints",
  "2.5.29.33": "policyMappings",
  "2.5.29.36": "policyConstraints",
  "2.5.29.54": "inhibitAnyPolicy",
};

/** RSA and ECDSA with SHA-256, SHA-384 or SHA-512, and Ed25519. */
const STRONG_SIGNATURE = /^1\.(?:2\.840\.113549\.1\.1\.1[123]|2\.840\.10045\.4\.3\.[234]|3\.101\.112)$/;
const RSA_PSS = "1.2.840.113549.1.1.10";
const SHA_2 = /^2\.16\.840\.1\.101\.3\.4\.2\.[123]$/;
const RSA_BITS_MIN = 2048;
const RSA_BITS_MAX = 8192;

function checkSignatureAlgorithm({ signatureAlgorithm }: Certificate): void {
  const fields = new DerReader(signatureAlgorithm);
  const oid = fields.oid();
  const pssHash = oid === RSA_PSS ? fields.sequence().optional(0xa0) : undefined;
  if (pssHash ? SHA_2.test(new DerReader(pssHash.content).sequence().oid()) : STRONG_SIGNATURE.test(oid)) return;
  throw refusal(`cannot verify signature: insecure or unknown algorithm ${oid}`);
}

function checkKey({ x509 }: Certificate): void {
  const { asymmetricKeyType: type, asymmetricKeyDetails: { modulusLength = 0, namedCurve = "" } = {} } = x509.publicKey;
  if (type === "ed25519" || (type === "ec" && /^(?:prime256v1|secp384r1|secp521r1)$/.test(namedCurve))) return;
  if (type === "rsa" && modulusLength >= RSA_BITS_MIN && modulusLength <= RSA_BITS_MAX) return;
  throw refusal(`insecure or unknown key: ${type} ${namedCurve || modulusLength}`);
}

/** Checks what applies to the leaf and to every CA above it. */
function checkAny(certificate: Certificate, usage: Usage, nowMs: number): void {
  if (nowMs < certificate.notBeforeMs) throw new VerifyError("CERT_NOT_YET_VALID", "certificate is not yet valid");
  if (nowMs > certificate.notAfterMs) throw new VerifyError("CERT_HAS_EXPIRED", "certificate has expired");
  for (const [oid, { isCritical }] of certificate.extensions) {
    const name = NOT_EVALUATED[oid];
    if (name) throw new VerifyError("UNHANDLED_CRITICAL_EXTENSION", `a chain with ${name} must satisfy OpenSSL`);
    if (isCritical && !UNDERSTOOD.has(oid)) throw refusal(`unhandled critical extension ${oid}`);
  }
  const allowed = certificate.extension(EXTENDED_KEY_USAGE)?.sequence();
  if (!allowed) return;
  while (allowed.tag !== undefined) if ([usages[usage], ANY_USAGE].includes(allowed.oid())) return;
  throw refusal(`certificate specifies an incompatible key usage: extendedKeyUsage lacks ${usage}`);
}

/** Checks that a certificate may sign, with this many intermediates below it. */
function checkAuthority(authority: Certificate, isAnchor: boolean, intermediates: number): void {
  const constraints = authority.extension(BASIC_CONSTRAINTS)?.sequence();
  // Version 1 has no extensions.
  const isCa = constraints ? Boolean(constraints.optional(Tag.boolean)?.content[0]) : isAnchor && authority.version < 3;
  if (!isCa) throw refusal("certificate is not authorized to sign other certificates: basicConstraints lacks CA:TRUE");
  const keyUsage = authority.extension(KEY_USAGE)?.next(Tag.bits).content;
  if (keyUsage && ((keyUsage[1] ?? 0) & KEY_CERT_SIGN) === 0) {
    throw refusal("certificate is not authorized to sign other certificates: keyUsage lacks keyCertSign");
  }
  const pathLength = constraints?.optional(Tag.integer)?.content;
  if (pathLength && intermediates > pathLength.readIntBE(0, pathLength.length)) {
    throw refusal("too many intermediates for path length constraint in basicConstraints");
  }
}

export function isIssuedBy(certificate: Certificate, issuer: Certificate): boolean {
  return certificate.issuer.equals(issuer.subject) && certificate.x509.verify(issuer.x509.publicKey);
}

export interface ChainOptions {
  /** Trusted, whether self-signed or not. */
  readonly anchors: readonly Certificate[];
  readonly intermediates: readonly Certificate[];
  readonly usage: Usage;
  readonly nowMs: number;
}

/** Returns a valid chain from the leaf to an anchor. Throws if there is none, or a certificate is malformed. */
export function verifyChain(leaf: Certificate, { anchors, intermediates, usage, nowMs }: ChainOptions): Certificate[] {
  checkAny(leaf, usage, nowMs);
  checkKey(leaf);
  if (anchors.some(({ der }) => der.equals(leaf.der))) return [leaf];
  const candidates = [...anchors, ...intermediates];
  let checks = 0;
  let firstProblem: unknown;
  const extend = (chain: readonly Certificate[], last: Certificate): Certificate[] | undefined => {
    for (const [i, issuer] of candidates.entries()) {
      if (!issuer.subject.equals(last.issuer) || chain.some(({ der }) => der.equals(issuer.der))) continue;
      if (++checks > SIGNATURE_CHECKS_MAX) return undefined;
      const isAnchor = i < anchors.length;
      try {
        checkKey(issuer);
        if (!isIssuedBy(last, issuer)) continue;
        checkSignatureAlgorithm(last);
        checkAny(issuer, usage, nowMs);
        checkAuthority(issuer, isAnchor, chain.length - 1);
      } catch (error) {
        firstProblem ??= error;
        continue;
      }
      const whole = isAnchor ? [...chain, issuer] : extend([...chain, issuer], issuer);
      if (whole) return whole;
    }
    return undefined;
  };
  const chain = extend([leaf], leaf);
  if (chain) return chain;
  throw firstProblem ?? new VerifyError(NO_ISSUER, "unable to verify the first certificate");
}
