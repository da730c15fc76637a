/**
 * The disk space for rewriting a database. If the estimate is too low, the command fails on the full disk and removes
 * what it has written.
 */
import fs from "node:fs";
import path from "node:path";
import { diskSpaceOf, freeBytesOf, mayExceedFreeSpace } from "@etcd-ts/formats/disk-space";
import { humanBytes } from "../../lib/go-format.ts";
import type { Logger } from "../../lib/log.ts";
import { SUM_BYTES } from "../backend/sums.ts";
import { BUCKETS } from "../backend/types.ts";
import { BoltPages } from "../bolt/pages.ts";
import { planBolt } from "../bolt/plan.ts";
import { LmdbBuckets } from "../lmdb/buckets.ts";
import { LONG_VALUE_BYTES, NODE_HEADER_BYTES, nodeBytesMax, PAGE_HEADER_BYTES, pagesOfValue } from "../lmdb/format.ts";
import { LmdbFile } from "../lmdb/walk.ts";
import { keyOfKeyValue } from "../schema/key-value.ts";
import { BOLT_PAGE_BYTES, plannedDbSize } from "../convert/convert.ts";
import { OfflineError } from "../convert/errors.ts";
import type { JobOptions } from "../convert/job.ts";
import type { BackendKind } from "../convert/member-dir.ts";
import { isDamage, openStore } from "../convert/store.ts";

const PAGE_BYTES = 4096;
/** Allowance for branches, the root, a log and a snapshot. */
const MARGIN = 1.02;
export const MARGIN_BYTES = 128 * 1024;
/** Size of a row in `live` or `past`, and of its record for sorting, without the user key. */
const INDEX_ROW_BYTES = 49;
const SORT_ROW_BYTES = 52;
/** Size of a node's offset in its page. */
const NODE_OFFSET_BYTES = 2;

/** A command has refused to begin on a disk that is too full. */
export class NoSpaceError extends OfflineError {
  /** A path on that disk. */
  readonly path: string;
  /** Files whose deletion would not help, because their space already counts as free. */
  readonly counted: readonly string[];

  constructor(message: string, disk: { readonly path: string; readonly counted?: readonly string[] }) {
    super(message);
    this.path = disk.path;
    this.counted = disk.counted ?? [];
  }
}

/** Returns the size of the pages that the tables of an LMDB file use; at most that of the file, which may be damaged. */
export function usedBytesOfLmdb(file: string): number {
  const fileBytes = fs.statSync(file, { throwIfNoEntry: false })?.size ?? 0;
  try {
    using lmdb = new LmdbFile(file);
    let pages = 0;
    for (const tree of lmdb.tables.values()) pages += tree.branchPages + tree.leafPages + tree.overflowPages;
    return Math.min(fileBytes, pages * lmdb.pageBytes);
  } catch {
    // The size is unknown, and the file's may be far above it.
    return 0;
  }
}

/** Returns `dir` or, if it does not exist yet, its nearest visible parent, which is on the same disk. */
export function nearestExisting(dir: string): string {
  let nearest = path.resolve(dir);
  while (!fs.existsSync(nearest)) nearest = path.dirname(nearest);
  return nearest;
}

interface SpaceOptions extends JobOptions {
  readonly logger?: Logger | undefined;
  /** The member on this disk will be stopped before anything is written. */
  readonly isPreview?: boolean | undefined;
}

/**
 * Throws if the disk of `dir` is too full for the command. Where the free space is only an estimate, it warns instead,
 * unless a member runs on that disk.
 * @param plan returns the exact size of the new database. It reads all rows, so it is called only if the estimate is too high
 */
export function requireSpace(dir: string, estimatedBytes: number, options: SpaceOptions, plan?: () => number): void {
  const disk = nearestExisting(dir);
  const free = (options.freeBytes ?? freeBytesOf)(disk);
  if (free >= estimatedBytes) return;
  const neededBytes = plan ? Math.min(estimatedBytes, plan() + MARGIN_BYTES) : estimatedBytes;
  if (free >= neededBytes) return;

  const sizes = `${humanBytes(neededBytes)} are needed, ${humanBytes(free)} are free`;
  const mayFit = options.isPreview ? diskSpaceOf(disk)?.isEstimate : mayExceedFreeSpace(disk);
  if (!mayFit) throw new NoSpaceError(`not enough space on the disk of ${dir}: ${sizes}`, { path: dir });
  options.logger?.warn(
    `the disk of ${dir} may be too full: ${sizes}. Going on, because this file system only estimates its free space`,
  );
}

export interface Rewrite {
  readonly path: string;
  readonly from: BackendKind;
  readonly to: BackendKind;
  /** Bytes in use in a bbolt file, if known; otherwise the whole file counts. */
  readonly usedBytes?: number | undefined;
}

/** Returns the peak disk space for rewriting the database; for a damaged one, its current size. */
export function bytesToWrite(rewrite: Rewrite): number {
  try {
    return Math.ceil(estimate(rewrite) * MARGIN) + MARGIN_BYTES;
  } catch (error) {
    if (!isDamage(error) && !(error instanceof OfflineError)) throw error;
    return fs.statSync(rewrite.path).size;
  }
}

function estimate({ path: file, from, to, usedBytes }: Rewrite): number {
  if (to === "lmdb") return lmdbBytes(file, from);
  if (from === "bbolt") return boltBytes(file, usedBytes);
  using rows = new LmdbBuckets(file);
  return planBolt(rows, BUCKETS, {}).sizeBytes;
}

function boltBytes(file: string, usedBytes: number | undefined): number {
  using pages = new BoltPages(file);
  // With the same page size, no bbolt file has its rows in fewer pages than ours. Larger pages waste less at their ends.
  if (pages.meta.pageSizeBytes <= BOLT_PAGE_BYTES) return usedBytes ?? fs.statSync(file).size;

  using store = openStore(file, "bbolt");
  return plannedDbSize(store, { to: "bbolt" });
}

/** Reads all rows, and fills pages as the writer does. */
function lmdbBytes(file: string, kind: BackendKind): number {
  using store = openStore(file, kind);
  let bytes = 0;
  let leafFreeBytes = 0;
  for (const bucket of BUCKETS) {
    for (const rows = store.cursor(bucket); rows.next();) {
      if (bucket === "key") bytes += 2 * keyOfKeyValue(rows.value).length + INDEX_ROW_BYTES + SORT_ROW_BYTES;
      const start = NODE_HEADER_BYTES + rows.keyEnd - rows.keyAt;
      const stored = rows.valueEnd - rows.valueAt + SUM_BYTES;
      const isLong = start + stored > nodeBytesMax(PAGE_BYTES);
      if (isLong) bytes += pagesOfValue(stored, PAGE_BYTES) * PAGE_BYTES;
      const nodeBytes = start + (isLong ? LONG_VALUE_BYTES : stored) + NODE_OFFSET_BYTES;
      if (nodeBytes > leafFreeBytes) {
        bytes += PAGE_BYTES;
        leafFreeBytes = PAGE_BYTES - PAGE_HEADER_BYTES;
      }
      leafFreeBytes -= nodeBytes;
    }
  }
  return bytes;
}
