/**
 * The unsent bytes of a stream. Node passes all that a socket has buffered to the system in one call, and reports no
 * progress until that call ends. So the socket gets only a little at a time, and a slow link differs from a dead one.
 */
import type { ServerResponse } from "node:http";
import { STREAM_WRITE_BYTES_MAX } from "./limits.ts";

/** Up to this size, copying the pieces of a message into one buffer is faster than writing them separately. */
const JOINED_BYTES_MAX = 32 * 1024;

export class StreamQueue {
  /** Grows with each write that the system has accepted. */
  completedWrites = 0;
  readonly #response: ServerResponse;
  #pieces: Uint8Array[] = [];
  #queuedBytes = 0;

  constructor(response: ServerResponse) {
    this.#response = response;
  }

  get unsentBytes(): number {
    return this.#queuedBytes + this.#response.writableLength;
  }

  push(pieces: readonly Uint8Array[], bytes: number): void {
    for (const piece of pieces) this.#pieces.push(piece);
    this.#queuedBytes += bytes;
    this.#writeSome();
  }

  readonly #onWritten = (error?: Error | null): void => {
    if (error) return;
    this.completedWrites++;
    this.#writeSome();
  };

  #writeSome(): void {
    const response = this.#response;
    const bytes = Math.min(this.#queuedBytes, STREAM_WRITE_BYTES_MAX - response.writableLength);
    if (bytes <= 0 || response.destroyed) return;

    const pieces = this.#take(bytes);
    if (pieces.length === 1) response.write(pieces[0], this.#onWritten);
    else if (bytes <= JOINED_BYTES_MAX) response.write(Buffer.concat(pieces, bytes), this.#onWritten);
    else {
      response.cork();
      for (const [i, piece] of pieces.entries())
        response.write(piece, i === pieces.length - 1 ? this.#onWritten : undefined);
      response.uncork();
    }
  }

  #take(bytes: number): Uint8Array[] {
    const all = this.#pieces;
    this.#queuedBytes -= bytes;
    if (this.#queuedBytes === 0) {
      this.#pieces = [];
      return all;
    }

    const taken: Uint8Array[] = [];
    let left = bytes;
    for (const piece of all) {
      if (piece.length > left) {
        all.splice(0, taken.length + 1, piece.subarray(left));
        if (left > 0) taken.push(piece.subarray(0, left));
        break;
      }
      taken.push(piece);
      left -= piece.length;
    }
    return taken;
  }
}
