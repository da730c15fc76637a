/**
 * LMDB environment: opens the file, and writes the rows of a layer in one transaction. Used by the main thread, which
 * reads, and by the worker, which writes; within a process, both share one memory map.
 */
import fs from "node:fs";
import path from "node:path";
import { type Database, open, type RootDatabase } from "lmdb";
import { freeBytesOf } from "@etcd-ts/formats/disk-space";
import { assert } from "../../lib/assert.ts";
import { crc32c } from "../../lib/crc32c.ts";
import { failpoint } from "../../lib/failpoint.ts";
import { PAGE_BYTES_MAX } from "../lmdb/format.ts";
import { ThinLeaves } from "../lmdb/thin-leaves.ts";
import { LmdbFile } from "../lmdb/walk.ts";
import {
  COUNTS_KEY,
  type CountsRow,
  countedInUse,
  decodeCounts,
  encodeCounts,
  overheadOf,
  PAGES_KEY,
  type PageSizes,
  type RowCounts,
  RowTally,
  type Sizes,
} from "./counted-size.ts";
import { requireAddressSpace } from "./address-space.ts";
import { type BatchRows, splitIntoParts, NO_VALUE } from "./batch-rows.ts";
import { packRows } from "./pack.ts";
import { hasRightSum, isBucket, SUM_BYTES, SUMS_MARK, sumAt, sumBytesOf, withSum } from "./sums.ts";
import { BUCKETS, type ScanOptions, TABLES, type Table } from "./types.ts";

/** One LMDB table. Stored values are followed by `sumBytes` of checksum, which do not belong to the row. */
export type Store = Database<Uint8Array, Uint8Array> & {
  readonly sumBytes: number;
  /** The same table, with values that lack the checksum. */
  readonly withoutSums: Pick<Database<Uint8Array, Uint8Array>, "getRange">;
  /** Checksum of the value that `withoutSums` returned last, and the source of memory for its next value. */
  readonly decoded: { sum: number; allocate: ScanOptions["allocate"] };
};

/** Methods of lmdb that are missing from its published types. */
interface UntypedRootMethods {
  resetReadTxn(): void;
}

/**
 * Undocumented hooks of a store: `writeKey` copies a key into a write instruction's buffer at offset `at` and returns
 * the end offset. A value may be part of a larger buffer, from `start` to `end`.
 */
type WriteKey = (key: unknown, target: Uint8Array, at: number) => number;
type PartOfBuffer = Buffer & { start?: number; end?: number };
type PutSync = (key: number, value: Uint8Array, options?: { readonly append: boolean }) => boolean;

export interface EnvironmentOptions {
  readonly path: string;
  readonly noSync?: boolean | undefined;
  readonly mapSizeBytes?: number | undefined;
}

/** Appends after the last row of the table; returns false if the key is not greater than it. */
const APPEND = { append: true } as const;

const DEFAULT_MAP_SIZE_BYTES = 2 ** 38;
/** Maximum number of concurrent read transactions; each needs 64 bytes in the lock file. */
const READERS_MAX = 1024;
const KEY = TABLES.indexOf("key");
const META_PAGES = 2;
/** A commit that frees more than this share of the file is followed by an empty one. */
const LARGE_RELEASE_SHARE = 1 / 16;
/** The transaction of a file that lmdb/writer.ts has written, whose leaves are full. */
const FIRST_TRANSACTION = 1;

/** Keys and values up to this size are copied in a loop, which is faster than a function call. */
const COPIED_BYTES_MAX = 48;

/** Fills `target` with the bytes of `source` from `start` on. */
function copyPart(target: Uint8Array, source: Uint8Array, start: number): void {
  const { length } = target;
  if (length > COPIED_BYTES_MAX) target.set(new Uint8Array(source.buffer, source.byteOffset + start, length));
  else for (let i = 0; i < length; i++) target[i] = source[start + i] as number;
}

/**
 * Replaces a store's `readKey`, whose `slice` takes several times as long. The option `keyEncoder` is no alternative:
 * it makes lmdb install another order of keys.
 */
function readKey(source: Uint8Array, start: number, end: number): Buffer {
  const key = Buffer.alloc(end - start);
  copyPart(key, source, start);
  return key;
}

/**
 * Returns a decoder that copies values without their checksum into Node's buffer pool. By default lmdb allocates an
 * ArrayBuffer for each value, which costs more than reading it.
 */
function valueDecoder(sumBytes: number, decoded: Store["decoded"]): (stored: Uint8Array) => Buffer {
  return (stored) => {
    const length = Math.max(0, stored.length - sumBytes);
    const isPooled = length < Buffer.poolSize / 2;
    const value = isPooled || !decoded.allocate ? Buffer.allocUnsafe(length) : decoded.allocate(length);
    copyPart(value, stored, 0);
    if (sumBytes > 0) decoded.sum = sumAt(stored, value.length);
    return value;
  };
}

/** Leaves room to grow for a file that is larger than expected, and caps a quota that stands for "unlimited". */
function mapBytesOf({ path: file, mapSizeBytes = DEFAULT_MAP_SIZE_BYTES }: EnvironmentOptions): number {
  const fileBytes = fs.statSync(file, { throwIfNoEntry: false })?.size ?? 0;
  const bytes = Math.max(Math.min(mapSizeBytes, DEFAULT_MAP_SIZE_BYTES), 2 * fileBytes);
  return Math.ceil(bytes / PAGE_BYTES_MAX) * PAGE_BYTES_MAX;
}

export class Environment {
  readonly root: RootDatabase<Uint8Array, Uint8Array>;
  /** Indexed as in `TABLES`. */
  readonly stores: readonly Store[];
  /** Whether rows of etcd's buckets have checksums; false only for files created before checksums were introduced. */
  readonly hasSums: boolean;
  /** Descriptor of the file, valid after a rename; for reading pages that a read transaction pins. */
  readonly descriptor: number;
  readonly pageBytes: number;
  readonly #path: string;
  /** The table with the rows of counts; undefined in a file without checksums. */
  readonly #countsTable: Database<Uint8Array, Uint8Array> | undefined;
  #counts: RowCounts | undefined;

  constructor(options: EnvironmentOptions) {
    this.#path = options.path;
    const mapSize = mapBytesOf(options);
    requireAddressSpace(options.path, mapSize);
    this.root = open<Uint8Array, Uint8Array>({
      path: options.path,
      encoding: "binary",
      keyEncoding: "binary",
      // Use plain LMDB commits, which are visible and durable at the same time.
      overlappingSync: false,
      noSync: options.noSync ?? false,
      noSubdir: true,
      maxDbs: TABLES.length + 4,
      maxReaders: READERS_MAX,
      mapSize,
    } as Parameters<typeof open>[0]) as RootDatabase<Uint8Array, Uint8Array>;
    this.descriptor = fs.openSync(options.path, "r");
    this.pageBytes = (this.root.getStats() as DbStats).pageSize;
    // Create all tables in one transaction: in a new file, each would need its own sync otherwise.
    const openStore = (name: string) =>
      this.root.openDB<Uint8Array, Uint8Array>({ name, encoding: "binary", keyEncoding: "binary" });
    this.hasSums = this.root.transactionSync(() => {
      const names = [...this.root.getKeys()].map((name) => Buffer.from(name).toString("latin1"));
      if (names.length === 0) openStore(SUMS_MARK);
      return names.length === 0 || names.includes(`${SUMS_MARK}\0`);
    }, 2);
    const openTable = (name: Table): Store => {
      const sumBytes = sumBytesOf(name, this.hasSums);
      const decoded = { sum: 0, allocate: undefined };
      const encoder = { encode: (value: Uint8Array) => value, decode: valueDecoder(sumBytes, decoded) };
      const copying = { name, keyEncoding: "binary", encoder } as const;
      return Object.assign(openStore(name), {
        sumBytes,
        decoded,
        withoutSums: Object.assign(this.root.openDB<Uint8Array, Uint8Array>(copying), { readKey }),
      });
    };
    [this.stores, this.#countsTable] = this.root.transactionSync(
      () => [TABLES.map(openTable), this.hasSums ? openStore(SUMS_MARK) : undefined] as const,
      2,
    );
  }

  /** Empties the index tables if their rows have no checksums, as before format 3, or if `isForced`. */
  discardOlderIndex(isForced: boolean): void {
    const index = this.stores.filter((_store, at) => !isBucket(TABLES[at] as Table));
    const isOlder = (store: Store) => [...store.getRange({ limit: 1 })].some((row) => !hasRightSum(row.key, row.value));
    if (!isForced && !index.some(isOlder)) return;
    this.root.transactionSync(() => {
      for (const store of index) store.clearSync();
    }, 2);
    this.renew();
  }

  /**
   * Makes commits of other threads visible to the next read. They would otherwise be invisible until the next
   * event-loop turn.
   */
  renew(): void {
    (this.root as unknown as UntypedRootMethods).resetReadTxn();
  }

  countRows(table: number): number {
    return ((this.stores[table] as Store).getStats() as { readonly entryCount: number }).entryCount;
  }

  /** No other thread may commit meanwhile. */
  sizes(): Sizes {
    const file = this.fileSizes();
    const transaction = (this.root.getStats() as EnvironmentStats).lastTxnId;
    if (this.#counts?.transaction !== transaction) this.#counts = this.#readCounts(transaction, file);
    const sizes = { ...file, ...this.#counts };
    return { ...sizes, overheadBytes: Math.max(sizes.overheadBytes, overheadOf(sizes)) };
  }

  #readCounts(transaction: number, file: PageSizes): RowCounts {
    this.renew();
    const [rows, pages] = [COUNTS_KEY, PAGES_KEY].map((key) => decodeCounts(key, this.#countsTable?.getBinary(key)));
    if (rows?.[0] === transaction && pages?.[0] === transaction)
      return { transaction, rowBytes: rows[1], peakBytes: rows[2], leafBytes: pages[1], overheadBytes: pages[2] };
    const isFresh = rows?.[0] === transaction && transaction === FIRST_TRANSACTION;
    const { rowBytes, leafBytes } = isFresh
      ? { rowBytes: rows[1], leafBytes: file.bucketLeafBytes }
      : this.#tally(file);
    // The quota goes on counting what the release that wrote the file has counted: the peak, or else the free pages.
    const freeBytes = rowBytes === 0 ? 0 : file.fileBytes - file.inUseBytes;
    const peakBytes = Math.max(rowBytes, rows?.[2] ?? rowBytes + freeBytes);
    return { transaction, rowBytes, peakBytes, leafBytes, overheadBytes: file.fileBytes - countedInUse(peakBytes) };
  }

  #tally({ bucketLeafBytes }: PageSizes): RowTally {
    const tally = new RowTally(this.pageBytes);
    if (bucketLeafBytes === 0) return tally;
    const file = new LmdbFile(this.#path, this.descriptor);
    for (const bucket of BUCKETS) file.eachSize(bucket, (keyBytes, valueBytes) => tally.add(keyBytes, valueBytes));
    return tally;
  }

  /** Runs `write` in one durable transaction. It must enter the rows that it changes in the buckets into the tally. */
  transact(write: (tally: RowTally) => void): void {
    const before = this.sizes();
    const tally = new RowTally(this.pageBytes);
    const put = (key: Uint8Array, row: CountsRow) => this.#countsTable?.putSync(key, withSum(key, encodeCounts(row)));
    this.#counts = this.root.transactionSync(() => {
      write(tally);
      const transaction = before.transaction + 1;
      const rowBytes = before.rowBytes + tally.rowBytes;
      const peakBytes = Math.max(before.peakBytes, rowBytes);
      const leafBytes = before.leafBytes + tally.leafBytes;
      put(COUNTS_KEY, [transaction, rowBytes, peakBytes]);
      put(PAGES_KEY, [transaction, leafBytes, before.overheadBytes]);
      return { transaction, rowBytes, peakBytes, leafBytes, overheadBytes: before.overheadBytes };
    }, 2);
  }

  fileSizes(): PageSizes {
    const tables = this.stores.map((store) => store.getStats() as EnvironmentStats);
    const { root, free, lastPageNumber, pageSize } = tables.at(-1) as EnvironmentStats;
    const others = [root, free, ...(this.#countsTable ? [this.#countsTable.getStats() as DbStats] : [])];
    const bytesOf = (trees: readonly DbStats[], pages = pagesOf): number =>
      trees.reduce((sum, stats) => sum + pages(stats) * pageSize, 0);
    const buckets = tables.filter((_stats, at) => isBucket(TABLES[at] as Table));
    const fileBytes = (lastPageNumber + 1) * pageSize;
    return {
      fileBytes,
      inUseBytes: Math.min(fileBytes, META_PAGES * pageSize + bytesOf([...tables, ...others])),
      bucketLeafBytes: bytesOf(buckets, (stats) => stats.treeLeafPageCount),
      indexBytes: bytesOf(tables) - bytesOf(buckets),
    };
  }

  /**
   * Throws unless the disk and the free pages of the file can hold `bytes` more. LMDB itself would report a full disk
   * only in the middle of a commit.
   */
  requireSpace(bytes: number): void {
    const { fileBytes, inUseBytes } = this.fileSizes();
    if (freeBytesOf(path.dirname(this.#path)) + fileBytes - inUseBytes >= bytes) return;
    throw Object.assign(new Error("no space left on device"), { code: "ENOSPC" });
  }

  /**
   * Writes the rows of a layer in one durable transaction, each table in key order. If LMDB fails, throws and
   * writes nothing.
   */
  commit(chunks: readonly Uint8Array[], used: readonly number[]): void {
    this.requireSpace(used.reduce((sum, bytes) => sum + bytes, 0));
    const { fileBytes, inUseBytes } = this.fileSizes();
    let deletions = 0;
    failpoint("beforeStartDBTxn");
    this.transact((tally) => {
      failpoint("afterStartDBTxn");
      for (const batch of splitIntoParts(chunks, used)) {
        for (const [table, store] of this.stores.entries()) writeTable(store, batch, table, tally);
        const deleted = batch.inOrder(KEY).filter((row) => batch.valueBytes[row] === NO_VALUE);
        this.#packAroundDeletions(batch, deleted);
        deletions += deleted.length;
      }
      failpoint("beforeCommit");
    });
    failpoint("afterCommit");
    // A compaction deletes all over the index, so each deletion may have replaced a leaf.
    const releasedBytes = inUseBytes - this.fileSizes().inUseBytes + deletions * this.pageBytes;
    // LMDB reuses a page only after the next commit, which would otherwise enlarge the file by its whole batch.
    if (releasedBytes > fileBytes * LARGE_RELEASE_SHARE) this.transact(() => {});
  }

  /** The file still shows the last commit, because a transaction never overwrites the pages of the one before. */
  #packAroundDeletions({ bytes, keyAt, keyBytes }: BatchRows, rows: Int32Array): void {
    if (rows.length === 0) return;
    const { descriptor, pageBytes } = this;
    const thin = new ThinLeaves({ path: this.#path, descriptor, pageBytes }, { rows, bytes, keyAt, keyBytes });
    for (const keys of thin.survivors("key")) packRows(this.stores[KEY] as Store, keys, pageBytes);
  }

  /** Closes the descriptor last, in another thread: freeing the disk space of a large deleted file takes long. */
  async close(): Promise<void> {
    await this.root.close();
    await new Promise<void>((resolve) => fs.close(this.descriptor, () => resolve()));
  }
}

interface DbStats {
  readonly pageSize: number;
  readonly treeBranchPageCount: number;
  readonly treeLeafPageCount: number;
  readonly overflowPages: number;
}

interface EnvironmentStats extends DbStats {
  readonly lastPageNumber: number;
  readonly lastTxnId: number;
  readonly root: DbStats;
  readonly free: DbStats;
}

const pagesOf = (stats: DbStats): number => stats.treeBranchPageCount + stats.treeLeafPageCount + stats.overflowPages;

/** Writes one table within a transaction. Keys and values are passed in place; a row is represented by its number. */
function writeTable(store: Store, batch: BatchRows, table: number, tally: RowTally): void {
  const rows = batch.inOrder(table);
  if (rows.length === 0) return;
  const { keyAt, keyBytes, valueBytes } = batch;
  const bytes: PartOfBuffer = batch.bytes;
  // lmdb interprets `start` and `end` relative to the underlying memory.
  assert(bytes.byteOffset === 0, "a batch must start at the beginning of its buffer");
  const keyed = store as unknown as { writeKey: WriteKey; putSync: PutSync; lastSize: number };
  const isCounted = isBucket(TABLES[table] as Table);
  const subtractStored = (row: number): void => {
    if (isCounted && store.getBinaryFast(row as unknown as Uint8Array))
      tally.add(keyBytes[row] as number, keyed.lastSize - store.sumBytes, -1);
  };
  const { writeKey } = keyed;
  keyed.writeKey = (key, target, at) => {
    const row = key as number;
    const start = keyAt[row] as number;
    const length = keyBytes[row] as number;
    if (length > COPIED_BYTES_MAX) target.set(bytes.subarray(start, start + length), at);
    else for (let i = 0; i < length; i++) target[at + i] = bytes[start + i] as number;
    return at + length;
  };
  try {
    // Appended rows fill pages completely; inserted ones make LMDB split pages in half.
    let isAtEnd = true;
    for (const row of rows) {
      const length = valueBytes[row] as number;
      if (length === NO_VALUE) {
        subtractStored(row);
        store.removeSync(row as unknown as Uint8Array);
        continue;
      }
      const start = (keyAt[row] as number) + (keyBytes[row] as number);
      let end = start + length;
      if (store.sumBytes > 0) {
        // Write the checksum after the value, over the next record's header, which has already been parsed.
        bytes.writeUInt32LE(crc32c(bytes.subarray(keyAt[row] as number, end)), end);
        end += SUM_BYTES;
      }
      bytes.start = start;
      bytes.end = end;
      isAtEnd = isAtEnd && keyed.putSync(row, bytes, APPEND);
      if (isCounted) tally.add(keyBytes[row] as number, length);
      if (isAtEnd) continue;
      subtractStored(row);
      if (!keyed.putSync(row, bytes)) throw new Error("LMDB refused to store a row");
    }
  } finally {
    keyed.writeKey = writeKey;
  }
}
