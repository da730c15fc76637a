// Formats client errors for etcdctl: errors in etcd's error table print as plain text, others with their gRPC code.
// Errors are recognised by name, so that this module does not load the client.
import { ERROR, ExitError } from "@etcd-ts/cli";
import type { RpcError } from "@etcd-ts/client";
import { Code, type ErrorKind, type EtcdError } from "@etcd-ts/client/wire";
import { codeName } from "@etcd-ts/client/wire/internal";

export const DEADLINE_TEXT = "context deadline exceeded";

/** Returns whether the call exceeded its deadline locally; false if the server reported the timeout. */
export const isTimeout = ({ code, details }: { readonly code: number; readonly details: string }): boolean =>
  code === Code.DeadlineExceeded && details === DEADLINE_TEXT;

export const isRpcError = (error: unknown): error is RpcError => error instanceof Error && error.name === "RpcError";

/** For example `rpc error: code = Unavailable desc = ...`. */
export const statusText = (code: number, details: string): string =>
  `rpc error: code = ${codeName(code)} desc = ${details}`;

/** Returns the text that follows `Error: `. */
export function errorText(error: unknown): string {
  if (!isRpcError(error)) {
    // The Go client's table lacks errors without the "etcdserver: " prefix, such as "auth: permission denied".
    const { name, message, code } = error as { name?: unknown; message?: unknown; code?: unknown };
    if (name === "EtcdError" && typeof message === "string" && !message.startsWith("etcdserver: ")) {
      return statusText(Number(code), message);
    }
    return error instanceof Error ? error.message : String(error);
  }
  if (isTimeout(error)) return DEADLINE_TEXT;
  return error.details.startsWith("etcdclient: ") ? error.details : statusText(error.code, error.details);
}

/** Wraps an error so that the command exits with this code; an ExitError keeps its own. */
export function exitWith(
  exitCode: number,
  error: unknown,
  text: (reason: string) => string = (reason) => reason,
): ExitError {
  return error instanceof ExitError ? error : new ExitError(exitCode, text(errorText(error)), { cause: error });
}

/** Appends what a failure means for the user, such as "nothing was changed". */
export const withConsequence = (error: unknown, consequence: string): ExitError =>
  new ExitError(error instanceof ExitError ? error.exitCode : ERROR, `${errorText(error)}; ${consequence}`, {
    cause: error,
  });

/** Returns the gRPC code of an error or of its cause. */
export function rpcCodeOf(error: unknown): number | undefined {
  for (let at = error; at instanceof Error; at = at.cause) {
    if (at.name === "RpcError" || at.name === "EtcdError") return (at as RpcError).code;
  }
  return undefined;
}

/** Returns the name of an error in etcd's error table; also if it is the cause of `error`. */
export function kindOf(error: unknown): ErrorKind | undefined {
  for (let at = error; at instanceof Error; at = at.cause) {
    if (at.name === "EtcdError") return (at as EtcdError).kind;
  }
  return undefined;
}

/** Returns whether a member has answered that the user lacks a permission. */
export const isDenied = (error: unknown): boolean => /(etcdserver|auth): permission denied$/.test(errorText(error));

/** Returns whether a member has answered that the call needs a user, or another one. */
export const isRefused = (error: unknown): boolean =>
  isDenied(error) || /(etcdserver|auth): (user name is empty|user not found)$/.test(errorText(error));

/** Returns whether the same call may succeed later. A write that fails like this may still have been executed. */
export function isTransient(error: unknown): boolean {
  const code = rpcCodeOf(error);
  return code === Code.DeadlineExceeded || code === Code.Unavailable;
}

/** Returns whether a request exceeds the size limit of the server or of the client. */
export const isTooLarge = (error: unknown): boolean =>
  kindOf(error) === "RequestTooLarge" ||
  (rpcCodeOf(error) === Code.ResourceExhausted && errorText(error).includes("larger than max"));
