// Checks a snapshot while it is read as a stream: it must be whole pages, followed by their SHA-256.
import { createHash } from "node:crypto";

const HASH_BYTES = 32;
const PAGE_BYTES_MIN = 512;

export class EndingHash {
  readonly #hash = createHash("sha256");
  #tail: Uint8Array = new Uint8Array(0);
  /** Number of bytes so far. */
  size = 0;

  update(piece: Uint8Array): void {
    this.size += piece.length;
    const isLong = piece.length >= HASH_BYTES;
    if (isLong) this.#hash.update(this.#tail);
    const all = isLong ? piece : Buffer.concat([this.#tail, piece]);
    const end = Math.max(0, all.length - HASH_BYTES);
    this.#hash.update(all.subarray(0, end));
    // A copy, because the caller may use its buffer again.
    this.#tail = Buffer.from(all.subarray(end));
  }

  /**
   * Returns how the stream ended; call it only once. `pages` is a database without a hash, as copied from a data
   * directory; a stream that ends within a page is `cut`.
   */
  result(): "matches" | "differs" | "pages" | "cut" {
    const rest = this.size % PAGE_BYTES_MIN;
    if (rest !== HASH_BYTES) return rest === 0 ? "pages" : "cut";
    return this.#hash.digest().equals(this.#tail) ? "matches" : "differs";
  }
}
