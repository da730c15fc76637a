/**
 * Encodes raftpb.Entry directly into the buffer of the WAL or of a stream to a follower. The bytes are the same as from
 * the generated codec, but without an intermediate copy of every entry.
 */
import type { Entry } from "./gen/raftpb.gen.ts";
import { varintLength, writeVarint } from "./varint.ts";

export function entrySize(entry: Entry): number {
  const { data } = entry;
  return (
    3 +
    varintLength(entry.type) +
    varintLength(entry.term) +
    varintLength(entry.index) +
    (data === undefined ? 0 : 1 + varintLength(data.length) + data.length)
  );
}

/**
 * By default, entries with at least this much data are written in two pieces, the second of which is the data itself:
 * copying large data into new memory takes longer than another system call.
 */
const SEPARATE_DATA_BYTES_MIN = 32 * 1024;

/** Returns the entry's data if it is to be written separately; see {@link writeEntryStart}. */
export function separateData({ data }: Entry, bytesMin = SEPARATE_DATA_BYTES_MIN): Uint8Array | undefined {
  return data !== undefined && data.length >= bytesMin ? data : undefined;
}

/** Writes an entry up to, but not including, its data bytes. Returns the offset for the data. */
export function writeEntryStart(bytes: Uint8Array, entry: Entry, at: number): number {
  const { data } = entry;
  let position = at;
  bytes[position++] = 0x08;
  position = writeVarint(bytes, position, entry.type);
  bytes[position++] = 0x10;
  position = writeVarint(bytes, position, entry.term);
  bytes[position++] = 0x18;
  position = writeVarint(bytes, position, entry.index);
  if (data !== undefined) {
    bytes[position++] = 0x22;
    position = writeVarint(bytes, position, data.length);
  }
  return position;
}

/** Writes type, term and index (fields 1 to 3), and data (field 4) if present. Returns the offset after them. */
export function writeEntry(bytes: Uint8Array, entry: Entry, at: number): number {
  const { data } = entry;
  const position = writeEntryStart(bytes, entry, at);
  if (data === undefined) return position;
  bytes.set(data, position);
  return position + data.length;
}
