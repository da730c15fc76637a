/**
 * Estimates the disk space for rewriting a database, by extrapolating from the rewritten size of a sample of its pages.
 * The exact size is only known after writing; if the estimate is too low, the command fails on the full disk and
 * removes what it has written.
 */
import fs from "node:fs";
import path from "node:path";
import { humanBytes } from "../../lib/go-format.ts";
import { sumBytesOf } from "../backend/sums.ts";
import { ELEMENT_BYTES, FLAG_LEAF, PAGE_HEADER_BYTES as BOLT_HEADER_BYTES, ELEMENT_IS_BUCKET } from "../bolt/format.ts";
import { BoltPages } from "../bolt/pages.ts";
import {
  NODE_HEADER_BYTES,
  NODE_LONG,
  nodeBytesMax,
  PAGE_HEADER_BYTES as LMDB_HEADER_BYTES,
  PAGE_LEAF,
  pagesOfValue,
} from "../lmdb/format.ts";
import { LmdbFile } from "../lmdb/walk.ts";
import { REVISION_BYTES, TOMBSTONE_REVISION_BYTES } from "../schema/revision.ts";
import { OfflineError } from "../convert/errors.ts";
import type { JobOptions } from "../convert/job.ts";
import type { BackendKind } from "../convert/member-dir.ts";
import { isDamage } from "../convert/store.ts";

const SAMPLES = 192;
const PAGE_BYTES = 4096;
/** Allowance for branches, the root, small buckets, a log and a snapshot. */
const MARGIN = 1.02;
const MARGIN_BYTES = 128 * 1024;
/** Size of a row in `live` or `past`, and of its record for sorting, without the user key. */
const INDEX_ROW_BYTES = 49;
const SORT_ROW_BYTES = 52;

export function freeBytesOf(dir: string): number | undefined {
  try {
    const { bavail, bsize } = fs.statfsSync(dir);
    return bavail * bsize;
  } catch {
    // The write itself will fail with a better message.
    return undefined;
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

/** Returns `dir` or, if it does not exist yet, its nearest existing parent, which is on the same disk. */
export function nearestExisting(dir: string): string {
  let nearest = path.resolve(dir);
  while (!fs.existsSync(nearest)) nearest = path.dirname(nearest);
  return nearest;
}

/** Throws if the disk of `dir` is too full for the command. */
export function requireSpace(dir: string, neededBytes: number, options: JobOptions): void {
  const free = (options.freeBytes ?? freeBytesOf)(nearestExisting(dir));
  if (free === undefined || free >= neededBytes) return;
  throw new OfflineError(
    `not enough space on the disk of ${dir}: ${humanBytes(neededBytes)} are needed, ${humanBytes(free)} are free`,
  );
}

/** Lengths of a row of `key`. */
interface RowLengths {
  readonly key: number;
  readonly value: number;
  readonly userKey: number;
}

/** Computes the size of the new file as its writer would produce it. */
class SizeEstimate {
  /** Size of the completed pages. */
  bytes = 0;
  readonly #to: BackendKind;
  readonly #leafBytes: number;
  #leafUsedBytes = 0;

  constructor(to: BackendKind, fill: number) {
    this.#to = to;
    this.#leafBytes =
      to === "bbolt" ? Math.floor(fill * PAGE_BYTES) - BOLT_HEADER_BYTES : PAGE_BYTES - LMDB_HEADER_BYTES;
  }

  add({ key, value, userKey }: RowLengths): void {
    if (this.#to === "bbolt") this.#addToLeaf(ELEMENT_BYTES + key + value);
    else {
      this.bytes += 2 * userKey + INDEX_ROW_BYTES + SORT_ROW_BYTES;
      const stored = value + sumBytesOf("key", true);
      const node = NODE_HEADER_BYTES + key + stored;
      if (node <= nodeBytesMax(PAGE_BYTES)) this.#addToLeaf(node + 2);
      else {
        this.bytes += pagesOfValue(stored, PAGE_BYTES) * PAGE_BYTES;
        this.#addToLeaf(NODE_HEADER_BYTES + key + 26);
      }
    }
  }

  #addToLeaf(bytes: number): void {
    if (this.#leafUsedBytes + bytes > this.#leafBytes) this.finish();
    this.#leafUsedBytes += bytes;
  }

  /** Closes the current leaf, which may span several pages in a bbolt file. */
  finish(): void {
    if (this.#leafUsedBytes > 0)
      this.bytes += Math.max(1, Math.ceil((this.#leafUsedBytes + BOLT_HEADER_BYTES) / PAGE_BYTES)) * PAGE_BYTES;
    this.#leafUsedBytes = 0;
  }
}

/**
 * Returns the rows of `key` on a page. Returns undefined if it has none; the page is then assumed to keep its size.
 * Returns "skip" to leave the page out of the sample.
 */
type PageReader = (page: Buffer, number: number) => RowLengths[] | "skip" | undefined;

const isRevision = (page: Buffer, at: number, length: number): boolean =>
  (length === REVISION_BYTES || length === TOMBSTONE_REVISION_BYTES) && page[at + 8] === 0x5f;

/** Reads the user key's length at the start of a KeyValue: 0 if no key comes first, 32 if the length is unreadable. */
function userKeyLength(page: Buffer, at: number, end: number): number {
  if (page[at] !== 0x0a) return 0;
  let length = 0;
  for (let i = at + 1, shift = 1; i < end && shift <= 2 ** 21; i++, shift *= 128) {
    const byte = page[i] as number;
    length += (byte & 0x7f) * shift;
    if (byte < 128) return length;
  }
  return 32;
}

const boltPage: PageReader = (page, number) => {
  if (page.readUInt32LE(0) !== number % 2 ** 32 || page.readUInt16LE(8) !== FLAG_LEAF) return undefined;
  const rows: RowLengths[] = [];
  const count = page.readUInt16LE(10);
  const isLong = page.readUInt32LE(12) > 0;
  for (let i = 0; i < count; i++) {
    const at = BOLT_HEADER_BYTES + i * ELEMENT_BYTES;
    if (at + ELEMENT_BYTES > page.length) break;
    const keyAt = at + page.readUInt32LE(at + 4);
    const [key, value] = [page.readUInt32LE(at + 8), page.readUInt32LE(at + 12)];
    if ((page.readUInt32LE(at) & ELEMENT_IS_BUCKET) !== 0 || keyAt + key >= page.length) return undefined;
    if (!isRevision(page, keyAt, key)) return undefined;
    // If a value continues on overflow pages, count only this page; the others are sampled separately.
    const here = Math.min(value, page.length - keyAt - key);
    rows.push({ key, value: isLong ? here : value, userKey: userKeyLength(page, keyAt + key, page.length) });
  }
  return rows;
};

const lmdbPage: PageReader = (page, number) => {
  if (page.readUInt32LE(0) !== number % 2 ** 32 || page.readUInt16LE(18) !== PAGE_LEAF) return undefined;
  const rows: RowLengths[] = [];
  const count = page.readUInt16LE(20) / 2;
  for (let i = 0; i < count; i++) {
    if (LMDB_HEADER_BYTES + 2 * i + 2 > page.length) return "skip";
    const node = LMDB_HEADER_BYTES + page.readUInt16LE(LMDB_HEADER_BYTES + 2 * i);
    if (node + NODE_HEADER_BYTES + REVISION_BYTES > page.length) return "skip";
    const key = page.readUInt16LE(node + 6);
    // Rows of the index tables, which are not copied.
    if (!isRevision(page, node + NODE_HEADER_BYTES, key)) return "skip";
    const isLong = (page.readUInt16LE(node + 4) & NODE_LONG) !== 0;
    rows.push({ key, value: isLong ? 0 : page.readUInt32LE(node), userKey: 0 });
  }
  return rows;
};

export interface Rewrite {
  readonly path: string;
  readonly from: BackendKind;
  readonly to: BackendKind;
  /** Fraction of each new bbolt page to fill. */
  readonly fill?: number | undefined;
  /** Bytes in use in the old file, if known; otherwise the whole file counts. */
  readonly usedBytes?: number | undefined;
}

/** Returns the peak disk space for rewriting the database; for a damaged one, its current size. */
export function bytesToWrite(rewrite: Rewrite): number {
  try {
    return estimate(rewrite);
  } catch (error) {
    if (!isDamage(error)) throw error;
    return fs.statSync(rewrite.path).size;
  }
}

function estimate({ path: file, from, to, fill = 1, usedBytes }: Rewrite): number {
  const { pageBytes, pages, used } = from === "bbolt" ? boltPages(file) : lmdbPages(file);
  const size = new SizeEstimate(to, fill);
  let read = 0;
  let kept = 0;
  const fd = fs.openSync(file, "r");
  try {
    const page = Buffer.alloc(pageBytes);
    const step = Math.max(1, pages / SAMPLES);
    for (let at = 2; at < pages; at += step) {
      const number = Math.floor(at);
      if (fs.readSync(fd, page, 0, pageBytes, number * pageBytes) < pageBytes) break;
      const rows = (from === "bbolt" ? boltPage : lmdbPage)(page, number);
      if (rows === "skip") continue;
      read += pageBytes;
      if (rows === undefined || rows.length === 0) kept += pageBytes;
      else for (const row of rows) size.add(row);
    }
  } finally {
    fs.closeSync(fd);
  }
  size.finish();
  const factor = read === 0 ? 1 : (kept + size.bytes) / read;
  return Math.ceil((usedBytes ?? used) * factor * MARGIN) + MARGIN_BYTES;
}

function boltPages(file: string) {
  using bolt = new BoltPages(file);
  const { pageSizeBytes, highWater } = bolt.meta;
  return { pageBytes: pageSizeBytes, pages: highWater, used: highWater * pageSizeBytes };
}

const INDEX_TABLES: ReadonlySet<string> = new Set(["live", "past", "leased"]);

function lmdbPages(file: string) {
  using lmdb = new LmdbFile(file);
  let used = 2;
  for (const [name, tree] of lmdb.tables) {
    if (!INDEX_TABLES.has(name)) used += tree.branchPages + tree.leafPages + tree.overflowPages;
  }
  return { pageBytes: lmdb.pageBytes, pages: lmdb.meta.lastPage + 1, used: used * lmdb.pageBytes };
}
