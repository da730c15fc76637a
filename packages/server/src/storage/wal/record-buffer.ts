/**
 * Encodes WAL frames directly into one growing buffer, without intermediate copies. The data of large entries is not
 * copied at all: it is written together with slices of the buffer in one vectored write.
 *
 * ```
 * | length: u64 LE; top byte 0x80 + pad if padded | walpb.Record | 0..7 zero bytes, to a multiple of 8 |
 *                                                  08 type 10 crc [1a len data]
 * ```
 *
 * The CRC of a record is the running CRC-32C over the data of all records up to and including it. It precedes the data,
 * as a varint of one to five bytes. The encoder writes the data first and leaves five bytes for the CRC. If the CRC
 * turns out shorter (1 case in 16), it moves the data to close the gap.
 */
import { crc32c } from "../../lib/crc32c.ts";
import { entrySize, separateData, writeEntry, writeEntryStart } from "../../pb/entry-writer.ts";
import type { Entry, HardState } from "../../pb/raftpb.ts";
import { varintLength, writeInt64, writeVarint } from "../../pb/varint.ts";

export const RecordType = { metadata: 1, entry: 2, state: 3, crc: 4, snapshot: 5 } as const;

export const FRAME_HEADER_BYTES = 8;

/** Memory kept between batches; a larger buffer is released after a batch that did not need it. */
const KEPT_BYTES_MAX = 4 * 1024 * 1024;
const FIRST_BYTES = 64 * 1024;

/** Entry data of at least this size is not copied, because another piece of a vectored write costs less. */
const SEPARATE_BYTES_MIN = 4096;

const CRC_VARINT_BYTES_MAX = 5;

/** Writes pieces at a position of a file, and returns the number of bytes written. */
type WritePieces<Count> = (pieces: readonly Uint8Array[], position: number) => Count;

function checkProgress(writtenBytes: number): number {
  if (writtenBytes <= 0) throw new Error("no bytes were written");
  return writtenBytes;
}

export class RecordBuffer {
  #bytes: Buffer = Buffer.allocUnsafeSlow(FIRST_BYTES);
  /** Used bytes of the buffer. */
  #used = 0;
  /** Large entry data kept outside the buffer, with the buffer offset at which to insert it; sorted by offset. */
  #separate: { readonly at: number; readonly data: Uint8Array }[] = [];
  #separateBytes = 0;

  /** Size of all records; a multiple of 8. */
  get length(): number {
    return this.#used + this.#separateBytes;
  }

  /** Passes the records to `write` until it has accepted all bytes. */
  async writeWith(write: WritePieces<Promise<number>>, position: number): Promise<void> {
    for (let done = 0; done < this.length;) done += checkProgress(await write(this.pieces(done), position + done));
  }

  /** Like {@link writeWith}, but synchronous. */
  writeNowWith(write: WritePieces<number>, position: number): void {
    for (let done = 0; done < this.length;) done += checkProgress(write(this.pieces(done), position + done));
  }

  /** Returns the records in order, without the first `skippedBytes`. Valid until the buffer changes. */
  pieces(skippedBytes = 0): Uint8Array[] {
    const pieces: Uint8Array[] = [];
    let toSkip = skippedBytes;
    const add = (piece: Uint8Array) => {
      if (toSkip < piece.length) pieces.push(toSkip > 0 ? piece.subarray(toSkip) : piece);
      toSkip = Math.max(0, toSkip - piece.length);
    };
    let from = 0;
    for (const { at, data } of this.#separate) {
      add(this.#bytes.subarray(from, at));
      add(data);
      from = at;
    }
    add(this.#bytes.subarray(from, this.#used));
    return pieces;
  }

  clear(): void {
    if (this.#bytes.length > Math.max(KEPT_BYTES_MAX, 8 * this.#used))
      this.#bytes = Buffer.allocUnsafeSlow(FIRST_BYTES);
    this.#used = 0;
    this.#separate = [];
    this.#separateBytes = 0;
  }

  #reserve(bytes: number): void {
    const needed = this.#used + bytes;
    if (needed <= this.#bytes.length) return;
    const grown = Buffer.allocUnsafeSlow(Math.max(needed, 2 * this.#bytes.length));
    grown.set(this.#bytes.subarray(0, this.#used), 0);
    this.#bytes = grown;
  }

  /**
   * Returns the offset of the next record's data, assuming a five-byte CRC. Reserves space for the whole record, except
   * for separate data.
   */
  #dataStart(dataBytes: number, separateBytes = 0): number {
    const copiedBytes = dataBytes - separateBytes;
    this.#reserve(FRAME_HEADER_BYTES + 2 + 1 + CRC_VARINT_BYTES_MAX + 1 + varintLength(dataBytes) + copiedBytes + 8);
    return this.#used + FRAME_HEADER_BYTES + 2 + 1 + CRC_VARINT_BYTES_MAX + 1 + varintLength(dataBytes);
  }

  /**
   * Completes a record by writing its frame header, type, CRC, data length and padding. The record's data is the
   * `copiedBytes` bytes already at `start`, followed by `separate` if given. Returns the running CRC.
   */
  #frame(type: number, start: number, copiedBytes: number, previousCrc: number, separate?: Uint8Array): number {
    const bytes = this.#bytes;
    let crc = crc32c(bytes.subarray(start, start + copiedBytes), previousCrc);
    if (separate) crc = crc32c(separate, crc);
    let at = this.#used + FRAME_HEADER_BYTES;
    bytes[at++] = 0x08;
    bytes[at++] = type;
    bytes[at++] = 0x10;
    at = writeVarint(bytes, at, crc);
    bytes[at++] = 0x1a;
    at = writeVarint(bytes, at, copiedBytes + (separate?.length ?? 0));
    if (at !== start) bytes.copyWithin(at, start, start + copiedBytes);
    this.#finish(at + copiedBytes, separate);
    return crc;
  }

  #finish(end: number, separate?: Uint8Array): void {
    const bytes = this.#bytes;
    const recordBytes = end - this.#used - FRAME_HEADER_BYTES + (separate?.length ?? 0);
    const pad = (8 - (recordBytes % 8)) % 8;
    bytes.writeUInt32LE(recordBytes, this.#used);
    bytes.writeUInt32LE(pad === 0 ? 0 : ((0x80 | pad) << 24) >>> 0, this.#used + 4);
    bytes.fill(0, end, end + pad);
    this.#used = end + pad;
    if (!separate) return;
    this.#separate.push({ at: end, data: separate });
    this.#separateBytes += separate.length;
  }

  /** Writes a record from encoded data: metadata or snapshot. */
  data(type: number, data: Uint8Array, previousCrc: number): number {
    const start = this.#dataStart(data.length);
    this.#bytes.set(data, start);
    return this.#frame(type, start, data.length, previousCrc);
  }

  /** Writes the first record of a segment, which has no data and contains the final CRC of the previous segment. */
  crc(previousCrc: number): void {
    this.#reserve(FRAME_HEADER_BYTES + 2 + 1 + CRC_VARINT_BYTES_MAX + 8);
    let at = this.#used + FRAME_HEADER_BYTES;
    this.#bytes[at++] = 0x08;
    this.#bytes[at++] = RecordType.crc;
    this.#bytes[at++] = 0x10;
    this.#finish(writeVarint(this.#bytes, at, previousCrc));
  }

  entry(entry: Entry, previousCrc: number): number {
    const dataBytes = entrySize(entry);
    const separate = separateData(entry, SEPARATE_BYTES_MIN);
    const start = this.#dataStart(dataBytes, separate?.length);
    const end = (separate ? writeEntryStart : writeEntry)(this.#bytes, entry, start);
    return this.#frame(RecordType.entry, start, end - start, previousCrc, separate);
  }

  /** Encodes raftpb.HardState with its fields 1 term, 2 vote and 3 commit, which are always present. */
  hardState(state: HardState, previousCrc: number): number {
    // Reserve space for the longest encoding; the actual length is known afterwards.
    const start = this.#dataStart(33);
    const bytes = this.#bytes;
    let at = start;
    bytes[at++] = 0x08;
    at = writeVarint(bytes, at, state.term);
    bytes[at++] = 0x10;
    at = writeInt64(bytes, at, state.vote);
    bytes[at++] = 0x18;
    at = writeVarint(bytes, at, state.commit);
    return this.#frame(RecordType.state, start, at - start, previousCrc);
  }
}
