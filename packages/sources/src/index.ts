/**
 * One way to read keys and their history. A {@link Source} is a cluster (etcdctl/src/sources), or a database file or a
 * backup repository (etcdutl/src/sources). Listings, searches, exports and histories here work on any of them.
 */
export { isBeforeEnd, type KeyRequest, type KeySpan, keyAfter, overlap, scanPages } from "@etcd-ts/client/internal";
export { findCompaction, restartIfCompacted } from "./compaction.ts";
export { comparedKeys, eachKey, pairedKeys } from "./compare.ts";
export { type LeasedKey, leasedKeys, writeExportLines } from "./export.ts";
export { folderWarning, isFolder, warnOfFolder } from "./folder.ts";
export {
  changeOf,
  eachChange,
  inBatches,
  keyHistory,
  partsOf,
  rangeHistory,
  reversed,
  withoutValues,
} from "./history.ts";
export {
  changeRequestOf,
  gapWarnings,
  type HistoryFilter,
  historyFilter,
  historyFlags,
  isKeyHistory,
  selectedChanges,
} from "./history-filter.ts";
export { countKeys, type Entry, type Level, type LevelOptions, levelBatches, listLevel, measure } from "./level.ts";
export { eachListedKey, KeySpool } from "./listed-keys.ts";
export { lsFlags, lsOptions, printListing } from "./ls.ts";
export { type Channel, remoteSource, SERVE_ARGUMENT, serveSource } from "./remote.ts";
export {
  type Filter,
  openFilter,
  type Patterns,
  type SearchOptions,
  type SearchPage,
  searchKeys,
} from "./search.ts";
export { searchFlags, searchPatterns } from "./search-flags.ts";
export {
  type Needs,
  type Selection,
  selectedRevision,
  memberSelectionOf,
  selectionOf,
  walDirOf,
  sourceName,
} from "./selection.ts";
export { indented } from "./shown-text.ts";
export { readSorted, type SortedKeys, withoutValue } from "./sorted-keys.ts";
export {
  type About,
  ALL_KEYS,
  type Change,
  type ChangeRequest,
  CompactedError,
  containsSpan,
  type KeyResponse,
  type KeySource,
  isInSpan,
  needsPrevious,
  onlyKey,
  prefixSpan,
  type Revisions,
  readKey,
  type Source,
  type StateSource,
  type StoredKey,
  UnreadableError,
} from "./source.ts";
export { bytesOf, type WatchClient, WatchCompactedError, watchRevisions } from "./watch.ts";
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
} from "./errors.ts";
