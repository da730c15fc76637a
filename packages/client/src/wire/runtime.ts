/**
 * Runtime of the generated codecs: a reader and a writer for the protobuf wire format, and the types of the
 * descriptors. The generated code (scripts/generate-wire.mjs) consists of calls to these two classes.
 *
 * The writer works backwards, from the last field to the first: when it reaches a nested message's length prefix, the
 * message is already written, so no size has to be computed in advance and no bytes are moved. The reader is strict: it
 * rejects known fields with a wrong wire type, groups, lengths that exceed the enclosing message, and nesting deeper
 * than {@link NESTING_MAX}. It skips unknown fields.
 *
 * Ownership: decoded `bytes` fields are views of the input and keep all of it in memory; copy what you store.
 *
 * Strings: etcd 3.5 stores and returns strings that are not valid UTF-8. To preserve them, each byte that is not part
 * of a UTF-8 sequence is decoded as the lone surrogate U+DC80 + (byte - 0x80) and encoded back to that byte. Code that
 * prints well-formed text must replace lone surrogates.
 */
import { isUtf8 } from "node:buffer";

/** Malformed protobuf input, or a value that its field cannot represent. */
export class WireError extends Error {
  override readonly name: string = "WireError";
}

/** The message has more length-delimited fields than the caller of {@link decodeWith} allows. */
export class TooManyFieldsError extends WireError {
  override readonly name = "TooManyFieldsError";
}

/** How often a singular message field may be repeated in one decoding. Each repetition copies the fields before it. */
const REPEATS_MAX = 16;

/** Maximum nesting depth of messages. Each nested transaction adds two levels. */
export const NESTING_MAX = 1000;

/** Input of `encode` and `create`: every field is optional, at every depth. */
export type Init<T> = T extends Uint8Array | bigint | number | string | boolean | undefined | null
  ? T
  : T extends readonly (infer U)[]
    ? readonly Init<U>[]
    : T extends { kind: infer K; value: infer V }
      ? { readonly kind: K; readonly value: Init<V> }
      : { readonly [K in keyof T]?: Init<T[K]> | undefined };

export type ScalarType = "bool" | "bytes" | "string" | "int32" | "int64" | "uint32" | "uint64";

/** Names and numbers of an enum's values, as in the .proto file. */
export interface EnumInfo {
  /** For example `etcdserverpb.RangeRequest.SortOrder`. */
  readonly typeName: string;
  readonly numberOf: Readonly<Record<string, number>>;
  readonly nameOf: Readonly<Record<number, string>>;
}

/** Descriptor of one message field; used by the JSON gateway and by printers. */
export interface FieldInfo {
  /** Name in the .proto file, such as `range_end`. */
  readonly name: string;
  /** Name in JSON, such as `rangeEnd`; names that already contain upper case are unchanged (`ID`, `peerURLs`). */
  readonly jsonName: string;
  /** Property of the decoded message; for a member of a oneof, its `kind`. */
  readonly key: string;
  readonly number: number;
  readonly type: ScalarType | "enum" | "message";
  /** For 64-bit integers: true for bigint, false for a number that saturates at the safe integer limits. */
  readonly isBigint: boolean;
  readonly isRepeated: boolean;
  /** Whether absent and empty are distinct; an absent field is then `undefined`. */
  readonly hasPresence: boolean;
  /** Property that holds `{ kind, value }` if the field belongs to a oneof. */
  readonly oneof: string | undefined;
  readonly enum: EnumInfo | undefined;
  readonly message: (() => Codec<unknown>) | undefined;
}

/** Encoder, decoder and descriptor of one message type. */
export interface Codec<T> {
  /** For example `etcdserverpb.PutRequest`. */
  readonly typeName: string;
  /** In the order of the .proto file. */
  readonly fields: readonly FieldInfo[];
  /** Returns a complete message; fields missing in `init` are zero, empty or undefined. */
  create(init?: Init<T>): T;
  /** Returns a new Buffer that the caller owns. */
  encode(init: Init<T>): Uint8Array;
  /** Throws {@link WireError}. `bytes` fields of the result are views of the input. */
  decode(bytes: Uint8Array): T;
  /** For generated code. */
  write(writer: Writer, init: Init<T>): void;
  /** For generated code: reads up to the position `end`. */
  read(reader: Reader, end: number): T;
}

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
    return isUtf8(bytes) ? text : decodeBroken(bytes);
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

  /** Handles a tag without a case: rejects a known field with a wrong wire type, skips an unknown field. */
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

/**
 * Reads another occurrence of a singular message field. Protobuf requires the occurrences to be merged, which is the
 * same as decoding their concatenated bytes.
 */
export function readAgain<T>(codec: Codec<T>, before: T, reader: Reader, end: number): T {
  if (++reader.repeats > REPEATS_MAX) throw new WireError(`${codec.typeName} is repeated too often`);
  const first = codec.encode(before as Init<T>);
  const joined = new Uint8Array(first.length + (end - reader.pos));
  joined.set(first);
  joined.set(reader.buf.subarray(reader.pos, end), first.length);
  reader.pos = end;
  const again = new Reader(joined);
  again.depth = reader.depth;
  again.fieldsLeft = reader.fieldsLeft;
  again.numbersLeft = reader.numbersLeft;
  again.repeats = reader.repeats;
  const message = codec.read(again, again.limit);
  reader.fieldsLeft = again.fieldsLeft;
  reader.numbersLeft = again.numbersLeft;
  reader.repeats = again.repeats;
  return message;
}

const FIRST_CAPACITY = 64 * 1024;
/** A buffer that grew beyond this is released after the message. */
const KEPT_CAPACITY_MAX = 4 * 1024 * 1024;

/** Writes a message backwards, from its last byte to its first. */
export class Writer {
  #buf: Buffer;
  #pos: number;
  #capacity: number;

  constructor() {
    this.#buf = Buffer.allocUnsafeSlow(FIRST_CAPACITY);
    this.#capacity = FIRST_CAPACITY;
    this.#pos = FIRST_CAPACITY;
  }

  reset(): void {
    this.#pos = this.#capacity;
  }

  /** Number of bytes written so far. */
  size(): number {
    return this.#capacity - this.#pos;
  }

  finish(): Uint8Array {
    const result = Buffer.allocUnsafe(this.#capacity - this.#pos);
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
    this.#varint32(value);
  }

  int32(value: number): void {
    if ((value | 0) !== value) throw new WireError(`${value} is not an int32`);
    if (value >= 0) this.#varint32(value);
    else this.#varint64(value >>> 0, 0xffffffff);
  }

  /** Writes a varint below 2^32. */
  #varint32(value: number): void {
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
      this.#varint32(lo);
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

  /** Writes a length or a tag. */
  varint(value: number): void {
    this.#varint32(value);
  }

  int64(value: number): void {
    if (value >>> 0 === value) {
      this.#varint32(value);
      return;
    }
    if (!Number.isSafeInteger(value)) throw new WireError(`${value} is not a safe integer`);
    this.#varint64(value >>> 0, Math.floor(value / TWO_32) >>> 0);
  }

  uint64(value: number): void {
    if (value < 0) throw new WireError(`${value} is below zero`);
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
    this.#varint32(length);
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
        this.#varint32(length);
        return;
      }
    }
    if (/\p{Surrogate}/u.test(value)) {
      this.bytes(encodeBroken(value));
      return;
    }
    const size = Buffer.byteLength(value, "utf8");
    if (this.#pos < size + 5) this.#grow(size + 5);
    this.#pos -= size;
    this.#buf.write(value, this.#pos, size, "utf8");
    this.#varint32(size);
  }
}

const shared = new Writer();

/** Encodes with one shared writer; encoding is synchronous, so one is enough. */
export function encodeWith<T>(codec: Codec<T>, init: Init<T>): Uint8Array {
  shared.reset();
  codec.write(shared, init);
  return shared.finish();
}

/** Decodes a message. For `fieldsMax`, see {@link Reader.limitFields}. */
export function decodeWith<T>(codec: Pick<Codec<T>, "read">, bytes: Uint8Array, fieldsMax?: number): T {
  const reader = new Reader(bytes);
  if (fieldsMax !== undefined) reader.limitFields(fieldsMax);
  return codec.read(reader, reader.limit);
}

/** Returns the wire bytes of a string field. */
export function stringBytes(text: string): Uint8Array {
  return /\p{Surrogate}/u.test(text) ? encodeBroken(text) : Buffer.from(text, "utf8");
}

/** Returns the text of a string field's bytes; the inverse of {@link stringBytes}. */
export function bytesString(bytes: Uint8Array): string {
  return isUtf8(bytes)
    ? Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("utf8")
    : decodeBroken(bytes);
}

/**
 * Decodes valid UTF-8 sequences, and every other byte as a lone surrogate. Anyone can send megabytes of such text, so
 * this function and its inverse allocate nothing per character.
 */
function decodeBroken(bytes: Uint8Array): string {
  const units = Buffer.allocUnsafe(2 * bytes.length);
  const view = new DataView(units.buffer, units.byteOffset, units.length);
  let end = 0;
  for (let at = 0; at < bytes.length; end += 2) {
    const first = bytes[at] as number;
    let code = first < 0x80 ? first : codePointAt(bytes, at);
    at += code < 0 ? 1 : utf8Length(code);
    if (code < 0) code = 0xdc00 + first;
    else if (code > 0xffff) {
      view.setUint16(end, 0xd800 + ((code - 0x10000) >> 10), true);
      end += 2;
      code = 0xdc00 + (code & 0x3ff);
    }
    view.setUint16(end, code, true);
  }
  return units.toString("utf16le", 0, end);
}

function utf8Length(code: number): number {
  if (code < 0x800) return code < 0x80 ? 1 : 2;
  return code < 0x10000 ? 3 : 4;
}

const isSurrogate = (code: number): boolean => code >= 0xd800 && code <= 0xdfff;

/** Returns the code point of the UTF-8 sequence of two to four bytes at `at`; -1 if there is none. */
function codePointAt(bytes: Uint8Array, at: number): number {
  const first = bytes[at] as number;
  // The first byte starts with a one bit for each byte of the sequence.
  const size = Math.clz32(~first << 24);
  if (size < 2 || size > 4 || at + size > bytes.length) return -1;
  let code = first & (0x7f >> size);
  for (let i = 1; i < size; i++) {
    const byte = bytes[at + i] as number;
    if ((byte & 0xc0) !== 0x80) return -1;
    code = (code << 6) | (byte & 0x3f);
  }
  return utf8Length(code) === size && code <= 0x10ffff && !isSurrogate(code) ? code : -1;
}

function encodeBroken(text: string): Uint8Array {
  const bytes = Buffer.allocUnsafe(3 * text.length);
  let end = 0;
  for (let at = 0; at < text.length; at++) {
    let code = text.codePointAt(at) as number;
    if (code < 0x80 || (code >= 0xdc80 && code <= 0xdcff)) {
      bytes[end++] = code & 0xff;
      continue;
    }
    if (code > 0xffff) at++;
    else if (isSurrogate(code)) code = 0xfffd;
    const size = utf8Length(code);
    bytes[end++] = (0xff00 >> size) | (code >> (6 * (size - 1)));
    for (let i = size - 2; i >= 0; i--) bytes[end++] = 0x80 | ((code >> (6 * i)) & 0x3f);
  }
  return Buffer.from(bytes.subarray(0, end));
}
