/**
 * Reads LMDB files by page, without mapping them. A damaged file thus causes an error that names the page, whereas
 * LMDB would follow an invalid pointer and crash the process. Nothing in the file is trusted.
 *
 * The file may be written to during the read if a read transaction that began earlier stays open: LMDB does not reuse
 * pages that were freed after the oldest reader began, so everything reachable from the newest meta page stays intact.
 * A commit may be overwriting the older meta page, so both are read until two reads agree.
 */
import fs from "node:fs";
import { SUM_BYTES, SUMS_MARK, sumAt, sumBytesOf } from "../backend/sums.ts";
import { TABLES, type Table } from "../backend/types.ts";
import { crc32c } from "../../lib/crc32c.ts";
import { compareRanges, PageFile, viewOf } from "../pages/page-file.ts";
import type { ReadAhead } from "../pages/read-ahead.ts";
import { INDEX_MARKER_KEY } from "../schema/index-rows.ts";
import { RowCursor, type RowStore, type SizeVisitor } from "../pages/rows.ts";
import {
  decodeLmdbMeta,
  decodeTree,
  EMPTY_TREE,
  even,
  LmdbFileError,
  type LmdbMeta,
  LONG_VALUE_BYTES,
  MAGIC,
  META_BYTES,
  NODE_HEADER_BYTES,
  NODE_LONG,
  NODE_TREE,
  PAGE_BRANCH,
  PAGE_BYTES_MAX,
  PAGE_BYTES_MIN,
  PAGE_HEADER_BYTES,
  PAGE_LEAF,
  PAGE_META,
  PAGE_OVERFLOW,
  pagesOfValue,
  TREE_BYTES,
  type TreeRecord,
  VERSION,
} from "./format.ts";
import { readAheadOf } from "./layout.ts";
import { isMalformed } from "../../pb/malformed.ts";

const DEPTH_MAX = 32;

function fail(page: number, problem: string): never {
  throw new LmdbFileError(`page ${page}: ${problem}`);
}

export interface Metas {
  readonly pageBytes: number;
  /** Meta pages 0 and 1; undefined if invalid. */
  readonly both: readonly [LmdbMeta | undefined, LmdbMeta | undefined];
  readonly newest: LmdbMeta;
}

function readPage(fd: number, position: number): Buffer {
  const bytes = Buffer.alloc(PAGE_HEADER_BYTES + META_BYTES);
  const count = fs.readSync(fd, bytes, 0, bytes.length, position);
  return bytes.subarray(0, count);
}

function validMeta(page: Buffer, number: number): LmdbMeta | undefined {
  if (page.length < PAGE_HEADER_BYTES + META_BYTES || page.readUInt16LE(18) !== PAGE_META) return undefined;
  if (page.readBigUInt64LE(0) !== BigInt(number)) return undefined;
  const meta = decodeLmdbMeta(page);
  if (meta.magic !== MAGIC || meta.version !== VERSION) return undefined;
  const bytes = meta.free.pad;
  return bytes < PAGE_BYTES_MIN || bytes > PAGE_BYTES_MAX || (bytes & (bytes - 1)) !== 0 ? undefined : meta;
}

function readHead(fd: number): readonly [Buffer, Buffer] {
  const first = readPage(fd, 0);
  // The first meta page holds the page size; if that page is invalid, assume 4096, as in all files that we write.
  return [first, readPage(fd, validMeta(first, 0)?.free.pad ?? 4096)];
}

/** Reads the meta pages. Throws if both are invalid. */
export function readMetas(path: string, fd: number): Metas {
  let head = readHead(fd);
  let before: readonly [Buffer, Buffer];
  // A commit may be writing one of them: a torn read could combine its transaction number with older roots.
  do {
    before = head;
    head = readHead(fd);
  } while (!head[0].equals(before[0]) || !head[1].equals(before[1]));
  const [first, second] = [validMeta(head[0], 0), validMeta(head[1], 1)];
  const pageBytes = first?.free.pad ?? 4096;
  const newest = !first ? second : second && second.transaction > first.transaction ? second : first;
  if (!newest) throw new LmdbFileError(`${path} is not an LMDB file, or its head is damaged`);
  return { pageBytes, both: [first, second], newest };
}

export class LmdbFile implements RowStore {
  readonly metas: Metas;
  readonly meta: LmdbMeta;
  readonly pageBytes: number;
  readonly pages: PageFile;
  /** Root records of the tables by name. */
  readonly tables = new Map<string, TreeRecord>();
  readonly hasSums: boolean;
  /** Stored value of the row that marks the index as complete; undefined if it is absent or cannot be read. */
  readonly indexMarker: Buffer | undefined;
  readonly #ownsDescriptor: boolean;

  /** `descriptor`: the file, open for reading; the caller closes it. `metas` replaces the meta pages of the file. */
  constructor(path: string, descriptor?: number, metas?: Metas) {
    this.#ownsDescriptor = descriptor === undefined;
    const fd = descriptor ?? fs.openSync(path, "r");
    try {
      // Read the meta pages before the file length, so that the length covers every page that they refer to.
      this.metas = metas ?? readMetas(path, fd);
      this.pages = new PageFile(fd);
      this.meta = this.metas.newest;
      this.pageBytes = this.metas.pageBytes;
      if (!Number.isFinite(this.meta.transaction)) throw new LmdbFileError("its transaction ID is out of range");
      const names = new TreeCursor(this, this.meta.names, 0, "names");
      while (names.next()) {
        const name = names.key.toString("latin1").replace(/\0$/, "");
        if (!names.isTree || names.value.length !== TREE_BYTES) {
          fail(names.page, `${JSON.stringify(name)} is not a table`);
        }
        this.tables.set(name, decodeTree(names.value, 0));
      }
      this.hasSums = this.tables.size === 0 || this.tables.has(SUMS_MARK);
      this.indexMarker = this.#readIndexMarker();
    } catch (error) {
      if (this.#ownsDescriptor) fs.closeSync(fd);
      throw error;
    }
  }

  #readIndexMarker(): Buffer | undefined {
    try {
      const rows = this.rawCursor("past");
      return rows.next() && rows.key.equals(INDEX_MARKER_KEY) ? Buffer.from(rows.value) : undefined;
    } catch (error) {
      if (error instanceof LmdbFileError || isMalformed(error)) return undefined;
      throw error;
    }
  }

  get sizeBytes(): number {
    return (this.meta.lastPage + 1) * this.pageBytes;
  }

  /** Returns the size according to the tables' root records, which are correct in a valid file. */
  get inUseBytes(): number {
    let pages = 2;
    for (const tree of [this.meta.free, this.meta.names, ...this.tables.values()]) {
      pages += tree.branchPages + tree.leafPages + tree.overflowPages;
    }
    return Math.min(pages * this.pageBytes, this.sizeBytes);
  }

  /** Positions `this.pages` at a tree page. `depth` is the number of branches above that page. */
  locate(number: number, depth: number): void {
    const { pages, pageBytes, meta } = this;
    if (depth >= DEPTH_MAX) fail(number, "the tree is too deep");
    if (!(number >= 2 && number <= meta.lastPage)) fail(number, `out of bounds, the last page is ${meta.lastPage}`);
    if (!pages.locate(number * pageBytes, pageBytes)) fail(number, "the file ends before it");
  }

  /** Returns a cursor over rows as the server sees them. Throws for a row with a wrong checksum. */
  cursor(table: string): RowCursor {
    return new TreeCursor(this, this.tables.get(table) ?? EMPTY_TREE, this.sumBytes(table), table);
  }

  /** Like {@link cursor}, but does not verify the checksums, which stay part of the values. */
  rawCursor(table: string): TreeCursor {
    return new TreeCursor(this, this.tables.get(table) ?? EMPTY_TREE, 0, table);
  }

  /**
   * Visits the key and value lengths of all rows in order. Does not read the rows or long values; damage in them is
   * detected when they are read.
   */
  eachSize(table: string, visit: SizeVisitor): void {
    const tree = this.tables.get(table);
    if (tree?.root === undefined) return;
    this.#sizesBelow(tree.root, 0, this.sumBytes(table), visit, readAheadOf(this, tree, { readsOverflow: false }));
  }

  #sizesBelow(number: number, depth: number, sumBytes: number, visit: SizeVisitor, ahead: ReadAhead): void {
    const { pages, pageBytes } = this;
    this.locate(number, depth);
    const { buffer, at } = pages;
    const isLeaf = buffer.readUInt16LE(at + 18) === PAGE_LEAF;
    if (!isLeaf && buffer.readUInt16LE(at + 18) !== PAGE_BRANCH) fail(number, "neither branch nor leaf");
    const lower = buffer.readUInt16LE(at + 20);
    if (lower > pageBytes - PAGE_HEADER_BYTES) fail(number, `its bound ${lower} is invalid`);
    const count = lower >> 1;
    const last = pageBytes - NODE_HEADER_BYTES;
    const view = viewOf(buffer);
    const children: number[] = [];
    for (let i = 0; i < count; i++) {
      const offset = PAGE_HEADER_BYTES + view.getUint16(at + PAGE_HEADER_BYTES + 2 * i, true);
      if (offset > last) fail(number, `node ${i} reaches beyond the page`);
      const node = at + offset;
      const low = view.getUint32(node, true);
      if (isLeaf) visit(view.getUint16(node + 6, true), low - sumBytes);
      else children.push(low + view.getUint16(node + 4, true) * 0x1_0000_0000);
    }
    if (isLeaf) ahead.atLeaf(number, depth);
    // Descend only after reading the whole page, because the recursion reuses its memory.
    for (const child of children) this.#sizesBelow(child, depth + 1, sumBytes, visit, ahead);
  }

  /** Returns the key of a table's last row, following the last child of each branch. */
  lastKey(table: string): Buffer | undefined {
    let number = this.tables.get(table)?.root;
    for (let depth = 0; number !== undefined; depth++) {
      const { pages, pageBytes } = this;
      this.locate(number, depth);
      const page = Buffer.from(pages.buffer.subarray(pages.at, pages.at + pageBytes));
      const last = page.readUInt16LE(20) / 2 - 1;
      if (last < 0) return undefined;
      const node = nodeAt(page, 0, last, number);
      if ((page.readUInt16LE(18) & PAGE_BRANCH) === 0) {
        const start = node + NODE_HEADER_BYTES;
        return page.subarray(start, start + page.readUInt16LE(node + 6));
      }
      number = page.readUInt32LE(node) + page.readUInt16LE(node + 4) * 0x1_0000_0000;
    }
    return undefined;
  }

  sumBytes(table: string): number {
    const hasIndexSums = this.indexMarker?.length === 1 + SUM_BYTES;
    return (TABLES as readonly string[]).includes(table) ? sumBytesOf(table as Table, this.hasSums, hasIndexSums) : 0;
  }

  [Symbol.dispose](): void {
    if (this.#ownsDescriptor) this.pages.close();
  }
}

/** The keys of the tree of free pages are transaction numbers, with the lowest byte first. */
const compareTransactions: typeof compareRanges = (a, aAt, aEnd, b, bAt, bEnd) =>
  Buffer.from(a.subarray(aAt, aEnd))
    .reverse()
    .compare(Buffer.from(b.subarray(bAt, bEnd)).reverse());

interface Branch {
  readonly page: Buffer;
  readonly number: number;
  readonly count: number;
  next: number;
  readonly low: Buffer | undefined;
  readonly high: Buffer | undefined;
}

/** Called for each page of a tree in walking order; `pages` is above 1 for a long value. */
export type PageVisitor = (number: number, pages: number) => void;

export class TreeCursor extends RowCursor {
  readonly #file: LmdbFile;
  readonly #name: string;
  readonly #sumBytes: number;
  readonly #root: number | undefined;
  readonly #visit: PageVisitor | undefined;
  readonly #checksLeafBytes: boolean;
  readonly #compare: typeof compareRanges;
  readonly #branches: Branch[] = [];
  readonly #ahead: ReadAhead;
  #isStarted = false;
  // Current leaf.
  #buffer: Buffer = Buffer.alloc(0);
  #at = 0;
  #count = 0;
  #next = 0;
  #low: Buffer | undefined;
  #high: Buffer | undefined;
  /** Start of the nodes, from the start of the page. */
  #nodesFrom = 0;
  /** The previous key of this leaf, from the start of the page. The bounds of the leaves give the order between them. */
  #previousAt = 0;
  #previousEnd = 0;
  /** Page number of the current leaf. */
  page = 0;
  /** The current row's value is the root record of a tree. */
  isTree = false;
  /** Page of the current row's long value. */
  longPage: number | undefined;
  /**
   * A page whose nodes claim more bytes than it has. It can be read, but LMDB would destroy it with the next change.
   * The leaves of the data tables are not checked, because a row's checksum covers its lengths.
   */
  overfullPage: number | undefined;
  branchPages = 0;
  leafPages = 0;
  overflowPages = 0;
  entries = 0;
  depth = 0;

  constructor(file: LmdbFile, tree: TreeRecord, sumBytes: number, name: string, visit?: PageVisitor) {
    super();
    this.#file = file;
    this.#name = name;
    this.#sumBytes = sumBytes;
    this.#root = tree.root;
    this.#visit = visit;
    this.#ahead = readAheadOf(file, tree, { readsOverflow: true });
    this.#checksLeafBytes = tree === file.meta.free || name === SUMS_MARK;
    this.#compare = tree === file.meta.free ? compareTransactions : compareRanges;
  }

  next(): boolean {
    if (!this.#isStarted) {
      this.#isStarted = true;
      if (this.#root === undefined) return false;
      this.#descend(this.#root, undefined, undefined);
    }
    while (this.#next === this.#count) {
      const branch = this.#branches.at(-1);
      if (!branch) return false;
      if (branch.next === branch.count) this.#branches.pop();
      else this.#child(branch);
    }
    this.#row();
    return true;
  }

  /** Lets the cursor continue after an error, with the next leaf. */
  skipLeaf(): void {
    this.#next = this.#count;
  }

  /** Offset of the current value in the file. */
  get valuePosition(): number {
    const { pageBytes } = this.#file;
    if (this.longPage !== undefined) return this.longPage * pageBytes + PAGE_HEADER_BYTES;
    return this.page * pageBytes + this.valueAt - this.#at;
  }

  #child(branch: Branch): void {
    const i = branch.next++;
    const node = nodeAt(branch.page, 0, i, branch.number);
    const key = i === 0 ? branch.low : branchKey(branch, i);
    const high = i + 1 < branch.count ? branchKey(branch, i + 1) : branch.high;
    if (key && high && this.#compare(key, 0, key.length, high, 0, high.length) >= 0) {
      fail(branch.number, "its keys are out of order");
    }
    const child = branch.page.readUInt32LE(node) + branch.page.readUInt16LE(node + 4) * 0x1_0000_0000;
    this.#descend(child, key, high);
  }

  #descend(number: number, low: Buffer | undefined, high: Buffer | undefined): void {
    const { pages, pageBytes, meta } = this.#file;
    this.#file.locate(number, this.#branches.length);
    const { buffer, at } = pages;
    if (buffer.readUInt32LE(at) + buffer.readUInt32LE(at + 4) * 0x1_0000_0000 !== number) {
      fail(number, `its header has page number ${buffer.readBigUInt64LE(at)}`);
    }
    if (buffer.readBigUInt64LE(at + 8) > BigInt(meta.transaction)) fail(number, "written by a later transaction");
    const flags = buffer.readUInt16LE(at + 18);
    const lower = buffer.readUInt16LE(at + 20);
    const upper = buffer.readUInt16LE(at + 22);
    if (
      (lower & 1) !== 0 ||
      lower > upper ||
      upper > pageBytes - PAGE_HEADER_BYTES ||
      buffer.readUInt16LE(at + 16) !== 0
    ) {
      fail(number, `its bounds ${lower} and ${upper} are invalid`);
    }
    const count = lower / 2;
    const mayBeOverfull = flags === PAGE_BRANCH || (flags === PAGE_LEAF && this.#checksLeafBytes);
    if (mayBeOverfull && bytesOfNodes(buffer, at, number) > pageBytes - PAGE_HEADER_BYTES - upper) {
      this.overfullPage = number;
    }
    if (flags === PAGE_LEAF) {
      this.#visit?.(number, 1);
      this.#ahead.atLeaf(number, this.#branches.length);
      this.leafPages++;
      this.#buffer = buffer;
      this.#at = at;
      this.#count = count;
      this.#next = 0;
      this.#nodesFrom = PAGE_HEADER_BYTES + upper;
      this.#low = low;
      this.#high = high;
      this.page = number;
      this.depth = Math.max(this.depth, this.#branches.length + 1);
      if (count === 0) fail(this.page, "the leaf has no rows");
      return;
    }
    if (flags !== PAGE_BRANCH) fail(number, `neither branch nor leaf (${flags})`);
    if (count === 0) fail(number, "the branch has no children");
    this.#visit?.(number, 1);
    this.branchPages++;
    const page = Buffer.from(buffer.subarray(at, at + pageBytes));
    for (let i = 0; i < count; i++) {
      const node = nodeAt(page, 0, i, number);
      if (node < PAGE_HEADER_BYTES + upper) fail(number, "a node lies in its free space");
    }
    this.#branches.push({ page, number, count, next: 0, low, high });
    this.#child(this.#branches.at(-1) as Branch);
  }

  #row(): void {
    const { pageBytes } = this.#file;
    const buffer = this.#buffer;
    const page = this.#at;
    const node = nodeAt(buffer, page, this.#next, this.page);
    const size = uint16At(buffer, node) + uint16At(buffer, node + 2) * 0x1_0000;
    const flags = uint16At(buffer, node + 4);
    this.keyIn = buffer;
    this.keyAt = node + NODE_HEADER_BYTES;
    this.keyEnd = this.keyAt + uint16At(buffer, node + 6);
    if (flags > NODE_TREE) fail(this.page, `row ${this.#next} has invalid flags ${flags}`);
    const isLong = flags === NODE_LONG;
    const end = this.keyEnd + (isLong ? LONG_VALUE_BYTES : size);
    if (end > page + pageBytes || node < page + this.#nodesFrom) {
      fail(this.page, `row ${this.#next} reaches beyond the page`);
    }
    this.#checkOrder();
    this.isTree = flags === NODE_TREE;
    this.longPage = undefined;
    if (isLong) this.#longValue(size);
    else {
      this.valueIn = buffer;
      this.valueAt = this.keyEnd;
      this.valueEnd = end;
    }
    this.#next++;
    this.entries++;
    if (this.#sumBytes > 0) this.#verifySum();
  }

  #checkOrder(): void {
    const { keyIn, keyAt, keyEnd } = this;
    const page = this.#at;
    if (
      this.#next > 0 &&
      this.#compare(keyIn, page + this.#previousAt, page + this.#previousEnd, keyIn, keyAt, keyEnd) >= 0
    ) {
      fail(this.page, `row ${this.#next} is out of order`);
    }
    if (this.#next === 0 && this.#low && this.#compare(keyIn, keyAt, keyEnd, this.#low, 0, this.#low.length) < 0) {
      fail(this.page, "its first row is below its parent's key");
    }
    const isLast = this.#next === this.#count - 1;
    if (isLast && this.#high && this.#compare(keyIn, keyAt, keyEnd, this.#high, 0, this.#high.length) >= 0) {
      fail(this.page, "its last row is above its parent's next key");
    }
    this.#previousAt = keyAt - page;
    this.#previousEnd = keyEnd - page;
  }

  #longValue(size: number): void {
    const { pages, pageBytes, meta } = this.#file;
    const at = this.keyEnd;
    const number = Number(this.#buffer.readBigUInt64LE(at));
    const count = Number(this.#buffer.readBigUInt64LE(at + 16));
    const wanted = pagesOfValue(size, pageBytes);
    // A value that is replaced within its transaction keeps its pages, however small it becomes.
    if (count < wanted) fail(this.page, `the value of row ${this.#next} has ${count} pages instead of ${wanted}`);
    if (this.#buffer.readBigUInt64LE(at + 8) > BigInt(meta.transaction)) {
      fail(this.page, `the value of row ${this.#next} was written by a later transaction`);
    }
    if (!(number >= 2 && number + count - 1 <= meta.lastPage)) fail(number, "the overflow pages are out of bounds");
    // Reading the value's pages may reuse the leaf's memory, so copy the leaf first.
    const key = Buffer.from(this.key);
    this.#buffer = Buffer.from(this.#buffer.subarray(this.#at, this.#at + pageBytes));
    this.#at = 0;
    this.keyIn = key;
    this.keyAt = 0;
    this.keyEnd = key.length;
    if (!pages.locate(number * pageBytes, PAGE_HEADER_BYTES + size)) fail(number, "the file ends inside a value");
    const { buffer, at: from } = pages;
    if (buffer.readBigUInt64LE(from) !== BigInt(number)) {
      fail(number, `its header has page number ${buffer.readBigUInt64LE(from)}`);
    }
    if (buffer.readUInt16LE(from + 18) !== PAGE_OVERFLOW || buffer.readUInt32LE(from + 20) !== count) {
      fail(number, "not the overflow page that its row expects");
    }
    if (buffer.readBigUInt64LE(from + 8) > BigInt(meta.transaction) || buffer.readUInt16LE(from + 16) !== 0) {
      fail(number, "its header is invalid");
    }
    this.#visit?.(number, count);
    this.#ahead.atPage(number);
    this.overflowPages += count;
    this.longPage = number;
    this.valueIn = buffer;
    this.valueAt = from + PAGE_HEADER_BYTES;
    this.valueEnd = this.valueAt + size;
  }

  /** Returns whether the current value ends with the checksum of its row. */
  hasRightSum(): boolean {
    const length = this.valueEnd - this.valueAt - SUM_BYTES;
    if (length < 0) return false;
    const { pages } = this.#file;
    let sum: number;
    if (this.valueIn === this.keyIn && this.valueAt === this.keyEnd) {
      sum = pages.crc(this.keyIn, this.keyAt, this.keyEnd - this.keyAt + length, 0);
    } else {
      sum = pages.crc(this.valueIn, this.valueAt, length, crc32c(this.key));
    }
    return sumAt(this.valueIn, this.valueEnd - SUM_BYTES) === sum;
  }

  #verifySum(): void {
    if (!this.hasRightSum()) {
      fail(this.longPage ?? this.page, `row ${this.#next - 1} of "${this.#name}" is damaged: its checksum is wrong`);
    }
    this.valueEnd -= SUM_BYTES;
  }
}

/** Faster than Buffer's method, because the caller has checked the bounds. */
const uint16At = (bytes: Uint8Array, at: number): number => (bytes[at] as number) | ((bytes[at + 1] as number) << 8);

function nodeAt(buffer: Buffer, page: number, i: number, number: number): number {
  const offset = uint16At(buffer, page + PAGE_HEADER_BYTES + 2 * i);
  const node = page + PAGE_HEADER_BYTES + offset;
  if (node + NODE_HEADER_BYTES > buffer.length) fail(number, `node ${i} reaches beyond the page`);
  return node;
}

function bytesOfNodes(buffer: Buffer, page: number, number: number): number {
  const isLeaf = uint16At(buffer, page + 18) === PAGE_LEAF;
  const count = uint16At(buffer, page + 20) / 2;
  let bytes = 0;
  for (let i = 0; i < count; i++) {
    const node = nodeAt(buffer, page, i, number);
    const valueBytes = uint16At(buffer, node + 4) === NODE_LONG ? LONG_VALUE_BYTES : buffer.readUInt32LE(node);
    bytes += even(NODE_HEADER_BYTES + uint16At(buffer, node + 6) + (isLeaf ? valueBytes : 0));
  }
  return bytes;
}

function branchKey({ page, number }: Branch, i: number): Buffer {
  const node = nodeAt(page, 0, i, number);
  const start = node + NODE_HEADER_BYTES;
  const end = start + page.readUInt16LE(node + 6);
  if (end > page.length) fail(number, `node ${i} reaches beyond the page`);
  return page.subarray(start, end);
}
