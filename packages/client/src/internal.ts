/** What the tools share with the library. The published package does not contain this entry. */
export { isBeforeEnd, isNoEnd, type KeySpan, keyAfter, overlap } from "./key-span.ts";
export { fitsOneResponse, SAFE_PAGE_KEYS } from "./page-size.ts";
export { type KeyRequest, type KeyResponse, type RangeReader, Scan } from "./range-scan.ts";
export { databaseBytes, hasRevisionFilter } from "./range-pages.ts";
export { onSilence } from "./silence.ts";
