/**
 * Reads the pages of a bbolt file and decodes their elements. Nothing in the file is trusted: page numbers, counts,
 * offsets and lengths are checked before use, and errors name the page.
 */
import fs from "node:fs";
import { PageFile, readFully, readUint64 } from "../pages/page-file.ts";
import { PageList, visitInFileOrder } from "../pages/read-ahead.ts";
import type { PageLayout } from "../pages/sweep.ts";
import {
  BoltError,
  BUCKET_HEADER_BYTES,
  decodeMeta,
  ELEMENT_BYTES,
  ELEMENT_IS_BUCKET,
  FLAG_BRANCH,
  FLAG_FREELIST,
  FLAG_LEAF,
  type LeafElement,
  META_BYTES,
  type Meta,
  PAGE_HEADER_BYTES,
} from "./format.ts";
import { boltLayout } from "./layout.ts";

const DEFAULT_PAGE_BYTES = 4096;
/** The overflow count of a larger page is compared with its content first, because the page is read into memory. */
const UNCHECKED_BYTES_MAX = 16 * 2 ** 20;
/** A cloud volume reads this much in the time of one request, so skipping less would gain nothing. */
const LONG_LEAF_BYTES = 256 * 1024;
/** Maximum depth of a tree; ends the descent if pages form a cycle. */
export const DEPTH_MAX = 64;

/** Copy of a page, including its overflow pages. */
export interface Page {
  /** 0 for the page of an inline bucket. */
  readonly number: number;
  readonly flags: number;
  readonly count: number;
  readonly bytes: Buffer;
}

/** Number of a tree's root page, or the only page of an inline bucket. */
export type Root = number | Page;

/** Returns the current meta page, selected as bbolt does. Throws {@link BoltError} with bbolt's texts. */
function readMeta(fd: number): Meta {
  const fileBytes = fs.fstatSync(fd).size;
  if (fileBytes < DEFAULT_PAGE_BYTES) throw new BoltError("invalid database");
  const pageSizeBytes = findPageSize(fd);
  if (!isPageSize(pageSizeBytes)) throw new BoltError("invalid database");
  const [first, second] = [metaAt(fd, 0), metaAt(fd, pageSizeBytes)];
  const isSecond = !("refusal" in second) && ("refusal" in first || second.transactionId > first.transactionId);
  const meta = isSecond ? second : first;
  if ("refusal" in meta) throw new BoltError(meta.refusal);
  if (fileBytes < 2 * pageSizeBytes) throw new BoltError("file size too small");
  const sizeBytes = meta.highWater * pageSizeBytes;
  if (sizeBytes > fileBytes) throw new BoltError(`file is truncated: ${fileBytes} bytes of ${sizeBytes}`);
  // The two meta pages may disagree; only this page size has been checked.
  return { ...meta, pageSizeBytes };
}

const isPageSize = (bytes: number): boolean => bytes >= 512 && bytes <= 2 ** 24 && (bytes & (bytes - 1)) === 0;

/** Returns the valid meta pages, the newer one first. The file may be too short for them. */
export function validMetas(fd: number): Meta[] {
  const pageSizeBytes = findPageSize(fd);
  if (!isPageSize(pageSizeBytes)) return [];
  return [metaAt(fd, 0), metaAt(fd, pageSizeBytes)]
    .flatMap((meta) => ("refusal" in meta ? [] : [{ ...meta, pageSizeBytes }]))
    .sort((a, b) => Number(b.transactionId - a.transactionId));
}

/** Reads the page size from meta page 0. If that is damaged, looks for meta page 1 at every possible offset. */
function findPageSize(fd: number): number {
  for (let position = 0; position <= 2 ** 24; position = Math.max(1024, 2 * position)) {
    const meta = metaAt(fd, position);
    if (!("refusal" in meta)) return meta.pageSizeBytes;
  }
  return DEFAULT_PAGE_BYTES;
}

function metaAt(fd: number, position: number): ReturnType<typeof decodeMeta> {
  const record = Buffer.alloc(META_BYTES);
  return decodeMeta(record.subarray(0, readFully(fd, record, 0, META_BYTES, position + PAGE_HEADER_BYTES)));
}

export interface PagesOptions {
  readonly refusesRevisits?: boolean;
  /** Replaces the meta pages of the file. */
  readonly meta?: Meta;
}

export class BoltPages {
  readonly file: PageFile;
  readonly meta: Meta;
  readonly layout: PageLayout;
  /** Undefined if pages may be reached twice. */
  readonly #reached: PageSet | undefined;
  // Location of the current page; set by `locate`.
  buffer: Buffer = Buffer.alloc(0);
  at = 0;
  bytes = 0;
  flags = 0;
  count = 0;
  isPartial = false;

  constructor(path: string, { refusesRevisits = false, meta }: PagesOptions = {}) {
    const fd = fs.openSync(path, "r");
    try {
      this.meta = meta ?? readMeta(fd);
      this.file = new PageFile(fd);
      this.layout = boltLayout(this.file, this.meta.pageSizeBytes);
      this.#reached = refusesRevisits ? new PageSet(this.meta.highWater) : undefined;
    } catch (error) {
      fs.closeSync(fd);
      throw error;
    }
  }

  /**
   * Makes a page the current one. Its bytes are valid until the next page is read.
   * @param skipsLongRows reads only the first page of a long leaf, and sets `isPartial`
   */
  locate(number: number, skipsLongRows = false): void {
    const { meta, file } = this;
    if (!(number >= 2 && number < meta.highWater)) {
      throw new BoltError(`page ${number}: out of bounds (the file ends before page ${meta.highWater})`);
    }
    const position = number * meta.pageSizeBytes;
    if (!file.locate(position, meta.pageSizeBytes)) throw new BoltError(`page ${number}: the file ends inside it`);
    let { buffer, at } = file;
    const overflow = buffer.readUInt32LE(at + 12);
    if (number + overflow >= meta.highWater) {
      throw new BoltError(`page ${number}: ${overflow} overflow pages reach beyond the file`);
    }
    if (!hasNumber(buffer, at, number)) {
      throw new BoltError(`page ${number}: its header has page number ${buffer.readBigUInt64LE(at)}`);
    }
    this.bytes = (overflow + 1) * meta.pageSizeBytes;
    if (this.bytes > UNCHECKED_BYTES_MAX && this.bytes > 2 * this.#usedBytes(position, buffer, at)) {
      throw new BoltError(`page ${number}: ${overflow} overflow pages are more than its content needs`);
    }
    this.flags = buffer.readUInt16LE(at + 8);
    this.count = buffer.readUInt16LE(at + 10);
    const isLongLeaf = this.bytes > LONG_LEAF_BYTES && this.flags === FLAG_LEAF;
    this.isPartial =
      skipsLongRows && isLongLeaf && PAGE_HEADER_BYTES + this.count * ELEMENT_BYTES <= meta.pageSizeBytes;
    if (overflow > 0 && !this.isPartial) {
      if (!file.locate(position, this.bytes)) throw new BoltError(`page ${number}: the file ends inside it`);
      ({ buffer, at } = file);
    }
    this.buffer = buffer;
    this.at = at;
    for (let n = number; this.#reached && n <= number + overflow; n++) {
      if (!this.#reached.add(n)) throw new BoltError(`page ${n}: multiple references`);
    }
  }

  /** Returns where the last element of a page ends, without reading the page; infinite for a freelist. */
  #usedBytes(position: number, buffer: Buffer, at: number): number {
    const [flags, count] = [buffer.readUInt16LE(at + 8), buffer.readUInt16LE(at + 10)];
    if (flags === FLAG_FREELIST) return Number.POSITIVE_INFINITY;
    const last = PAGE_HEADER_BYTES + (count - 1) * ELEMENT_BYTES;
    const element = count > 0 ? this.file.peek(position + last, ELEMENT_BYTES) : undefined;
    if (!element) return 0;
    const sizes = flags === FLAG_LEAF ? [4, 8, 12] : [0, 4];
    return sizes.reduce((sum, offset) => sum + element.readUInt32LE(offset), last);
  }

  /** Returns the number of pages of a tree. Reads only the headers of its leaves. */
  countPages(root: number): number {
    try {
      return this.#countByLevel(root);
    } catch (error) {
      if (!(error instanceof BoltError)) throw error;
      // Name the damage that a walk finds first, as all other readers do.
      return this.#countInKeyOrder(root, 0);
    }
  }

  /** Reads each level in the order of the file, which takes one pass even if the file does not fit into memory. */
  #countByLevel(root: number): number {
    const { highWater } = this.meta;
    let count = 0;
    let next = new PageList();
    const add = (number: number): void => {
      if (number >= Math.min(highWater, 2 ** 32) || count + next.length > highWater)
        throw new BoltError("invalid tree");
      next.add(number);
    };

    add(root);
    for (let depth = 0; next.length > 0; depth++) {
      if (depth >= DEPTH_MAX) throw new BoltError("invalid tree");
      const level = next.numbers;
      next = new PageList();
      visitInFileOrder(this.layout, level, (number) => {
        // Sorted branches look like a run, but the pages between them may be free, or unreadable.
        this.file.endRun();
        count += this.#countOne(number, add);
      });
    }
    if (count > highWater) throw new BoltError("invalid tree");
    return count;
  }

  #countInKeyOrder(number: number, depth: number): number {
    if (depth >= DEPTH_MAX) throw new BoltError(`page ${number}: the tree is too deep`);
    let below = 0;
    const pages = this.#countOne(number, (child, own) => {
      below += this.#countInKeyOrder(child, depth + 1);
      if (own + below > this.meta.highWater) throw new BoltError(`page ${number}: multiple references`);
    });
    return pages + below;
  }

  /** Returns the number of pages of one leaf or branch. Visits each child of a branch, with that number. */
  #countOne(number: number, visit: (child: number, pages: number) => void): number {
    const isInFile = number >= 2 && number < this.meta.highWater;
    const head = isInFile ? this.file.peek(number * this.meta.pageSizeBytes, PAGE_HEADER_BYTES) : undefined;
    const pages = (head?.readUInt32LE(12) ?? 0) + 1;
    if (head?.readUInt16LE(8) === FLAG_LEAF && number + pages <= this.meta.highWater) return pages;
    const page = this.read(number);
    if (page.flags !== FLAG_BRANCH) throw new BoltError(`page ${number}: neither branch nor leaf (${page.flags})`);
    for (let i = 0; i < page.count; i++) visit(branchElement(page, i).child, pages);
    return pages;
  }

  /** Returns a copy of a page. */
  read(number: number): Page {
    this.locate(number);
    const { flags, count, buffer, at, bytes } = this;
    return { number, flags, count, bytes: Buffer.from(buffer.subarray(at, at + bytes)) };
  }

  [Symbol.dispose](): void {
    this.file.close();
  }
}

/** Returns whether the page header at `at` has this page number. */
export const hasNumber = (buffer: Buffer, at: number, number: number): boolean =>
  buffer.readUInt32LE(at) === number % 0x1_0000_0000 &&
  buffer.readUInt32LE(at + 4) === Math.floor(number / 0x1_0000_0000);

/** Set of page numbers, one bit per page of the file. */
export class PageSet {
  readonly #bits: Uint8Array;

  constructor(pages: number) {
    this.#bits = new Uint8Array(Math.ceil(pages / 8));
  }

  has(n: number): boolean {
    return ((this.#bits[n >>> 3] as number) & (1 << (n & 7))) !== 0;
  }

  /** Returns false if the page was in the set already. */
  add(n: number): boolean {
    if (this.has(n)) return false;
    this.#bits[n >>> 3] = (this.#bits[n >>> 3] as number) | (1 << (n & 7));
    return true;
  }
}

export const beyondPage = (number: number) => new BoltError(`page ${number}: an element reaches beyond the page`);

function part(page: Page, start: number, length: number): Buffer {
  const end = start + length;
  if (end > page.bytes.length) throw beyondPage(page.number);
  return page.bytes.subarray(start, end);
}

export function leafElement(page: Page, index: number): LeafElement {
  const at = PAGE_HEADER_BYTES + index * ELEMENT_BYTES;
  const element = part(page, at, ELEMENT_BYTES);
  const keyStart = at + element.readUInt32LE(4);
  const keyLength = element.readUInt32LE(8);
  return {
    key: part(page, keyStart, keyLength),
    value: part(page, keyStart + keyLength, element.readUInt32LE(12)),
    isBucket: (element.readUInt32LE(0) & ELEMENT_IS_BUCKET) !== 0,
  };
}

export function branchElement(page: Page, index: number): { key: Buffer; child: number } {
  const at = PAGE_HEADER_BYTES + index * ELEMENT_BYTES;
  const element = part(page, at, ELEMENT_BYTES);
  return {
    key: part(page, at + element.readUInt32LE(0), element.readUInt32LE(4)),
    child: readUint64(element, 8),
  };
}

/** Quotes a name from a file that may be damaged, in printable ASCII. */
export const quotedName = (name: string): string =>
  JSON.stringify(name.slice(0, 40)).replace(/[^ -~]/g, (c) => `\\u${c.charCodeAt(0).toString(16).padStart(4, "0")}`);

export function bucketRoot(value: Buffer, name: string): Root {
  if (value.length < BUCKET_HEADER_BYTES) throw new BoltError(`bucket ${quotedName(name)}: its header is truncated`);
  const root = readUint64(value, 0);
  if (root !== 0) return root;
  const bytes = value.subarray(BUCKET_HEADER_BYTES);
  if (bytes.length < PAGE_HEADER_BYTES || bytes.readUInt16LE(8) !== FLAG_LEAF) {
    throw new BoltError(`bucket ${quotedName(name)}: its inline page is not a leaf`);
  }
  return { number: 0, flags: FLAG_LEAF, count: bytes.readUInt16LE(10), bytes };
}
