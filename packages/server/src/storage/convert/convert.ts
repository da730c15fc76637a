/**
 * Copies a database to a new file in either format, with optional changes, for both the server and etcdutl. The new
 * file has a temporary name; the caller renames it. A snapshot that is sent over the network needs its meta pages
 * first, so bolt/image.ts drives the same reader and writer in two passes instead.
 */
import { utf8Bytes } from "../../lib/bytes.ts";
import { crc32c } from "../../lib/crc32c.ts";
import type { Logger } from "../../lib/log.ts";
import { countedInUse, countedRowBytes } from "../backend/counted-size.ts";
import { BUCKETS, TABLES } from "../backend/types.ts";
import { planBolt } from "../bolt/plan.ts";
import { BoltWriter } from "../bolt/writer.ts";
import { type OpenFile, writeFully } from "../file-system.ts";
import { LmdbBuckets } from "../lmdb/buckets.ts";
import { LmdbWriter } from "../lmdb/writer.ts";
import { PageOutput, writeAndSync } from "../pages/page-output.ts";
import { FilterCursor, type RowCursor, type SizeVisitor } from "../pages/rows.ts";
import { IndexBuilder } from "./index-build.ts";
import type { Job } from "./job.ts";
import type { BackendKind } from "./member-dir.ts";
import { allBuckets, type Changes, changedCursor, type Store, unknownBuckets, withBoundedNames } from "./store.ts";
import { SortThread } from "./tasks.ts";

export const BOLT_PAGE_BYTES = 4096;

/** Warns about buckets of a bbolt file that an LMDB backend cannot store. For commands that keep the source file. */
export function warnSkippedBuckets(store: Store, to: BackendKind, logger: Logger): void {
  const buckets = unknownBuckets(store);
  if (to === "bbolt" || buckets.length === 0) return;
  logger.warn("skipped unknown buckets", { path: store.path, buckets });
}

export interface ConvertOptions {
  readonly to: BackendKind;
  /** Overwritten if it exists; durable when the promise resolves. */
  readonly path: string;
  readonly changes?: Changes | undefined;
  readonly job: Job;
  /** Label in progress reports, such as `restoring`. */
  readonly what: string;
  /** Whether to compute the hash of the rows. */
  readonly wantsHash?: boolean | undefined;
  /** Bytes written between two syncs of the new file. */
  readonly syncIntervalBytes?: number | undefined;
}

export interface Converted {
  readonly sizeBytes: number;
  /** The size that a member reports, and compares with its quota. */
  readonly dbSize: number;
  /** Hash of etcd's buckets as in `snapshot status`; 0 if not requested. */
  readonly hash: number;
  /** Counted only for an LMDB file. */
  readonly rows?: number;
}

export async function convert(store: Store, options: ConvertOptions): Promise<Converted> {
  const write = options.to === "bbolt" ? toBolt : toLmdb;
  const file = await options.job.files.open(options.path, "create", 0o600);
  return writeAndSync(file, () => write(store, file, options));
}

/** Returns the `dbSize` that {@link convert} would, and writes nothing. */
export function plannedDbSize(store: Store, { to, changes = {} }: Pick<ConvertOptions, "to" | "changes">): number {
  const eachSize = (bucket: string, visit: SizeVisitor): void => {
    for (const rows = changedCursor(store, bucket, changes); rows.next();) {
      visit(rows.keyEnd - rows.keyAt, rows.valueEnd - rows.valueAt);
    }
  };
  if (to === "bbolt") return planBolt({ eachSize }, allBuckets(store), { pageSizeBytes: BOLT_PAGE_BYTES }).sizeBytes;
  let rowBytes = 0;
  for (const bucket of BUCKETS) {
    eachSize(bucket, (keyBytes, valueBytes) => {
      rowBytes += countedRowBytes(keyBytes, valueBytes);
    });
  }
  return countedInUse(rowBytes);
}

async function toBolt(store: Store, file: OpenFile, options: ConvertOptions): Promise<Converted> {
  const output = new PageOutput(file, 2 * BOLT_PAGE_BYTES, options.syncIntervalBytes);
  try {
    const metas: Uint8Array[] = [];
    const writer = new BoltWriter({ output, write: (bytes) => metas.push(bytes) }, { pageSizeBytes: BOLT_PAGE_BYTES });
    const hashed = new HashedRows(store, options);
    for (const bucket of allBuckets(store)) {
      const rows = hashed.cursor(bucket);
      const into = writer.bucket(bucket);
      while (into.putBatch(rows)) if (output.isFull) await drain(output, store, options);
      into.finish();
    }
    options.job.signal?.throwIfAborted();
    const sizeBytes = writer.finish();
    await output.finish();
    const head = Buffer.concat(metas);
    await writeFully(file, head, head.length, 0);
    return { hash: hashed.hash, sizeBytes, dbSize: sizeBytes };
  } finally {
    await output.settle();
  }
}

async function toLmdb(store: Store, file: OpenFile, options: ConvertOptions): Promise<Converted> {
  const { job, path } = options;
  const writer = new LmdbWriter(file, options.syncIntervalBytes);
  const builder = new IndexBuilder(path, job.files);
  const thread = job.hasThreads ? new SortThread(path) : undefined;
  try {
    const hashed = new HashedRows(store, options);
    let rowCount = 0;
    for (const bucket of BUCKETS) {
      const hasNames = bucket === "authUsers" || bucket === "authRoles";
      const rows = hasNames ? withBoundedNames(hashed.cursor(bucket)) : hashed.cursor(bucket);
      const index = bucket === "key" ? (thread ?? builder) : undefined;
      const into = writer.table(bucket, store.pageFile);
      for (; rows.next(); rowCount++) {
        into.putRow(rows, store.rowCrc(rows, 0));
        const backpressure = index?.add(rows);
        if (backpressure) await backpressure;
        if (writer.output.isFull) await drain(writer.output, store, options);
      }
      into.finish();
    }
    job.signal?.throwIfAborted();
    await builder.write(writer, thread);
    const sizeBytes = await writer.finish();
    return { hash: hashed.hash, rows: rowCount, sizeBytes, dbSize: countedInUse(writer.rowBytes) };
  } finally {
    await thread?.stop();
    await writer.output.settle();
    await builder.close();
  }
}

/** The rows to write. If the hash is wanted, it covers those that have been read. */
class HashedRows {
  hash = 0;
  readonly #store: Store;
  readonly #options: ConvertOptions;

  constructor(store: Store, options: ConvertOptions) {
    this.#store = store;
    this.#options = options;
  }

  cursor(bucket: string): RowCursor {
    const rows = changedCursor(this.#store, bucket, this.#options.changes ?? {});
    if (!this.#options.wantsHash) return rows;
    this.hash = crc32c(utf8Bytes(bucket), this.hash);
    return new FilterCursor(rows, (row) => {
      this.hash = this.#store.rowCrc(row, this.hash);
      return true;
    });
  }
}

type Work = Pick<ConvertOptions, "path" | "job" | "what">;

/** Starts writing the full buffers, checks for an abort and reports progress. */
async function drain(output: PageOutput, source: Store, { job, what }: Work): Promise<void> {
  await output.drain();
  job.signal?.throwIfAborted();
  job.progress(what, source.bytesRead, source.sizeBytes);
}

/** Rewrites an LMDB file without free pages: copies all tables unchanged, and verifies their checksums. */
export async function rewriteLmdb(from: string, work: Work): Promise<number> {
  using source = new LmdbBuckets(from);
  return await writeAndSync(await work.job.files.open(work.path, "create", 0o600), async (file) => {
    const writer = new LmdbWriter(file);
    try {
      for (const table of TABLES) {
        const into = writer.table(table, source.pageFile);
        const rows = source.file.cursor(table);
        const sumBytes = source.file.sumBytes(table);
        while (rows.next()) {
          // Reuse the checksum, which follows the value; the cursor has just verified it.
          into.putRow(rows, sumBytes > 0 ? rows.valueIn.readUInt32LE(rows.valueEnd) : undefined);
          if (writer.output.isFull) await drain(writer.output, source, work);
        }
        into.finish();
      }
      return await writer.finish();
    } finally {
      await writer.output.settle();
    }
  });
}
