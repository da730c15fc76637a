/**
 * Reads the records of consecutive segments and verifies every frame and the CRC chain. Distinguishes damage as etcd
 * does: an incomplete record at the end, or a damaged record in the last segment that contains a sector of zeros, is a
 * torn write ("unexpectedEof", repairable); anything else is corruption. Unlike in etcd, so is an intact record with a
 * wrong length: to repair that as a torn write would cut off acknowledged entries.
 *
 * A length of zero marks the end of a segment: the rest of the file is preallocated, or belongs to an incomplete write.
 */
import { EMPTY_BYTES } from "../../lib/bytes.ts";
import { crc32c } from "../../lib/crc32c.ts";
import { Record } from "../../pb/walpb.ts";
import type { OpenFile } from "../file-system.ts";
import { FRAME_HEADER_BYTES, RecordType } from "./record-buffer.ts";
import { WalError } from "./types.ts";

const SECTOR_BYTES = 512;
/** First byte of every record. */
const TYPE_TAG = 0x08;
const CHUNK_BYTES = 1024 * 1024;
/** Enough for a frame's header, and the type, CRC and data length of its record. */
const FRAME_START_BYTES = 32;

let zeroChunk: Buffer | undefined;

function zeros(bytes: number): Buffer {
  zeroChunk ??= Buffer.alloc(CHUNK_BYTES);
  return zeroChunk.subarray(0, bytes);
}

export interface SegmentFile {
  readonly file: OpenFile;
  readonly size: number;
}

/** A record whose own CRC could not be verified. */
export interface UnverifiedRecord {
  readonly record: Record;
  /** Offset of its frame. */
  readonly offset: number;
  /** Whether it has a sector of zeros, as a partly written record does. */
  readonly isTorn: boolean;
}

export class RecordReader {
  readonly #segments: readonly SegmentFile[];
  #current = 0;
  /** Offset in the current file after the last valid record. */
  #validOffset = 0;
  #crc = 0;
  /** The file's bytes from #validOffset on are at #chunk[#at...]. Records are views of it. */
  #chunk: Uint8Array = EMPTY_BYTES;
  #at = 0;
  #reused: Buffer | undefined;

  /** With `reusesMemory`, a record is valid only until the next one is read. */
  constructor(segments: readonly SegmentFile[], { reusesMemory = false } = {}) {
    this.#reused = reusesMemory ? Buffer.alloc(0) : undefined;
    this.#segments = segments;
  }

  /** Running CRC after the last record. */
  get crc(): number {
    return this.#crc;
  }

  /** Offset of the next record in the current segment; at the end of the log, the offset in the last segment. */
  get offset(): number {
    return this.#validOffset;
  }

  /** Returns the next record, or `undefined` at the end of the last segment. Throws WalError. */
  next(): Record | undefined | Promise<Record | undefined> {
    const length = this.#frameLength();
    if (length !== undefined && this.#chunk.length - this.#at >= length) return this.#take(length);
    return this.#nextSlow();
  }

  /**
   * Continues after an error or the end of the records, in a reader of one segment. Returns the first frame from here
   * on that has the form of a record, which may be the damaged one. Its CRC is trusted, so that the next record can be
   * verified. If there is none, returns whether the rest of the file is `empty` or has `garbage`.
   */
  async skipDamage(): Promise<UnverifiedRecord | "empty" | "garbage"> {
    this.#current = 0;
    const [segment] = this.#segments as [SegmentFile];
    let isEmpty = true;
    for (;;) {
      const available = await this.#fill(segment, FRAME_START_BYTES);
      if (available === 0) return isEmpty ? "empty" : "garbage";
      const chunk = this.#chunk;
      if (this.#at === 0 && available % 8 === 0 && Buffer.compare(chunk, zeros(available)) === 0) {
        this.#advance(available);
        continue;
      }
      const end = available < FRAME_START_BYTES ? chunk.length : chunk.length - FRAME_START_BYTES + 1;
      while (this.#at < end) {
        const length = this.#frameLength() ?? 0;
        const recordBytes = uint32At(chunk, this.#at);
        isEmpty &&= recordBytes === 0 && uint32At(chunk, this.#at + 4) === 0;
        const offset = this.#validOffset;
        const fits = length > 0 && length % 8 === 0 && offset + length <= segment.size;
        if (fits && plainRecord(chunk.subarray(this.#at + FRAME_HEADER_BYTES), recordBytes)) {
          await this.#fill(segment, length);
          const record = plainRecord(this.#chunk.subarray(this.#at + FRAME_HEADER_BYTES), recordBytes) as Record;
          this.#crc = record.crc;
          const isTorn = this.#hasZeroSector(this.#chunk.subarray(this.#at + FRAME_HEADER_BYTES, this.#at + length));
          this.#advance(length);
          return { record, offset, isTorn };
        }
        this.#advance(Math.min(8, chunk.length - this.#at));
      }
    }
  }

  #advance(bytes: number): void {
    this.#at += bytes;
    this.#validOffset += bytes;
  }

  /** Returns the length of the frame at #at, including its header; undefined if unusual or not completely loaded. */
  #frameLength(): number | undefined {
    const at = this.#at;
    if (this.#chunk.length - at < FRAME_HEADER_BYTES) return undefined;
    const low = uint32At(this.#chunk, at);
    const high = uint32At(this.#chunk, at + 4);
    if ((low === 0 && high === 0) || (high & 0x00ff_ffff) !== 0) return undefined;
    return FRAME_HEADER_BYTES + low + padOf(high);
  }

  async #nextSlow(): Promise<Record | undefined> {
    for (;;) {
      const segment = this.#segments[this.#current];
      if (!segment) return undefined;
      const rest = segment.size - this.#validOffset;
      const available = await this.#fill(segment, FRAME_HEADER_BYTES);
      if (rest > 0 && available < FRAME_HEADER_BYTES) throw this.#tornWriteError("the file ends inside a frame header");
      const low = rest > 0 ? uint32At(this.#chunk, this.#at) : 0;
      const high = rest > 0 ? uint32At(this.#chunk, this.#at + 4) : 0;
      if (low === 0 && high === 0) {
        // A torn write can lose a length and keep its record only if they are in different sectors.
        const isInOneSector = (this.#validOffset + FRAME_HEADER_BYTES) % SECTOR_BYTES !== 0;
        if (isInOneSector && this.#chunk[this.#at + FRAME_HEADER_BYTES] === TYPE_TAG) {
          await this.#fill(segment, rest);
          if (this.#isRecordIntact()) throw this.#wrongLength();
        }
        this.#current++;
        if (this.#current < this.#segments.length) {
          this.#validOffset = 0;
          this.#chunk = EMPTY_BYTES;
          this.#at = 0;
        }
        continue;
      }
      const recordBytes = low + (high & 0x00ff_ffff) * 2 ** 32;
      const pad = padOf(high);
      if (recordBytes > rest - pad - FRAME_HEADER_BYTES) {
        await this.#fill(segment, rest);
        throw this.#tornWriteError(
          `max entry size limit exceeded, recBytes: ${recordBytes}, fileSize(${segment.size}) - ` +
            `offset(${this.#validOffset}) - padBytes(${pad})`,
        );
      }
      const length = FRAME_HEADER_BYTES + recordBytes + pad;
      if ((await this.#fill(segment, length)) < length) throw this.#tornWriteError("the file ends inside a record");
      return this.#take(length);
    }
  }

  /** Loads at least `wanted` bytes of the file into the chunk, if it has that many; returns the number available. */
  async #fill(segment: SegmentFile, wanted: number): Promise<number> {
    const have = this.#chunk.length - this.#at;
    if (have >= wanted || have === segment.size - this.#validOffset) return have;
    const chunkBytes = Math.min(Math.max(CHUNK_BYTES, wanted), segment.size - this.#validOffset);
    const bytes = Math.max(chunkBytes, have);
    if (this.#reused && this.#reused.length < bytes) this.#reused = Buffer.allocUnsafeSlow(bytes);
    const chunk = this.#reused?.subarray(0, bytes) ?? Buffer.allocUnsafeSlow(bytes);
    chunk.set(this.#chunk.subarray(this.#at), 0);
    let filled = have;
    while (filled < chunk.length) {
      const count = await segment.file.read(chunk, filled, chunk.length - filled, this.#validOffset + filled);
      if (count === 0) break;
      filled += count;
    }
    // A view of a plain Uint8Array is much cheaper to create than one of a Buffer.
    this.#chunk = new Uint8Array(chunk.buffer, chunk.byteOffset, filled);
    this.#at = 0;
    return filled;
  }

  #take(length: number): Record {
    const frame = this.#chunk.subarray(this.#at + FRAME_HEADER_BYTES, this.#at + length);
    const recordBytes = length - FRAME_HEADER_BYTES - padOf(uint32At(this.#chunk, this.#at + 4));
    let record: Record;
    try {
      record = plainRecord(frame, recordBytes) ?? Record.decode(frame.subarray(0, recordBytes));
    } catch (error) {
      if (this.#hasZeroSector(frame)) throw this.#tornWriteError("a record is only partly written");
      throw new WalError("badRecord", `wal: cannot decode a record ${this.#where()}`, { cause: error });
    }
    if (record.type === RecordType.crc) {
      if (this.#crc !== 0 && record.crc !== this.#crc) throw this.#crcMismatch();
      this.#crc = record.crc;
    } else {
      const crc = record.data === undefined ? this.#crc : crc32c(record.data, this.#crc);
      if (record.crc !== crc) {
        if (this.#hasZeroSector(frame)) throw this.#tornWriteError("a record is only partly written");
        throw this.#crcMismatch();
      }
      this.#crc = crc;
    }
    // With the wrong padding, the next length would be read from the wrong place.
    if (length % 8 !== 0 && this.#chunk[this.#at + FRAME_HEADER_BYTES - 1] !== 0) throw this.#wrongLength();
    this.#advance(length);
    return record;
  }

  /** Disks write whole sectors, so a record that was being written at a crash has some all-zero sectors. */
  #hasZeroSector(frame: Uint8Array): boolean {
    if (this.#current !== this.#segments.length - 1) return false;
    const start = this.#validOffset + FRAME_HEADER_BYTES;
    for (let from = 0; from < frame.length;) {
      const to = Math.min(frame.length, from + SECTOR_BYTES - ((start + from) % SECTOR_BYTES));
      if (frame.subarray(from, to).every((byte) => byte === 0)) return true;
      from = to;
    }
    return false;
  }

  #where(): string {
    return `in file '${this.#segments[this.#current]?.file.path}' at position: ${this.#validOffset}`;
  }

  /** Returns whether the data after the frame's header is a record that continues the log, whatever that header says. */
  #isRecordIntact(): boolean {
    const record = plainRecord(this.#chunk.subarray(this.#at + FRAME_HEADER_BYTES));
    return record?.data !== undefined && record.data.length > 0 && record.crc === crc32c(record.data, this.#crc);
  }

  /** A file may also end in the padding of an intact record. */
  #hasWrongLength(): boolean {
    const low = uint32At(this.#chunk, this.#at);
    const high = uint32At(this.#chunk, this.#at + 4);
    const frame = this.#chunk.subarray(this.#at + FRAME_HEADER_BYTES);
    return this.#isRecordIntact() && ((high & 0x00ff_ffff) !== 0 || !plainRecord(frame, low));
  }

  #wrongLength(): WalError {
    return new WalError("badRecord", `wal: the length of an intact record is damaged ${this.#where()}`);
  }

  #tornWriteError(what: string): WalError {
    if (this.#hasWrongLength()) return this.#wrongLength();
    return new WalError("unexpectedEof", `unexpected EOF: ${what}, ${this.#where()}`);
  }

  #crcMismatch(): WalError {
    return new WalError("crcMismatch", `walpb: crc mismatch: ${this.#where()}`);
  }
}

/**
 * Decodes a record in the usual format: type, CRC, data. Returns `undefined` if it needs the generic decoder. Without
 * `recordBytes`, the record may end anywhere in `frame`.
 */
function plainRecord(frame: Uint8Array, recordBytes?: number): Record | undefined {
  const length = recordBytes ?? frame.length;
  const type = frame[1] as number;
  if (length < 4 || frame[0] !== TYPE_TAG || type >= 0x80 || frame[2] !== 0x10) return undefined;
  let at = 3;
  let crc = 0;
  for (let scale = 1; ; scale *= 128) {
    if (at === length) return undefined;
    const byte = frame[at++] as number;
    crc += (byte & 0x7f) * scale;
    if (byte < 0x80) break;
  }
  if (crc > 0xffff_ffff) return undefined;
  if (at === length) return { type, crc, data: undefined } as Record;
  if (frame[at++] !== 0x1a) return undefined;
  let bytes = 0;
  for (let scale = 1; ; scale *= 128) {
    if (at === length) return undefined;
    const byte = frame[at++] as number;
    bytes += (byte & 0x7f) * scale;
    if (byte < 0x80) break;
  }
  const end = at + bytes;
  const fits = recordBytes === undefined ? end <= length : end === length;
  return fits ? ({ type, crc, data: frame.subarray(at, end) } as Record) : undefined;
}

/** Reads a little-endian integer. The caller has checked the bounds. */
function uint32At(bytes: Uint8Array, at: number): number {
  const low = (bytes[at] as number) | ((bytes[at + 1] as number) << 8);
  return (low | ((bytes[at + 2] as number) << 16) | ((bytes[at + 3] as number) << 24)) >>> 0;
}

export function padOf(high: number): number {
  return high & 0x8000_0000 ? (high >>> 24) & 7 : 0;
}
