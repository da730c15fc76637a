// The texts and tests of client errors, which etcdctl shares with the undo.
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
