// Reads a zip archive. yauzl decodes the list of files; zip.test.ts shows the jobs that it cannot do.
import fs from "node:fs";
import { crc32, createInflateRaw } from "node:zlib";
import { fromBytes } from "@etcd-ts/cli";
import type { Entry, ZipFile } from "yauzl";
import { type ArchiveEntry, ArchiveError, CHUNK_BYTES, inflateOptions, through } from "./archive.ts";

const LOCAL_HEADER = 0x04034b50;
const END = 0x06054b50;
const END_BYTES = 22;
const COMMENT_BYTES_MAX = 0xffff;
const STORED = 0;

export const isZip = (head: Buffer): boolean => head.length >= 4 && [LOCAL_HEADER, END].includes(head.readUInt32LE(0));

function readAt(file: number, position: number, length: number): Buffer {
  const bytes = Buffer.allocUnsafe(length);
  if (Number.isSafeInteger(position) && fs.readSync(file, bytes, 0, length, position) === length) return bytes;
  throw new ArchiveError("is damaged: an offset of the zip archive is invalid");
}

/** Throws an error of yauzl as damage. Errors of the system and our own stay as they are. */
function throwAsDamage(error: unknown): never {
  if (!(error instanceof Error) || error instanceof ArchiveError || "code" in error) throw error;
  throw new ArchiveError(`is damaged: the zip archive is invalid (${error.message})`);
}

/** Returns the size without the bytes after the archive, which yauzl refuses. bsdtar pads what it writes to a pipe. */
function unpaddedSize(file: number): number {
  const { size } = fs.fstatSync(file);
  const start = Math.max(0, size - END_BYTES - COMMENT_BYTES_MAX);
  const tail = readAt(file, start, size - start);
  let at = tail.length - END_BYTES;
  while (at >= 0 && tail.readUInt32LE(at) !== END) at--;
  if (at < 0) throw new ArchiveError("is incomplete: the zip archive ends before its list of files");
  return start + at + END_BYTES + tail.readUInt16LE(at + 20);
}

async function openZip(file: number): Promise<ZipFile> {
  const { fromRandomAccessReaderPromise, RandomAccessReader } = await import("yauzl");
  class Reader extends RandomAccessReader {
    override read(into: Buffer, at: number, length: number, position: number, done: (error: Error | null) => void) {
      if (!Number.isSafeInteger(position)) return done(new Error("an offset is too large"));
      fs.read(file, into, at, length, position, done);
    }
  }
  // With decodeStrings, yauzl refuses absolute names. They do no harm here, because no name becomes a path.
  const options = { decodeStrings: false, validateEntrySizes: false };
  return await fromRandomAccessReaderPromise(new Reader(), unpaddedSize(file), options);
}

async function* piecesAt(file: number, start: number, bytes: number): AsyncGenerator<Uint8Array> {
  for (let done = 0; done < bytes; done += CHUNK_BYTES) {
    yield readAt(file, start + done, Math.min(CHUNK_BYTES, bytes - done));
  }
}

/** Reads an archive that has lost its list of files, up to the first file whose header does not have its size. */
export function* cutZipEntries(file: number): Generator<ArchiveEntry> {
  const { size } = fs.fstatSync(file);
  for (let at = 0; at + 30 <= size;) {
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

/** yauzl's own streams check no CRC, and are slower because they inflate in small chunks. */
async function* contentOf(file: number, zip: ZipFile, entry: Entry): AsyncGenerator<Uint8Array> {
  const { fileDataStart } = await zip.readLocalFileHeaderPromise(entry, { minimal: true }).catch(throwAsDamage);
  const packed = piecesAt(file, fileDataStart, entry.compressedSize);
  let crc = 0;
  for await (const piece of entry.isCompressed() ? through(packed, createInflateRaw(inflateOptions())) : packed) {
    crc = crc32(piece, crc);
    yield piece;
  }
  if (crc !== entry.crc32) throw new ArchiveError("is damaged: a file in the zip archive has a wrong CRC");
}

/** The content of an entry is only decompressed as far as it is read. Its CRC is checked at its end. */
export async function* zipEntries(file: number): AsyncGenerator<ArchiveEntry> {
  try {
    const zip = await openZip(file);
    for await (const entry of zip.eachEntry()) {
      if (!entry.canDecodeFileData()) {
        const why = entry.isEncrypted() ? "a password" : `compression method ${entry.compressionMethod}`;
        throw new ArchiveError(`is a zip archive with ${why}: unpack it first`, { isDamage: false });
      }
      yield {
        name: fromBytes(entry.fileNameRaw),
        sizeBytes: entry.uncompressedSize,
        content: contentOf(file, zip, entry),
      };
    }
  } catch (error) {
    throwAsDamage(error);
  }
}
