/**
 * Server side of TLS, with etcd's rules: certificate, key, CAs and CRL are read again for every handshake, so they can
 * be renewed by replacing the files. A client certificate is required if a CA is configured; a listener may require certain names
 * in it and refuse certificates on a CRL. A resumed session passes the same checks as a new one.
 */
import type { Socket } from "node:net";
import { type PeerCertificate, type SecureContextOptions, TLSSocket } from "node:tls";
import {
  alternativeNames,
  Certificate,
  CRL_FILE_BYTES_MAX,
  cacheLast,
  followFile,
  isCertificateFor,
  secureContextOf,
  type TlsFile,
  Trust,
} from "@etcd-ts/client/net";
import { alertText, EXPIRED, UNKNOWN_AUTHORITY, verifyErrorText } from "../lib/go-errors.ts";
import type { Logger } from "../lib/log.ts";
import { type Alert, alerts, prepareClientRefusal } from "../lib/net/tls-alert.ts";
import { followWithLog } from "./client-tls.ts";
import { Revocations } from "./crl.ts";
import { DIRECT_HANDSHAKES_MAX, TLS_HANDSHAKE_TIMEOUT_MS, TLS_SESSION_SECONDS } from "./limits.ts";
import { remoteAddressOf, type TlsAcceptor } from "./listener.ts";
import { createRecordSplitter, PacedSocket } from "./paced-socket.ts";

export interface TlsListenSettings {
  readonly certFile: string;
  readonly keyFile: string;
  /** PEM file of the CAs for client certificates; empty: none is requested, unless {@link clientCertAuth} is set. */
  readonly trustedCaFile: string;
  readonly clientCertAuth: boolean;
  readonly crlFile: string;
  readonly allowedCns: readonly string[];
  readonly allowedHostnames: readonly string[];
  /** Names as in Go's crypto/tls; empty: Node's defaults. */
  readonly cipherSuites: readonly string[];
  readonly minVersion: string;
  readonly maxVersion: string;
}

/** Maps Go's cipher suite names to OpenSSL's. */
const cipherNames: Readonly<Record<string, string>> = {
  TLS_RSA_WITH_RC4_128_SHA: "RC4-SHA",
  TLS_RSA_WITH_3DES_EDE_CBC_SHA: "DES-CBC3-SHA",
  TLS_RSA_WITH_AES_128_CBC_SHA: "AES128-SHA",
  TLS_RSA_WITH_AES_256_CBC_SHA: "AES256-SHA",
  TLS_RSA_WITH_AES_128_CBC_SHA256: "AES128-SHA256",
  TLS_RSA_WITH_AES_128_GCM_SHA256: "AES128-GCM-SHA256",
  TLS_RSA_WITH_AES_256_GCM_SHA384: "AES256-GCM-SHA384",
  TLS_ECDHE_ECDSA_WITH_RC4_128_SHA: "ECDHE-ECDSA-RC4-SHA",
  TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA: "ECDHE-ECDSA-AES128-SHA",
  TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA: "ECDHE-ECDSA-AES256-SHA",
  TLS_ECDHE_RSA_WITH_RC4_128_SHA: "ECDHE-RSA-RC4-SHA",
  TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA: "ECDHE-RSA-DES-CBC3-SHA",
  TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA: "ECDHE-RSA-AES128-SHA",
  TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA: "ECDHE-RSA-AES256-SHA",
  TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256: "ECDHE-ECDSA-AES128-SHA256",
  TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256: "ECDHE-RSA-AES128-SHA256",
  TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256: "ECDHE-RSA-AES128-GCM-SHA256",
  TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256: "ECDHE-ECDSA-AES128-GCM-SHA256",
  TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384: "ECDHE-RSA-AES256-GCM-SHA384",
  TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384: "ECDHE-ECDSA-AES256-GCM-SHA384",
  TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256: "ECDHE-RSA-CHACHA20-POLY1305",
  TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256: "ECDHE-ECDSA-CHACHA20-POLY1305",
  TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305: "ECDHE-RSA-CHACHA20-POLY1305",
  TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305: "ECDHE-ECDSA-CHACHA20-POLY1305",
  TLS_AES_128_GCM_SHA256: "TLS_AES_128_GCM_SHA256",
  TLS_AES_256_GCM_SHA384: "TLS_AES_256_GCM_SHA384",
  TLS_CHACHA20_POLY1305_SHA256: "TLS_CHACHA20_POLY1305_SHA256",
};

/** TLS 1.3 suites cannot be restricted, as in Go. */
const TLS13_SUITES = "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256";

/** Returns OpenSSL's cipher list for Go's names. Throws for a name that Go does not know. */
export function cipherList(names: readonly string[]): string | undefined {
  if (names.length === 0) return undefined;
  const list = names.map((name) => {
    const found = cipherNames[name];
    if (found === undefined) throw new Error(`unexpected TLS cipher suite ${JSON.stringify(name)}`);
    return found;
  });
  return [TLS13_SUITES, ...list].join(":");
}

/** Maps the version names of the flags to Node's. */
const tlsVersions: Readonly<Record<string, NonNullable<SecureContextOptions["minVersion"]>>> = {
  "TLS1.2": "TLSv1.2",
  "TLS1.3": "TLSv1.3",
};

/** Returns the versions and cipher suites in Node's terms. */
export function protocolOptions(
  settings: Pick<TlsListenSettings, "cipherSuites" | "minVersion" | "maxVersion">,
): SecureContextOptions {
  const ciphers = cipherList(settings.cipherSuites);
  const maxVersion = tlsVersions[settings.maxVersion];
  return {
    ...(ciphers ? { ciphers } : {}),
    minVersion: tlsVersions[settings.minVersion] ?? "TLSv1.2",
    ...(maxVersion ? { maxVersion } : {}),
  };
}

/**
 * Returns the subject's CN, or an empty string. If there are several, uses the last, as Go does. Otherwise the client
 * would authenticate as a different user than in etcd.
 */
function commonNameOf(certificate: PeerCertificate): string {
  const cn: string | readonly string[] | undefined = certificate.subject?.CN;
  return (typeof cn === "object" ? cn.at(-1) : cn) ?? "";
}

/** Refusal of a certificate, with the alert that reports it to the client. */
class CertificateError extends Error {
  readonly alert: Alert;

  constructor(message: string, alert: Alert = alerts.badCertificate) {
    super(message);
    this.alert = alert;
  }
}

/** Go's alerts for verification errors; all others are reported as a bad certificate. */
const verifyAlerts: Readonly<Record<string, Alert>> = {
  [UNKNOWN_AUTHORITY]: alerts.unknownCa,
  [EXPIRED]: alerts.certificateExpired,
};

const NOT_ALLOWED = "client certificate authentication failed";

/** Throws if names are configured and the certificate contains none of them. */
export function checkNames(
  certificate: PeerCertificate,
  settings: Pick<TlsListenSettings, "allowedCns" | "allowedHostnames">,
): void {
  const { allowedCns, allowedHostnames } = settings;
  const cn = commonNameOf(certificate);
  if (allowedCns.length > 0 && !allowedCns.some((allowed) => allowed === cn)) throw new CertificateError(NOT_ALLOWED);
  if (allowedHostnames.length > 0 && !allowedHostnames.some((host) => isCertificateFor(certificate, host))) {
    throw new CertificateError(NOT_ALLOWED);
  }
}

/** Returns the client's certificate; throws if it is missing or not trusted. The handshake must be complete. */
function trustedCertificateOf(secure: TLSSocket, trust: Trust): PeerCertificate {
  try {
    return trust.verify(secure, "clientAuth");
  } catch (error) {
    const text = verifyErrorText(error as Error);
    throw new CertificateError(text, verifyAlerts[text]);
  }
}

/** Translates OpenSSL's handshake errors to Go's texts. */
function handshakeText(error: Error & { readonly code?: string }): string {
  if (/unknown protocol|wrong version number|http request/i.test(error.message)) {
    return "tls: first record does not look like a TLS handshake";
  }
  if (/peer did not return a certificate/i.test(error.message)) return "tls: client didn't provide a certificate";
  if (error.code === "ECONNRESET") return "EOF";
  return alertText(error) ?? error.message;
}

/**
 * Closes a TCP connection that the client has reset during the handshake. Node ignores the failed write of the
 * session tickets, and later writes then never complete.
 */
function closeIfReset(secure: TLSSocket): void {
  // The kernel knows no remote address after a reset. Unix sockets have no port.
  if (secure.remoteFamily === undefined && secure.localPort !== undefined) secure.destroy();
}

export interface TlsAcceptorOptions {
  readonly settings: TlsListenSettings;
  readonly logger: Logger;
  /** Used in log lines. */
  readonly side: "client" | "peer";
  /** Whether clients that offer both HTTP versions get HTTP/2; all requests must then be served over HTTP/2. */
  readonly prefersHttp2: boolean;
  /** Returns the reason for refusing this certificate, or undefined to accept it. For checks that need DNS lookups. */
  readonly refuse?: (certificate: PeerCertificate, socket: Socket) => Promise<string | undefined>;
}

/** Throws if one of the files is unusable: a server for which every handshake would fail should not start. */
export function createTlsAcceptor(options: TlsAcceptorOptions): TlsAcceptor {
  const { settings, logger, side } = options;
  const protocol = protocolOptions(settings);
  const wantsCertificate = settings.clientCertAuth || settings.trustedCaFile !== "";
  /** Connections that TLS reads without pacing, and whose client has not been accepted yet. */
  const directHandshakes = new Set<Socket>();
  const files = followWithLog({ ...settings, caFile: settings.trustedCaFile }, logger);
  const trustOf = cacheLast((ca: Buffer | undefined) => (wantsCertificate ? new Trust(ca) : undefined));
  // A new context has new ticket keys, so no session outlives the CA that it was verified with.
  const contextOf = cacheLast((trust: Trust | undefined, cert: Buffer | undefined, key: Buffer | undefined) =>
    secureContextOf({
      ...protocol,
      ...trust?.contextOptions,
      cert,
      key,
      // Without a session ID context, OpenSSL refuses to resume sessions that carry a client certificate.
      sessionIdContext: side,
      sessionTimeout: TLS_SESSION_SECONDS,
    }),
  );
  /** Returns what a handshake uses with the current files. */
  const current = () => {
    const { ca, cert, key } = files();
    const trust = trustOf(ca);
    return { trust, secureContext: contextOf(trust, cert, key) };
  };
  const readCrl = followFile(settings.crlFile, CRL_FILE_BYTES_MAX);
  const revocationsOf = cacheLast((file: TlsFile) => new Revocations(file));
  const hasCrl = wantsCertificate && settings.crlFile !== "";
  current();
  if (hasCrl) revocationsOf(readCrl());

  const logRejection = (raw: Socket, secure: TLSSocket | undefined, error: string, certificate?: PeerCertificate) => {
    const names = certificate && alternativeNames(certificate);
    // Port scanners and load balancer health checks connect and disconnect (debug level in etcd since 3.5.24).
    logger[error === "EOF" ? "debug" : "warn"](`rejected connection on ${side} endpoint`, {
      "remote-addr": remoteAddressOf(raw),
      "server-name": (secure as { readonly servername?: string | false } | undefined)?.servername || "",
      "ip-addresses": names?.ip,
      "dns-names": names?.dns,
      error,
    });
  };

  const reject = (raw: Socket, secure: TLSSocket | undefined, error: string) => {
    logRejection(raw, secure, error);
    (secure ?? raw).destroy();
  };

  /** Throws if a trusted certificate is refused. */
  const checkCertificate = (certificate: PeerCertificate, secure: TLSSocket, trust: Trust): void => {
    checkNames(certificate, settings);
    if (!hasCrl) return;
    const chain = [new Certificate(certificate.raw), ...trust.intermediatesOf(secure)];
    const serial = revocationsOf(readCrl()).revokedIn(chain);
    if (serial === undefined) return;
    throw new CertificateError(`transport: certificate serial ${serial} revoked`, alerts.certificateRevoked);
  };

  /** Runs the asynchronous checks. Throws if the client is refused; otherwise returns its CN. */
  const identify = async (certificate: PeerCertificate, raw: Socket): Promise<string> => {
    const reason = await options.refuse?.(certificate, raw);
    if (reason !== undefined) throw new Error(reason);
    return commonNameOf(certificate);
  };

  return {
    refusePlain: (raw) => reject(raw, undefined, "tls: first record does not look like a TLS handshake"),
    accept(raw, onSecure, prefersHttp1) {
      // PacedSocket costs about 20% of the request rate, so it is avoided where clients must present a certificate.
      const isDirect = wantsCertificate && directHandshakes.size < DIRECT_HANDSHAKES_MAX;
      if (isDirect) {
        directHandshakes.add(raw);
        raw.once("close", () => directHandshakes.delete(raw));
      }
      const onFault = (error: unknown) => reject(raw, undefined, String(error));
      let secure: TLSSocket;
      let trust: Trust | undefined;
      try {
        const used = current();
        trust = used.trust;
        secure = new TLSSocket(isDirect ? raw : new PacedSocket(raw, createRecordSplitter(), onFault), {
          isServer: true,
          secureContext: used.secureContext,
          requestCert: wantsCertificate,
          // Sends an alert to clients without a certificate. Node reports other failures only after the handshake.
          rejectUnauthorized: true,
          ALPNProtocols: options.prefersHttp2 && !prefersHttp1 ? ["h2", "http/1.1"] : ["http/1.1", "h2"],
        });
      } catch (error) {
        reject(raw, undefined, (error as Error).message);
        return;
      }
      // Node knows the remote address only if TLS runs directly on a net.Socket.
      Object.defineProperties(secure, {
        remoteAddress: { value: raw.remoteAddress },
        remotePort: { value: raw.remotePort },
      });
      const sendAlert = wantsCertificate ? prepareClientRefusal(raw, secure) : undefined;
      const onError = (error: Error) => reject(raw, secure, handshakeText(error));
      const onEnd = () => reject(raw, secure, "EOF");
      const onTimeout = () => reject(raw, secure, "tls: handshake took too long");
      secure.once("error", onError);
      secure.once("end", onEnd);
      // If the client left while the handshake was queued, only the TCP socket has seen the end.
      if (isDirect) raw.once("end", onEnd);
      secure.setTimeout(TLS_HANDSHAKE_TIMEOUT_MS, onTimeout);
      secure.once("secure", async () => {
        secure.setTimeout(0, onTimeout);
        secure.off("error", onError);
        secure.on("error", () => {});
        if (isDirect) setImmediate(() => closeIfReset(secure));
        // Reset this flag as a tls.Server would.
        (secure as unknown as { secureConnecting: boolean }).secureConnecting = false;
        let certificate: PeerCertificate | undefined;
        try {
          // No await before these checks: an alert can only be sent during the "secure" event.
          if (trust) {
            certificate = trustedCertificateOf(secure, trust);
            checkCertificate(certificate, secure, trust);
          }
          const commonName = await (certificate && identify(certificate, raw));
          directHandshakes.delete(raw);
          // Keep onEnd until here: the next owner would miss an "end" during the await and never close the connection.
          secure.off("end", onEnd);
          raw.off("end", onEnd);
          if (!secure.destroyed) onSecure(secure, commonName);
        } catch (error) {
          logRejection(raw, secure, (error as Error).message, certificate);
          if (error instanceof CertificateError) sendAlert?.(error.alert);
          secure.destroy();
        }
      });
    },
  };
}
