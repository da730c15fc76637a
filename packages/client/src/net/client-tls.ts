/** The client side of TLS, for all connections that the programs open. */
import { constants } from "node:crypto";
import { isIP } from "node:net";
import tls, { type ConnectionOptions, type PeerCertificate, type SecureContextOptions, type TLSSocket } from "node:tls";
import { alternativeNames, canonicalIp, isCertificateFor, matchesName } from "./address.ts";
import { VerifyError } from "./chain.ts";
import { parseAuthorities, parseKeyPair } from "./credentials.ts";
import { secureContextOf } from "./secure-context.ts";
import { cacheLast } from "./tls-files.ts";
import { Trust } from "./trust.ts";

type Credentials = Readonly<Partial<Record<"ca" | "cert" | "key", Uint8Array>>>;

/** The library's `TlsOptions`, which are declared apart so that its users need no types of Node. */
export type TlsOptions = Credentials &
  Readonly<Partial<{ skipVerify: boolean; serverName: string; reload(): Credentials }>>;

export interface ClientTlsSettings extends TlsOptions {
  readonly protocol?: Pick<SecureContextOptions, "ciphers" | "minVersion" | "maxVersion">;
  /** Keeps the CAs from OpenSSL, which saves a short program from parsing them twice. */
  readonly isLean?: boolean;
  /** Further checks of a verified certificate; throws to refuse it. */
  readonly checkCertificate?: (certificate: PeerCertificate) => void;
  /** Called with each socket before its handshake. */
  readonly prepare?: (socket: TLSSocket) => void;
}

/** Unlike Go, also accepts the common name of a certificate that has no DNS names. */
function checkHost(certificate: PeerCertificate, host: string): void {
  if (isCertificateFor(certificate, host)) return;
  const hasOnlyCommonName = canonicalIp(host) === undefined && alternativeNames(certificate).dns.length === 0;
  if (hasOnlyCommonName && [certificate.subject?.CN ?? []].flat().some((name) => matchesName(name, host))) return;
  // Node's error has the text, but it accepts more forms of names.
  const text = `Hostname/IP does not match certificate's altnames: Host: ${host}. is not in the cert's altnames: ${certificate.subjectaltname}`;
  throw tls.checkServerIdentity(host, certificate) ?? new VerifyError("ERR_TLS_CERT_ALTNAME_INVALID", text);
}

export class ClientTls {
  readonly #settings: ClientTlsSettings;
  readonly #trustOf = cacheLast(
    (bytes: Uint8Array | undefined) => new Trust(bytes && parseAuthorities({ name: "tls.ca", bytes })),
  );
  readonly #contextOf = cacheLast(
    (trust: Trust | undefined, cert: Uint8Array | undefined, key: Uint8Array | undefined) => {
      if (!cert !== !key) throw new Error("tls.cert and tls.key must both be present");
      return secureContextOf({
        ...this.#settings.protocol,
        ...(trust?.contextOptions ?? { ca: [] }),
        ...(cert && key ? parseKeyPair({ name: "tls.cert", bytes: cert }, { name: "tls.key", bytes: key }) : {}),
        // The server is verified once, so it must not change its certificate later.
        secureOptions: constants.SSL_OP_NO_RENEGOTIATION,
      });
    },
  );

  constructor(settings: ClientTlsSettings = {}) {
    this.#settings = settings;
  }

  /** Returns what a new connection uses; `trust` is undefined with `skipVerify`. Throws if the credentials are unusable. */
  current(): { readonly secureContext: tls.SecureContext; readonly trust: Trust | undefined } {
    const { ca, cert, key } = { ...this.#settings, ...this.#settings.reload?.() };
    const trust = this.#settings.skipVerify === true ? undefined : this.#trustOf(ca);
    return { secureContext: this.#contextOf(this.#settings.isLean ? undefined : trust, cert, key), trust };
  }

  /**
   * Like `tls.connect()`, where `host` is the expected name even if `socket` or `path` is set. A refused server gets no
   * data: the socket is destroyed in the callback of the handshake, where Node destroys it too, and emits "error".
   */
  connect(
    options: ConnectionOptions & { readonly host: string; readonly localAddress?: string | undefined },
  ): TLSSocket {
    const { secureContext, trust } = this.current();
    const { serverName, checkCertificate, prepare } = this.#settings;
    const name = (serverName || options.host).replace(/\.$/, "");
    const socket = tls.connect({
      ...options,
      secureContext,
      // SNI allows host names only.
      servername: isIP(name) === 0 ? name : "",
      // Both checks are made below.
      rejectUnauthorized: false,
      checkServerIdentity: () => undefined,
    });
    prepare?.(socket);
    if (!trust) return socket;
    // Replacing emit() keeps "secureConnect" from all listeners, whenever they were added.
    const { emit } = socket;
    socket.emit = (event: string | symbol, ...args: unknown[]): boolean => {
      if (event !== "secureConnect") return Reflect.apply(emit, socket, [event, ...args]) as boolean;
      socket.emit = emit;
      try {
        const certificate = trust.verify(socket, "serverAuth", canonicalIp(name) === undefined ? name : undefined);
        checkHost(certificate, serverName || options.host);
        checkCertificate?.(certificate);
      } catch (error) {
        Object.assign(socket, { authorized: false, authorizationError: (error as VerifyError).code ?? error });
        socket.destroy(error as Error);
        return false;
      }
      Object.assign(socket, { authorized: true, authorizationError: null });
      return socket.emit(event);
    };
    return socket;
  }
}

const shared = new WeakMap<TlsOptions, ClientTls>();
const DEFAULTS: TlsOptions = {};

/** Returns the one ClientTls for these options, so that their certificates are parsed once. */
export function clientTlsOf(options: TlsOptions = DEFAULTS): ClientTls {
  const made = shared.get(options) ?? new ClientTls(options);
  shared.set(options, made);
  return made;
}
