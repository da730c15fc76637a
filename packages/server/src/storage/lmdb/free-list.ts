/**
 * The list of free pages: a tree with records of 64-bit numbers, under the numbers of transactions. A record is a count,
 * and then that many entries; stray bytes may follow. Its entries have one of two forms:
 *
 *   LMDB and lmdb 2   page numbers, in descending order
 *   lmdb 3            any order, 0 for a gap, and -n in front of the first page of a run of n pages
 *
 * lmdb 3, which etcd-ts used up to 0.8.0, reads both forms. lmdb 2 takes every entry for a page number.
 */
import fs from "node:fs";
import { readUint64 } from "../pages/page-file.ts";
import { encodeLmdbMetaPage, LmdbFileError, META_BYTES, PAGE_HEADER_BYTES } from "./format.ts";
import { LmdbFile, TreeCursor } from "./walk.ts";
import { type EncodedTree, encodeSingleRowTree } from "./writer.ts";

export const FREE_LIST = "free pages";
const ENTRY_BYTES = 8;

export interface PageRun {
  readonly first: number;
  readonly count: number;
}

export interface FreeRecord {
  readonly runs: readonly PageRun[];
  readonly problems: readonly string[];
  /** Whether it has LMDB's original form. */
  readonly isOriginal: boolean;
}

/** Decodes the record at the cursor, in either form. */
export function decodeFreeRecord({ value, page }: TreeCursor, lastPage: number): FreeRecord {
  const entryAt = (i: number): number =>
    ENTRY_BYTES * (i + 1) <= value.length ? Number(value.readBigInt64LE(ENTRY_BYTES * i)) : -1;
  const length = entryAt(0);
  if (length < 0 || length >= value.length / ENTRY_BYTES) {
    return { runs: [], problems: [`page ${page}: a list of free pages has a wrong length`], isOriginal: false };
  }

  const runs: PageRun[] = [];
  const problems: string[] = [];
  let isOriginal = true;
  let previous = Number.POSITIVE_INFINITY;
  for (let i = 1; i <= length; i++) {
    const entry = entryAt(i);
    if (entry <= 0 || entry >= previous) isOriginal = false;
    previous = entry;
    if (entry === 0) continue;

    const first = entry < 0 ? entryAt(++i) : entry;
    const count = entry < 0 ? -entry : 1;
    if (first >= 2 && first + count - 1 <= lastPage) runs.push({ first, count });
    else problems.push(`free pages ${first} to ${first + count - 1} are out of bounds`);
  }
  return { runs, problems, isOriginal };
}

// The states of a page during a conversion.
const USED = 0;
/** Free after the conversion, but one of the two meta pages still leads to it. */
const RELEASED = 1;
const WRITABLE = 2;

/** Returns the state of each page, or undefined if the list needs no conversion. */
function pagesToConvert(file: LmdbFile): Uint8Array | undefined {
  const { free, lastPage, transaction } = file.meta;
  const states = new Uint8Array(lastPage + 1);
  const records = new TreeCursor(file, free, 0, FREE_LIST, (page, count) => states.fill(RELEASED, page, page + count));

  let isOriginal = true;
  while (records.next()) {
    const record = decodeFreeRecord(records, lastPage);
    if (record.problems.length > 0) throw new LmdbFileError(record.problems[0]);
    isOriginal &&= record.isOriginal;

    const state = readUint64(records.key, 0) < transaction ? WRITABLE : RELEASED;
    for (const { first, count } of record.runs) states.fill(state, first, first + count);
  }
  return isOriginal ? undefined : states;
}

/** Returns the first of `count` adjacent writable pages, or else the page after the last one. */
function findRoom(states: Uint8Array, count: number): number {
  for (let page = 0, adjacent = 0; page < states.length; page++) {
    adjacent = states[page] === WRITABLE ? adjacent + 1 : 0;
    if (adjacent === count) return page + 1 - count;
  }
  return states.length;
}

/** Encodes a tree with one record of all free pages, except for those that the tree itself takes. */
function encodeFreeList({ meta, pageBytes }: LmdbFile, states: Uint8Array): EncodedTree {
  // Under this number, the first commit of lmdb may already reuse the pages.
  const key = Buffer.alloc(ENTRY_BYTES);
  key.writeBigUInt64LE(BigInt(meta.transaction));
  const freePages = states.reduce((sum, state) => sum + Number(state !== USED), 0);
  const value = Buffer.alloc(ENTRY_BYTES * (1 + freePages));

  const ownPages = encodeSingleRowTree({ key, value }, { firstPage: 0, pageBytes }).bytes.length / pageBytes;
  const firstPage = findRoom(states, ownPages);

  let count = 0;
  for (let page = meta.lastPage; page >= 0; page--) {
    const isOwn = page >= firstPage && page < firstPage + ownPages;
    if (states[page] !== USED && !isOwn) value.writeBigUInt64LE(BigInt(page), ENTRY_BYTES * ++count);
  }
  value.writeBigUInt64LE(BigInt(count));
  return encodeSingleRowTree({ key, value }, { firstPage, pageBytes });
}

function writeDurably(descriptor: number, bytes: Uint8Array, position: number): void {
  for (let done = 0; done < bytes.length;) {
    done += fs.writeSync(descriptor, bytes, done, bytes.length - done, position + done);
  }
  fs.fdatasyncSync(descriptor);
}

/**
 * Gives the list LMDB's original form, and returns whether that was necessary. Nobody may have the file open.
 *
 * It commits as LMDB does: the new list goes into free pages, so that it needs no disk space if enough of them are
 * adjacent, and then the older meta page is replaced. Like any commit, it trusts that the listed pages are not in use.
 */
export function convertFreeList(path: string): boolean {
  const descriptor = fs.openSync(path, "r+");
  try {
    const file = new LmdbFile(path, descriptor);
    const states = pagesToConvert(file);
    if (!states) return false;

    const { meta, pageBytes } = file;
    const { tree, bytes, firstPage } = encodeFreeList(file, states);
    writeDurably(descriptor, bytes, firstPage * pageBytes);

    const transaction = meta.transaction + 1;
    const metaPage = encodeLmdbMetaPage(transaction % 2, pageBytes, {
      ...meta,
      // These two fields hold the settings of the file.
      free: { ...tree, pad: meta.free.pad, flags: meta.free.flags },
      lastPage: Math.max(meta.lastPage, firstPage + bytes.length / pageBytes - 1),
      transaction,
    });
    writeDurably(descriptor, metaPage.subarray(0, PAGE_HEADER_BYTES + META_BYTES), (transaction % 2) * pageBytes);
    return true;
  } finally {
    fs.closeSync(descriptor);
  }
}
