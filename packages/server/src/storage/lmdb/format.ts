/**
 * Layout of our LMDB files, as written by the `lmdb` library on 64-bit little-endian machines. All pages have the same
 * size; 0 and 1 hold the two meta records, every other page is a branch, a leaf, part of a run of overflow pages with
 * one long value, or free. Offsets inside a page are relative to the end of its header.
 *
 *     page   number u64 | transaction u64 | pad u16 | flags u16 | lower u16, upper u16 (a run: pages u32)
 *     node   size or child, low 32 bits | flags u16 (in a branch: child, top 16 bits) | key length u16 | key | value
 *     tree   pad u32 | flags u16 | depth u16 | branch, leaf, overflow pages u64 | entries u64 | root u64
 *     meta   magic u32 | version u32 | address u64 | map size u64 | tree of free pages | tree of names |
 *            last page u64 | transaction u64 | boot id u64
 */
import { readUint64 } from "../pages/page-file.ts";

export const PAGE_HEADER_BYTES = 24;
export const META_BYTES = 144;
export const NODE_HEADER_BYTES = 8;
export const TREE_BYTES = 48;
/** Reference in place of a long value: page u64, transaction u64, pages u64. */
export const LONG_VALUE_BYTES = 24;

export const PAGE_BRANCH = 0x01;
export const PAGE_LEAF = 0x02;
export const PAGE_OVERFLOW = 0x04;
export const PAGE_META = 0x08;

export const NODE_LONG = 0x01;
export const NODE_TREE = 0x02;

export const MAGIC = 0xbeefc0de;
export const VERSION = 2;
export const NO_PAGE = 0xffff_ffff_ffff_ffffn;
export const PAGE_BYTES_MIN = 512;
export const PAGE_BYTES_MAX = 65_536;

/** Invalid LMDB file, page or row. */
export class LmdbFileError extends Error {
  override readonly name = "LmdbFileError";
}

/** Root record of a tree. */
export interface TreeRecord {
  readonly pad: number;
  readonly flags: number;
  readonly depth: number;
  readonly branchPages: number;
  readonly leafPages: number;
  readonly overflowPages: number;
  readonly entries: number;
  /** Undefined for an empty tree. */
  readonly root: number | undefined;
}

export interface LmdbMeta {
  readonly magic: number;
  readonly version: number;
  readonly address: bigint;
  readonly mapSize: bigint;
  readonly free: TreeRecord;
  readonly names: TreeRecord;
  readonly lastPage: number;
  readonly transaction: number;
}

export function decodeTree(bytes: Buffer, at: number): TreeRecord {
  return {
    pad: bytes.readUInt32LE(at),
    flags: bytes.readUInt16LE(at + 4),
    depth: bytes.readUInt16LE(at + 6),
    branchPages: readUint64(bytes, at + 8),
    leafPages: readUint64(bytes, at + 16),
    overflowPages: readUint64(bytes, at + 24),
    entries: readUint64(bytes, at + 32),
    root: bytes.readBigUInt64LE(at + 40) === NO_PAGE ? undefined : readUint64(bytes, at + 40),
  };
}

export function encodeTree(tree: TreeRecord): Buffer {
  const bytes = Buffer.alloc(TREE_BYTES);
  bytes.writeUInt32LE(tree.pad, 0);
  bytes.writeUInt16LE(tree.flags, 4);
  bytes.writeUInt16LE(tree.depth, 6);
  bytes.writeBigUInt64LE(BigInt(tree.branchPages), 8);
  bytes.writeBigUInt64LE(BigInt(tree.leafPages), 16);
  bytes.writeBigUInt64LE(BigInt(tree.overflowPages), 24);
  bytes.writeBigUInt64LE(BigInt(tree.entries), 32);
  bytes.writeBigUInt64LE(tree.root === undefined ? NO_PAGE : BigInt(tree.root), 40);
  return bytes;
}

export const EMPTY_TREE: TreeRecord = {
  pad: 0,
  flags: 0,
  depth: 0,
  branchPages: 0,
  leafPages: 0,
  overflowPages: 0,
  entries: 0,
  root: undefined,
};

/** Decodes the record that follows the header of a meta page. */
export function decodeLmdbMeta(page: Buffer): LmdbMeta {
  const at = PAGE_HEADER_BYTES;
  return {
    magic: page.readUInt32LE(at),
    version: page.readUInt32LE(at + 4),
    address: page.readBigUInt64LE(at + 8),
    mapSize: page.readBigUInt64LE(at + 16),
    free: decodeTree(page, at + 24),
    names: decodeTree(page, at + 24 + TREE_BYTES),
    lastPage: readUint64(page, at + 120),
    transaction: readUint64(page, at + 128),
  };
}

export function encodeLmdbMetaPage(number: number, pageBytes: number, meta: LmdbMeta): Buffer {
  const page = Buffer.alloc(pageBytes);
  page.writeUInt32LE(number, 0);
  page.writeUInt16LE(PAGE_META, 18);
  const at = PAGE_HEADER_BYTES;
  page.writeUInt32LE(meta.magic, at);
  page.writeUInt32LE(meta.version, at + 4);
  page.writeBigUInt64LE(meta.address, at + 8);
  page.writeBigUInt64LE(meta.mapSize, at + 16);
  page.set(encodeTree(meta.free), at + 24);
  page.set(encodeTree(meta.names), at + 24 + TREE_BYTES);
  page.writeBigUInt64LE(BigInt(meta.lastPage), at + 120);
  page.writeBigUInt64LE(BigInt(meta.transaction), at + 128);
  return page;
}

/** Returns the number of pages for a long value. */
export const pagesOfValue = (bytes: number, pageBytes: number): number =>
  Math.floor((PAGE_HEADER_BYTES - 1 + bytes) / pageBytes) + 1;

/** Returns the size of the largest node whose value is stored in the leaf instead of in overflow pages. */
export const nodeBytesMax = (pageBytes: number): number => (((pageBytes - PAGE_HEADER_BYTES) >> 1) & -2) - 2;

/** Nodes begin at even offsets. */
export const even = (bytes: number): number => (bytes + 1) & -2;
