/** Hands the own certificate to OpenSSL, whose security level can refuse files that Go accepts. */
import { createPrivateKey, getFips } from "node:crypto";
import tls, { type SecureContext, type SecureContextOptions } from "node:tls";
import { Certificate } from "./certificate.ts";
import { fileNameOf } from "./credentials.ts";
import { DerReader } from "./der.ts";
import { pemBlocks, TlsFileError, toPem } from "./pem.ts";

const WEAK_HASH = "ERR_SSL_CA_MD_TOO_WEAK";
const SHORT_CA_KEY = "ERR_SSL_CA_KEY_TOO_SMALL";
const REFUSALS: Readonly<Record<string, string>> = {
  ERR_SSL_EE_KEY_TOO_SMALL: "the certificate's key is too short",
  [SHORT_CA_KEY]: "the key of a CA in the chain is too short",
  [WEAK_HASH]: "the hash of a certificate's signature is too weak",
};
/** For FIPS mode, and for the default security level. */
const RSA_BITS_MIN = 2048;
/** RSA and ECDSA. */
const SHA1_SIGNATURES = ["1.2.840.113549.1.1.5", "1.2.840.10045.4.1"];

const codeOf = (error: unknown): string => (error as NodeJS.ErrnoException).code ?? "";
const pemOf = (chain: readonly Certificate[]): string =>
  chain.map(({ der }) => toPem({ type: "CERTIFICATE", der })).join("");

/**
 * Returns what OpenSSL would send: it completes a single certificate from the CA file. Empty if that cannot be told.
 * A spare certificate is too weak for OpenSSL, and the other side does not need it: Go sends none from the CA file, and
 * etcd accepts a root, or an intermediate with a SHA-1 signature, only from its own CA file.
 */
function chainOf({ cert, ca }: SecureContextOptions): Record<"chain" | "spare", Certificate[]> {
  const parse = (bytes: unknown): Certificate[] =>
    bytes instanceof Uint8Array ? pemBlocks({ name: "", bytes }).map(({ der }) => new Certificate(der)) : [];
  try {
    const chain = parse(cert);
    const authorities = chain.length === 1 ? [ca].flat().flatMap(parse) : [];
    for (const { issuer } of chain) {
      chain.push(...authorities.filter((each) => each.subject.equals(issuer) && !chain.includes(each)));
    }
    const spare = chain.slice(1).filter((each) => {
      const isRoot = each.subject.equals(each.issuer);
      if (!isRoot && SHA1_SIGNATURES.includes(new DerReader(each.signatureAlgorithm).oid())) return true;
      const bits = each.x509.publicKey.asymmetricKeyDetails?.modulusLength ?? Infinity;
      return bits < RSA_BITS_MIN && (isRoot || authorities.includes(each));
    });
    return { chain, spare };
  } catch {
    return { chain: [], spare: [] };
  }
}

/** Leaves out the spare certificates, if OpenSSL refuses to send them. */
function createSendable(options: SecureContextOptions): SecureContext {
  const { chain, spare } = chainOf(options);
  if (spare.length === 0) return tls.createSecureContext(options);
  try {
    return tls.createSecureContext({ ...options, cert: pemOf(chain) });
  } catch (error) {
    if (![WEAK_HASH, SHORT_CA_KEY].includes(codeOf(error))) throw error;
    const sent = chain.filter((each) => !spare.includes(each));
    // Only a second certificate keeps OpenSSL from completing the chain again.
    return tls.createSecureContext({ ...options, cert: pemOf(sent.length > 1 ? sent : [...sent, ...sent]) });
  }
}

/** OpenSSL would take a short key, and then fail every handshake that has to sign with it. */
function checkForFips({ cert, key }: SecureContextOptions): void {
  if (!getFips() || !Buffer.isBuffer(cert) || !Buffer.isBuffer(key)) return;
  const bits = createPrivateKey(key).asymmetricKeyDetails?.modulusLength;
  if (bits === undefined || bits >= RSA_BITS_MIN) return;
  throw new TlsFileError(
    `${fileNameOf(cert)}: the RSA key has ${bits} bits, and FIPS mode requires ${RSA_BITS_MIN}; issue a stronger certificate`,
  );
}

/**
 * Like `tls.createSecureContext()`, for the results of `parseKeyPair()`.
 * @throws TlsFileError that names the file and the policy
 */
export function secureContextOf(options: SecureContextOptions): SecureContext {
  checkForFips(options);
  try {
    return createSendable(options);
  } catch (error) {
    const code = codeOf(error);
    if (code === "ERR_SSL_NO_CIPHER_MATCH" && getFips()) {
      throw new Error("FIPS mode allows none of the chosen cipher suites; add one with AES-GCM", { cause: error });
    }
    const cause = REFUSALS[code];
    if (cause === undefined || !(options.cert instanceof Uint8Array)) throw error;
    const policy = "the security level of OpenSSL, which Node or this host's crypto policy sets";
    const text = `${fileNameOf(options.cert)}: ${cause} for ${policy}; issue a stronger certificate (${(error as Error).message})`;
    throw Object.assign(new TlsFileError(text), { code });
  }
}
