// A stream of pieces with look-ahead, from which given numbers of bytes are taken.

export type Pieces = AsyncIterable<Uint8Array> | Iterable<Uint8Array>;

export class ByteStream implements AsyncIterable<Buffer>, AsyncDisposable {
  readonly #pieces: AsyncIterator<Uint8Array> | Iterator<Uint8Array>;
  /** Read from the stream, and not taken yet. */
  buffered: Buffer = Buffer.alloc(0);

  constructor(pieces: Pieces) {
    this.#pieces = Symbol.asyncIterator in pieces ? pieces[Symbol.asyncIterator]() : pieces[Symbol.iterator]();
  }

  /** Reads until `buffered` has at least `bytes`. Returns false if the stream ends before. */
  async fill(bytes: number): Promise<boolean> {
    const pieces: Uint8Array[] = this.buffered.length > 0 ? [this.buffered] : [];
    let length = this.buffered.length;
    if (length >= bytes) return true;
    while (length < bytes) {
      const { done, value } = await this.#pieces.next();
      if (done) break;
      pieces.push(value);
      length += value.length;
    }
    const [only] = pieces;
    this.buffered = pieces.length === 1 ? Buffer.from(only!.buffer, only!.byteOffset, length) : Buffer.concat(pieces);
    return length >= bytes;
  }

  /** Takes from what {@link fill} has read. */
  take(bytes: number): Buffer {
    const taken = this.buffered.subarray(0, bytes);
    this.buffered = this.buffered.subarray(bytes);
    return taken;
  }

  /** Returns the next `length` bytes, or all that are left, without consuming them. */
  async peek(length: number): Promise<Buffer> {
    await this.fill(length);
    return this.buffered.subarray(0, length);
  }

  /** Consumes the next `length` bytes, or all that are left. */
  async read(length: number): Promise<Buffer> {
    await this.fill(length);
    return this.take(length);
  }

  /** Consumes at most `lengthMax` bytes, as many as are at hand. Returns none at the end. */
  async readSome(lengthMax: number): Promise<Buffer> {
    await this.fill(1);
    return this.take(lengthMax);
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Buffer> {
    while (await this.fill(1)) yield this.take(this.buffered.length);
  }

  /** Closes the source, which may not have been read to its end. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.#pieces.return?.();
  }
}
