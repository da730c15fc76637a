/**
 * Reads what is left of a bbolt file. Its pages have no checksums, and a page that a commit has not reached still looks
 * like the one that it was before. So a leaf is accepted only in the exact form in which bbolt writes it.
 */
import fs from "node:fs";
import {
  BoltError,
  ELEMENT_BYTES,
  ELEMENT_IS_BUCKET,
  FLAG_BRANCH,
  FLAG_FREELIST,
  FLAG_LEAF,
  type Meta,
  PAGE_HEADER_BYTES,
} from "../bolt/format.ts";
import { BoltPages, hasNumber, PageSet, type Root, validMetas } from "../bolt/pages.ts";
import { bucketRoots, LeafWalk } from "../bolt/walk.ts";
import { compareRanges, PageFile, viewOf } from "../pages/page-file.ts";
import { RowCursor } from "../pages/rows.ts";
import {
  compareRevisions,
  REVISION_BYTES,
  type Revision,
  revisionKey,
  revisionOfRow,
  TOMBSTONE_REVISION_BYTES,
} from "../schema/revision.ts";
import { endOfLease, isSplitTombstone, LEASE_BYTES_MAX, looksTorn, nextRowPlace, SECTOR_BYTES } from "./row-bytes.ts";
import { readTables } from "./tables.ts";
import {
  type DatabaseRemains,
  type PageFilter,
  type RowSink,
  SEARCHED_TREES_MAX,
  SLICE_PAGES,
  type Tree,
} from "./types.ts";

const PAGE_SIZES = [4096, 8192, 16_384, 32_768, 65_536];
const SAMPLED_PAGES_MAX = 4096;
/** The search for rows reads this much at a time. Its reads overlap by the longest key that it finds anywhere. */
const SEARCH_BYTES = 1000 * 1024;
const SEARCH_OVERLAP_BYTES = 8 * 1024;
const SKIPPED = { flags: 0, keyBytes: 0 };

/** A leaf in memory. `number` is 0 for an inline bucket. */
type Leaf = Pick<LeafWalk, "buffer" | "at" | "bytes" | "count" | "number">;

/** Cursor over the rows of one leaf whose layout has been checked. */
class LeafRows extends RowCursor {
  readonly #leaf: Leaf;
  readonly #view: DataView;
  #next = 0;

  constructor(leaf: Leaf) {
    super();
    this.#leaf = leaf;
    this.#view = viewOf(leaf.buffer);
    this.keyIn = leaf.buffer;
    this.valueIn = leaf.buffer;
    this.valueEnd = leaf.at + PAGE_HEADER_BYTES + leaf.count * ELEMENT_BYTES;
  }

  /** Ends early at an element that does not directly follow the previous one; {@link isComplete} tells. */
  next(): boolean {
    const { at: page, bytes, count } = this.#leaf;
    if (this.#next === count || this.valueEnd > page + bytes) return false;
    const view = this.#view;
    const at = page + PAGE_HEADER_BYTES + this.#next * ELEMENT_BYTES;
    const keyAt = at + view.getUint32(at + 4, true);
    const keyEnd = keyAt + view.getUint32(at + 8, true);
    const valueEnd = keyEnd + view.getUint32(at + 12, true);
    if (view.getUint32(at, true) !== 0 || keyAt !== this.valueEnd || valueEnd > page + bytes) return false;
    this.keyAt = keyAt;
    this.keyEnd = keyEnd;
    this.valueAt = keyEnd;
    this.valueEnd = valueEnd;
    this.#next++;
    return true;
  }

  get isComplete(): boolean {
    return this.#next === this.#leaf.count;
  }
}

/** Cursor on one row that its user places. */
class PlacedRow extends RowCursor {
  next(): boolean {
    return false;
  }
}

/** Returns why a leaf cannot be the one that its parents refer to. */
function leafProblem(leaf: LeafWalk): string | undefined {
  const { buffer, low, high, count } = leaf;
  if (count === 0) return low.page ? "the leaf has no rows" : undefined;
  const rows = new LeafRows(leaf);
  for (let at = -1, end = -1; rows.next(); at = rows.keyAt, end = rows.keyEnd) {
    if (at >= 0) {
      if (compareRanges(buffer, at, end, buffer, rows.keyAt, rows.keyEnd) >= 0) return "keys out of order";
    } else if (low.page && compareRanges(buffer, rows.keyAt, rows.keyEnd, low.page, low.at, low.end) !== 0) {
      return "its first key is not its parent's key";
    }
  }
  if (!rows.isComplete) return "an element is invalid";
  const isAbove = high.page && compareRanges(buffer, rows.keyAt, rows.keyEnd, high.page, high.at, high.end) >= 0;
  return isAbove ? "its last key is above its parent's next key" : undefined;
}

function isPageHeader(buffer: Buffer, at: number, number: number): boolean {
  if (!hasNumber(buffer, at, number)) return false;
  const flags = buffer.readUInt16LE(at + 8);
  return flags === FLAG_LEAF || flags === FLAG_BRANCH || flags === FLAG_FREELIST;
}

/** Returns the page size at which most pages have their own number; undefined if none has. */
function pageSizeByHeaders(fd: number): number | undefined {
  const file = new PageFile(fd);
  const counts = PAGE_SIZES.map((size) => {
    const step = Math.ceil(file.fileBytes / size / SAMPLED_PAGES_MAX);
    let count = 0;
    for (let number = 2; number * size < file.fileBytes; number += step) {
      const header = file.peek(number * size, PAGE_HEADER_BYTES);
      if (header && isPageHeader(header, 0, number)) count++;
    }
    return count;
  });
  const most = Math.max(...counts);
  return most > 0 ? PAGE_SIZES[counts.indexOf(most)] : undefined;
}

/** Returns undefined if the file has no page of bbolt. */
export function openBoltRemains(path: string): DatabaseRemains | undefined {
  const fd = fs.openSync(path, "r");
  try {
    const metas = validMetas(fd);
    const pageSizeBytes = metas[0]?.pageSizeBytes ?? pageSizeByHeaders(fd);
    if (pageSizeBytes === undefined) return undefined;
    const highWater = Math.floor(fs.fstatSync(fd).size / pageSizeBytes);
    const wholeFile = { pageSizeBytes, highWater, root: 0, freelist: undefined, transactionId: 0n };
    return new BoltRemains(path, new BoltPages(path, { meta: wholeFile }), metas);
  } finally {
    fs.closeSync(fd);
  }
}

class BoltRemains implements DatabaseRemains {
  readonly path: string;
  readonly problems: string[] = [];
  readonly trees: Tree[] = [];
  readonly #pages: BoltPages;
  readonly pageBytes: number;
  readonly cutBytes: number;
  erasedBytes = 0;
  /** The pages that list buckets. A {@link scan} notes them, so that a search needs no pass of its own. */
  #rootPages: readonly number[] | undefined;

  constructor(path: string, pages: BoltPages, metas: readonly Meta[]) {
    this.path = path;
    this.#pages = pages;
    this.pageBytes = pages.meta.pageSizeBytes;
    if (metas.length < 2)
      this.problems.push(metas.length === 0 ? "both meta pages are damaged" : "a meta page is damaged");
    const declaredBytes = (metas[0]?.highWater ?? 0) * this.pageBytes;
    this.cutBytes = Math.max(0, declaredBytes - this.sizeBytes);
    if (this.cutBytes > 0) this.problems.push(`it is truncated to ${this.sizeBytes} bytes of ${declaredBytes}`);
    for (const [i, { root }] of metas.entries()) {
      const isNewest = i === 0 && metas.length === 2;
      const same = root === metas[0]?.root ? this.trees[0] : undefined;
      const tree = same ?? this.#treeAt(root, isNewest ? "newest" : "older");
      if (typeof tree !== "string") this.trees.push(tree);
      else if (i === 0) this.problems.push(tree);
    }
  }

  get sizeBytes(): number {
    return this.#pages.file.fileBytes;
  }

  get bytesRead(): number {
    return this.#pages.file.bytesRead;
  }

  /** Returns the problem if the page is not the root of an etcd's database. */
  #treeAt(number: number, origin: Tree["origin"], only?: string) {
    let roots: ReadonlyMap<string, Root>;
    try {
      roots = new Map(bucketRoots(this.#pages, number));
    } catch (error) {
      if (error instanceof BoltError) return error.message;
      throw error;
    }
    const keys = roots.get("key");
    if (keys === undefined || !roots.has("meta")) return `page ${number}: it does not list the buckets of etcd`;
    const tables = readTables(only ? [only] : roots.keys(), (name, sink) => this.#walk(roots.get(name) as Root, sink));
    return {
      origin,
      ...tables,
      walk: (sink: RowSink) => this.#walk(keys, sink),
      rowNear: (revision: Revision) => this.#rowNear(keys, revision),
    };
  }

  #rowNear(root: Root, from: Revision): Revision | undefined {
    const walk = new LeafWalk(this.#pages, root, { isStrict: true, start: revisionKey(from.main, from.sub) });
    let near: Revision | undefined = { main: 0, sub: 0 };
    try {
      while (walk.next()) {
        if (leafProblem(walk) !== undefined) return undefined;
        for (const rows = new LeafRows(walk); rows.next();) {
          near = revisionOfRow(rows);
          if (!near || compareRevisions(near, from) >= 0) return near;
        }
      }
      return near;
    } catch (error) {
      if (error instanceof BoltError) return undefined;
      throw error;
    }
  }

  *#walk(root: Root, sink: RowSink): Generator<void, PageFilter> {
    const accepted = new PageSet(this.#pages.meta.highWater);
    const walk = new LeafWalk(this.#pages, root, { isStrict: true });
    for (let leaves = 1; ; leaves++) {
      if (leaves % SLICE_PAGES === 0) yield;
      try {
        if (!walk.next()) return accepted;
      } catch (error) {
        if (!(error instanceof BoltError)) throw error;
        sink.damage(error.message);
        continue;
      }
      const problem = leafProblem(walk);
      if (problem !== undefined) {
        sink.damage(`page ${walk.number}: ${problem}`);
        continue;
      }
      const foreignFrom = this.#foreignFrom(walk);
      // A leaf that begins among this one's overflow pages is for the scan to find.
      const pages = walk.number === 0 ? 0 : (foreignFrom - walk.at) / this.pageBytes;
      for (let i = 0; i < pages; i++) accepted.add(walk.number + i);
      for (const rows = new LeafRows(walk); rows.next();) this.#emit(walk, rows, foreignFrom, sink);
      sink.endLeaf();
    }
  }

  /** Returns the offset of the first overflow page that another page has replaced, or else the end of the leaf. */
  #foreignFrom({ buffer, at, bytes, number }: Leaf): number {
    for (let i = 1; number > 0 && i * this.pageBytes < bytes; i++) {
      if (isPageHeader(buffer, at + i * this.pageBytes, number + i)) return at + i * this.pageBytes;
    }
    return at + bytes;
  }

  #emit({ at, number }: Leaf, row: RowCursor, foreignFrom: number, sink: RowSink): void {
    if (number === 0) {
      sink.row(row, undefined, false);
      return;
    }
    const isSuspect = row.valueEnd > foreignFrom || looksTorn(row, at, this.pageBytes);
    sink.row(row, number * this.pageBytes + row.valueAt - at, isSuspect);
  }

  /** Returns the flags and the key length of a leaf's first element; undefined if the page is no leaf with rows. */
  #firstElement(number: number): { readonly flags: number; readonly keyBytes: number } | undefined {
    const { file } = this.#pages;
    if (!file.locate(number * this.pageBytes, this.pageBytes)) return undefined;
    const { buffer, at } = file;
    if (!hasNumber(buffer, at, number) || buffer.readUInt16LE(at + 8) !== FLAG_LEAF) return undefined;
    if (buffer.readUInt16LE(at + 10) === 0) return undefined;
    const element = at + PAGE_HEADER_BYTES;
    return { flags: buffer.readUInt32LE(element), keyBytes: buffer.readUInt32LE(element + 8) };
  }

  *scan(sink: RowSink, skipped: PageFilter): Generator<void> {
    const pages = this.#pages;
    const zeros = Buffer.alloc(this.pageBytes);
    const rootPages: number[] = [];
    for (let number = 0, zeroBytes = 0; number < pages.meta.highWater; number++) {
      if (number % SLICE_PAGES === 0) yield;
      const element = skipped.has(number) ? SKIPPED : this.#firstElement(number);
      if (element?.flags === ELEMENT_IS_BUCKET) rootPages.push(number);
      const keyBytes = element?.keyBytes;
      if (keyBytes !== undefined) this.erasedBytes = zeroBytes;
      else if (this.read(number * zeros.length, zeros.length).equals(zeros)) zeroBytes += zeros.length;
      if (keyBytes !== REVISION_BYTES && keyBytes !== TOMBSTONE_REVISION_BYTES) continue;
      try {
        pages.locate(number);
      } catch (error) {
        if (error instanceof BoltError) continue;
        throw error;
      }
      const leaf = { buffer: pages.buffer, at: pages.at, bytes: pages.bytes, count: pages.count, number };
      // Pages are written whole and in one piece, so whatever has reused an overflow page begins with a header.
      let end = this.#foreignFrom(leaf);
      for (let at = leaf.at + this.pageBytes; at < end; at += this.pageBytes) {
        if (skipped.has(number + (at - leaf.at) / this.pageBytes)) end = at;
      }
      for (const rows = new LeafRows(leaf); rows.next() && rows.valueEnd <= end;) this.#emit(leaf, rows, end, sink);
      sink.endLeaf();
    }
    this.#rootPages = rootPages;
  }

  /** Returns the three offsets of each unknown row that no other row begins in. */
  *#findPlaces(isKnown: (position: number) => boolean): Generator<void, number[]> {
    const places: number[] = [];
    for (let start = 0; start < this.sizeBytes; start += SEARCH_BYTES) {
      const bytes = this.read(start, Math.min(SEARCH_BYTES + SEARCH_OVERLAP_BYTES, this.sizeBytes - start));
      for (let row = nextRowPlace(bytes, 0); row && row.at < SEARCH_BYTES; row = nextRowPlace(bytes, row.valueAt)) {
        if ((places.at(-1) ?? 0) > start + row.at) places.length -= 3;
        if (start + row.end <= this.sizeBytes && !isKnown(start + row.valueAt))
          places.push(start + row.at, start + row.valueAt, start + row.end);
      }
      yield;
    }
    return places;
  }

  *strays(sink: RowSink, isKnown: (position: number) => boolean): Generator<void> {
    const places = yield* this.#findPlaces(isKnown);
    const row = new PlacedRow();
    for (let i = 0; i < places.length; i += 3) {
      if (i % SLICE_PAGES === 0) yield;
      const [at, valueAt, end] = places.slice(i, i + 3) as [number, number, number];
      if (isSplitTombstone({ at, valueAt, end })) continue;
      const number = Math.floor(at / this.pageBytes);
      const start = number * this.pageBytes;
      const buffer = this.read(start, Math.min(end + LEASE_BYTES_MAX + SECTOR_BYTES, this.sizeBytes) - start);
      const valueEnd = endOfLease(buffer, end - start);
      Object.assign(row, { keyIn: buffer, keyAt: at - start, keyEnd: valueAt - start });
      Object.assign(row, { valueIn: buffer, valueAt: valueAt - start, valueEnd });
      const bytes = Math.min(valueEnd, buffer.length - PAGE_HEADER_BYTES);
      const isForeign = this.#foreignFrom({ buffer, at: 0, bytes, count: 1, number }) < bytes;
      if (isForeign || looksTorn(row, 0, this.pageBytes)) continue;
      sink.row(row, valueAt, false);
      sink.endLeaf();
    }
  }

  searchTrees(indexMax: number, countMax = SEARCHED_TREES_MAX, only?: "meta"): Tree[] {
    const found: { readonly number: number; readonly index: number }[] = [];
    for (const number of this.#rootPages ?? Array(this.#pages.meta.highWater).keys()) {
      if (this.#firstElement(number)?.flags !== ELEMENT_IS_BUCKET) continue;
      const tree = this.#treeAt(number, "search", "meta");
      if (typeof tree !== "string" && tree.consistentIndex <= indexMax)
        found.push({ number, index: tree.consistentIndex });
    }
    return found
      .sort((a, b) => b.index - a.index)
      .slice(0, countMax)
      .map(({ number }) => this.#treeAt(number, "search", only))
      .filter((tree) => typeof tree !== "string");
  }

  read(position: number, length: number): Buffer {
    const { file } = this.#pages;
    if (!file.locate(position, length)) throw new BoltError("the file has become shorter");
    return file.buffer.subarray(file.at, file.at + length);
  }

  [Symbol.dispose](): void {
    this.#pages[Symbol.dispose]();
  }
}
