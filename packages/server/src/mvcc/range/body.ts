/** Encodes RangeResponses directly from the stored KeyValues. */
import { varintLength, writeVarint } from "../../pb/varint.ts";

const TAG_KVS = 0x12;
const TAG_COUNT = 0x20;
const PIECE_BYTES_FIRST = 16 * 1024;
const PIECE_BYTES_MAX = 256 * 1024;
/** Encoded pairs below this size are copied instead of referenced. */
const PIECE_BYTES_SHARED_MIN = 2048;
/** Maximum size of a tag and a length. */
export const PAIR_FRAME_BYTES_MAX = 6;

/** Writes the tag and length of a stored pair of `length` bytes. Returns the offset for the pair. */
export function writePairFrame(bytes: Uint8Array, at: number, length: number): number {
  bytes[at] = TAG_KVS;
  return writeVarint(bytes, at + 1, length);
}

/** Encodes the response to a request for one existing key, without its header. */
export function encodeOnePair(stored: Uint8Array): Uint8Array {
  const bytes = Buffer.allocUnsafe(stored.length + PAIR_FRAME_BYTES_MAX + 2);
  let at = writePairFrame(bytes, 0, stored.length);
  bytes.set(stored, at);
  at += stored.length;
  bytes[at++] = TAG_COUNT;
  bytes[at++] = 1;
  return bytes.subarray(0, at);
}

/**
 * Encodes the field `kvs` in pieces of whole pairs. If `mayHold` refuses memory, all pieces are dropped, and only the
 * length of further pairs is counted.
 */
export class PairBody {
  #pieces: Uint8Array[] = [];
  #piece: Buffer | undefined;
  #used = 0;
  readonly #mayHold: ((bytes: number) => boolean) | undefined;
  /** Whether the pieces are in memory; otherwise only their length is counted. */
  isHeld = true;
  /** Total size of all added pairs, whether held or not. */
  byteLength = 0;
  pairs = 0;

  constructor(mayHold?: (bytes: number) => boolean) {
    this.#mayHold = mayHold;
  }

  add(stored: Uint8Array): void {
    this.pairs++;
    this.byteLength += 1 + varintLength(stored.length) + stored.length;
    if (!this.isHeld) return;
    const piece = this.#space(stored.length + PAIR_FRAME_BYTES_MAX);
    if (!piece) return;
    const at = writePairFrame(piece, this.#used, stored.length);
    piece.set(stored, at);
    this.#used = at + stored.length;
  }

  /** Adds encoded pairs by reference; they must not be modified afterwards. */
  addEncoded(encoded: Uint8Array, pairs: number): void {
    this.pairs += pairs;
    this.byteLength += encoded.length;
    if (!this.isHeld || encoded.length === 0) return;
    if (encoded.length < PIECE_BYTES_SHARED_MIN) {
      const piece = this.#space(encoded.length);
      if (!piece) return;
      piece.set(encoded, this.#used);
      this.#used += encoded.length;
    } else if (this.#reserve(encoded.length)) {
      this.#endPiece();
      this.#pieces.push(encoded);
    }
  }

  /** Returns the pieces so far and removes them. */
  take(): readonly Uint8Array[] {
    this.#endPiece();
    const pieces = this.#pieces;
    this.#pieces = [];
    return pieces;
  }

  #reserve(bytes: number): boolean {
    if (!this.#mayHold || this.#mayHold(bytes)) return true;
    this.isHeld = false;
    this.#pieces = [];
    this.#piece = undefined;
    return false;
  }

  #endPiece(): void {
    if (this.#piece && this.#used > 0) this.#pieces.push(this.#piece.subarray(0, this.#used));
    this.#piece = undefined;
    this.#used = 0;
  }

  /** Returns space for a pair. The first piece has the exact size, so a response with one pair wastes little memory. */
  #space(needed: number): Buffer | undefined {
    const piece = this.#piece;
    if (piece && piece.length - this.#used >= needed) return piece;
    const grown = piece ? Math.min(Math.max(piece.length * 2, PIECE_BYTES_FIRST), PIECE_BYTES_MAX) : 0;
    const bytes = Math.max(needed + 16, grown);
    if (!this.#reserve(bytes)) return undefined;
    this.#endPiece();
    this.#piece = Buffer.allocUnsafe(bytes);
    return this.#piece;
  }
}
