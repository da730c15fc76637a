// What the readers of tar, zip, gzip and zstd share.
import { pipeline, type Transform } from "node:stream";
import { constants, type ZlibOptions, type ZstdOptions } from "node:zlib";

/** Returns the output of a decompressor. An error of either stream is thrown to the reader. */
export function through(source: AsyncIterable<Uint8Array>, decompressor: Transform): AsyncIterable<Uint8Array> {
  pipeline(source, decompressor, () => {});
  return decompressor;
}

export const CHUNK_BYTES = 256 * 1024;
/** With these buffers, a thread inflates the next chunk while the reader hashes and writes. An error discards them. */
const AHEAD = { chunkSize: 8 * CHUNK_BYTES, highWaterMark: 8 * CHUNK_BYTES };

/** @param mayBeCut whether a stream that ends too early gives what it has, instead of an error */
export const inflateOptions = (mayBeCut = false): ZlibOptions =>
  mayBeCut ? { chunkSize: CHUNK_BYTES, finishFlush: constants.Z_SYNC_FLUSH } : AHEAD;

/** Without `rejectGarbageAfterEnd`, a cut within the first bytes of a later frame would pass for the end. */
export const zstdOptions = (mayBeCut = false): ZstdOptions => ({
  ...(mayBeCut
    ? { chunkSize: CHUNK_BYTES, finishFlush: constants.ZSTD_e_flush }
    : { ...AHEAD, rejectGarbageAfterEnd: true }),
  // The largest window of `zstd --long`. It takes no more memory than the content has bytes.
  params: { [constants.ZSTD_d_windowLogMax]: 31 },
});

/** A file or folder in an archive. */
export interface ArchiveEntry {
  readonly name: string;
  /** Size that the archive declares. */
  readonly sizeBytes: number;
  /** Valid until the next entry is requested. Empty for a folder or a link. */
  readonly content: AsyncIterable<Uint8Array>;
}

/** The container is damaged or cannot be read. The message follows the name of the input. */
export class ArchiveError extends Error {
  override readonly name = "ArchiveError";
  /** False if the archive may be intact, but is beyond a limit or has a feature that is not supported. */
  readonly isDamage: boolean;

  constructor(message: string, { isDamage = true } = {}) {
    super(message);
    this.isDamage = isDamage;
  }
}
