/** Reads and writes protobuf varints, for messages and rows that are encoded without a generated codec. */
import { MalformedError } from "./malformed.ts";

/** Returns the encoded length of `value` (an integer, 0 to 2^53 - 1). */
export function varintLength(value: number): number {
  if (value < 2 ** 28) return value < 128 ? 1 : value < 2 ** 14 ? 2 : value < 2 ** 21 ? 3 : 4;
  return value < 2 ** 35 ? 5 : value < 2 ** 42 ? 6 : value < 2 ** 49 ? 7 : 8;
}

/** Writes `value` (an integer, 0 to 2^53 - 1) at `offset`; returns the offset after it. */
export function writeVarint(into: Uint8Array, offset: number, value: number): number {
  let at = offset;
  let rest = value;
  // Bit operations are exact up to 2^31; only larger values need a division.
  while (rest > 0x7fff_ffff) {
    into[at++] = (rest % 128) | 0x80;
    rest = Math.floor(rest / 128);
  }
  while (rest >= 128) {
    into[at++] = (rest & 0x7f) | 0x80;
    rest >>>= 7;
  }
  into[at++] = rest;
  return at;
}

/** Returns the encoded length of an int64. */
export function int64Length(value: bigint): number {
  if (value < 0n) return 10;
  if (value <= 0x1f_ffff_ffff_ffffn) return varintLength(Number(value));
  return value < 1n << 56n ? 8 : 9;
}

/** Writes an int64 or uint64 at `offset`; returns the offset after it. */
export function writeInt64(into: Uint8Array, offset: number, value: bigint): number {
  if (value >= 0n && value <= 0x1f_ffff_ffff_ffffn) return writeVarint(into, offset, Number(value));
  let at = offset;
  let rest = BigInt.asUintN(64, value);
  while (rest >= 128n) {
    into[at++] = Number(rest & 0x7fn) | 0x80;
    rest >>= 7n;
  }
  into[at++] = Number(rest);
  return at;
}

/** Returns the tag and length that precede the content of a length-delimited field with a number below 16. */
export function fieldHead(field: number, byteLength: number): Uint8Array {
  const head = Buffer.allocUnsafe(1 + varintLength(byteLength));
  head[0] = (field << 3) | 2;
  writeVarint(head, 1, byteLength);
  return head;
}

/** Reads consecutive varints. Throws MalformedError beyond the end, and for values that are not safe integers. */
export class VarintCursor {
  readonly #bytes: Uint8Array;
  at: number;

  constructor(bytes: Uint8Array, at = 0) {
    this.#bytes = bytes;
    this.at = at;
  }

  get isAtEnd(): boolean {
    return this.at >= this.#bytes.length;
  }

  next(): number {
    const bytes = this.#bytes;
    let byte = bytes[this.at++];
    if (byte === undefined) throw new MalformedError("truncated varint");
    if (byte < 128) return byte;
    let value = byte & 0x7f;
    let scale = 128;
    for (;;) {
      byte = bytes[this.at++];
      if (byte === undefined) throw new MalformedError("truncated varint");
      value += (byte & 0x7f) * scale;
      if (byte < 128) break;
      scale *= 128;
    }
    if (!Number.isSafeInteger(value)) throw new MalformedError("varint is not a safe integer");
    return value;
  }

  /** Reads a protobuf int64. */
  nextInt64(): bigint {
    let value = 0n;
    for (let shift = 0n; ; shift += 7n) {
      const byte = this.#bytes[this.at++];
      if (byte === undefined || shift > 63n) throw new MalformedError("truncated varint");
      value |= BigInt(byte & 0x7f) << shift;
      if (byte < 128) return BigInt.asIntN(64, value);
    }
  }

  /** Reads a length and that many bytes; returns a view of them. */
  nextBytes(): Uint8Array {
    const length = this.next();
    this.skip(length);
    return this.#bytes.subarray(this.at - length, this.at);
  }

  skip(byteLength: number): void {
    this.at += byteLength;
    if (this.at > this.#bytes.length) throw new MalformedError("truncated field");
  }
}
