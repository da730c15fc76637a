/** Walks the trees of a bbolt file in key order, without allocating an object per row. */
import { utf8Text } from "../../lib/bytes.ts";
import { compareRanges, viewOf } from "../pages/page-file.ts";
import { ReadAhead } from "../pages/read-ahead.ts";
import { type HeadOptions, RowCursor } from "../pages/rows.ts";
import { BoltError, ELEMENT_BYTES, ELEMENT_IS_BUCKET, FLAG_BRANCH, FLAG_LEAF, PAGE_HEADER_BYTES } from "./format.ts";
import { type BoltPages, beyondPage, bucketRoot, DEPTH_MAX, leafElement, quotedName, type Root } from "./pages.ts";

interface Branch {
  readonly page: Buffer;
  readonly number: number;
  readonly count: number;
  next: number;
  /** Exclusive upper bound of the branch's keys: the next key in its parent. */
  readonly high: Bound;
}

/** Lower or upper key bound, given by the key's location in a branch page. Unbounded if `page` is undefined. */
interface Bound {
  readonly page: Buffer | undefined;
  readonly at: number;
  readonly end: number;
}

const UNBOUNDED: Bound = { page: undefined, at: 0, end: 0 };

export interface WalkOptions {
  /** Begins with the leaf that would hold this key, instead of the first. */
  readonly start?: Uint8Array | undefined;
  /** Refuses a branch whose first key is above its parent's key. bbolt reads such a branch, but never writes one. */
  readonly isStrict?: boolean;
  /** See {@link BoltPages.locate}. */
  readonly skipsLongRows?: boolean;
}

/** Cursor over the leaves of one tree, left to right. After a {@link BoltError}, it continues after the damaged page. */
export class LeafWalk {
  readonly pages: BoltPages;
  readonly #root: Root;
  /** Key to search for; undefined once the first leaf is found. */
  #start: Uint8Array | undefined;
  readonly #branches: Branch[] = [];
  readonly #isStrict: boolean;
  readonly #skipsLongRows: boolean;
  #isStarted = false;
  #ahead: ReadAhead | undefined;
  // Current leaf, and the bounds that its parents set.
  buffer: Buffer = Buffer.alloc(0);
  at = 0;
  bytes = 0;
  count = 0;
  number = 0;
  isPartial = false;
  low: Bound = UNBOUNDED;
  high: Bound = UNBOUNDED;

  constructor(pages: BoltPages, root: Root, { start, isStrict = false, skipsLongRows = false }: WalkOptions = {}) {
    this.#skipsLongRows = skipsLongRows;
    this.#isStrict = isStrict;
    this.pages = pages;
    this.#root = root;
    this.#start = start;
  }

  next(): boolean {
    if (!this.#isStarted) {
      this.#isStarted = true;
      const root = this.#root;
      if (typeof root === "number") this.#descend(root, UNBOUNDED, UNBOUNDED);
      else {
        this.buffer = root.bytes;
        this.bytes = root.bytes.length;
        this.count = root.count;
        if (!fitsElements(this)) throw beyondPage(root.number);
      }
      this.#start = undefined;
      return true;
    }
    for (;;) {
      const branch = this.#branches.at(-1);
      if (!branch) return false;
      if (branch.next === branch.count) {
        this.#branches.pop();
        continue;
      }
      this.#child(branch);
      // Only a tree with branches gets here, and its root is a page.
      this.#ahead ??= new ReadAhead(this.pages.layout, { root: this.#root as number, readsOverflow: true });
      this.#ahead.atLeaf(this.number, this.#branches.length);
      return true;
    }
  }

  #child(branch: Branch): void {
    const i = branch.next++;
    const { page } = branch;
    const low = branchKey(branch, i);
    const high = i + 1 < branch.count ? branchKey(branch, i + 1) : branch.high;
    if (high.page && compareRanges(page, low.at, low.end, high.page, high.at, high.end) >= 0) {
      throw new BoltError(`page ${branch.number}: keys out of order`);
    }
    const at = PAGE_HEADER_BYTES + i * ELEMENT_BYTES;
    // Numbers above 2^53 lose precision, but fail the bounds check anyway.
    this.#descend(page.readUInt32LE(at + 8) + page.readUInt32LE(at + 12) * 0x1_0000_0000, low, high);
  }

  #descend(number: number, low: Bound, high: Bound): void {
    const { pages } = this;
    if (this.#branches.length >= DEPTH_MAX) throw new BoltError(`page ${number}: the tree is too deep`);
    pages.locate(number, this.#skipsLongRows);
    if (!fitsElements(pages)) throw beyondPage(number);
    if (pages.flags === FLAG_LEAF) {
      this.buffer = pages.buffer;
      this.at = pages.at;
      this.bytes = pages.bytes;
      this.count = pages.count;
      this.number = number;
      this.isPartial = pages.isPartial;
      this.low = low;
      this.high = high;
      return;
    }
    if (pages.flags !== FLAG_BRANCH) throw new BoltError(`page ${number}: neither branch nor leaf (${pages.flags})`);
    if (pages.count === 0) throw new BoltError(`page ${number}: the branch has no children`);
    const page = Buffer.from(pages.buffer.subarray(pages.at, pages.at + pages.bytes));
    const branch: Branch = { page, number, count: pages.count, next: 0, high };
    const first = branchKey(branch, 0);
    const order = low.page ? compareRanges(page, first.at, first.end, low.page, low.at, low.end) : 0;
    if (order < 0 || (order > 0 && this.#isStrict)) {
      throw new BoltError(`page ${number}: its first key is ${order < 0 ? "below" : "above"} its parent's key`);
    }
    for (const start = this.#start; start && branch.next + 1 < branch.count; branch.next++) {
      const { at, end } = branchKey(branch, branch.next + 1);
      if (compareRanges(page, at, end, start, 0, start.length) > 0) break;
    }
    this.#branches.push(branch);
    this.#child(branch);
  }
}

function fitsElements({ count, bytes }: { readonly count: number; readonly bytes: number }): boolean {
  return PAGE_HEADER_BYTES + count * ELEMENT_BYTES <= bytes;
}

function branchKey({ page, number }: Branch, i: number): Bound {
  const at = PAGE_HEADER_BYTES + i * ELEMENT_BYTES;
  const start = at + page.readUInt32LE(at);
  const end = start + page.readUInt32LE(at + 4);
  if (end > page.length) throw beyondPage(number);
  return { page, at: start, end };
}

/** Returns the buckets of a file in order. */
export function bucketRoots(pages: BoltPages, root = pages.meta.root): [name: string, root: Root][] {
  const roots: [string, Root][] = [];
  for (const walk = new LeafWalk(pages, root); walk.next();) {
    const { number, count, buffer, at, bytes } = walk;
    const page = { number, flags: FLAG_LEAF, count, bytes: Buffer.from(buffer.subarray(at, at + bytes)) };
    for (let i = 0; i < count; i++) {
      const { key, value, isBucket } = leafElement(page, i);
      const name = utf8Text(key);
      if (!isBucket) throw new BoltError(`page ${number}: ${quotedName(name)} is not a bucket`);
      roots.push([name, bucketRoot(value, name)]);
    }
  }
  return roots;
}

/** Returns whether the keys of the current leaf ascend, and stay within the bounds that its parents set. */
function hasKeysInOrder({ buffer, at: page, bytes, count, low, high }: LeafWalk, view: DataView): boolean {
  let previousAt = 0;
  let previousEnd = 0;
  for (let i = 0; i < count; i++) {
    const at = page + PAGE_HEADER_BYTES + i * ELEMENT_BYTES;
    const keyAt = at + view.getUint32(at + 4, true);
    const keyEnd = keyAt + view.getUint32(at + 8, true);
    if (keyEnd > page + bytes) return false;
    if (i > 0 && compareRanges(buffer, previousAt, previousEnd, buffer, keyAt, keyEnd) >= 0) return false;
    if (i === 0 && low.page && compareRanges(buffer, keyAt, keyEnd, low.page, low.at, low.end) < 0) return false;
    previousAt = keyAt;
    previousEnd = keyEnd;
  }
  return !high.page || compareRanges(buffer, previousAt, previousEnd, high.page, high.at, high.end) < 0;
}

const NO_VIEW = new DataView(new ArrayBuffer(0));

export interface CursorOptions extends HeadOptions {
  /** Rows before this key are skipped. */
  readonly start?: Uint8Array | undefined;
  /** Whether a nested bucket counts as a row. By default it is an error, because a copy would lose its content. */
  readonly allowsNested?: boolean;
}

const HEAD_BYTES = 4096;

/** Counts for all cursors, so that a chain of them repeats no serial. */
let leavesRead = 0;

/** Cursor over the rows of one bucket. */
export class BoltCursor extends RowCursor {
  readonly #walk: LeafWalk;
  readonly #allowsNested: boolean;
  /** View of the current leaf's buffer. */
  #view: DataView = NO_VIEW;
  #next = 0;
  /** Size of the rows so far. Rows of a crafted file may overlap, so copying them could fill memory or disk. */
  #rowBytes = 0;
  /** Whether the keys of the current leaf are in order; undefined until that is needed. */
  #isInOrder: boolean | undefined;
  // In a partial leaf: where the current row is in the file, and the length of its whole value.
  #position = 0;
  #valueBytes = 0;

  constructor(
    pages: BoltPages,
    root: Root,
    { start, allowsNested = false, needsOnlyHeads = false }: CursorOptions = {},
  ) {
    super();
    this.#allowsNested = allowsNested;
    this.#walk = new LeafWalk(pages, root, { start, skipsLongRows: needsOnlyHeads });
    while (start && this.next()) {
      if (compareRanges(this.keyIn, this.keyAt, this.keyEnd, start, 0, start.length) < 0) continue;
      this.#next--;
      this.#rowBytes = 0;
      break;
    }
  }

  next(): boolean {
    const walk = this.#walk;
    while (this.#next === walk.count) {
      if (!walk.next()) return false;
      this.keyIn = walk.buffer;
      this.valueIn = walk.buffer;
      this.#view = viewOf(walk.buffer);
      this.#next = 0;
      this.pageEnd = walk.isPartial ? 0 : walk.at + walk.bytes;
      this.pageSerial = ++leavesRead;
      this.#isInOrder = undefined;
    }
    const view = this.#view;
    const at = walk.at + PAGE_HEADER_BYTES + this.#next++ * ELEMENT_BYTES;
    // bbolt defines no other flags, and ignores them.
    if ((view.getUint32(at, true) & ELEMENT_IS_BUCKET) !== 0 && !this.#allowsNested) {
      throw new BoltError(`page ${walk.number}: nested buckets are not supported`);
    }
    this.keyAt = at + view.getUint32(at + 4, true);
    this.keyEnd = this.keyAt + view.getUint32(at + 8, true);
    this.valueAt = this.keyEnd;
    this.valueEnd = this.keyEnd + view.getUint32(at + 12, true);
    if (this.valueEnd > walk.at + walk.bytes) throw beyondPage(walk.number);
    this.#rowBytes += ELEMENT_BYTES + this.valueEnd - this.keyAt;
    if (this.#rowBytes > walk.pages.file.fileBytes) throw new BoltError(`page ${walk.number}: rows overlap`);
    if (walk.isPartial) {
      this.#position = walk.number * walk.pages.meta.pageSizeBytes + this.keyAt - walk.at;
      this.#valueBytes = this.valueEnd - this.valueAt;
      this.#readRow(Math.min(this.#valueBytes, HEAD_BYTES));
    }
    return true;
  }

  override readWhole(): void {
    if (this.#walk.isPartial && this.valueEnd - this.valueAt < this.#valueBytes) this.#readRow(this.#valueBytes);
  }

  /** Reads the current row of a partial leaf: its key, and this much of its value. */
  #readRow(valueBytes: number): void {
    const { pages, number } = this.#walk;
    const keyBytes = this.keyEnd - this.keyAt;
    const bytes = keyBytes + valueBytes;
    const row = pages.file.copy(this.#position, bytes);
    if (row.length < bytes) throw new BoltError(`page ${number}: the file ends inside it`);
    this.keyIn = row;
    this.valueIn = row;
    this.keyAt = 0;
    this.keyEnd = keyBytes;
    this.valueAt = keyBytes;
    this.valueEnd = bytes;
  }

  /**
   * Offset of the current value in the file. Undefined in an inline bucket, and in a leaf whose keys are out of order:
   * a search may not find such a row, and so tells of the damage.
   */
  get valuePosition(): number | undefined {
    const walk = this.#walk;
    this.#isInOrder ??= walk.number > 0 && !walk.isPartial && hasKeysInOrder(walk, this.#view);
    return this.#isInOrder ? walk.number * walk.pages.meta.pageSizeBytes + this.valueAt - walk.at : undefined;
  }
}
