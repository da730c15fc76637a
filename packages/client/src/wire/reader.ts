/**
 * Reader for the protobuf wire format. It is strict: it rejects known fields with a wrong wire type, groups, lengths
 * that exceed the enclosing message, and nesting deeper than {@link NESTING_MAX}. It skips unknown fields.
 *
 * Ownership: decoded `bytes` fields are views of the input and keep all of it in memory; copy what you store.
 */
import { isUtf8 } from "node:buffer";
import { decodeInvalidUtf8 } from "./strings.ts";
import { TooManyFieldsError, WireError } from "./wire-error.ts";

/** Maximum nesting depth of messages. Each nested transaction adds two levels. */
export const NESTING_MAX = 1000;

/** Shared empty value of `bytes` fields. */
export const EMPTY_BYTES: Uint8Array = new Uint8Array(0);

const TWO_32 = 2 ** 32;
const scratch = new DataView(new ArrayBuffer(8));

/** Reads the fields of messages from a byte array. */
export class Reader {
  readonly buf: Uint8Array;
  pos: number;
  readonly limit: number;
  depth = 0;
  /** Remaining number of messages, strings, byte strings and unsigned IDs that may be read. */
  fieldsLeft = Number.POSITIVE_INFINITY;
  /** Remaining number of tags and enum values, which are much cheaper to read. */
  numbersLeft = Number.POSITIVE_INFINITY;
  repeats = 0;
  /** The last 64-bit varint as two unsigned 32-bit halves. */
  #lo = 0;
  #hi = 0;
  #text: Buffer | undefined;

  constructor(buf: Uint8Array) {
    this.buf = buf;
    this.pos = 0;
    this.limit = buf.length;
  }

  /**
   * Limits the work of decoding. Reading throws {@link TooManyFieldsError} after more than `fieldsMax` messages,
   * strings, byte strings and unsigned IDs, at any depth, or after more than four times as many tags and enum values.
   */
  limitFields(fieldsMax: number): this {
    this.fieldsLeft = fieldsMax;
    this.numbersLeft = 4 * fieldsMax;
    return this;
  }

  /** Reads a field's tag: its number and wire type. */
  tag(): number {
    if (--this.numbersLeft < 0) throw new TooManyFieldsError("too many fields");
    const b = this.buf[this.pos];
    if (b !== undefined && b < 0x80) {
      this.pos++;
      return b;
    }
    return this.#uint32();
  }

  #uint32(): number {
    this.#varint();
    if (this.#hi !== 0) throw new WireError("varint exceeds 32 bits");
    return this.#lo;
  }

  #varint(): void {
    const buf = this.buf;
    let pos = this.pos;
    let lo = 0;
    let hi = 0;
    for (let i = 0; i < 10; i++) {
      const b = buf[pos++];
      if (b === undefined) throw new WireError("unexpected end of input");
      const bits = b & 0x7f;
      if (i < 4) lo |= bits << (7 * i);
      else if (i === 4) {
        lo |= bits << 28;
        hi = bits >>> 4;
      } else hi |= bits << (7 * i - 32);
      if (b < 0x80) {
        this.pos = pos;
        this.#lo = lo >>> 0;
        this.#hi = hi >>> 0;
        return;
      }
    }
    throw new WireError("varint is longer than ten bytes");
  }

  /** Reads a length prefix and returns the end position of the content. */
  end(): number {
    if (--this.fieldsLeft < 0) throw new TooManyFieldsError("too many fields");
    const b = this.buf[this.pos];
    let length: number;
    if (b !== undefined && b < 0x80) {
      this.pos++;
      length = b;
    } else length = this.#uint32();
    const end = this.pos + length;
    if (end > this.limit) throw new WireError("unexpected end of input");
    return end;
  }

  bytes(): Uint8Array {
    const end = this.end();
    const start = this.pos;
    if (end === start) return EMPTY_BYTES;
    this.pos = end;
    return new Uint8Array(this.buf.buffer, this.buf.byteOffset + start, end - start);
  }

  string(): string {
    const end = this.end();
    const start = this.pos;
    if (end === start) return "";
    this.pos = end;
    const buf = this.buf;
    if (end - start <= 24) {
      let text = "";
      let at = start;
      for (; at < end; at++) {
        const b = buf[at] as number;
        if (b >= 0x80) break;
        text += String.fromCharCode(b);
      }
      if (at === end) return text;
    }
    this.#text ??= Buffer.from(buf.buffer, buf.byteOffset, buf.length);
    const text = this.#text.toString("utf8", start, end);
    if (!text.includes("\ufffd")) return text;
    const bytes = buf.subarray(start, end);
    return isUtf8(bytes) ? text : decodeInvalidUtf8(bytes);
  }

  bool(): boolean {
    const b = this.buf[this.pos];
    if (b !== undefined && b < 0x80) {
      this.pos++;
      return b !== 0;
    }
    this.#varint();
    return this.#lo !== 0 || this.#hi !== 0;
  }

  int32(): number {
    if (--this.numbersLeft < 0) throw new TooManyFieldsError("too many fields");
    const b = this.buf[this.pos];
    if (b !== undefined && b < 0x80) {
      this.pos++;
      return b;
    }
    this.#varint();
    return this.#lo | 0;
  }

  uint32(): number {
    const b = this.buf[this.pos];
    if (b !== undefined && b < 0x80) {
      this.pos++;
      return b;
    }
    this.#varint();
    return this.#lo;
  }

  /** Reads an int64 counter; saturates at the safe integer limits. */
  int64(): number {
    const b = this.buf[this.pos];
    if (b !== undefined && b < 0x80) {
      this.pos++;
      return b;
    }
    this.#varint();
    const hi = this.#hi | 0;
    if (hi >= 0x200000) return Number.MAX_SAFE_INTEGER;
    if (hi < -0x200000) return Number.MIN_SAFE_INTEGER;
    const value = hi * TWO_32 + this.#lo;
    return Math.max(value, Number.MIN_SAFE_INTEGER);
  }

  /** Reads a uint64 counter; saturates at the largest safe integer. */
  uint64(): number {
    const b = this.buf[this.pos];
    if (b !== undefined && b < 0x80) {
      this.pos++;
      return b;
    }
    this.#varint();
    // `| 0` keeps V8 from storing the value as a double, which would change the layout of all messages of the type.
    if (this.#hi === 0 && this.#lo <= 0x7fff_ffff) return this.#lo | 0;
    return this.#hi >= 0x200000 ? Number.MAX_SAFE_INTEGER : this.#hi * TWO_32 + this.#lo;
  }

  int64n(): bigint {
    const b = this.buf[this.pos];
    if (b === 0) {
      this.pos++;
      return 0n;
    }
    this.#varint();
    if (this.#hi === 0) return BigInt(this.#lo);
    scratch.setUint32(0, this.#lo, true);
    scratch.setUint32(4, this.#hi, true);
    return scratch.getBigInt64(0, true);
  }

  uint64n(): bigint {
    if (--this.fieldsLeft < 0) throw new TooManyFieldsError("too many fields");
    const b = this.buf[this.pos];
    if (b === 0) {
      this.pos++;
      return 0n;
    }
    this.#varint();
    if (this.#hi === 0) return BigInt(this.#lo);
    scratch.setUint32(0, this.#lo, true);
    scratch.setUint32(4, this.#hi, true);
    return scratch.getBigUint64(0, true);
  }

  /** Enters a nested message; the caller leaves it with `depth--`. */
  deeper(): void {
    if (++this.depth > NESTING_MAX) throw new WireError("messages are nested too deeply");
  }

  /** Checks that the message's last field ended exactly at the message's end. */
  done(end: number): void {
    if (this.pos !== end) throw new WireError("a field extends beyond its message");
  }

  /** Handles an unmatched tag: rejects a known field with a wrong wire type, skips an unknown field. */
  unexpected(tag: number, isKnown: boolean, typeName: string): void {
    const number = tag >>> 3;
    if (isKnown) throw new WireError(`${typeName}: wrong wire type ${tag & 7} of field ${number}`);
    if (number === 0) throw new WireError(`${typeName}: illegal tag ${tag}`);
    switch (tag & 7) {
      case 0:
        this.#varint();
        return;
      case 1:
        this.#skip(8);
        return;
      case 2:
        this.pos = this.end();
        return;
      case 5:
        this.#skip(4);
        return;
      default:
        throw new WireError(`${typeName}: illegal wire type ${tag & 7} of field ${number}`);
    }
  }

  #skip(length: number): void {
    if (this.pos + length > this.limit) throw new WireError("unexpected end of input");
    this.pos += length;
  }
}
