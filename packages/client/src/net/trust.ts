/**
 * Decides whether the other side of a TLS connection is trusted. OpenSSL verifies first, with every configured
 * certificate as an anchor. It reports only its last error, so no error of its may be excused: a chain that it refuses
 * is accepted only if it passes the complete verification in chain.ts.
 */
import type { PeerCertificate, SecureContextOptions, TLSSocket } from "node:tls";
import { Certificate } from "./certificate.ts";
import { isIssuedBy, type Usage, VerifyError, verifyChain } from "./chain.ts";
import { DerReader } from "./der.ts";
import { KNOWN_INTERMEDIATES_MAX, PRESENTED_INTERMEDIATES_MAX, UNVERIFIED_BYTES_PER_HOUR } from "./limits.ts";
import { pemBlocks } from "./pem.ts";
import { systemAuthorities } from "./system-authorities.ts";

const HOUR_MS = 3_600_000;
/** Field of OpenSSL's serialized session that holds the other side's certificate. */
const SESSION_PEER = 0xa3;

let system: string[] | undefined;

/** Bun does not expose the verdict of its TLS library, and serializes sessions in another way. */
const IS_BUN = process.versions["bun"] !== undefined;

const handleOf = (socket: TLSSocket) =>
  (socket as unknown as { _handle: { verifyError(): Error | null; getSession(): Buffer | undefined } })._handle;

/** Returns why OpenSSL has refused the other side; null if it has accepted it. */
function refusalOf(socket: TLSSocket): Error | null {
  if (IS_BUN) return new Error("tls: failed to verify certificate");
  return handleOf(socket).verifyError();
}

/** Returns the certificate whose key has signed the handshake. Node 24 aborts if it converts a malformed name. */
function leafOf(socket: TLSSocket): Certificate | undefined {
  if (IS_BUN) return parseAll(presentedBy(socket).slice(0, 1))[0];
  // In Node 24, the socket's own method wraps a client's session in a format of Node.
  const session = handleOf(socket).getSession();
  for (const fields = session && new DerReader(session).sequence(); fields?.tag !== undefined; ) {
    const { tag, content } = fields.next();
    if (tag === SESSION_PEER) return new Certificate(content);
  }
  return undefined;
}

/** Returns what the other side sent. Works once per socket, and leaks the certificates' memory in Node. */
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
  #budget = { bytes: 0, untilMs: 0 };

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
   * Returns the other side's certificate, or throws if it is missing or not trusted. Does not check names. The
   * handshake must be complete, or Node crashes.
   */
  verify(socket: TLSSocket, usage: Usage): PeerCertificate {
    const refused = refusalOf(socket);
    if (!refused) {
      const certificate = socket.getPeerCertificate();
      if (certificate?.raw === undefined) throw new Error("tls: the other side didn't provide a certificate");
      return certificate;
    }
    try {
      const leaf = leafOf(socket);
      if (!leaf) throw refused;
      this.#remember(this.#verifyLikeGo(socket, leaf, usage).slice(1, -1));
      return leaf.x509.toLegacyObject();
    } catch (error) {
      if (!(error instanceof VerifyError)) throw refused;
      if (error.code === "UNHANDLED_CRITICAL_EXTENSION") error.message += `, which reports: ${refused.message}`;
      throw error;
    }
  }

  #verifyLikeGo(socket: TLSSocket, leaf: Certificate, usage: Usage): Certificate[] {
    const nowMs = Date.now();
    const options = { anchors: this.#parsedAnchors, usage, nowMs };
    try {
      return verifyChain(leaf, { ...options, intermediates: this.#known });
    } catch (error) {
      if (nowMs >= this.#budget.untilMs) this.#budget = { bytes: UNVERIFIED_BYTES_PER_HOUR, untilMs: nowMs + HOUR_MS };
      if (this.#budget.bytes <= 0) throw error;
      const presented = presentedBy(socket).slice(1);
      if (presented.length === 0) throw error;
      for (const { length } of presented) this.#budget.bytes -= length;
      return verifyChain(leaf, {
        ...options,
        intermediates: parseAll(presented.slice(0, PRESENTED_INTERMEDIATES_MAX)),
      });
    }
  }

  #remember(intermediates: readonly Certificate[]): void {
    const fresh = intermediates.filter(({ der }) => !this.#known.some((known) => known.der.equals(der)));
    if (fresh.length > 0) this.#known = [...fresh, ...this.#known].slice(0, KNOWN_INTERMEDIATES_MAX);
  }

  /** Returns the CAs above a certificate that {@link verify} has returned, up to the anchor, without a self-signed one. */
  intermediatesOf(socket: TLSSocket, { raw }: PeerCertificate): Certificate[] {
    const chain = parseAll([raw]);
    let presented: readonly Certificate[] | undefined;
    for (const last of chain) {
      const issuerIn = (list: readonly Certificate[]) =>
        list.find((issuer) => !chain.includes(issuer) && isIssuedBy(last, issuer));
      const anchor = issuerIn(this.#parsedAnchors);
      if (anchor) return [...chain.slice(1), ...(anchor.subject.equals(anchor.issuer) ? [] : [anchor])];
      let issuer = issuerIn(this.#known);
      if (!issuer) {
        presented ??= parseAll(presentedBy(socket).slice(1));
        issuer = issuerIn(presented);
      }
      if (!issuer || chain.length > PRESENTED_INTERMEDIATES_MAX) break;
      this.#remember([issuer]);
      chain.push(issuer);
    }
    return chain.slice(1);
  }
}
