/**
 * Writes a complete LMDB file in one pass from sorted rows, as bolt/writer.ts does for bbolt: leaves are filled
 * completely and written immediately, branches are built bottom-up, and the two meta pages, which make the file valid,
 * come last. Several tables may be open at once. Uses ordinary file operations, no memory map.
 */
import { assert } from "../../lib/assert.ts";
import { asBuffer, EMPTY_BYTES } from "../../lib/bytes.ts";
import { crc32c } from "../../lib/crc32c.ts";
import { COUNTS_KEY, countedRowBytes, encodeCounts } from "../backend/counted-size.ts";
import { isBucket, SUM_BYTES, SUMS_MARK, sumBytesOf } from "../backend/sums.ts";
import { TABLES, type Table } from "../backend/types.ts";
import { type OpenFile, writeFully } from "../file-system.ts";
import { compareRanges, copyRange, type PageFile, viewOf } from "../pages/page-file.ts";
import { PageOutput } from "../pages/page-output.ts";
import type { RowCursor } from "../pages/rows.ts";
import { type Child, TreeLevels } from "../pages/tree-levels.ts";
import {
  EMPTY_TREE,
  encodeLmdbMetaPage,
  encodeTree,
  even,
  LmdbFileError,
  type LmdbMeta,
  LONG_VALUE_BYTES,
  MAGIC,
  NODE_HEADER_BYTES,
  NODE_LONG,
  NODE_TREE,
  nodeBytesMax,
  PAGE_BRANCH,
  PAGE_HEADER_BYTES,
  PAGE_LEAF,
  PAGE_OVERFLOW,
  pagesOfValue,
  TREE_BYTES,
  type TreeRecord,
  VERSION,
} from "./format.ts";

const PAGE_BYTES = 4096;
/** Transaction number of all pages. It is that of a first commit, because the tree of free pages is empty. */
const PAGE_TRANSACTION = 1;
const MAP_SIZE = 2n ** 38n;
/** Flags of the tree of free pages, whose record also holds the file's settings: a single file, integer keys. */
const FREE_TREE_FLAGS = 0x4008;

function metaPages({ names, lastPage, transaction }: Pick<LmdbMeta, "names" | "lastPage" | "transaction">): Buffer {
  const free = { ...EMPTY_TREE, pad: PAGE_BYTES, flags: FREE_TREE_FLAGS };
  const meta = { magic: MAGIC, version: VERSION, address: 0n, mapSize: MAP_SIZE, free, names, lastPage, transaction };
  return Buffer.concat([0, 1].map((number) => encodeLmdbMetaPage(number, PAGE_BYTES, meta)));
}

/** Returns the content of an LMDB file without tables, as written by LMDB. */
export const emptyLmdbFile = (): Buffer => metaPages({ names: EMPTY_TREE, lastPage: 1, transaction: 0 });

export class LmdbWriter {
  readonly #file: OpenFile;
  readonly output: PageOutput;
  readonly #tables = new Map<string, TableWriter>();

  constructor(file: OpenFile, syncIntervalBytes?: number) {
    this.#file = file;
    this.output = new PageOutput(file, 2 * PAGE_BYTES, syncIntervalBytes);
  }

  /**
   * Begins a table. `source` is the file that most rows come from; leaves are built in its buffer for faster copies.
   * Only one unfinished table can use a given `source`.
   */
  table(name: Table, source?: PageFile): TableWriter {
    const table = new TableWriter(this.output, sumBytesOf(name, true), 0, source);
    this.#tables.set(name, table);
    return table;
  }

  /** Size of the rows of etcd's buckets so far, as the quota counts it. */
  get rowBytes(): number {
    return [...this.#tables].reduce((sum, [name, table]) => sum + (isBucket(name) ? table.rowBytes : 0), 0);
  }

  /** Writes the remaining pages. Returns the file size. */
  async finish(): Promise<number> {
    const { rowBytes } = this;
    const counts = new TableWriter(this.output, SUM_BYTES, 0);
    counts.put(COUNTS_KEY, encodeCounts([PAGE_TRANSACTION, rowBytes, rowBytes]));
    counts.finish();
    this.#tables.set(SUMS_MARK, counts);
    const root = new TableWriter(this.output, 0, NODE_TREE);
    for (const name of [...TABLES, SUMS_MARK].sort()) {
      root.put(Buffer.from(`${name}\0`, "latin1"), encodeTree(this.#tables.get(name)?.tree ?? EMPTY_TREE));
    }
    root.finish();
    const lastPage = this.output.position / PAGE_BYTES - 1;
    await this.output.finish();
    const pages = metaPages({ names: root.tree, lastPage, transaction: PAGE_TRANSACTION });
    await writeFully(this.#file, pages, pages.length, 0);
    return (lastPage + 1) * PAGE_BYTES;
  }
}

type PageSink = Pick<PageOutput, "position" | "buffer" | "at" | "page">;

export interface EncodedTree {
  readonly tree: TreeRecord;
  readonly firstPage: number;
  /** Its pages, from `firstPage` on. */
  readonly bytes: Buffer;
}

/** Encodes a tree for an existing file, which may have another page size than the files that are written here. */
export function encodeSingleRowTree(
  { key, value }: Readonly<Record<"key" | "value", Uint8Array>>,
  { firstPage, pageBytes }: Readonly<Record<"firstPage" | "pageBytes", number>>,
): EncodedTree {
  const start = firstPage * pageBytes;
  const sink: PageSink = {
    position: start,
    buffer: Buffer.alloc((1 + pagesOfValue(value.length, pageBytes)) * pageBytes),
    at: 0,
    page(length) {
      sink.at = sink.position - start;
      sink.position += length;
    },
  };
  const table = new TableWriter(sink, 0, 0, undefined, pageBytes);
  table.put(key, value);
  table.finish();
  return { tree: table.tree, firstPage, bytes: sink.buffer.subarray(0, sink.position - start) };
}

class TableWriter {
  /** Root record; set by `finish`. */
  tree = EMPTY_TREE;
  rowBytes = 0;
  readonly #output: PageSink;
  readonly #pageBytes: number;
  readonly #bodyBytes: number;
  readonly #nodeBytesMax: number;
  readonly #sumBytes: number;
  readonly #nodeFlags: number;
  readonly #levels: TreeLevels;
  readonly #source: PageFile | undefined;
  readonly #page: Buffer;
  readonly #view: DataView;
  #lower = 0;
  #upper: number;
  #firstKey = EMPTY_BYTES;
  // Offsets of the current leaf's last key. They stay valid after the leaf is closed, until the next row.
  #lastAt = 0;
  #lastEnd = 0;
  readonly #counts = { branchPages: 0, leafPages: 0, overflowPages: 0, entries: 0 };

  constructor(output: PageSink, sumBytes: number, nodeFlags: number, source?: PageFile, pageBytes = PAGE_BYTES) {
    this.#pageBytes = pageBytes;
    this.#bodyBytes = pageBytes - PAGE_HEADER_BYTES;
    this.#nodeBytesMax = nodeBytesMax(pageBytes);
    this.#upper = this.#bodyBytes;
    this.#source = source;
    this.#page = source?.takePage() ?? Buffer.from(new ArrayBuffer(this.#pageBytes));
    this.#view = new DataView(this.#page.buffer, this.#page.byteOffset, this.#pageBytes);
    this.#output = output;
    this.#sumBytes = sumBytes;
    this.#nodeFlags = nodeFlags;
    this.#levels = new TreeLevels({
      bytesMax: this.#bodyBytes,
      childrenMax: this.#bodyBytes,
      // The first child has no key, so at least three children fit, whatever the key length.
      childBytes: ({ key }, isFirst) => even(NODE_HEADER_BYTES + (isFirst ? 0 : key.length)) + 2,
      write: (children) => this.#writeBranch(children),
    });
  }

  /** Adds a row; keys must ascend. */
  put(key: Uint8Array, value: Uint8Array): void {
    this.putRange(asBuffer(key), 0, key.length, asBuffer(value), 0, value.length);
  }

  /** Adds the cursor's current row. */
  putRow({ keyIn, keyAt, keyEnd, valueIn, valueAt, valueEnd }: RowCursor, sum?: number): void {
    this.putRange(keyIn, keyAt, keyEnd, valueIn, valueAt, valueEnd, sum);
  }

  /** Adds a row; both ranges are copied. `knownSum`: checksum of the row, for a table with checksums. */
  putRange(
    keyIn: Buffer,
    keyAt: number,
    keyEnd: number,
    valueIn: Buffer,
    valueAt: number,
    valueEnd: number,
    knownSum?: number,
  ): void {
    const keyLength = keyEnd - keyAt;
    if (keyLength === 0 || keyLength > this.#nodeBytesMax - NODE_HEADER_BYTES - TREE_BYTES)
      throw new LmdbFileError(`invalid key length of ${keyLength} bytes`);
    const page = this.#page;
    const view = this.#view;
    if (compareRanges(page, this.#lastAt, this.#lastEnd, keyIn, keyAt, keyEnd) >= 0) {
      throw new LmdbFileError("keys out of order");
    }
    const valueLength = valueEnd - valueAt;
    const stored = valueLength + this.#sumBytes;
    const isLong = NODE_HEADER_BYTES + keyLength + stored > this.#nodeBytesMax;
    const nodeBytes = even(NODE_HEADER_BYTES + keyLength + (isLong ? LONG_VALUE_BYTES : stored));
    if (this.#upper - this.#lower < nodeBytes + 2) this.#closeLeaf();
    const isFirst = this.#lower === 0;
    this.#upper -= nodeBytes;
    const node = PAGE_HEADER_BYTES + this.#upper;
    view.setUint16(PAGE_HEADER_BYTES + this.#lower, this.#upper, true);
    this.#lower += 2;
    view.setUint32(node, stored, true);
    view.setUint16(node + 4, this.#nodeFlags | (isLong ? NODE_LONG : 0), true);
    view.setUint16(node + 6, keyLength, true);
    const at = node + NODE_HEADER_BYTES;
    const data = at + keyLength;
    // Copy key and value together if they are contiguous, as in bbolt pages.
    const isContiguous = !isLong && keyIn === valueIn && keyEnd === valueAt;
    if (!isContiguous) copyRange(keyIn, keyAt, keyEnd, page, at);
    else if (!this.#source?.copyToPage(keyIn, keyAt, valueEnd, at)) copyRange(keyIn, keyAt, valueEnd, page, at);
    this.#lastAt = at;
    this.#lastEnd = data;
    if (isFirst) this.#firstKey = Buffer.from(page.subarray(at, data));
    this.#counts.entries++;
    this.rowBytes += countedRowBytes(keyLength, valueLength);
    if (!isLong) {
      if (!isContiguous) copyRange(valueIn, valueAt, valueEnd, page, data);
      if (this.#sumBytes > 0) {
        const sum = knownSum ?? crc32c(page.subarray(at, data + valueLength));
        view.setUint32(data + valueLength, sum, true);
      }
      return;
    }
    const pages = pagesOfValue(stored, this.#pageBytes);
    const number = this.#output.position / this.#pageBytes;
    this.#output.page(pages * this.#pageBytes);
    const { buffer, at: start } = this.#output;
    writeHeader(buffer, start, number, PAGE_OVERFLOW);
    buffer.writeUInt32LE(pages, start + 20);
    let end = start + PAGE_HEADER_BYTES;
    end += valueIn.copy(buffer, end, valueAt, valueEnd);
    if (this.#sumBytes > 0) {
      const sum = knownSum ?? crc32c(buffer.subarray(start + PAGE_HEADER_BYTES, end), crc32c(page.subarray(at, data)));
      end = buffer.writeUInt32LE(sum, end);
    }
    buffer.fill(0, end, start + pages * this.#pageBytes);
    page.writeBigUInt64LE(BigInt(number), data);
    page.writeBigUInt64LE(BigInt(PAGE_TRANSACTION), data + 8);
    page.writeBigUInt64LE(BigInt(pages), data + 16);
    this.#counts.overflowPages += pages;
  }

  #closeLeaf(): void {
    const page = this.#page;
    const number = this.#output.position / this.#pageBytes;
    writeHeader(page, 0, number, PAGE_LEAF);
    this.#view.setUint16(20, this.#lower, true);
    this.#view.setUint16(22, this.#upper, true);
    page.fill(0, PAGE_HEADER_BYTES + this.#lower, PAGE_HEADER_BYTES + this.#upper);
    this.#output.page(this.#pageBytes);
    this.#output.buffer.set(page, this.#output.at);
    this.#counts.leafPages++;
    this.#lower = 0;
    this.#upper = this.#bodyBytes;
    this.#levels.addLeaf({ key: this.#firstKey, page: number });
  }

  #writeBranch(children: readonly Child[]): number {
    const number = this.#output.position / this.#pageBytes;
    this.#output.page(this.#pageBytes);
    const { buffer, at } = this.#output;
    buffer.fill(0, at, at + this.#pageBytes);
    writeHeader(buffer, at, number, PAGE_BRANCH);
    let upper = this.#bodyBytes;
    for (let i = 0; i < children.length; i++) {
      const { key, page: child } = children[i] as Child;
      // The first child holds everything below the second child's key, so it needs no key.
      const keyLength = i === 0 ? 0 : key.length;
      upper -= even(NODE_HEADER_BYTES + keyLength);
      assert(upper >= 2 * (i + 1), "the children of a branch do not fit into its page");
      const node = at + PAGE_HEADER_BYTES + upper;
      buffer.writeUInt16LE(upper, at + PAGE_HEADER_BYTES + 2 * i);
      buffer.writeUInt32LE(child % 0x1_0000_0000, node);
      buffer.writeUInt16LE(Math.floor(child / 0x1_0000_0000), node + 4);
      buffer.writeUInt16LE(keyLength, node + 6);
      copyRange(key, 0, keyLength, buffer, node + NODE_HEADER_BYTES);
    }
    buffer.writeUInt16LE(2 * children.length, at + 20);
    buffer.writeUInt16LE(upper, at + 22);
    this.#counts.branchPages++;
    return number;
  }

  finish(): void {
    if (this.#counts.entries > 0) {
      this.#closeLeaf();
      const root = this.#levels.close();
      this.tree = { ...EMPTY_TREE, ...this.#counts, depth: this.#levels.height + 1, root };
    }
    this.#source?.releasePage();
  }
}

function writeHeader(page: Buffer, at: number, number: number, flags: number): void {
  const view = viewOf(page);
  view.setUint32(at, number % 0x1_0000_0000, true);
  view.setUint32(at + 4, Math.floor(number / 0x1_0000_0000), true);
  view.setUint32(at + 8, PAGE_TRANSACTION, true);
  view.setUint32(at + 12, 0, true);
  view.setUint16(at + 16, 0, true);
  view.setUint16(at + 18, flags, true);
}
