/** Types of rows and exported bbolt images. */

export type Row = readonly [key: Uint8Array, value: Uint8Array];

/** bbolt image of the backend, built while it is read. */
export interface BoltExport extends AsyncDisposable {
  /** Known before the first byte is sent, for `remaining_bytes`. A multiple of the page size. */
  readonly sizeBytes: number;
  /** Index and term of the last entry applied to the image. */
  readonly applied: { readonly index: number; readonly term: number };
  /**
   * Yields the image once, in chunks of 256 KiB; the last one may be smaller. A chunk is valid until the next one is
   * requested. Rejects if the backend is damaged or the image is closed.
   */
  chunks(): AsyncIterable<Uint8Array>;
  /** Returns the hash of all chunks; call it after the last chunk, and only if `wantsHash` was set. */
  sha256(): Uint8Array;
  /** Discards the remaining chunks and releases the backend. Idempotent. */
  close(): Promise<void>;
}
