/**
 * Writes the pages of a new file in order. Pages are collected in large buffers, and one buffer is filled while the
 * previous one is written. The file is synced from time to time, so that the final sync has less to do.
 */
import { type OpenFile, writeFully } from "../file-system.ts";

const BUFFER_BYTES = 4 * 1024 * 1024;
/** Large buffers for small files would keep the garbage collector busy. */
const FIRST_BUFFER_BYTES = 64 * 1024;
const SYNC_INTERVAL_BYTES = 64 * 1024 * 1024;

/** Runs `write`, then syncs the file. Closes the file in any case. */
export async function writeAndSync<T>(file: OpenFile, write: (file: OpenFile) => Promise<T>): Promise<T> {
  try {
    const result = await write(file);
    await file.sync();
    return result;
  } finally {
    await file.close();
  }
}

export class PageOutput {
  readonly file: OpenFile;
  /** File position of the next page. */
  position: number;
  // Location of the last requested page.
  buffer: Buffer = Buffer.allocUnsafeSlow(FIRST_BUFFER_BYTES);
  at = 0;
  #used = 0;
  readonly #full: { readonly bytes: Buffer; readonly length: number; readonly position: number }[] = [];
  readonly #free: Buffer[] = [];
  #writing: Promise<void> | undefined;
  #syncing: Promise<void> | undefined;
  readonly #syncIntervalBytes: number;
  #bytesSinceSync = 0;
  #failure: unknown;
  readonly #onFailure = (error: unknown): void => {
    this.#failure ??= error;
  };

  constructor(file: OpenFile, position: number, syncIntervalBytes = SYNC_INTERVAL_BYTES) {
    this.#syncIntervalBytes = syncIntervalBytes;
    this.file = file;
    this.position = position;
  }

  /** Reserves the next `length` bytes of the file: at `at` in `buffer`, not cleared. */
  page(length: number): void {
    if (this.#used + length > this.buffer.length) {
      this.#nextBuffer(Math.max(length, BUFFER_BYTES));
    }
    this.at = this.#used;
    this.#used += length;
    this.position += length;
  }

  #nextBuffer(bytes: number): void {
    if (this.#used > 0) {
      this.#full.push({ bytes: this.buffer, length: this.#used, position: this.position - this.#used });
    }
    this.buffer = (bytes === BUFFER_BYTES ? this.#free.pop() : undefined) ?? Buffer.allocUnsafeSlow(bytes);
    this.#used = 0;
  }

  /** Whether `drain` should be called. */
  get isFull(): boolean {
    return this.#full.length > 0;
  }

  /** Starts writing full buffers; waits only for the previous write. */
  async drain(): Promise<void> {
    for (let next = this.#full.shift(); next; next = this.#full.shift()) {
      await this.#writing;
      if (this.#failure) throw this.#failure;
      this.#writing = this.#write(next).catch(this.#onFailure);
    }
  }

  async #write({ bytes, length, position }: { bytes: Buffer; length: number; position: number }): Promise<void> {
    await writeFully(this.file, bytes, length, position);
    if (bytes.length === BUFFER_BYTES) this.#free.push(bytes);
    this.#bytesSinceSync += length;
    if (this.#bytesSinceSync < this.#syncIntervalBytes) return;
    // Waiting for the previous sync limits the unsynced data to two intervals.
    await this.#syncing;
    this.#bytesSinceSync = 0;
    this.#syncing = this.file.datasync().catch(this.#onFailure);
  }

  /** Writes everything; does not sync. */
  async finish(): Promise<void> {
    this.#nextBuffer(0);
    await this.drain();
    await this.settle();
    if (this.#failure) throw this.#failure;
  }

  /** Waits until no write or sync is pending; does not throw if one fails. Call it before closing the file. */
  async settle(): Promise<void> {
    await this.#writing;
    await this.#syncing;
  }
}
