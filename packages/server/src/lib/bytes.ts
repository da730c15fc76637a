/**
 * Byte array helpers, independent of etcd.
 *
 * `Uint8Array.slice` copies and `Buffer.slice` does not; `toString` differs as well. So this project uses neither:
 * `subarray` for a view, {@link copyBytes} to keep bytes, {@link keyString} for Map keys and ordered strings.
 */

/** A string with one UTF-16 unit per byte, so that `<` on two of them compares the bytes of the keys. */
export type KeyString = string & { readonly brand: "KeyString" };

export const EMPTY_BYTES: Uint8Array = new Uint8Array(0);

/** Returns a Buffer on the same memory, without copying. */
export function asBuffer(bytes: Uint8Array): Buffer {
  return Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

/** Copies bytes to memory of their own. Storing a view instead would keep the whole message behind it in memory. */
export function copyBytes(bytes: Uint8Array): Buffer {
  const copy = Buffer.allocUnsafeSlow(bytes.length);
  copy.set(bytes, 0);
  return copy;
}

/** Returns bytes that may be kept, of memory that is never written again. Copies them if a view would pin an eighth more. */
export function keepBytes(bytes: Buffer): Buffer {
  return bytes.buffer.byteLength - bytes.length < bytes.length / 8 ? bytes : copyBytes(bytes);
}

/** Above this length `set` is faster than a loop. */
const COPY_BY_HAND_MAX = 24;

/**
 * Above this length `fill` copies faster than `set`, which handles unaligned shared memory byte by byte: 10 kB take
 * 0.25 us instead of 3.2 us.
 */
const COPY_BY_SET_MAX = 512;

/** Copies `source` into `bytes` at offset `at`. The two ranges must not overlap. */
export function copyInto(bytes: Uint8Array, at: number, source: Uint8Array): void {
  const { length } = source;
  if (length > COPY_BY_SET_MAX) asBuffer(bytes).fill(source, at, at + length);
  else if (length > COPY_BY_HAND_MAX) bytes.set(source, at);
  else for (let i = 0; i < length; i++) bytes[at + i] = source[i] as number;
}

/** The method behind `Buffer.toString("latin1")`. It accepts any Uint8Array, which avoids a Buffer for each key. */
const latin1Slice: (this: Uint8Array, start: number, end: number) => KeyString = Buffer.prototype.latin1Slice;

export function keyString(bytes: Uint8Array): KeyString {
  return latin1Slice.call(bytes, 0, bytes.length);
}

/** The inverse of {@link keyString}; returns a new Buffer. */
export function keyBytes(key: KeyString): Buffer {
  return Buffer.from(key, "latin1");
}

export function utf8Bytes(text: string): Buffer {
  return Buffer.from(text, "utf8");
}

export function utf8Text(bytes: Uint8Array): string {
  return asBuffer(bytes).toString("utf8");
}

/** Up to this length a loop compares faster than a call into Node. */
const COMPARE_BY_HAND_MAX = 48;

/** Compares in the order of unsigned bytes: negative, zero or positive. A prefix sorts before longer keys. */
export function compareBytes(a: Uint8Array, b: Uint8Array): number {
  const length = Math.min(a.length, b.length);
  if (length > COMPARE_BY_HAND_MAX) return Buffer.compare(a, b);
  for (let i = 0; i < length; i++) if (a[i] !== b[i]) return (a[i] as number) < (b[i] as number) ? -1 : 1;
  return Math.sign(a.length - b.length);
}

export function equalBytes(a: Uint8Array, b: Uint8Array): boolean {
  return a.length === b.length && compareBytes(a, b) === 0;
}

export function concatBytes(...parts: readonly Uint8Array[]): Buffer {
  return Buffer.concat(parts);
}

export function hex(bytes: Uint8Array): string {
  return asBuffer(bytes).toString("hex");
}

/** Formats an ID like etcd: unsigned, lower-case hex, no padding. */
export function hexId(id: bigint): string {
  return BigInt.asUintN(64, id).toString(16);
}

/** Formats a lease ID or a counter like {@link hexId}, padded with zeros to 16 digits. */
export function hex16(value: bigint | number): string {
  return hexId(BigInt(value)).padStart(16, "0");
}

/**
 * Returns the end of the range of keys that begin with `prefix`. If all bytes are 0xff, returns a zero byte ("no upper
 * bound").
 */
export function prefixEnd(prefix: Uint8Array): Uint8Array {
  for (let i = prefix.length - 1; i >= 0; i--) {
    const byte = prefix[i] as number;
    if (byte < 0xff) {
      const end = copyBytes(prefix.subarray(0, i + 1));
      end[i] = byte + 1;
      return end;
    }
  }
  return new Uint8Array(1);
}

/** Returns a function like `Buffer.allocUnsafe`, whose results share their memory: each is valid until the next call. */
export function reusingAllocator(): (length: number) => Buffer {
  let memory = Buffer.alloc(0);
  return (length) => {
    if (length > memory.length) memory = Buffer.allocUnsafeSlow(length);
    return memory.subarray(0, length);
  };
}
