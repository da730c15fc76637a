/**
 * Verifies a certificate chain by the rules of Go's crypto/x509 (as of Go 1.26), from the start and without using any
 * result of OpenSSL, whose rules differ in both directions.
 */
import type { Certificate } from "./certificate.ts";
import { forbiddenName, hasValidPolicy } from "./constraints.ts";
import { DerReader, Tag } from "./der.ts";
import { basicConstraintsOf, checkWellFormed, countOf, extendedKeyUsagesOf, Oid } from "./extensions.ts";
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

export const refusal = (reason: string) =>
  new VerifyError("CERT_REJECTED", `tls: failed to verify certificate: x509: ${reason}`);

const ANY_USAGE = "2.5.29.37.0";
const usages: Readonly<Record<Usage, string>> = { serverAuth: "1.3.6.1.5.5.7.3.1", clientAuth: "1.3.6.1.5.5.7.3.2" };
const KEY_CERT_SIGN = 0x04;
const NULL_TAG = 5;

/** RSA and ECDSA with SHA-256, SHA-384 or SHA-512, and Ed25519. */
const STRONG_SIGNATURE = /^1\.(?:2\.840\.113549\.1\.1\.1[123]|2\.840\.10045\.4\.3\.[234]|3\.101\.112)$/;
const RSA_PSS = "1.2.840.113549.1.1.10";
const MGF1 = "1.2.840.113549.1.1.8";
/** Go accepts RSA-PSS only with a salt as long as the hash: SHA-256, SHA-384 or SHA-512. */
const PSS_SALT_BYTES: Readonly<Record<string, number>> = {
  "2.16.840.1.101.3.4.2.1": 32,
  "2.16.840.1.101.3.4.2.2": 48,
  "2.16.840.1.101.3.4.2.3": 64,
};
const RSA_BITS_MIN = 1024;
const RSA_BITS_MAX = 8192;

function isUsualPss(parameters: DerReader): boolean {
  const [hash, mask, salt] = [0xa0, 0xa1, 0xa2].map((tag) => parameters.optional(tag)?.content);
  if (!hash || !mask || !salt) return false;
  const hashOid = new DerReader(hash).sequence().oid();
  const generator = new DerReader(mask).sequence();
  const hasSameHash = generator.oid() === MGF1 && generator.sequence().oid() === hashOid;
  return hasSameHash && countOf(new DerReader(salt).next(Tag.integer)) === PSS_SALT_BYTES[hashOid];
}

function checkSignatureAlgorithm({ signatureAlgorithm }: Certificate): void {
  const fields = new DerReader(signatureAlgorithm);
  const oid = fields.oid();
  if (oid === RSA_PSS ? isUsualPss(fields.sequence()) : STRONG_SIGNATURE.test(oid)) return;
  throw refusal(`cannot verify signature: insecure or unknown algorithm ${oid}`);
}

function checkKey({ x509, publicKey }: Certificate): void {
  const { asymmetricKeyType: type, asymmetricKeyDetails: details = {} } = x509.publicKey;
  const { modulusLength: bits = 0, publicExponent = 0n, namedCurve = "" } = details;
  const fields = new DerReader(publicKey);
  const algorithm = fields.sequence();
  algorithm.oid();
  // Go reads neither a curve that is given by its parameters, nor a compressed point.
  const isPlainCurve = algorithm.tag === Tag.oid && fields.next(Tag.bits).content[1] === 4;
  if (type === "ed25519") return;
  if (type === "ec" && isPlainCurve && /^(?:secp224r1|prime256v1|secp384r1|secp521r1)$/.test(namedCurve)) return;
  const isPlainRsa = algorithm.tag === NULL_TAG && publicExponent > 1n && publicExponent < 2n ** 31n;
  if (type === "rsa" && isPlainRsa && bits >= RSA_BITS_MIN && bits <= RSA_BITS_MAX) return;
  throw refusal(`insecure, unknown or unusually encoded key: ${type} ${namedCurve || bits}`);
}

/** A certificate that names no extended key usage may be used for anything. */
export function allowsUsage(certificate: Certificate, usage: Usage): boolean {
  const allowed = extendedKeyUsagesOf(certificate);
  return allowed.length === 0 || allowed.includes(usages[usage]) || allowed.includes(ANY_USAGE);
}

/** Checks what applies to the leaf and to every CA above it. */
export function checkAny(certificate: Certificate, usage: Usage, nowMs: number): void {
  if (nowMs < certificate.notBeforeMs) throw new VerifyError("CERT_NOT_YET_VALID", "certificate is not yet valid");
  if (nowMs > certificate.notAfterMs) throw new VerifyError("CERT_HAS_EXPIRED", "certificate has expired");
  try {
    checkWellFormed(certificate);
  } catch (error) {
    throw refusal((error as Error).message);
  }
  checkKey(certificate);
  if (allowsUsage(certificate, usage)) return;
  throw refusal(`certificate specifies an incompatible key usage: extendedKeyUsage lacks ${usage}`);
}

/** Checks that a certificate may sign, with this many intermediates below it. */
function checkAuthority(authority: Certificate, isAnchor: boolean, intermediates: number): void {
  const constraints = basicConstraintsOf(authority);
  // Version 1 has no extensions.
  const isCa = constraints?.isCa ?? (isAnchor && authority.version < 3);
  if (!isCa) throw refusal("certificate is not authorized to sign other certificates: basicConstraints lacks CA:TRUE");
  const keyUsage = authority.extension(Oid.keyUsage)?.next(Tag.bits).content;
  // Go takes a keyUsage without any bit for an absent one.
  if (keyUsage?.subarray(1).some((bits) => bits !== 0) && ((keyUsage[1] ?? 0) & KEY_CERT_SIGN) === 0) {
    throw refusal("certificate is not authorized to sign other certificates: keyUsage lacks keyCertSign");
  }
  if (intermediates > (constraints?.pathLength ?? intermediates)) {
    throw refusal("too many intermediates for path length constraint in basicConstraints");
  }
}

function checkConstraints(chain: readonly Certificate[], host: string | undefined): void {
  const name = forbiddenName(chain, host);
  if (name !== undefined)
    throw refusal(
      `a root or intermediate certificate is not authorized to sign for this name: its nameConstraints forbid ${JSON.stringify(name)}`,
    );
  if (!hasValidPolicy(chain))
    throw refusal("no valid chains built: the chain lacks a policy that policyConstraints requires");
}

/** Go takes such certificates for one, which occurs only once in a chain. */
function isSameEntity(a: Certificate, b: Certificate): boolean {
  const [namesA, namesB] = [a, b].map(({ extensions }) => extensions.get(Oid.alternativeNames)?.value.toString("hex"));
  return a.subject.equals(b.subject) && a.publicKey.equals(b.publicKey) && namesA === namesB;
}

export interface ChainOptions {
  /** Trusted, whether self-signed or not. */
  readonly anchors: readonly Certificate[];
  readonly intermediates: readonly Certificate[];
  readonly usage: Usage;
  readonly nowMs: number;
  /** A host name that only the leaf's common name vouches for. The name constraints apply to it too. */
  readonly commonName?: string | undefined;
}

/** Returns a valid chain to an anchor, from a leaf that has passed {@link checkAny}. Throws if there is none. */
export function verifyChain(leaf: Certificate, options: ChainOptions): Certificate[] {
  const { anchors, intermediates, usage, nowMs, commonName } = options;
  if (anchors.some(({ der }) => der.equals(leaf.der))) return [leaf];
  const candidates = [...anchors, ...intermediates];
  let checks = 0;
  let firstProblem: unknown;
  const extend = (chain: readonly Certificate[], last: Certificate): Certificate[] | undefined => {
    for (const [i, issuer] of candidates.entries()) {
      if (!issuer.subject.equals(last.issuer) || chain.some((below) => isSameEntity(below, issuer))) continue;
      if (++checks > SIGNATURE_CHECKS_MAX) return undefined;
      const isAnchor = i < anchors.length;
      try {
        // First, because a signature with a huge key takes long.
        checkKey(issuer);
        if (!last.x509.verify(issuer.x509.publicKey)) continue;
        checkSignatureAlgorithm(last);
        checkAny(issuer, usage, nowMs);
        checkAuthority(issuer, isAnchor, chain.length - 1);
        if (isAnchor) checkConstraints([...chain, issuer], commonName);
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
