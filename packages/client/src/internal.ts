/** What the tools share with the library. The published package does not contain this entry. */
export { isBeforeEnd, isNoEnd, type KeySpan, keyAfter, overlap } from "./key-span.ts";
export { FIRST_PAGE_KEYS, keysAfter } from "./page-size.ts";
export { type KeyRequest, type KeyResponse, type RangeReader, scanPages } from "./range-scan.ts";
export { hasRevisionFilter } from "./range-pages.ts";
export { ClusterChoice, OtherClusterError } from "./one-cluster/choice.ts";
export { onSilence } from "./silence.ts";
export { linkedAbort, sleep } from "./retry.ts";
export { timerMs } from "./timers/index.ts";
export { NOT_CONNECTED, REFUSED_STREAM } from "./wire/internal.ts";
