/** Limits of mvcc, with unit and source. etcd's values unless marked as ours. */
import { weightOfBytes } from "../lib/sort.ts";
import { budgetBytes } from "../lib/scheduling/memory-budget.ts";

/** Rows read per slice of a hash, a compaction or an index rebuild. Ours. */
export const SCAN_SLICE_ROWS = 500;

/** Bytes after which such a slice ends; its last row may exceed the limit. Ours. */
export const SCAN_SLICE_BYTES = 256 * 1024;

/** Number of stored hashes of finished compactions. */
export const COMPACTION_HASHES_MAX = 10;

/** Keys per slice of a read, except for its first slice. A slice delays other work by about 0.25 ms. Ours. */
export const READ_SLICE_KEYS = 192;

/** Bytes after which a slice of a read ends; its last pair may exceed the limit. Ours. */
export const READ_SLICE_BYTES = 128 * 1024;

/** Bytes of a listing that is sorted in one slice; its last block may exceed the limit. Ours. */
export const SORTED_LISTING_BYTES_MAX = 1024 * 1024;

/** Limit for the bytes of a slice on a busy member. Ours. */
const BUSY_SLICE_BYTES_MAX = 1024 * 1024;

/** A longer pause between two slices means that other work, such as reads, fills the event loop. Ours. */
export const USUAL_PAUSE_MS = 2;

/** Returns the bytes of a slice that follows a pause. They grow with it, so that other work cannot starve a long job. */
export const sliceBytesAfter = (pausedMs: number, usual: { readonly bytesMax: number }): number =>
  Math.min(BUSY_SLICE_BYTES_MAX, usual.bytesMax * Math.max(1, Math.floor(pausedMs / USUAL_PAUSE_MS)));

/** Rows of older revisions scanned per slice, most of which may be irrelevant for the read. Ours. */
export const PAST_ROWS_PER_SLICE = 2048;

/** Returns the cost of scanning an index row; a row with a short key costs 1. Ours. */
export const weightOfRow = (rowKey: Uint8Array): number => Math.floor(weightOfBytes(rowKey));

/** Keys that a write reads or changes per slice (about 4 ms). WRITE_BYTES_PER_KEY bytes count as one key. Ours. */
export const WRITE_SLICE_KEYS = 1000;
export const WRITE_BYTES_PER_KEY = 2048;

/** A write with this many changes is committed before reads resume, as buffered rows are slow to scan. Ours. */
export const COMMIT_FIRST_CHANGES_MIN = 10_000;

/** Maximum attempts of a read, which is retried if its revision is compacted while it runs. Ours. */
export const READ_ATTEMPTS_MAX = 3;

/** Bytes of a response that do not count towards `heldAnswersBytesMax`. Ours. */
export const ANSWER_UNCOUNTED_BYTES = 64 * 1024;

/** Bytes held by all reads together, including sort buffers. Ours. */
export const READS_BYTES_MAX = budgetBytes(192 * 1024 * 1024);

/** Bytes per part of a response that is read while it is sent; the last pair or block may exceed the limit. Ours. */
export const SENT_PART_BYTES = 64 * 1024;

/** Queued reads of more than one slice, per client and in total; further ones are refused. Ours. */
export const WAITING_READS_PER_CLIENT_MAX = 1000;
export const WAITING_READS_MAX = 10_000;

/** Concurrent reads of one kind that need a snapshot, such as hashes; further ones are queued. Ours. */
export const SNAPSHOT_READS_MAX = 4;

/** A compaction waits for a commit after this many rows. If it filled the backend's buffer, writes would wait too. Ours. */
export const COMPACTION_COMMIT_ROWS = 40_000;

/** Time in ms that a compaction waits for running reads of older revisions before it removes rows. Ours. */
export const COMPACTION_WAIT_MS = 60_000;

/** Bytes of encoded pairs cached for later listings. Ours. */
export const PAIR_CACHE_BYTES_MAX = budgetBytes(48 * 1024 * 1024);

/** Size of a block's encoded pairs, in bytes, above which a listing splits the block. Ours. */
export const PAIR_CACHE_BLOCK_BYTES_MAX = 256 * 1024;

/** Time in ms for which a block must be unused before it can be evicted for another one. Ours. */
export const PAIR_CACHE_RESIDENT_MS = 10_000;

/** Idle time in ms after which a block is evicted; also the interval of the check. Ours. */
export const PAIR_CACHE_IDLE_MS = 60_000;

/** Responses queued per watch stream; above it, the stream's watchers become victims. */
export const OUTBOX_RESPONSES_MAX = 128;

/** Distinct revisions in one response to an unsynced watcher. */
export const CATCH_UP_REVISIONS_MAX = 1000;

/** Events delivered per slice of catching up, if every watcher wants every event. Ours. */
export const CATCH_UP_EVENTS = 10_000;

/** Events that a slice of catching up reads even if its time is up. Ours. */
export const CATCH_UP_EVENTS_MIN = 500;

/** Bytes of events queued per watch stream; the last response may exceed the limit. Ours. */
export const OUTBOX_BYTES_MAX = 8 * 1024 * 1024;

/** Interval in ms between checks for unread watch responses. One found twice is charged to its client. Ours. */
export const UNREAD_CHECK_MS = 5000;

/** Slices of catching up per turn of the event loop, within {@link CATCH_UP_TURN_MS}. Ours. */
export const CATCH_UP_SLICES_PER_TURN = 8;

/** Time in ms after which a turn reads no further revision. Ours. */
export const CATCH_UP_TURN_MS = 4;

/** Bytes of history read per slice of catching up, rounded up to whole revisions. Ours. */
export const CATCH_UP_SLICE_BYTES = 1024 * 1024;

/** Memory in which catching up remembers the last put of each key, for all watchers together. Ours. */
export const LAST_PUTS_BYTES_MAX = 4 * 1024 * 1024;

/** What each of those puts takes apart from its key. */
export const LAST_PUT_OVERHEAD_BYTES = 100;

/** Bytes that a transaction's ranges may read during apply; the remaining ranges are read afterwards. Ours. */
export const TXN_AT_ONCE_BYTES = 64 * 1024;

/** Keys that a transaction's interval comparisons may read (about 20 ms), and one value's cost in keys. Ours. */
export const COMPARED_KEYS_MAX = 50_000;
export const COMPARED_VALUE_COST = 10;
/** Bytes of a large value that a transaction caches for its comparisons. Ours. */
export const COMPARED_PREFIX_BYTES = 4096;
/** Cost of a key if the compared value has {@link COMPARED_PREFIX_BYTES} or more, so the cache is not used. Ours. */
export const COMPARED_LONG_VALUE_COST = 250;
/** Cost of finding the bounds of an interval, in keys. Ours. */
export const COMPARED_INTERVAL_COST = 50;

/** Events collected in one step, summed over all watchers; further watchers are served later. Ours. */
export const COLLECTED_EVENTS_MAX = 250_000;
/** This many watchers are notified immediately even of a huge write: that costs less than the write itself. Ours. */
export const CHEAP_WATCHERS_MAX = 8;

/** Maximum bytes of a buffer shared by a transaction's events; watchers that get only some receive copies. Ours. */
export const EVENT_MEMORY_BYTES = 64 * 1024;

/** Keys per new block of counts.ts. Ours. */
export const COUNT_BLOCK_KEYS = 256;

/** Limits that flags or tests can change. */
export const DEFAULT_LIMITS = {
  /** Rows removed per batch of a compaction: `--experimental-compaction-batch-limit`. */
  compactionBatchRows: 1000,
  /** Pause after each batch: `--experimental-compaction-sleep-interval`. */
  compactionPauseMs: 0,
  /** Total bytes of unsent responses in memory. A response that does not fit is read again while it is sent. Ours. */
  heldAnswersBytesMax: budgetBytes(64 * 1024 * 1024),
  /** Keys scanned by the first slice of a read, which is enough for most reads. Ours. */
  firstSliceKeys: 1000,
  /** Keys that a transaction's ranges may read during apply. Ours. */
  txnRangeKeys: 100,
  readSliceKeys: READ_SLICE_KEYS,
  writeSliceKeys: WRITE_SLICE_KEYS,
  countBlockKeys: COUNT_BLOCK_KEYS,
  outboxResponsesMax: OUTBOX_RESPONSES_MAX,
};

export type MvccLimits = Readonly<typeof DEFAULT_LIMITS>;
