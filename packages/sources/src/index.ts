export { countKeys, type Entry, type Level, type LevelOptions, levelBatches, listLevel, measure } from "./level.ts";
export { lsFlags, lsOptions, printListing } from "./ls.ts";
export { type Filter, openFilter, type Patterns, type SearchOptions, type SearchPage, searchKeys } from "./search.ts";
export {
  isBeforeEnd,
  type KeyRequest,
  type KeyResponse,
  type KeySource,
  type KeySpan,
  keyAfter,
  overlap,
  type SortedKeys,
  type StoredKey,
  sortedSource,
  UnreadableError,
} from "./source.ts";
