/**
 * Decides whether the other side of a TLS connection is trusted. Only chain.ts does that, for new and resumed sessions.
 * OpenSSL's verdict tells no more than where to look for the intermediates, because reading them costs memory for good.
 */
import type { PeerCertificate, SecureContextOptions, TLSSocket } from "node:tls";
import { Certificate } from "./certificate.ts";
import { type ChainOptions, checkAny, refusal, type Usage, VerifyError, verifyChain } from "./chain.ts";
import { DerReader } from "./der.ts";
import { alternativeNamesOf, NameTag } from "./extensions.ts";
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
  (socket as unknown as { _handle: { verifyError(): VerifyError | null; getSession(): Buffer | undefined } })._handle;

/** Returns OpenSSL's last error about the other side; undefined if it has accepted it. */
function refusalOf(socket: TLSSocket): string | undefined {
  return IS_BUN ? "UNABLE_TO_GET_ISSUER_CERT" : handleOf(socket).verifyError()?.code;
}

/** Returns the certificate whose key has signed the handshake. Node 24 aborts if it converts a malformed name. */
function leafOf(socket: TLSSocket): Certificate | undefined {
  if (IS_BUN) return parseAll(presentedBy(socket).slice(0, 1))[0];
  // In Node 24, the socket's own method wraps a client's session in a format of Node.
  const session = handleOf(socket).getSession();
  for (const fields = session && new DerReader(session).sequence(); fields?.tag !== undefined;) {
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
  /** One for sides that OpenSSL has accepted, so that strangers cannot use it up, and one for all others. */
  readonly #budgets = { accepted: { bytes: 0, untilMs: 0 }, refused: { bytes: 0, untilMs: 0 } };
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
      const leaf = leafOf(socket);
      if (!leaf) throw new VerifyError("CERT_REJECTED", "tls: the other side didn't provide a certificate");
      const nowMs = Date.now();
      checkAny(leaf, usage, nowMs);
      const commonName = alternativeNamesOf(leaf).some(({ tag }) => tag === NameTag.dns) ? undefined : host;
      const chain = this.#chainOf(socket, leaf, { anchors: this.#parsedAnchors, usage, nowMs, commonName });
      this.#remember(chain.slice(1, -1));
      this.#chains.set(socket, chain);
      return leaf.x509.toLegacyObject();
    } catch (error) {
      throw error instanceof VerifyError ? error : refusal((error as Error).message.replace(/^x509: /, ""));
    }
  }

  #chainOf(socket: TLSSocket, leaf: Certificate, options: Omit<ChainOptions, "intermediates">): Certificate[] {
    const code = refusalOf(socket);
    // What another connection has presented is no excuse for a chain that is incomplete.
    const isIncomplete = /^UNABLE_TO_(?:GET_ISSUER|VERIFY_LEAF)/.test(code ?? "") && !socket.isSessionReused();
    try {
      return verifyChain(leaf, { ...options, intermediates: isIncomplete ? [] : this.#known });
    } catch (error) {
      const budget = this.#budgets[code === undefined ? "accepted" : "refused"];
      if (options.nowMs >= budget.untilMs)
        Object.assign(budget, { bytes: UNVERIFIED_BYTES_PER_HOUR, untilMs: options.nowMs + HOUR_MS });
      const presented = budget.bytes > 0 ? presentedBy(socket).slice(1) : [];
      if (presented.length === 0) throw error;
      if (!IS_BUN) for (const { length } of presented) budget.bytes -= length;
      const intermediates = parseAll(presented.slice(0, PRESENTED_INTERMEDIATES_MAX));
      return verifyChain(leaf, { ...options, intermediates });
    }
  }

  #remember(intermediates: readonly Certificate[]): void {
    const others = this.#known.filter((known) => !intermediates.some(({ der }) => der.equals(known.der)));
    this.#known = [...intermediates, ...others].slice(0, KNOWN_INTERMEDIATES_MAX);
  }

  /** Returns the CAs above a certificate that {@link verify} has returned, up to the anchor, without a self-signed one. */
  intermediatesOf(socket: TLSSocket, _certificate?: PeerCertificate): Certificate[] {
    const above = this.#chains.get(socket)?.slice(1) ?? [];
    return above.filter((issuer) => issuer !== above.at(-1) || !issuer.subject.equals(issuer.issuer));
  }
}
