/**
 * HPACK (RFC 7541): decodes and encodes header blocks.
 *
 * The decoder keeps the client's dynamic table, bounded by the size that we announce. The encoder uses the dynamic table
 * only for fields that the caller has declared as {@link RepeatedFields}; any other field is a literal without indexing.
 */
import { ConnectionError, ErrorCode } from "./frames.ts";
import { huffmanDecode } from "./huffman.ts";

/** Header block that violates RFC 7541. It ends the connection, because the two dynamic tables may now differ. */
export class HpackError extends ConnectionError {
  constructor(message: string) {
    super(ErrorCode.CompressionError, message);
  }
}

/** Alternating names and values, with one char per byte. */
export type HeaderList = readonly string[];

const STATIC: readonly (readonly [string, string])[] = [
  [":authority", ""],
  [":method", "GET"],
  [":method", "POST"],
  [":path", "/"],
  [":path", "/index.html"],
  [":scheme", "http"],
  [":scheme", "https"],
  [":status", "200"],
  [":status", "204"],
  [":status", "206"],
  [":status", "304"],
  [":status", "400"],
  [":status", "404"],
  [":status", "500"],
  ["accept-charset", ""],
  ["accept-encoding", "gzip, deflate"],
  ["accept-language", ""],
  ["accept-ranges", ""],
  ["accept", ""],
  ["access-control-allow-origin", ""],
  ["age", ""],
  ["allow", ""],
  ["authorization", ""],
  ["cache-control", ""],
  ["content-disposition", ""],
  ["content-encoding", ""],
  ["content-language", ""],
  ["content-length", ""],
  ["content-location", ""],
  ["content-range", ""],
  ["content-type", ""],
  ["cookie", ""],
  ["date", ""],
  ["etag", ""],
  ["expect", ""],
  ["expires", ""],
  ["from", ""],
  ["host", ""],
  ["if-match", ""],
  ["if-modified-since", ""],
  ["if-none-match", ""],
  ["if-range", ""],
  ["if-unmodified-since", ""],
  ["last-modified", ""],
  ["link", ""],
  ["location", ""],
  ["max-forwards", ""],
  ["proxy-authenticate", ""],
  ["proxy-authorization", ""],
  ["range", ""],
  ["referer", ""],
  ["refresh", ""],
  ["retry-after", ""],
  ["server", ""],
  ["set-cookie", ""],
  ["strict-transport-security", ""],
  ["transfer-encoding", ""],
  ["user-agent", ""],
  ["vary", ""],
  ["via", ""],
  ["www-authenticate", ""],
];
const STATIC_COUNT = STATIC.length;
/** Size that RFC 7541 section 4.1 adds to an entry's name and value. */
const ENTRY_OVERHEAD_BYTES = 32;
export const DEFAULT_TABLE_BYTES = 4096;

/**
 * Decoded header block. A block with nothing but table references decodes to the same fields until the table changes,
 * so it is decoded once and shared by all requests that send it.
 */
export interface HeaderBlock {
  readonly fields: HeaderList;
  /** Decoded size as in RFC 9113 section 6.5.2. One byte of the block can stand for a field of 4 KiB. */
  readonly sizeBytes: number;
  /** Cache slot for the caller's parsed form of the fields; lives as long as the block. */
  memo: unknown;
}

interface DecodedBlock extends HeaderBlock {
  /** Bytes of a cached block, with one char per byte. */
  readonly encoded: string;
}

/** Limits for the size and number of cached blocks; well-behaved clients use a few short ones. */
const CACHED_BLOCK_BYTES_MAX = 64;
const CACHED_BLOCKS_MAX = 64;

export class HpackDecoder {
  /** A list, because a client uses so few blocks that comparing them is faster than hashing. */
  readonly #cachedBlocks: DecodedBlock[] = [];
  readonly #tableBytesMax: number;
  readonly #listBytesMax: number;
  /** Dynamic table, newest entry last. A table of 4 KiB has at most 128 entries. */
  readonly #names: string[] = [];
  readonly #values: string[] = [];
  #tableBytes = 0;
  #tableLimit: number;
  #bytes: Buffer = Buffer.alloc(0);
  #at = 0;

  /** `listBytesMax` limits the names and values of one block, computed as in RFC 9113 section 6.5.2. */
  constructor(tableBytesMax: number, listBytesMax: number) {
    this.#tableBytesMax = tableBytesMax;
    this.#tableLimit = tableBytesMax;
    this.#listBytesMax = listBytesMax;
  }

  /** Like {@link decode}, but caches blocks. */
  read(block: Buffer): HeaderBlock | undefined {
    if (block.length > CACHED_BLOCK_BYTES_MAX || !areReferences(block)) return this.#decodeBlock(block, "");
    for (const known of this.#cachedBlocks) if (isEncodedAs(known.encoded, block)) return known;
    const decoded = this.#decodeBlock(block, block.toString("latin1"));
    if (decoded && this.#cachedBlocks.length < CACHED_BLOCKS_MAX) this.#cachedBlocks.push(decoded);
    return decoded;
  }

  #decodeBlock(block: Buffer, encoded: string): DecodedBlock | undefined {
    const fields = this.decode(block);
    if (!fields) return undefined;
    const sizeBytes = fields.reduce((sum, text) => sum + text.length + ENTRY_OVERHEAD_BYTES / 2, 0);
    return { fields, sizeBytes, memo: undefined, encoded };
  }

  /**
   * Decodes one complete block. Returns undefined if the list is too large: the tables remain valid and only this
   * request fails. Throws HpackError if the connection has to end.
   */
  decode(block: Buffer): HeaderList | undefined {
    this.#bytes = block;
    this.#at = 0;
    const list: string[] = [];
    let listBytes = 0;
    let mayResize = true;
    while (this.#at < block.length) {
      const byte = block[this.#at] as number;
      let name: string;
      let value: string;
      if (byte >= 0x80) {
        const index = this.#integer(7);
        if (index <= STATIC_COUNT) {
          const entry = STATIC[index - 1];
          if (!entry) throw new HpackError("invalid table index 0");
          [name, value] = entry;
        } else {
          const slot = this.#slot(index);
          name = this.#names[slot] as string;
          value = this.#values[slot] as string;
        }
      } else if (byte >= 0x40) {
        name = this.#name(this.#integer(6));
        value = this.#string();
        this.#add(name, value);
      } else if (byte >= 0x20) {
        if (!mayResize) throw new HpackError("table size update after a header field");
        const size = this.#integer(5);
        if (size > this.#tableBytesMax) throw new HpackError("table size exceeds the limit");
        this.#tableLimit = size;
        this.#cachedBlocks.length = 0;
        this.#evict(0);
        continue;
      } else {
        name = this.#name(this.#integer(4));
        value = this.#string();
      }
      mayResize = false;
      listBytes += name.length + value.length + ENTRY_OVERHEAD_BYTES;
      if (listBytes <= this.#listBytesMax) list.push(name, value);
    }
    return listBytes <= this.#listBytesMax ? list : undefined;
  }

  #integer(prefixBits: number): number {
    const bytes = this.#bytes;
    const max = (1 << prefixBits) - 1;
    let value = (bytes[this.#at++] as number) & max;
    if (value < max) return value;
    for (let shift = 0; shift <= 21; shift += 7) {
      const byte = bytes[this.#at++];
      if (byte === undefined) throw new HpackError("truncated integer");
      value += (byte & 0x7f) * 2 ** shift;
      if (byte < 0x80) return value;
    }
    throw new HpackError("integer too large");
  }

  #string(): string {
    const first = this.#bytes[this.#at];
    if (first === undefined) throw new HpackError("missing string");
    const length = this.#integer(7);
    const start = this.#at;
    const end = start + length;
    if (end > this.#bytes.length) throw new HpackError("truncated string");
    this.#at = end;
    if (first < 0x80) return this.#bytes.toString("latin1", start, end);
    const text = huffmanDecode(this.#bytes, start, end, this.#listBytesMax);
    if (text === undefined) throw new HpackError("invalid Huffman code");
    return text;
  }

  #name(index: number): string {
    if (index === 0) return this.#string();
    const entry = STATIC[index - 1];
    return entry ? entry[0] : (this.#names[this.#slot(index)] as string);
  }

  /** Converts an HPACK index into a position in #names and #values. */
  #slot(index: number): number {
    const slot = this.#names.length - (index - STATIC_COUNT);
    if (slot < 0) throw new HpackError("table index out of range");
    return slot;
  }

  #add(name: string, value: string): void {
    this.#cachedBlocks.length = 0;
    const bytes = name.length + value.length + ENTRY_OVERHEAD_BYTES;
    this.#evict(bytes);
    if (bytes > this.#tableLimit) return;
    this.#names.push(name);
    this.#values.push(value);
    this.#tableBytes += bytes;
  }

  /** Evicts the oldest entries until `extraBytes` more fit. */
  #evict(extraBytes: number): void {
    while (this.#tableBytes + extraBytes > this.#tableLimit && this.#names.length > 0) {
      const name = this.#names.shift() as string;
      const value = this.#values.shift() as string;
      this.#tableBytes -= name.length + value.length + ENTRY_OVERHEAD_BYTES;
    }
  }
}

/** Returns whether a block consists of one-byte indexed fields only, which cannot change the table. */
function areReferences(block: Buffer): boolean {
  for (let i = 0; i < block.length; i++) {
    const byte = block[i] as number;
    if (byte < 0x80 || byte === 0xff) return false;
  }
  return true;
}

function isEncodedAs(encoded: string, block: Buffer): boolean {
  if (encoded.length !== block.length) return false;
  for (let i = 0; i < encoded.length; i++) if (encoded.charCodeAt(i) !== block[i]) return false;
  return true;
}

function appendInteger(out: number[], firstByte: number, prefixBits: number, value: number): void {
  const max = (1 << prefixBits) - 1;
  if (value < max) {
    out.push(firstByte | value);
    return;
  }
  out.push(firstByte | max);
  let rest = value - max;
  for (; rest >= 0x80; rest = Math.floor(rest / 0x80)) out.push((rest % 0x80) | 0x80);
  out.push(rest);
}

function appendString(out: number[], text: string): void {
  appendInteger(out, 0, 7, text.length);
  for (let i = 0; i < text.length; i++) out.push(text.charCodeAt(i) & 0xff);
}

/** Appends a literal field. `indexing` is 0 for "without indexing" or 0x40 for "with incremental indexing". */
function appendLiteral(out: number[], name: string, value: string, indexing: 0 | 0x40): void {
  const index = STATIC.findIndex(([known]) => known === name) + 1;
  appendInteger(out, indexing, indexing === 0 ? 4 : 6, index);
  if (index === 0) appendString(out, name);
  appendString(out, value);
}

function staticIndex(name: string, value: string): number {
  return STATIC.findIndex((entry) => entry[0] === name && entry[1] === value) + 1;
}

/** Encodes a block that does not depend on the dynamic table: valid on any connection at any time. */
export function encodeStateless(fields: HeaderList): Buffer {
  const out: number[] = [];
  for (let i = 0; i < fields.length; i += 2) {
    const name = fields[i] as string;
    const value = fields[i + 1] as string;
    const index = staticIndex(name, value);
    if (index > 0) appendInteger(out, 0x80, 7, index);
    else appendLiteral(out, name, value, 0);
  }
  return Buffer.from(out);
}

/** Fields that recur in many responses. {@link HeaderEncoder} adds them to the client's dynamic table. */
export class RepeatedFields {
  readonly fields: HeaderList;
  /** Block that does not depend on the table. */
  readonly stateless: Buffer;

  constructor(...fields: string[]) {
    this.fields = fields;
    this.stateless = encodeStateless(fields);
  }
}

const TABLE_SIZE_ZERO = 0x20;

/**
 * Encodes the header blocks of one connection; they must be sent in the order of the calls. Repeated fields are added to
 * the client's table once and then take one byte each; together they must fit into DEFAULT_TABLE_BYTES. If the client
 * announces a smaller table, the blocks do not use it.
 */
export class HeaderEncoder {
  /** Entries of the client's table, oldest first. */
  readonly #table: string[] = [];
  /** Cached blocks that consist only of table references. */
  readonly #references = new Map<RepeatedFields, Buffer>();
  #usesTable = true;
  #needsSizeUpdate = false;

  /** Handles the table size that the client announced. */
  setPeerTableBytes(bytes: number): void {
    if (bytes >= DEFAULT_TABLE_BYTES || !this.#usesTable) return;
    this.#usesTable = false;
    this.#needsSizeUpdate = true;
  }

  encode(fields: HeaderList | RepeatedFields): Buffer {
    const isRepeated = fields instanceof RepeatedFields;
    if (isRepeated && this.#usesTable) return this.#references.get(fields) ?? this.#encodeWithTable(fields);
    const block = isRepeated ? fields.stateless : encodeStateless(fields);
    if (!this.#needsSizeUpdate) return block;
    this.#needsSizeUpdate = false;
    return Buffer.concat([Buffer.of(TABLE_SIZE_ZERO), block]);
  }

  #encodeWithTable(repeated: RepeatedFields): Buffer {
    const { fields } = repeated;
    const table = this.#table;
    const knownEntries = table.length;
    const out: number[] = [];
    for (let i = 0; i < fields.length; i += 2) {
      const name = fields[i] as string;
      const value = fields[i + 1] as string;
      const entry = `${name}: ${value}`;
      const slot = table.indexOf(entry);
      const index = slot < 0 ? staticIndex(name, value) : STATIC_COUNT + table.length - slot;
      if (index > 0) appendInteger(out, 0x80, 7, index);
      else {
        appendLiteral(out, name, value, 0x40);
        table.push(entry);
      }
    }
    const block = Buffer.from(out);
    // New entries change the index of all others.
    if (table.length > knownEntries) this.#references.clear();
    else this.#references.set(repeated, block);
    return block;
  }
}
