// The texts and tests of client errors. etcdctl shares most of them with the undo.
export {
  DEADLINE_TEXT,
  errorText,
  exitWith,
  isDenied,
  isRefused,
  isRpcError,
  isTimeout,
  isTooLarge,
  isTransient,
  kindOf,
  rpcCodeOf,
  statusText,
  withConsequence,
} from "@etcd-ts/sources";

/** Returns why a call has ended without a connection; undefined if it had one, or if the client does not know. */
export function connectionErrorIn(error: unknown): Error | undefined {
  if (!(error instanceof Error)) return undefined;
  return error.name === "ConnectionError" ? error : connectionErrorIn(error.cause);
}
