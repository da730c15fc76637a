// A stream of bytes with look-ahead, for telling formats apart and for reading archives.
import { pipeline, type Transform } from "node:stream";

export class ByteStream implements AsyncIterable<Buffer> {
  readonly #source: AsyncIterator<Uint8Array>;
  #buffered: Buffer = Buffer.alloc(0);

  constructor(source: AsyncIterable<Uint8Array>) {
    this.#source = source[Symbol.asyncIterator]();
  }

  /** Returns the next `length` bytes, or all that are left, without consuming them. */
  async peek(length: number): Promise<Buffer> {
    const pieces: Uint8Array[] = [this.#buffered];
    for (let size = this.#buffered.length; size < length; ) {
      const { value, done } = await this.#source.next();
      if (done) break;
      pieces.push(value);
      size += value.length;
    }
    if (pieces.length > 1) this.#buffered = Buffer.concat(pieces);
    return this.#buffered.subarray(0, length);
  }

  /** Consumes the next `length` bytes, or all that are left. */
  async read(length: number): Promise<Buffer> {
    const bytes = await this.peek(length);
    this.#buffered = this.#buffered.subarray(bytes.length);
    return bytes;
  }

  /** Consumes at most `lengthMax` bytes, as many as are at hand. Returns none at the end. */
  async readSome(lengthMax: number): Promise<Buffer> {
    await this.peek(1);
    return this.read(Math.min(lengthMax, this.#buffered.length));
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Buffer> {
    while ((await this.peek(1)).length > 0) yield await this.readSome(Number.POSITIVE_INFINITY);
  }

  /** Closes the source, which may not have been read to its end. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.#source.return?.();
  }
}

/** Returns the output of a decompressor. An error of either stream is thrown to the reader. */
export function through(source: AsyncIterable<Uint8Array>, decompressor: Transform): AsyncIterable<Uint8Array> {
  pipeline(source, decompressor, () => {});
  return decompressor;
}

export const CHUNK_BYTES = 256 * 1024;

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
