/**
 * Errors that a call can throw: {@link EtcdError} for every error in etcd's error table, {@link RpcError} for any other
 * gRPC status, {@link ConflictError} for conditional writes, and the abort reason of the caller's signal.
 */
import { toText } from "./bytes.ts";
import { Code, type ErrorKind, EtcdError } from "./wire/index.ts";
import { etcdErrorFromStatus } from "./wire/internal.ts";

/** A gRPC status that is not in etcd's error table: a connection failure, a deadline or another server message. */
export class RpcError extends Error {
  override readonly name = "RpcError";
  /** The numeric gRPC status code. */
  readonly code: number;
  /** The status description, without the code. */
  readonly details: string;

  constructor(code: number, details: string, options?: ErrorOptions) {
    super(details, options);
    this.code = code;
    this.details = details;
  }
}

/**
 * The reason why no connection could be made; set as `cause` of the RpcError of a call that was never sent. The message
 * comes from the operating system or from TLS, such as "connect ECONNREFUSED 127.0.0.1:2379".
 */
export class ConnectionError extends Error {
  override readonly name = "ConnectionError";
  readonly endpoint: string;

  constructor(endpoint: string, message: string) {
    super(message);
    this.endpoint = endpoint;
  }
}

/** A conditional write was refused because the key has changed since it was read. Nothing was written. */
export class ConflictError extends Error {
  override readonly name = "ConflictError";

  constructor(key: Uint8Array) {
    super(`the key ${JSON.stringify(toText(key))} has changed since it was read`);
  }
}

/** Message of a call that exceeded its deadline; the same text as in etcd's client. */
export const DEADLINE_TEXT = "context deadline exceeded";

const CLOSED_TEXT = "the client is closed";
export const closedError = (): RpcError => new RpcError(Code.Canceled, CLOSED_TEXT);
export const isClosedError = (error: unknown): boolean => error instanceof RpcError && error.details === CLOSED_TEXT;

const NEVER_CONNECTED_TEXT = "no connection to ";
/** Returns the error of a client that has not reached any endpoint within its dial timeout. It is not retried. */
export const neverConnectedError = (endpoints: string, reason: string, cause: unknown): RpcError =>
  new RpcError(Code.DeadlineExceeded, `${NEVER_CONNECTED_TEXT}${endpoints}: ${reason}`, { cause });
export const noEndpointsError = (): RpcError => new RpcError(Code.Unavailable, "etcdclient: no available endpoints");

export function statusError(code: number, details: string, cause?: unknown): EtcdError | RpcError {
  return etcdErrorFromStatus(code, details) ?? new RpcError(code, details, cause === undefined ? undefined : { cause });
}

/** Returns the numeric gRPC code of an error from this library; undefined for any other error. */
export function codeOf(error: unknown): number | undefined {
  return error instanceof EtcdError || error instanceof RpcError ? error.code : undefined;
}

/** Returns the gRPC status of an error from this library; undefined for any other error. */
export function statusOf(error: unknown): { readonly code: number; readonly details: string } | undefined {
  const code = codeOf(error);
  return code === undefined ? undefined : { code, details: (error as Error).message };
}

export function hasKind(error: unknown, ...kinds: readonly ErrorKind[]): boolean {
  return error instanceof EtcdError && kinds.includes(error.kind);
}

/** Returns whether an error is due to the state of a member or of the cluster, which may be better in a moment. */
export function isTransient(error: unknown): boolean {
  const code = codeOf(error);
  if (code === Code.DeadlineExceeded) return !(error as Error).message.startsWith(NEVER_CONNECTED_TEXT);
  if (code === Code.Unavailable || code === Code.Internal) return true;
  return hasKind(error, "TooManyRequests");
}

/** Returns whether a stream that failed with this error may be reopened: the connection broke or the server stopped. */
export function isBrokenConnection(error: unknown): boolean {
  const code = codeOf(error);
  if (error instanceof EtcdError && error.kind === "NoLeader") return false;
  return code === Code.Unavailable || code === Code.Internal;
}
