/**
 * Sends the TLS alert that tells the other side why its certificate was refused. Node verifies certificates only after
 * the handshake and has no API for alerts, so the record is encrypted here (RFC 8446, sections 5.2, 6 and 7).
 *
 * Node emits "secure" while OpenSSL processes the other side's last handshake message, and sends OpenSSL's response
 * only afterwards. The alert takes the place of that response. In TLS 1.3 both have the same key and nonce, so they
 * must not both be sent: the connection is destroyed before the event listener returns.
 */
import { type CipherGCMTypes, createCipheriv, createHmac } from "node:crypto";
import { writeSync } from "node:fs";
import type { Socket } from "node:net";
import type { TLSSocket } from "node:tls";

export const alerts = { badCertificate: 42, certificateRevoked: 44, certificateExpired: 45, unknownCa: 48 } as const;
export type Alert = (typeof alerts)[keyof typeof alerts];

const FATAL = 2;
const ALERT_RECORD = 21;
const ENCRYPTED_RECORD = 23;
const IV_BYTES = 12;
const TAG_BYTES = 16;

/** Key log labels of the secrets for OpenSSL's response: a server's session tickets, a client's Finished message. */
const SERVER_LABEL = Buffer.from("SERVER_TRAFFIC_SECRET_0 ");
const CLIENT_LABEL = Buffer.from("CLIENT_HANDSHAKE_TRAFFIC_SECRET ");

interface Suite {
  readonly cipher: string;
  readonly keyBytes: number;
  readonly hash: string;
}

const tls13Suites: Readonly<Record<string, Suite>> = {
  TLS_AES_128_GCM_SHA256: { cipher: "aes-128-gcm", keyBytes: 16, hash: "sha256" },
  TLS_AES_256_GCM_SHA384: { cipher: "aes-256-gcm", keyBytes: 32, hash: "sha384" },
  TLS_CHACHA20_POLY1305_SHA256: { cipher: "chacha20-poly1305", keyBytes: 32, hash: "sha256" },
};

const recordHeader = (type: number, bodyBytes: number) => Buffer.from([type, 3, 3, 0, bodyBytes]);

/** Computes HKDF-Expand-Label with an empty context, for results no longer than the hash. */
function expandLabel(hash: string, secret: Uint8Array, name: string, bytes: number): Buffer {
  const label = Buffer.from(`tls13 ${name}`);
  const info = Buffer.from([0, bytes, label.length, ...label, 0]);
  return createHmac(hash, secret).update(info).update(Uint8Array.of(1)).digest().subarray(0, bytes);
}

/** Encrypts the alert as the record with sequence number 0, whose nonce is the IV itself. */
function encrypt(alert: Alert, { cipher, keyBytes, hash }: Suite, secret: Uint8Array): Buffer {
  const key = expandLabel(hash, secret, "key", keyBytes);
  const iv = expandLabel(hash, secret, "iv", IV_BYTES);
  const content = Uint8Array.of(FATAL, alert, ALERT_RECORD);
  const header = recordHeader(ENCRYPTED_RECORD, content.length + TAG_BYTES);
  // ChaCha20-Poly1305 has the same methods as GCM.
  const aead = createCipheriv(cipher as CipherGCMTypes, key, iv, { authTagLength: TAG_BYTES }).setAAD(header);
  return Buffer.concat([header, aead.update(content), aead.final(), aead.getAuthTag()]);
}

/** Captures the key log's secret with this label and keeps it until `release` is called. `encrypt` needs TLS 1.3. */
function captureSecret(secure: TLSSocket, label: Buffer) {
  /** Has the form `label client-random secret`. */
  let kept: Buffer | undefined;
  const onKeylog = (line: Buffer) => {
    if (label.equals(line.subarray(0, label.length))) kept = line;
  };
  secure.on("keylog", onKeylog);
  return {
    encrypt(alert: Alert): Buffer | undefined {
      const suite = tls13Suites[secure.getCipher().standardName];
      const secret = kept?.toString("latin1").trim().split(" ")[2];
      return suite && secret ? encrypt(alert, suite, Buffer.from(secret, "hex")) : undefined;
    },
    release(): void {
      secure.off("keylog", onKeylog);
      kept = undefined;
    },
  };
}

/**
 * Prepares the server side of a connection before its handshake. Returns a function that sends an alert and closes the
 * connection; it must be called synchronously in a listener for "secure".
 */
export function prepareClientRefusal(raw: Socket, secure: TLSSocket): (alert: Alert) => void {
  const secret = captureSecret(secure, SERVER_LABEL);
  secure.once("secure", () => queueMicrotask(secret.release));
  return (alert) => {
    try {
      // In TLS 1.2 the server encrypts only after its Finished message, which comes last unless a session is resumed.
      const isPlain = secure.getProtocol() === "TLSv1.2" && !secure.isSessionReused();
      const record = isPlain ? Buffer.from([...recordHeader(ALERT_RECORD, 2), FATAL, alert]) : secret.encrypt(alert);
      if (record) raw.write(record);
    } catch {
      // The client is refused all the same.
    }
    // In the opposite order, Node would free OpenSSL's state while OpenSSL is still running, and crash.
    secure.destroy();
    raw.destroy();
  };
}

/** Makes a socket from `tls.connect()` send an alert if it refuses the server. Call it before the handshake begins. */
export function alertRefusedServer(secure: TLSSocket): void {
  const secret = captureSecret(secure, CLIENT_LABEL);
  const { destroy } = secure;
  const restore = () => {
    secure.destroy = destroy;
    secret.release();
  };
  secure.prependOnceListener("secureConnect", restore);
  // Node emits no event between refusing the certificate and closing the connection.
  secure.destroy = (error) => {
    try {
      const record = secure.authorizationError ? secret.encrypt(alerts.badCertificate) : undefined;
      if (record) writeSync((secure as unknown as { _handle: { fd: number } })._handle.fd, record);
    } catch {
      // The server is gone, or this is Windows, where sockets have no file descriptor.
    }
    restore();
    return secure.destroy(error);
  };
}
