/**
 * Checks an LMDB file before LMDB opens it. LMDB does not check its file: if it is truncated or has another format, a
 * signal kills the process without any message. So this module checks both meta pages. If the file is shorter than they
 * say, it also checks that all used pages exist. Free pages may be missing, because LMDB does not write a page that was
 * allocated and freed in the same commit.
 *
 * The file must not be written meanwhile, because a commit reuses pages.
 */
import fs from "node:fs";
import { hasCode } from "../file-system.ts";
import {
  MAGIC,
  META_BYTES,
  NO_PAGE,
  NODE_HEADER_BYTES,
  NODE_LONG,
  NODE_TREE,
  PAGE_BRANCH,
  PAGE_BYTES_MAX,
  PAGE_BYTES_MIN,
  PAGE_HEADER_BYTES,
  PAGE_LEAF,
  PAGE_META,
  TREE_BYTES,
  VERSION,
} from "../lmdb/format.ts";
import { requireKnownFormat } from "../lmdb/format-version.ts";
import { LmdbFile } from "../lmdb/walk.ts";
import { readFully } from "../pages/page-file.ts";

/** Offset within the root record of a tree. */
const TREE_ROOT_OFFSET = 40;

interface Meta {
  readonly pageBytes: number;
  readonly roots: readonly bigint[];
  readonly lastPage: bigint;
  readonly transaction: bigint;
}

function readAt(fd: number, bytes: number, position: number): Buffer {
  const buffer = Buffer.alloc(bytes);
  return buffer.subarray(0, readFully(fd, buffer, 0, bytes, position));
}

function readMeta(fd: number, position: number): Meta | undefined {
  const page = readAt(fd, PAGE_HEADER_BYTES + META_BYTES, position);
  const meta = page.subarray(PAGE_HEADER_BYTES);
  if (meta.length < META_BYTES || (page.readUInt16LE(18) & PAGE_META) === 0) return undefined;
  if (meta.readUInt32LE(0) !== MAGIC || meta.readUInt32LE(4) !== VERSION) return undefined;
  const pageBytes = meta.readUInt32LE(24);
  if (pageBytes < PAGE_BYTES_MIN || pageBytes > PAGE_BYTES_MAX) return undefined;
  return {
    pageBytes,
    roots: [meta.readBigUInt64LE(24 + TREE_ROOT_OFFSET), meta.readBigUInt64LE(24 + TREE_BYTES + TREE_ROOT_OFFSET)],
    lastPage: meta.readBigUInt64LE(120),
    transaction: meta.readBigUInt64LE(128),
  };
}

/** Returns the pages that a tree page refers to; undefined if it is not a valid tree page. */
function childrenOf(page: Buffer, number: bigint): bigint[] | undefined {
  const isLeaf = (page.readUInt16LE(18) & PAGE_LEAF) !== 0;
  const isBranch = (page.readUInt16LE(18) & PAGE_BRANCH) !== 0;
  const lower = page.readUInt16LE(20);
  if (page.readBigUInt64LE(0) !== number || isLeaf === isBranch || PAGE_HEADER_BYTES + lower > page.length) {
    return undefined;
  }
  const children: bigint[] = [];
  for (let at = PAGE_HEADER_BYTES; at < PAGE_HEADER_BYTES + lower; at += 2) {
    const node = PAGE_HEADER_BYTES + page.readUInt16LE(at);
    if (node + NODE_HEADER_BYTES > page.length) return undefined;
    const flags = page.readUInt16LE(node + 4);
    if (isBranch) {
      children.push(BigInt(page.readUInt32LE(node)) | (BigInt(flags) << 32n));
      continue;
    }
    const data = node + NODE_HEADER_BYTES + page.readUInt16LE(node + 6);
    const root = flags & NODE_LONG ? data : flags & NODE_TREE ? data + TREE_ROOT_OFFSET : undefined;
    if (root === undefined) continue;
    if (root + 8 > page.length) return undefined;
    children.push(page.readBigUInt64LE(root));
  }
  return children;
}

/** Throws unless every page that the trees refer to is in the file. */
function walk(fd: number, file: string, meta: Meta, fileBytes: number): void {
  const waiting = meta.roots.filter((root) => root !== NO_PAGE);
  for (let number = waiting.pop(); number !== undefined; number = waiting.pop()) {
    const position = Number(number) * meta.pageBytes;
    if (position + meta.pageBytes > fileBytes) {
      throw new Error(`backend file ${file} is truncated: it has ${fileBytes} bytes, and page ${number} is missing`);
    }
    const page = readAt(fd, meta.pageBytes, position);
    const flags = page.readUInt16LE(18);
    if (flags & (PAGE_BRANCH | PAGE_LEAF)) {
      const children = childrenOf(page, number);
      if (!children) throw new Error(`backend file ${file} is corrupt: page ${number} cannot be read`);
      for (const child of children) if (child !== NO_PAGE) waiting.push(child);
      continue;
    }
    // Long value: consecutive pages, whose count is in the first one's header.
    const end = position + page.readUInt32LE(20) * meta.pageBytes;
    if (page.readBigUInt64LE(0) !== number) {
      throw new Error(`backend file ${file} is corrupt: page ${number} cannot be read`);
    }
    if (end > fileBytes) {
      throw new Error(`backend file ${file} is truncated: it has ${fileBytes} bytes, and needs ${end}`);
    }
  }
}

/** Throws if the lock file is unusable, which would crash LMDB. Does not open it: close() would release its locks. */
function verifyLockFile(file: string): void {
  try {
    if (!fs.statSync(file).isFile()) throw new Error("not a regular file");
    fs.accessSync(file, fs.constants.R_OK | fs.constants.W_OK);
  } catch (error) {
    if (hasCode(error, "ENOENT")) return;
    throw new Error(`cannot use the backend's lock file ${file}: ${(error as Error).message}`, { cause: error });
  }
}

/** Throws if the file exists, is not empty, and LMDB could crash on it or this release does not know its format. */
export function verifyBackendFile(file: string): void {
  verifyLockFile(`${file}-lock`);
  let fd: number;
  try {
    fd = fs.openSync(file, "r");
  } catch (error) {
    if (hasCode(error, "ENOENT")) return;
    throw error;
  }
  try {
    const stat = fs.fstatSync(fd);
    if (!stat.isFile()) throw new Error(`backend file ${file} is not a regular file`);
    const fileBytes = stat.size;
    if (fileBytes === 0) return;
    const first = readMeta(fd, 0);
    const second = first && readMeta(fd, first.pageBytes);
    if (!first || !second) throw new Error(`backend file ${file} is not an LMDB file, or its head is damaged`);
    const newest = second.transaction > first.transaction ? second : first;
    if ((Number(newest.lastPage) + 1) * newest.pageBytes > fileBytes) walk(fd, file, newest, fileBytes);
    requireKnownFormat(file, new LmdbFile(file, fd));
  } finally {
    fs.closeSync(fd);
  }
}
