/** Formats file, connection and TLS errors like Go, because operators search the log for these texts. */
import { alertName, errnoText } from "@etcd-ts/formats/go/errno";
import { joinHostPort } from "@etcd-ts/formats/go/url";

export { lmdbErrorText } from "@etcd-ts/formats/go/lmdb-error";

export { isRuntimeLimit, runtimeLimitText } from "@etcd-ts/formats/go/runtime-limit";

export { errnoCode, errnoText, isOutOfSpace, namedMessage } from "@etcd-ts/formats/go/errno";

interface SystemError extends Error {
  readonly code?: string;
  readonly address?: string;
  readonly port?: number;
  readonly hostname?: string;
  readonly syscall?: string;
  /** The reason given by OpenSSL. */
  readonly reason?: string;
}

/** Returns a text such as `open /x/y: no such file or directory`. */
export function fileErrorText(operation: "open" | "read" | "readdirent", path: string, error: unknown): string {
  return `${operation} ${path}: ${errnoText(error)}`;
}

const UNVERIFIED = "tls: failed to verify certificate: x509:";
export const UNKNOWN_AUTHORITY = `${UNVERIFIED} certificate signed by unknown authority`;
export const EXPIRED = `${UNVERIFIED} certificate has expired or is not yet valid`;

const verifyTexts: Readonly<Record<string, string>> = {
  UNABLE_TO_GET_ISSUER_CERT: UNKNOWN_AUTHORITY,
  UNABLE_TO_GET_ISSUER_CERT_LOCALLY: UNKNOWN_AUTHORITY,
  UNABLE_TO_VERIFY_LEAF_SIGNATURE: UNKNOWN_AUTHORITY,
  SELF_SIGNED_CERT_IN_CHAIN: UNKNOWN_AUTHORITY,
  DEPTH_ZERO_SELF_SIGNED_CERT: UNKNOWN_AUTHORITY,
  CERT_SIGNATURE_FAILURE: UNKNOWN_AUTHORITY,
  CERT_HAS_EXPIRED: EXPIRED,
  CERT_NOT_YET_VALID: EXPIRED,
};

/** Returns why certificate verification failed, from Node's error code. */
export function verifyErrorText(error: { readonly code?: string | undefined; readonly message: string }): string {
  return verifyTexts[error.code ?? ""] ?? error.message;
}

/** Returns the TLS alert with which the peer ended the connection; undefined if there was none. */
export function alertText(error: Error): string | undefined {
  const alert = /alert (.+?)(?: *:|$)/i.exec((error as SystemError).reason ?? "")?.[1];
  return alert === undefined ? undefined : `remote error: tls: ${alertName(alert)}`;
}

/** Returns why dialling a peer failed or why its connection ended. */
export function dialErrorText(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  const { code, address, port, hostname, syscall, message } = error as SystemError;
  const target = address === undefined ? "" : ` ${joinHostPort(address, port)}`;
  switch (code) {
    case "ECONNREFUSED":
    case "ENETUNREACH":
    case "EHOSTUNREACH":
      return `dial tcp${target}: connect: ${errnoText(error)}`;
    case "ETIMEDOUT":
      return syscall === "connect" ? `dial tcp${target}: connect: connection timed out` : "i/o timeout";
    case "ENOTFOUND":
      return `dial tcp: lookup ${hostname}: no such host`;
    case "EAI_AGAIN":
      return `dial tcp: lookup ${hostname}: server misbehaving`;
    case "ECONNRESET":
      return message === "socket hang up" ? "EOF" : "read: connection reset by peer";
    case "EPIPE":
      return "write: broken pipe";
    default:
      return alertText(error) ?? verifyErrorText({ code, message });
  }
}
