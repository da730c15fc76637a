// Recognizes a database that has lost its meta pages. In both formats, a page begins with its own number.

/** Every page size is a multiple of this. */
const ALIGNMENT_BYTES = 4096;
const PAGE_BYTES_MAX = 65_536;
const NUMBER_BYTES = 8;

/** Returns the offset of the last page that begins in a piece of a file; undefined if none does. */
export function lastPageIn(piece: Buffer, pieceOffset: number): number | undefined {
  const end = pieceOffset + piece.length - NUMBER_BYTES;
  for (let offset = end - (end % ALIGNMENT_BYTES); offset >= Math.max(pieceOffset, 1); offset -= ALIGNMENT_BYTES) {
    const pageBytes = offset / Number(piece.readBigUInt64LE(offset - pieceOffset));
    if (pageBytes >= ALIGNMENT_BYTES && pageBytes <= PAGE_BYTES_MAX && Number.isInteger(Math.log2(pageBytes)))
      return offset;
  }
  return undefined;
}

/** Returns whether the start of a file has a page, or is erased. */
export const mayBeDatabase = (start: Buffer): boolean =>
  lastPageIn(start, 0) !== undefined || (start.length > 0 && start.every((byte) => byte === 0));
