/** Decides whether the other side of a TLS connection is trusted. Only chain.ts does that, never OpenSSL. */
import type { PeerCertificate, SecureContextOptions, TLSSocket } from "node:tls";
import { Certificate } from "./certificate.ts";
import { checkAny, refusal, type Usage, VerifyError, verifyChain } from "./chain.ts";
import { DerReader } from "./der.ts";
import { alternativeNamesOf, NameTag } from "./extensions.ts";
import { KNOWN_INTERMEDIATES_MAX, PRESENTED_INTERMEDIATES_MAX } from "./limits.ts";
import { pemBlocks } from "./pem.ts";
import { systemAuthorities } from "./system-authorities.ts";

/** Field of OpenSSL's serialized session that holds the other side's certificate. */
const SESSION_PEER = 0xa3;

let system: string[] | undefined;

/** Bun serializes sessions in another way. */
const IS_BUN = process.versions["bun"] !== undefined;

/** Returns the certificate whose key has signed the handshake, also for a resumed session. */
function leafOf(socket: TLSSocket, presented: readonly Buffer[]): Certificate | undefined {
  if (IS_BUN) return parseAll(presented.slice(0, 1))[0];
  // The socket's own method wraps a client's session in a format of Node.
  const session = (socket as unknown as { _handle: { getSession(): Buffer | undefined } })._handle.getSession();
  for (const fields = session && new DerReader(session).sequence(); fields?.tag !== undefined;) {
    const { tag, content } = fields.next();
    if (tag === SESSION_PEER) return new Certificate(content);
  }
  return undefined;
}

/** Returns what the other side sent. A resumed session has no intermediates. */
function presentedBy(socket: TLSSocket): Buffer[] {
  const all: Buffer[] = [];
  for (let next = socket.getPeerX509Certificate(); next; next = next.issuerCertificate) all.push(next.raw);
  return all;
}

function parseAll(ders: readonly Buffer[]): Certificate[] {
  return ders.flatMap((der) => {
    try {
      return [new Certificate(der)];
    } catch {
      return [];
    }
  });
}

export class Trust {
  /** Must be part of the secure context of the sockets that are verified. */
  readonly contextOptions: SecureContextOptions & { readonly allowPartialTrustChain: true };
  readonly #pems: readonly (string | Buffer)[];
  #anchors: readonly Certificate[] | undefined;
  /** Intermediates of accepted chains. A resumed session does not have its own. */
  #known: readonly Certificate[] = [];
  readonly #chains = new WeakMap<TLSSocket, readonly Certificate[]>();

  /** @param ca the result of `parseAuthorities()`; undefined for the system's CAs */
  constructor(ca: Buffer | undefined) {
    if (!ca) system ??= systemAuthorities();
    const pems = ca ? [ca] : (system ?? []);
    this.#pems = pems;
    this.contextOptions = { ca: pems, allowPartialTrustChain: true };
  }

  get #parsedAnchors(): readonly Certificate[] {
    this.#anchors ??= this.#pems.flatMap((pem) => {
      try {
        return parseAll(pemBlocks({ name: "", bytes: Buffer.from(pem) }).map(({ der }) => der));
      } catch {
        return []; // a damaged file of the system
      }
    });
    return this.#anchors;
  }

  /**
   * Returns the other side's certificate, or throws if it is missing or not trusted. Does not check names, but a server
   * whose certificate has no DNS names must not be `host` against the constraints of its CAs. The handshake must be
   * complete, or Node crashes.
   */
  verify(socket: TLSSocket, usage: Usage, host?: string): PeerCertificate {
    try {
      const presented = presentedBy(socket);
      const leaf = leafOf(socket, presented);
      if (!leaf) throw new VerifyError("CERT_REJECTED", "tls: the other side didn't provide a certificate");
      const nowMs = Date.now();
      checkAny(leaf, usage, nowMs);
      const commonName = alternativeNamesOf(leaf).some(({ tag }) => tag === NameTag.dns) ? undefined : host;
      // What another connection has presented is no excuse for a chain that is incomplete.
      const intermediates = socket.isSessionReused()
        ? this.#known
        : parseAll(presented.slice(1, 1 + PRESENTED_INTERMEDIATES_MAX));
      const chain = verifyChain(leaf, { anchors: this.#parsedAnchors, intermediates, usage, nowMs, commonName });
      this.#remember(chain.slice(1, -1));
      this.#chains.set(socket, chain);
      return leaf.x509.toLegacyObject();
    } catch (error) {
      throw error instanceof VerifyError ? error : refusal((error as Error).message.replace(/^x509: /, ""));
    }
  }

  #remember(intermediates: readonly Certificate[]): void {
    const others = this.#known.filter((known) => !intermediates.some(({ der }) => der.equals(known.der)));
    this.#known = [...intermediates, ...others].slice(0, KNOWN_INTERMEDIATES_MAX);
  }

  /** Returns the CAs above the certificate that {@link verify} has accepted, up to the anchor, without a self-signed one. */
  intermediatesOf(socket: TLSSocket): Certificate[] {
    const above = this.#chains.get(socket)?.slice(1) ?? [];
    return above.filter((issuer) => issuer !== above.at(-1) || !issuer.subject.equals(issuer.issuer));
  }
}
