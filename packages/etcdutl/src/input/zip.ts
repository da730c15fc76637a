// Reads a zip archive by its central directory, with ZIP64. The local headers of a streamed archive have no sizes.
import fs from "node:fs";
import { crc32, createInflateRaw } from "node:zlib";
import { fromBytes } from "@etcd-ts/cli";
import { type ArchiveEntry, ArchiveError, CHUNK_BYTES, inflateOptions, through } from "./archive.ts";

const LOCAL_HEADER = 0x04034b50;
const CENTRAL_HEADER = 0x02014b50;
const END = 0x06054b50;
const END_64 = 0x06064b50;
const END_64_LOCATOR = 0x07064b50;
const END_BYTES = 22;
const LOCATOR_BYTES = 20;
const COMMENT_BYTES_MAX = 0xffff;
/** Value of a field whose real value is in the ZIP64 extension. */
const IN_EXTENSION = 0xffffffff;
const STORED = 0;
const DEFLATED = 8;

export const isZip = (head: Buffer): boolean => head.length >= 4 && [LOCAL_HEADER, END].includes(head.readUInt32LE(0));

const damaged = (what: string): ArchiveError => new ArchiveError(`is damaged: ${what} of the zip archive is invalid`);

function readAt(file: number, position: number, length: number, signature?: number): Buffer {
  const bytes = Buffer.allocUnsafe(length);
  const isInFile = Number.isSafeInteger(position) && fs.readSync(file, bytes, 0, length, position) === length;
  if (!isInFile || (signature !== undefined && bytes.readUInt32LE(0) !== signature)) throw damaged("an offset");
  return bytes;
}

function findDirectory(file: number): { readonly count: number; readonly position: number } {
  const { size } = fs.fstatSync(file);
  const length = Math.min(size, LOCATOR_BYTES + END_BYTES + COMMENT_BYTES_MAX);
  const tail = readAt(file, size - length, length);
  let at = length - END_BYTES;
  while (at >= 0 && tail.readUInt32LE(at) !== END) at--;
  if (at < 0) throw new ArchiveError("is incomplete: the zip archive ends before its list of files");
  if (at < LOCATOR_BYTES || tail.readUInt32LE(at - LOCATOR_BYTES) !== END_64_LOCATOR) {
    return { count: tail.readUInt16LE(at + 10), position: tail.readUInt32LE(at + 16) };
  }
  const end = readAt(file, Number(tail.readBigUInt64LE(at - 12)), 56, END_64);
  return { count: Number(end.readBigUInt64LE(32)), position: Number(end.readBigUInt64LE(48)) };
}

/** Returns the values, in the order of the ZIP64 extension, with those that did not fit taken from it. */
function widened(values: readonly number[], extra: Buffer): number[] {
  let at = 0;
  while (at + 4 <= extra.length && extra.readUInt16LE(at) !== 1) at += 4 + extra.readUInt16LE(at + 2);
  at += 4;
  return values.map((value) => {
    if (value !== IN_EXTENSION) return value;
    at += 8;
    if (at > extra.length) throw damaged("a size");
    return Number(extra.readBigUInt64LE(at - 8));
  });
}

async function* piecesAt(file: number, start: number, bytes: number): AsyncGenerator<Uint8Array> {
  for (let done = 0; done < bytes; done += CHUNK_BYTES) {
    yield readAt(file, start + done, Math.min(CHUNK_BYTES, bytes - done));
  }
}

/** Reads an archive that has lost its list of files, up to the first file whose header does not have its size. */
export function* cutZipEntries(file: number): Generator<ArchiveEntry> {
  const { size } = fs.fstatSync(file);
  for (let at = 0; at + 30 <= size; ) {
    const local = readAt(file, at, 30);
    const start = at + 30 + local.readUInt16LE(26) + local.readUInt16LE(28);
    if (local.readUInt32LE(0) !== LOCAL_HEADER || start > size) return;
    const isStreamed = (local.readUInt16LE(6) & 8) !== 0;
    const sizeBytes = Math.min(size - start, local.readUInt32LE(18) || (isStreamed ? size : 0));
    const content = async function* (): AsyncGenerator<Uint8Array> {
      const packed = piecesAt(file, start, sizeBytes);
      yield* local.readUInt16LE(8) === STORED ? packed : through(packed, createInflateRaw(inflateOptions(true)));
    };
    const name = fromBytes(readAt(file, at + 30, local.readUInt16LE(26)));
    yield { name, sizeBytes: local.readUInt32LE(22) || sizeBytes, content: content() };
    at = start + sizeBytes;
  }
}

/** The content of an entry is only decompressed as far as it is read. Its CRC is checked at its end. */
export function* zipEntries(file: number): Generator<ArchiveEntry> {
  const directory = findDirectory(file);
  for (let i = 0, { position } = directory; i < directory.count; i++) {
    const header = readAt(file, position, 46, CENTRAL_HEADER);
    const [nameBytes, extraBytes] = [header.readUInt16LE(28), header.readUInt16LE(30)];
    const rest = readAt(file, position + 46, nameBytes + extraBytes);
    position += 46 + rest.length + header.readUInt16LE(32);
    const narrow = [24, 20, 42].map((at) => header.readUInt32LE(at));
    const [sizeBytes = 0, packedBytes = 0, offset = 0] = widened(narrow, rest.subarray(nameBytes));
    const method = header.readUInt16LE(10);
    if ((header.readUInt16LE(8) & 1) !== 0 || (method !== STORED && method !== DEFLATED)) {
      const why = (header.readUInt16LE(8) & 1) !== 0 ? "a password" : `compression method ${method}`;
      throw new ArchiveError(`is a zip archive with ${why}: unpack it first`, { isDamage: false });
    }
    const packed = async function* (): AsyncGenerator<Uint8Array> {
      const local = readAt(file, offset, 30, LOCAL_HEADER);
      const start = offset + 30 + local.readUInt16LE(26) + local.readUInt16LE(28);
      yield* piecesAt(file, start, packedBytes);
    };
    const content = async function* (): AsyncGenerator<Uint8Array> {
      let crc = 0;
      const pieces = method === STORED ? packed() : through(packed(), createInflateRaw(inflateOptions()));
      for await (const piece of pieces) {
        crc = crc32(piece, crc);
        yield piece;
      }
      if (crc !== header.readUInt32LE(16))
        throw new ArchiveError("is damaged: a file in the zip archive has a wrong CRC");
    };
    yield { name: fromBytes(rest.subarray(0, nameBytes)), sizeBytes, content: content() };
  }
}
