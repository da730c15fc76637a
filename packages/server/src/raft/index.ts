/**
 * Raft: a pure, synchronous state machine with the rules of etcd/raft 3.6, wire-compatible with 3.5. It uses no disk,
 * clock, socket or promise; the server's raft loop executes the work that {@link Ready} contains.
 */
export { isLocalMessage, messageTypeName } from "./messages.ts";
export { ConfChangeError } from "./confchange/changer.ts";
export { RawNode } from "./raw-node.ts";
export { type LeaderState, RepairingNode } from "./repairing-node.ts";
export { MemoryStorage, emptyConfState } from "./storage.ts";
export {
  isLocalThread,
  LOCAL_APPEND_THREAD,
  LOCAL_APPLY_THREAD,
  NONE,
  type NodeId,
  RaftError,
  type ReadState,
  type Ready,
  type Status,
} from "./types.ts";
