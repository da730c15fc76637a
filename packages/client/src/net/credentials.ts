/** Checks certificates, keys and CAs, and rewrites them as the plain PEM that OpenSSL reads. Errors start as Go's do. */
import { createPrivateKey, type KeyObject, X509Certificate } from "node:crypto";
import { DerReader, Tag } from "./der.ts";
import { describeContent, fileError, type PemBlock, pemBlocks, type TlsFile, TlsFileError, toPem } from "./pem.ts";

const isCertificate = ({ type }: PemBlock): boolean => /^(?:X509 |TRUSTED )?CERTIFICATE$/.test(type);
const isKey = ({ type }: PemBlock): boolean => type.endsWith("PRIVATE KEY");

/** Returns an error whose Go text is enough to find the cause. */
const plainError = (goText: string, ...files: TlsFile[]): TlsFileError =>
  new TlsFileError(`${goText} (${files.map(({ name }) => name).join(", ")})`, goText);

function missingBlock(file: TlsFile, blocks: readonly PemBlock[], input: "certificate" | "key"): TlsFileError {
  const types = blocks.slice(0, 8).map(({ type }) => type);
  const wanted = input === "key" ? 'PEM block with type ending in "PRIVATE KEY"' : '"CERTIFICATE" PEM block';
  const goText =
    types.length === 0
      ? `tls: failed to find any PEM data in ${input} input`
      : `tls: failed to find ${wanted} in ${input} input after skipping PEM blocks of the following types: [${types.join(" ")}]`;
  return fileError(goText, file, blocks[0]?.line, describeContent(file, blocks));
}

function certificateOf(file: TlsFile, block: PemBlock): X509Certificate {
  try {
    return new X509Certificate(toPem(block));
  } catch {
    throw fileError("x509: malformed certificate", file, block.line, "the block is damaged or lacks lines");
  }
}

/** Parses a block that holds a private key. @throws TlsFileError */
export function privateKeyOf(file: TlsFile, block: PemBlock): KeyObject {
  const fail = (cause: string) => fileError("tls: failed to parse private key", file, block.line, cause);
  if (block.isEncrypted) throw fail("the key has a passphrase; remove it with openssl pkey");
  if (block.type.startsWith("OPENSSH")) throw fail("it is in OpenSSH's format; convert it with ssh-keygen -p -m pem");
  // Like Go, tries every format whatever the block is called.
  for (const type of ["pkcs8", "pkcs1", "sec1"] as const) {
    try {
      return createPrivateKey({ key: block.der, format: "der", type });
    } catch {
      // Try the next format.
    }
  }
  throw fail("the block is damaged or lacks lines");
}

/** The results of {@link parseKeyPair}, by certificate. Files are checked when they are read, and again when used. */
const checkedPairs = new WeakMap<Uint8Array, { readonly cert: Buffer; readonly key: Buffer }>();

const fileNames = new WeakMap<Uint8Array, string>();

/** Returns the name of the file from which {@link parseKeyPair} has made a certificate. */
export const fileNameOf = (cert: Uint8Array): string => fileNames.get(cert) ?? "tls.cert";

/** Returns a certificate with its intermediates, and its key. The two may be the same file. @throws TlsFileError */
export function parseKeyPair(certFile: TlsFile, keyFile: TlsFile): { readonly cert: Buffer; readonly key: Buffer } {
  const checked = checkedPairs.get(certFile.bytes);
  if (checked?.key === keyFile.bytes) return checked;
  const inCertFile = pemBlocks(certFile);
  const chain = inCertFile.filter(isCertificate);
  if (chain.length === 0) {
    if (!inCertFile.some(isKey)) throw missingBlock(certFile, inCertFile, "certificate");
    const goText =
      "tls: failed to find certificate PEM data in certificate input, but did find a private key; PEM inputs may have been switched";
    throw plainError(goText, certFile);
  }
  const inKeyFile = pemBlocks(keyFile);
  const keyBlock = inKeyFile.find(isKey);
  if (!keyBlock) {
    if (!inKeyFile.some(isCertificate)) throw missingBlock(keyFile, inKeyFile, "key");
    throw plainError("tls: found a certificate rather than a key in the PEM for the private key", keyFile);
  }
  const certificates = chain.map((block) => certificateOf(certFile, block));
  const key = privateKeyOf(keyFile, keyBlock);
  const own = certificates.findIndex((certificate) => certificate.checkPrivateKey(key));
  const mismatch = "tls: private key does not match public key";
  if (own < 0) throw plainError(mismatch, certFile, keyFile);
  if (own > 0)
    throw fileError(mismatch, certFile, chain[own]?.line, "the key's certificate must come first in the file");
  const pair = {
    cert: Buffer.from(chain.map(toPem).join("")),
    key: Buffer.from(key.export({ type: "pkcs8", format: "pem" })),
  };
  checkedPairs.set(pair.cert, pair);
  fileNames.set(pair.cert, certFile.name);
  return pair;
}

/** Returns the certificates of a CA file; other blocks are skipped. @throws TlsFileError if there is none */
export function parseAuthorities(file: TlsFile): Buffer {
  const blocks = pemBlocks(file);
  const certificates = blocks.filter(isCertificate);
  if (certificates.length === 0) {
    const goText = blocks.some(isKey) ? "x509: malformed tbs certificate" : "tls: found no CA certificate";
    throw fileError(goText, file, blocks[0]?.line, describeContent(file, blocks));
  }
  for (const block of certificates) certificateOf(file, block);
  return Buffer.from(certificates.map((block) => toPem(withoutTrustSettings(file, block))).join(""));
}

/** The OIDs serverAuth and anyExtendedKeyUsage. */
const TLS_USES = ["2b06010505070301", "551d2500"];
const REJECTED_USES = 0xa0;

/** Turns OpenSSL's TRUSTED CERTIFICATE into a plain one. @throws TlsFileError if its settings restrict its use for TLS */
function withoutTrustSettings(file: TlsFile, block: PemBlock): PemBlock {
  if (!block.type.startsWith("TRUSTED")) return block;
  const reader = new DerReader(block.der);
  const { whole: der } = reader.next(Tag.sequence);
  for (const settings = reader.tag === undefined ? reader : reader.sequence(); settings.tag !== undefined;) {
    const { tag, content } = settings.next();
    const lacksTls = tag === Tag.sequence && !TLS_USES.some((oid) => content.includes(oid, 0, "hex"));
    if (tag !== REJECTED_USES && !lacksTls) continue;
    const cause = "its trust settings restrict its use; to trust it anyway, convert it with openssl x509";
    throw fileError("x509: malformed certificate", file, block.line, cause);
  }
  return { ...block, type: "CERTIFICATE", der };
}
