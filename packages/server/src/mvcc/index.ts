/**
 * mvcc: the multi-version key-value store and its watchers. Independent of raft, sessions and permissions: apply calls
 * it within `backend.write`, followed by `endWrite()`.
 */
export {
  checkDeleteRangeRequest,
  checkPutRequest,
  checkRangeRequest,
  checkTxnRequest,
  isTxnReadOnly,
  isTxnSerializable,
  readsPastRevision,
} from "./check-request.ts";
export { type KeyRange, keyRange } from "./key-range.ts";
export { MvccStore } from "./store.ts";
export type { AnswerPiece, KeyValueHash, RangeAnswer } from "./types.ts";
export { piecesOf } from "./watch/event.ts";
export type { WatchHub } from "./watch/hub.ts";
export type { WatchDelivery, WatchStream } from "./watch/stream.ts";
export { storeFamilies } from "./metrics.ts";
export { READ_ATTEMPTS_MAX } from "./limits.ts";
export { countsKeys, holdsForPair } from "./txn.ts";
export { encodeDeletion, hasManyPreviousPairs } from "./previous-pairs.ts";
export { isFiltered } from "./range/pairs.ts";
export type { Memory } from "./range/read.ts";
