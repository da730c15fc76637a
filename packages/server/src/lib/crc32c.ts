/**
 * CRC-32C (Castagnoli, reflected polynomial 0x82F63B78), the checksum of etcd's WAL, `.snap` files and hashes. The
 * check value of "123456789" is 0xe3069283.
 *
 * Short inputs are processed in JavaScript, eight bytes per step. Longer ones are copied into the memory of a
 * small WebAssembly function, which processes sixteen bytes per step. This is four to five times as fast,
 * including the copy. Inputs of several kilobytes are first shortened with XORs alone: see {@link foldedCrc}.
 */

const POLYNOMIAL = 0x82f63b78;
const SLICES = 16;

const TABLES: readonly Uint32Array[] = (() => {
  const tables = Array.from({ length: SLICES }, () => new Uint32Array(256));
  const first = tables[0] as Uint32Array;
  for (let n = 0; n < 256; n++) {
    let c = n;
    for (let k = 0; k < 8; k++) c = c & 1 ? (c >>> 1) ^ POLYNOMIAL : c >>> 1;
    first[n] = c >>> 0;
  }
  for (let t = 1; t < SLICES; t++) {
    const previous = tables[t - 1] as Uint32Array;
    const table = tables[t] as Uint32Array;
    for (let n = 0; n < 256; n++) {
      const c = previous[n] as number;
      table[n] = ((first[c & 0xff] as number) ^ (c >>> 8)) >>> 0;
    }
  }
  return tables;
})();

const [T0, T1, T2, T3, T4, T5, T6, T7] = TABLES as unknown as [
  Uint32Array,
  Uint32Array,
  Uint32Array,
  Uint32Array,
  Uint32Array,
  Uint32Array,
  Uint32Array,
  Uint32Array,
];

/** Below this length the overhead of the WebAssembly call outweighs its gain. */
const SHORT_BYTES = 64;

/**
 * Continues the checksum `previous` (0 for a new one) with `bytes`. Returns an unsigned 32-bit number: `crc32c(b,
 * crc32c(a)) === crc32c(ab)`.
 */
export function crc32c(bytes: Uint8Array, previous = 0): number {
  const { length } = bytes;
  if (length < SHORT_BYTES) return shortCrc(bytes, previous);
  common ??= crcMemory(REST_BYTES + PIECE_BYTES + REST_BYTES);
  if (length < FOLDED_BYTES_MIN) {
    common.bytes.set(bytes, REST_BYTES);
    return common.crc(REST_BYTES, length, previous);
  }
  if (length <= PIECE_BYTES) return foldedCrc(common, bytes, previous);
  let sum = previous;
  for (let at = 0; at < length; at += PIECE_BYTES) sum = crc32c(bytes.subarray(at, at + PIECE_BYTES), sum);
  return sum;
}

/** Multiplies two polynomials modulo the CRC's. The highest bit stands for 1. */
function multiply(a: number, b: number): number {
  let product = 0;
  for (let rest = a | 0, term = b | 0; rest !== 0; rest <<= 1) {
    // Masks instead of branches, which the CPU could not predict.
    product ^= term & (rest >> 31);
    term = (term >>> 1) ^ (POLYNOMIAL & -(term & 1));
  }
  return product;
}

/** The factors for 1, 2, 4 and so on bytes. Each byte multiplies the checksum before it by x^8. */
const BYTE_POWERS = new Int32Array(53);
for (let bit = 0, power = 0x00800000; bit < BYTE_POWERS.length; bit++, power = multiply(power, power)) {
  BYTE_POWERS[bit] = power;
}

/** Returns the checksum of two inputs in a row, from the checksum of each and the length of the second. */
export function joinCrc32c(first: number, second: { readonly crc: number; readonly bytes: number }): number {
  let shifted = first;
  for (let rest = second.bytes, bit = 0; rest > 0; rest = Math.floor(rest / 2), bit++) {
    if (rest & 1) shifted = multiply(shifted, BYTE_POWERS[bit] as number);
  }
  return (shifted ^ second.crc) >>> 0;
}

/**
 * x^209 + x^144 + x^54 + x^39 + x^14 + 1 is a multiple of the CRC's polynomial, and so are its powers. Its 32nd power
 * says that the checksum stays the same if a byte is cleared and XORed into the bytes at these five distances after it.
 */
const FOLD_DISTANCES = [144, 54, 39, 14, 0].map((exponent) => 4 * (209 - exponent));
/** Bytes that remain after folding: at least the largest distance, and a multiple of 16. */
const REST_BYTES = 848;
const FOLDED_BYTES_MIN = 2 * REST_BYTES;

/**
 * Folds all but the end of the input into that end, and computes only the checksum of the end with tables. The memory
 * contains: REST_BYTES zeros (never overwritten) | the part to fold | REST_BYTES zeros | the end.
 */
function foldedCrc({ bytes: memory, copy, crc, fold }: CrcMemory, bytes: Uint8Array, previous: number): number {
  const foldedBytes = (bytes.length - REST_BYTES) & ~15;
  const restBytes = bytes.length - foldedBytes;
  const gapAt = REST_BYTES + foldedBytes;
  const restAt = gapAt + REST_BYTES;
  memory.set(bytes, REST_BYTES);
  // Continuing a checksum is the same as XORing it into the first four bytes and starting with an empty register.
  for (let i = 0; i < 4; i++) memory[REST_BYTES + i] = (bytes[i] as number) ^ (~previous >>> (8 * i));
  copy(restAt, gapAt, restBytes);
  copy(gapAt, 0, REST_BYTES);
  fold(REST_BYTES, 0, foldedBytes);
  fold(restAt, foldedBytes, REST_BYTES);
  return crc(restAt, restBytes, ~0);
}

function shortCrc(bytes: Uint8Array, previous: number): number {
  let crc = ~previous;
  const length = bytes.length;
  let i = 0;
  // The loop bounds keep the indexes in range; `as number` only tells the compiler so.
  for (; i + 8 <= length; i += 8) {
    const low =
      crc ^
      ((bytes[i] as number) |
        ((bytes[i + 1] as number) << 8) |
        ((bytes[i + 2] as number) << 16) |
        ((bytes[i + 3] as number) << 24));
    crc =
      (T7[low & 0xff] as number) ^
      (T6[(low >>> 8) & 0xff] as number) ^
      (T5[(low >>> 16) & 0xff] as number) ^
      (T4[low >>> 24] as number) ^
      (T3[bytes[i + 4] as number] as number) ^
      (T2[bytes[i + 5] as number] as number) ^
      (T1[bytes[i + 6] as number] as number) ^
      (T0[bytes[i + 7] as number] as number);
  }
  for (; i < length; i++) crc = (crc >>> 8) ^ (T0[(crc ^ (bytes[i] as number)) & 0xff] as number);
  return ~crc >>> 0;
}

/** Memory whose content can be checksummed in place, for callers that read files directly into it. */
export interface CrcMemory {
  readonly bytes: Uint8Array;
  /** Continues the checksum `previous` with `length` bytes from `offset` on. */
  readonly crc: (offset: number, length: number, previous: number) => number;
  /** Moves `length` bytes within `bytes`; cheaper than a Buffer's `copy`. */
  readonly copy: (to: number, from: number, length: number) => void;
  /** XORs into each of `length` bytes at `to` the bytes that lie FOLD_DISTANCES before `from + REST_BYTES`. */
  readonly fold: (to: number, from: number, length: number) => void;
}

/** The part of the WebAssembly API used here; TypeScript declares it only in the DOM library. */
declare namespace WebAssembly {
  class Module {
    constructor(bytes: Uint8Array);
  }
  class Memory {
    constructor(pages: { readonly initial: number; readonly maximum: number });
    readonly buffer: ArrayBuffer;
  }
  class Instance {
    constructor(module: Module, imports: { readonly m: { readonly m: Memory } });
    readonly exports: Readonly<Record<string, unknown>>;
  }
}

const PIECE_BYTES = 48 * 1024;
const WASM_PAGE_BYTES = 65_536;
const TABLES_BYTES = SLICES * 1024;
let common: CrcMemory | undefined;
let module: WebAssembly.Module | undefined;

function plainMemory(length: number): CrcMemory {
  const bytes = new Uint8Array(length);
  return {
    bytes,
    crc: (offset, count, previous) => shortCrc(bytes.subarray(offset, offset + count), previous),
    copy: (to, from, count) => void bytes.copyWithin(to, from, from + count),
    fold: (to, from, count) => {
      for (let i = 0; i < count; i++) {
        let byte = bytes[to + i] as number;
        for (const distance of FOLD_DISTANCES) byte ^= bytes[from + REST_BYTES + i - distance] as number;
        bytes[to + i] = byte;
      }
    },
  };
}

function compile(): WebAssembly.Module {
  try {
    return new WebAssembly.Module(program(true));
  } catch {
    // V8 has no vector instructions without SSE4.1, which some virtual machines hide.
    return new WebAssembly.Module(program(false));
  }
}

export function crcMemory(bytes: number): CrcMemory {
  module ??= compile();
  const pages = Math.ceil((TABLES_BYTES + bytes) / WASM_PAGE_BYTES);
  let memory: WebAssembly.Memory;
  try {
    memory = new WebAssembly.Memory({ initial: pages, maximum: pages });
  } catch {
    // V8 reserves up to 10 GiB of address space for each memory, which `ulimit -v` may not allow.
    return plainMemory(bytes);
  }
  const { exports } = new WebAssembly.Instance(module, { m: { m: memory } });
  const update = exports["c"] as (at: number, length: number, previous: number) => number;
  const move = exports["m"] as (to: number, from: number, length: number) => void;
  const fold = exports["f"] as typeof move;
  const words = new Uint32Array(memory.buffer, 0, TABLES_BYTES / 4);
  for (let t = 0; t < SLICES; t++) words.set(TABLES[t] as Uint32Array, t * 256);
  return {
    bytes: new Uint8Array(memory.buffer, TABLES_BYTES, bytes),
    crc: (offset, length, previous) => update(TABLES_BYTES + offset, length, previous) >>> 0,
    copy: (to, from, length) => move(TABLES_BYTES + to, TABLES_BYTES + from, length),
    fold: (to, from, length) => fold(TABLES_BYTES + to, TABLES_BYTES + from, length),
  };
}

/** Load, store and XOR, for 16 bytes and for 8. */
const VECTOR_OPCODES = [
  [0xfd, 0x00],
  [0xfd, 0x0b],
  [0xfd, 0x51],
] as const;
const LONG_OPCODES = [[0x29], [0x37], [0x85]] as const;

/**
 * Returns a WebAssembly module with three functions. "c": (at, length, crc) -> crc, on imported memory that begins with
 * the sixteen tables.
 *
 *     crc = ~crc
 *     while (length >= 16) crc = T15[byte 0 ^ crc] ^ ... ^ T0[byte 15], at += 16, length -= 16
 *     while (length > 0)   crc = T0[(crc ^ byte) & 255] ^ (crc >>> 8), at += 1, length -= 1
 *     return ~crc
 *
 * "m": (to, from, length) moves bytes with a single instruction.
 *
 * "f": (to, from, length) is {@link CrcMemory.fold}, for a positive multiple of 16 bytes.
 */
function program(hasVectors: boolean): Uint8Array<ArrayBuffer> {
  const [at, length, crc, word, sum] = [0, 1, 2, 3, 4];
  const [get, set, tee] = [(n: number) => [0x20, n], (n: number) => [0x21, n], (n: number) => [0x22, n]];
  const constant = (n: number): number[] => {
    const bytes: number[] = [0x41];
    for (let rest = n | 0; ; rest >>= 7) {
      const isLast = rest >= -64 && rest < 64;
      bytes.push((rest & 0x7f) | (isLast ? 0 : 0x80));
      if (isLast) return bytes;
    }
  };
  const unsigned = (n: number): number[] => (n < 128 ? [n] : [(n & 0x7f) | 0x80, ...unsigned(n >>> 7)]);
  const [loadWord, loadByte] = [(n: number) => [0x28, 2, ...unsigned(n)], (n: number) => [0x2d, 0, ...unsigned(n)]];
  const [and, xor, add, subtract, shiftLeft, shiftRight] = [[0x71], [0x73], [0x6a], [0x6b], [0x74], [0x76]];
  const [below, isZero] = [[0x49], [0x45]];
  const [block, loop, end, branch, branchIf] = [[0x02, 0x40], [0x03, 0x40], [0x0b], [0x0c], [0x0d]];
  /** Emits a lookup in a table for byte `n` of the local variable `word`. */
  const lookup = (table: number, n: number): number[] => [
    ...get(word),
    ...(n === 0 ? [...constant(2), ...shiftLeft] : [...constant(8 * n - 2), ...shiftRight]),
    ...constant(1020),
    ...and,
    ...loadWord(table * 1024),
  ];
  // The word that depends on the previous CRC comes last, so that the CPU can process the other three in parallel.
  const step = [3, 2, 1, 0].flatMap((w) => [
    ...get(at),
    ...loadWord(4 * w),
    ...(w === 0 ? [...get(crc), ...xor] : []),
    ...set(word),
    ...[0, 1, 2, 3].flatMap((n) => [
      ...lookup(15 - 4 * w - n, n),
      ...(w < 3 || n > 0 ? [...get(sum), ...xor] : []),
      ...set(sum),
    ]),
  ]);
  const advance = (n: number): number[] => [
    ...get(at),
    ...constant(n),
    ...add,
    ...set(at),
    ...get(length),
    ...constant(n),
    ...subtract,
    ...set(length),
  ];
  const body = [
    ...[1, 2, 0x7f],
    ...[...get(crc), ...constant(-1), ...xor, ...set(crc)],
    ...[...block, ...loop, ...get(length), ...constant(16), ...below, ...branchIf, 1],
    ...[...step, ...get(sum), ...set(crc), ...advance(16), ...branch, 0, ...end, ...end],
    ...[...block, ...loop, ...get(length), ...isZero, ...branchIf, 1],
    ...[...get(crc), ...get(at), ...loadByte(0), ...xor, ...constant(255), ...and, ...constant(2), ...shiftLeft],
    ...[...loadWord(0), ...get(crc), ...constant(8), ...shiftRight, ...xor, ...tee(crc), ...set(crc)],
    ...[...advance(1), ...branch, 0, ...end, ...end],
    ...[...get(crc), ...constant(-1), ...xor, ...end],
  ];
  const move = [0, ...get(0), ...get(1), ...get(2), ...[0xfc, 10, 0, 0], ...end];
  const [to, from, left] = [0, 1, 2];
  const [load, store, xorWide] = hasVectors ? VECTOR_OPCODES : LONG_OPCODES;
  const foldAt = (offset: number): number[] => [
    ...[...get(to), ...get(to), ...load, 0, offset],
    ...FOLD_DISTANCES.flatMap((distance) => [
      ...[...get(from), ...load, 0, ...unsigned(REST_BYTES - distance + offset)],
      ...xorWide,
    ]),
    ...[...store, 0, offset],
  ];
  const fold = [
    ...[0, ...loop, ...(hasVectors ? [0] : [0, 8]).flatMap(foldAt)],
    ...[to, from].flatMap((local) => [...get(local), ...constant(16), ...add, ...set(local)]),
    ...[...get(left), ...constant(16), ...subtract, ...tee(left), ...branchIf, 0, ...end, ...end],
  ];
  const section = (id: number, bytes: readonly number[]): number[] => [id, ...unsigned(bytes.length), ...bytes];
  return Uint8Array.of(
    ...[0x00, 0x61, 0x73, 0x6d, 1, 0, 0, 0],
    ...section(1, [2, ...[0x60, 3, 0x7f, 0x7f, 0x7f, 1, 0x7f], ...[0x60, 3, 0x7f, 0x7f, 0x7f, 0]]),
    // Imports "m"."m": a memory of at least one page.
    ...section(2, [1, 1, 0x6d, 1, 0x6d, 2, 0, 1]),
    ...section(3, [3, 0, 1, 1]),
    ...section(7, [3, ...[1, 0x63, 0, 0], ...[1, 0x6d, 0, 1], ...[1, 0x66, 0, 2]]),
    ...section(10, [3, ...[body, move, fold].flatMap((code) => [...unsigned(code.length), ...code])]),
  );
}
