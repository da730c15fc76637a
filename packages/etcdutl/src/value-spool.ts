// Holds values for reading them back in another order: the last few megabytes in memory, the others in a temporary file.
import fs from "node:fs";
import os from "node:os";
import { noSpaceError, openTemporaryFile, type TemporaryFile } from "./temporary-file.ts";

const BUFFER_BYTES = 8 << 20;

export class ValueSpool implements Disposable {
  readonly #buffer = Buffer.allocUnsafeSlow(BUFFER_BYTES);
  #used = 0;
  /** Size of the file; the buffer continues it. */
  #written = 0;
  #file: TemporaryFile | undefined;

  /** Copies a value, and returns its position. */
  add(value: Uint8Array): number {
    const position = this.#written + this.#used;
    if (this.#used + value.length > BUFFER_BYTES) {
      this.#write(this.#buffer.subarray(0, this.#used));
      this.#used = 0;
      this.#write(value);
    } else {
      this.#buffer.set(value, this.#used);
      this.#used += value.length;
    }
    return position;
  }

  #write(bytes: Uint8Array): void {
    this.#file ??= openTemporaryFile(os.tmpdir());
    try {
      fs.writeFileSync(this.#file.descriptor, bytes);
    } catch (error) {
      throw (error as NodeJS.ErrnoException).code === "ENOSPC"
        ? noSpaceError(os.tmpdir(), "the selected values")
        : error;
    }
    this.#written += bytes.length;
  }

  read(position: number, length: number): Buffer {
    const at = position - this.#written;
    if (at >= 0 || !this.#file) return this.#buffer.subarray(at, at + length);
    const value = Buffer.allocUnsafe(length);
    for (let done = 0; done < length; )
      done += fs.readSync(this.#file.descriptor, value, done, length - done, position + done);
    return value;
  }

  [Symbol.dispose](): void {
    this.#file?.[Symbol.dispose]();
  }
}
