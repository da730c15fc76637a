// Holds values for reading them back in another order: the last few megabytes in memory, the others in a temporary file.
import { openTemporaryFile, type TemporaryFile } from "@etcd-ts/cli";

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
    this.#file ??= openTemporaryFile();
    this.#file.append(bytes);
    this.#written += bytes.length;
  }

  read(position: number, length: number): Buffer {
    const at = position - this.#written;
    if (at >= 0 || !this.#file) return this.#buffer.subarray(at, at + length);
    return this.#file.read(position, length);
  }

  [Symbol.dispose](): void {
    this.#file?.[Symbol.dispose]();
  }
}
