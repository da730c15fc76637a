/**
 * Layout of a bbolt file, version 2, little endian as written by etcd on every platform. All pages have the same size;
 * 0 and 1 hold the two meta records, every other page is a branch, a leaf, the freelist, or the continuation of the
 * previous one.
 */
import { readUint64 } from "../pages/page-file.ts";

export const PAGE_HEADER_BYTES = 16;
export const ELEMENT_BYTES = 16;
export const META_BYTES = 64;
export const BUCKET_HEADER_BYTES = 16;
export const KEY_BYTES_MAX = 32768;

export const FLAG_BRANCH = 0x01;
export const FLAG_LEAF = 0x02;
const FLAG_META = 0x04;
export const FLAG_FREELIST = 0x10;
/** Flag of a leaf element whose value is a bucket. */
export const ELEMENT_IS_BUCKET = 0x01;

export const MAGIC = 0xed0cdaed;
export const VERSION = 2;
/** Freelist page number if the freelist is not stored. */
const NO_FREELIST = 0xffffffffffffffffn;
export const FREELIST_COUNT_OVERFLOW = 0xffff;

/** Invalid bbolt file. The message is meant for the user. */
export class BoltError extends Error {
  override readonly name = "BoltError";
}

export function checkKeyLength(bytes: number): void {
  if (bytes === 0 || bytes > KEY_BYTES_MAX) throw new BoltError(`invalid key length of ${bytes} bytes`);
}

export interface Meta {
  readonly pageSizeBytes: number;
  readonly root: number;
  readonly freelist: number | undefined;
  /** Number of pages ever allocated, i.e. the first unallocated page number. */
  readonly highWater: number;
  readonly transactionId: bigint;
}

const FNV_OFFSET = 0xcbf29ce484222325n;
const FNV_PRIME = 0x100000001b3n;

/** Computes the 64-bit FNV-1a hash. Only used for the first 56 bytes of a meta record. */
function fnv1a64(bytes: Uint8Array): bigint {
  let hash = FNV_OFFSET;
  for (const byte of bytes) hash = ((hash ^ BigInt(byte)) * FNV_PRIME) & 0xffffffffffffffffn;
  return hash;
}

/** Decodes the 64 bytes of a meta record. For an invalid record, `refusal` is bbolt's error text. */
export function decodeMeta(record: Buffer): Meta | { readonly refusal: string } {
  if (record.length < META_BYTES || record.readUInt32LE(0) !== MAGIC) return { refusal: "invalid database" };
  if (record.readUInt32LE(4) !== VERSION) return { refusal: "version mismatch" };
  if (record.readBigUInt64LE(56) !== fnv1a64(record.subarray(0, 56))) return { refusal: "checksum error" };
  return {
    pageSizeBytes: record.readUInt32LE(8),
    root: readUint64(record, 16),
    freelist: record.readBigUInt64LE(32) === NO_FREELIST ? undefined : readUint64(record, 32),
    highWater: readUint64(record, 40),
    transactionId: record.readBigUInt64LE(48),
  };
}

export function encodeMetaPage(page: number, meta: Meta): Buffer {
  const bytes = Buffer.alloc(meta.pageSizeBytes);
  bytes.writeBigUInt64LE(BigInt(page), 0);
  bytes.writeUInt16LE(FLAG_META, 8);
  const record = bytes.subarray(PAGE_HEADER_BYTES, PAGE_HEADER_BYTES + META_BYTES);
  record.writeUInt32LE(MAGIC, 0);
  record.writeUInt32LE(VERSION, 4);
  record.writeUInt32LE(meta.pageSizeBytes, 8);
  record.writeBigUInt64LE(BigInt(meta.root), 16);
  record.writeBigUInt64LE(meta.freelist === undefined ? NO_FREELIST : BigInt(meta.freelist), 32);
  record.writeBigUInt64LE(BigInt(meta.highWater), 40);
  record.writeBigUInt64LE(meta.transactionId, 48);
  record.writeBigUInt64LE(fnv1a64(record.subarray(0, 56)), 56);
  return bytes;
}

export interface LeafElement {
  readonly key: Buffer;
  readonly value: Buffer;
  readonly isBucket: boolean;
}

/** Encodes a leaf of exactly the needed size. Its page number and overflow count are 0, as for an inline bucket. */
export function encodeLeaf(elements: readonly LeafElement[]): Buffer {
  const head = Buffer.alloc(PAGE_HEADER_BYTES + elements.length * ELEMENT_BYTES);
  head.writeUInt16LE(FLAG_LEAF, 8);
  head.writeUInt16LE(elements.length, 10);
  let data = head.length;
  for (const [i, { key, value, isBucket }] of elements.entries()) {
    const at = PAGE_HEADER_BYTES + i * ELEMENT_BYTES;
    head.writeUInt32LE(isBucket ? ELEMENT_IS_BUCKET : 0, at);
    head.writeUInt32LE(data - at, at + 4);
    head.writeUInt32LE(key.length, at + 8);
    head.writeUInt32LE(value.length, at + 12);
    data += key.length + value.length;
  }
  return Buffer.concat([head, ...elements.flatMap(({ key, value }) => [key, value])]);
}

/** Writes the number of the page at `at`, and the count of the overflow pages that follow it. */
export function writePageNumber(buffer: Buffer, at: number, number: number, overflow: number): void {
  buffer.writeUInt32LE(number % 0x1_0000_0000, at);
  buffer.writeUInt32LE(Math.floor(number / 0x1_0000_0000), at + 4);
  buffer.writeUInt32LE(overflow, at + 12);
}
