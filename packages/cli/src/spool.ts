// A list of records that may be larger than memory. They are read in order, or by their position.
import { ExitError } from "./exit.ts";
import { openTemporaryFile, type TemporaryFile } from "./temporary-file.ts";

/** A spool that is smaller than this needs no file. */
const BLOCK_BYTES = 4 * 2 ** 20;
const LENGTH_BYTES = 4;
const READ_AHEAD_BYTES_MAX = 256 * 1024;
/** A read that skips no more than this still counts as sequential. */
const GAP_BYTES_MAX = 4096;
const NOTHING_READ = { position: 0, bytes: Buffer.alloc(0) };

export class Spool implements Disposable {
  #file: TemporaryFile | undefined;
  #fileBytes = 0;
  /** Sizes of the blocks in the file. A block holds whole records, each after its length. */
  readonly #blockSizes: number[] = [];
  #block = Buffer.allocUnsafe(BLOCK_BYTES);
  #used = 0;
  /** Size of the blocks before `#block`. */
  #flushedBytes = 0;
  readonly #mayUseMemory: boolean;
  /** The blocks after those in the file, once that could not be written. */
  readonly #blocksInMemory: Buffer[] = [];
  /** The part of the file that was read ahead. */
  #ahead: { readonly position: number; readonly bytes: Buffer } = NOTHING_READ;
  /** The part of the file that the latest sequential reads have covered. */
  #runStart = 0;
  #runEnd = 0;

  /** @param mayUseMemory keep the records in memory if there is no room for the file */
  constructor({ mayUseMemory = false }: { readonly mayUseMemory?: boolean } = {}) {
    this.#mayUseMemory = mayUseMemory;
  }

  /**
   * Returns the record's position.
   * @param room makes the record longer, so that a larger one can overwrite it
   * @throws ExitError if the temporary file cannot be written
   */
  add(record: Uint8Array, room: number = record.length): number {
    const size = LENGTH_BYTES + room;
    if (this.#used + size > this.#block.length) {
      if (this.#used > 0) this.#flush();
      if (size > this.#block.length) this.#block = Buffer.allocUnsafe(size);
    }
    this.#block.writeUInt32LE(room, this.#used);
    this.#block.set(record, this.#used + LENGTH_BYTES);
    this.#used += size;
    return this.#flushedBytes + this.#used - room;
  }

  /** Returns a copy of the first bytes of the record at a position. */
  read(position: number, length: number): Buffer {
    if (position < this.#fileBytes) return this.#readFile(position, length);
    return Buffer.from(this.#inMemory(position).subarray(0, length));
  }

  /** Reads ahead by as much as has been read sequentially, so that scattered reads waste nothing. */
  #readFile(position: number, length: number): Buffer {
    const file = this.#file as TemporaryFile;
    const gap = position - this.#runEnd;
    if (gap < 0 || gap > GAP_BYTES_MAX) this.#runStart = position;
    this.#runEnd = position + length;

    if (position < this.#ahead.position || position + length > this.#ahead.position + this.#ahead.bytes.length) {
      const size = Math.min(position - this.#runStart, READ_AHEAD_BYTES_MAX, this.#fileBytes - position);
      if (size < 2 * length) return file.read(position, length);
      this.#ahead = { position, bytes: file.read(position, size) };
    }
    const start = position - this.#ahead.position;
    return Buffer.from(this.#ahead.bytes.subarray(start, start + length));
  }

  /** Overwrites the first bytes of the record at a position. */
  overwrite(position: number, bytes: Uint8Array): void {
    this.#ahead = NOTHING_READ;
    this.#runStart = this.#runEnd;
    if (position < this.#fileBytes) (this.#file as TemporaryFile).write(position, bytes);
    else this.#inMemory(position).set(bytes);
  }

  #inMemory(position: number): Buffer {
    if (position >= this.#flushedBytes) return this.#block.subarray(position - this.#flushedBytes);
    let at = position - this.#fileBytes;
    for (const block of this.#blocksInMemory) {
      if (at < block.length) return block.subarray(at);
      at -= block.length;
    }
    return Buffer.alloc(0);
  }

  /** Yields the records. They stay valid as long as none is added. */
  *[Symbol.iterator](): Generator<Uint8Array> {
    let position = 0;
    for (const size of this.#blockSizes) {
      yield* recordsOf((this.#file as TemporaryFile).read(position, size));
      position += size;
    }
    for (const block of this.#blocksInMemory) yield* recordsOf(block);
    yield* recordsOf(this.#block.subarray(0, this.#used));
  }

  #flush(): void {
    const block = this.#block.subarray(0, this.#used);
    if (this.#blocksInMemory.length === 0 && this.#write(block)) this.#blockSizes.push(block.length);
    else this.#blocksInMemory.push(Buffer.from(block));
    this.#flushedBytes += block.length;
    this.#used = 0;
  }

  /** Returns false if the block must stay in memory. */
  #write(block: Buffer): boolean {
    try {
      this.#file ??= openTemporaryFile();
      this.#fileBytes = this.#file.append(block) + block.length;
      return true;
    } catch (error) {
      if (this.#mayUseMemory && error instanceof ExitError) return false;
      throw error;
    }
  }

  [Symbol.dispose](): void {
    this.#file?.[Symbol.dispose]();
  }
}

function* recordsOf(block: Buffer): Generator<Uint8Array> {
  for (let at = 0; at < block.length;) {
    const start = at + LENGTH_BYTES;
    at = start + block.readUInt32LE(at);
    yield block.subarray(start, at);
  }
}
