/**
 * Writer for the protobuf wire format. It works backwards, from the last field to the first: when it reaches a nested
 * message's length prefix, the message is already written, so no size has to be computed in advance and no bytes are
 * moved.
 */
import { encodeInvalidUtf8 } from "./strings.ts";
import { WireError } from "./wire-error.ts";

const TWO_32 = 2 ** 32;
const scratch = new DataView(new ArrayBuffer(8));

const FIRST_CAPACITY = 64 * 1024;
/** A buffer that grew beyond this is released when the message is finished. */
const KEPT_CAPACITY_MAX = 4 * 1024 * 1024;

/** Writes a message backwards, from its last byte to its first. */
export class Writer {
  #buf: Buffer = Buffer.allocUnsafeSlow(FIRST_CAPACITY);
  #pos = FIRST_CAPACITY;
  #capacity = FIRST_CAPACITY;

  reset(): void {
    this.#pos = this.#capacity;
  }

  /** Number of bytes written so far. */
  size(): number {
    return this.#capacity - this.#pos;
  }

  /** Copies the message to `result`, which must have its size, and starts the next one. */
  finish(result: Uint8Array = Buffer.allocUnsafe(this.size())): Uint8Array {
    result.set(this.#buf.subarray(this.#pos), 0);
    if (this.#capacity > KEPT_CAPACITY_MAX) {
      this.#buf = Buffer.allocUnsafeSlow(FIRST_CAPACITY);
      this.#capacity = FIRST_CAPACITY;
    }
    this.#pos = this.#capacity;
    return result;
  }

  #grow(length: number): void {
    const size = this.#capacity - this.#pos;
    const capacity = Math.max(this.#capacity * 2, size + length);
    const buf = Buffer.allocUnsafeSlow(capacity);
    buf.set(this.#buf.subarray(this.#pos), capacity - size);
    this.#buf = buf;
    this.#capacity = capacity;
    this.#pos = capacity - size;
  }

  /** Writes one byte; also the tag of a field with a number below 16. */
  byte(value: number): void {
    if (this.#pos < 1) this.#grow(1);
    this.#buf[--this.#pos] = value;
  }

  bool(value: boolean): void {
    this.byte(value ? 1 : 0);
  }

  uint32(value: number): void {
    if (value >>> 0 !== value) throw new WireError(`${value} is not a uint32`);
    this.varint(value);
  }

  int32(value: number): void {
    if ((value | 0) !== value) throw new WireError(`${value} is not an int32`);
    if (value >= 0) this.varint(value);
    else this.#varint64(value >>> 0, 0xffffffff);
  }

  /** Writes a varint below 2^32, such as a length or a tag. */
  varint(value: number): void {
    if (this.#pos < 5) this.#grow(5);
    if (value < 0x80) {
      this.#buf[--this.#pos] = value;
      return;
    }
    const size = value < 0x4000 ? 2 : value < 0x200000 ? 3 : value < 0x10000000 ? 4 : 5;
    const buf = this.#buf;
    let at = this.#pos - size;
    this.#pos = at;
    let rest = value;
    for (let i = 1; i < size; i++) {
      buf[at++] = (rest & 0x7f) | 0x80;
      rest >>>= 7;
    }
    buf[at] = rest;
  }

  #varint64(lo: number, hi: number): void {
    if (hi === 0) {
      this.varint(lo);
      return;
    }
    if (this.#pos < 10) this.#grow(10);
    const size = hi < 0x8 ? 5 : hi < 0x400 ? 6 : hi < 0x20000 ? 7 : hi < 0x1000000 ? 8 : hi < 0x80000000 ? 9 : 10;
    const buf = this.#buf;
    let at = this.#pos - size;
    this.#pos = at;
    let low = lo;
    let high = hi;
    for (let i = 1; i < size; i++) {
      buf[at++] = (low & 0x7f) | 0x80;
      low = ((low >>> 7) | (high << 25)) >>> 0;
      high >>>= 7;
    }
    buf[at] = low;
  }

  int64(value: number): void {
    if (value >>> 0 === value) {
      this.varint(value);
      return;
    }
    if (!Number.isSafeInteger(value)) throw new WireError(`${value} is not a safe integer`);
    this.#varint64(value >>> 0, Math.floor(value / TWO_32) >>> 0);
  }

  uint64(value: number): void {
    if (value < 0) throw new WireError(`${value} is negative`);
    this.int64(value);
  }

  /** Writes an int64 or uint64; values beyond 64 bits wrap. */
  int64n(value: bigint): void {
    if (value === 0n) {
      this.byte(0);
      return;
    }
    scratch.setBigUint64(0, value, true);
    this.#varint64(scratch.getUint32(0, true), scratch.getUint32(4, true));
  }

  bytes(value: Uint8Array): void {
    const length = value.length;
    if (this.#pos < length + 5) this.#grow(length + 5);
    const at = this.#pos - length;
    const buf = this.#buf;
    if (length <= 16) {
      for (let i = 0; i < length; i++) buf[at + i] = value[i] as number;
    } else buf.set(value, at);
    this.#pos = at;
    this.varint(length);
  }

  string(value: string): void {
    const length = value.length;
    if (length <= 64) {
      if (this.#pos < length + 5) this.#grow(length + 5);
      const buf = this.#buf;
      const at = this.#pos - length;
      let i = 0;
      for (; i < length; i++) {
        const c = value.charCodeAt(i);
        if (c >= 0x80) break;
        buf[at + i] = c;
      }
      if (i === length) {
        this.#pos = at;
        this.varint(length);
        return;
      }
    }
    if (/\p{Surrogate}/u.test(value)) {
      this.bytes(encodeInvalidUtf8(value));
      return;
    }
    const size = Buffer.byteLength(value, "utf8");
    if (this.#pos < size + 5) this.#grow(size + 5);
    this.#pos -= size;
    this.#buf.write(value, this.#pos, size, "utf8");
    this.varint(size);
  }
}
