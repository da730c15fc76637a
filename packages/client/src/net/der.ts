/** Reads ASN.1 in DER, one element after the other. */

export const Tag = {
  boolean: 1,
  integer: 2,
  bits: 3,
  octets: 4,
  oid: 6,
  utcTime: 0x17,
  time: 0x18,
  sequence: 0x30,
} as const;

export interface Element {
  readonly tag: number;
  readonly content: Buffer;
  /** Tag, length and content. */
  readonly whole: Buffer;
}

export class DerReader {
  readonly #bytes: Buffer;
  #at = 0;

  constructor(bytes: Buffer) {
    this.#bytes = bytes;
  }

  /** Tag of the next element; undefined at the end. */
  get tag(): number | undefined {
    return this.#bytes[this.#at];
  }

  #byte(): number {
    const byte = this.#bytes[this.#at++];
    if (byte === undefined) throw new Error("asn1: syntax error: data truncated");
    return byte;
  }

  /** Throws if the element is cut off, or has another tag than `expected`. */
  next(expected?: number): Element {
    const start = this.#at;
    const tag = this.#byte();
    let length = this.#byte();
    if (length >= 0x80) {
      let bytes = length & 0x7f;
      if (bytes === 0 || bytes > 4) throw new Error("asn1: syntax error: length too large");
      for (length = 0; bytes > 0; bytes--) length = length * 256 + this.#byte();
      if (length < 0x80 || this.#bytes[start + 2] === 0) throw new Error("asn1: structure error: non-minimal length");
    }
    const end = this.#at + length;
    if (end > this.#bytes.length) throw new Error("asn1: syntax error: data truncated");
    if (expected !== undefined && tag !== expected) throw new Error("asn1: structure error: tags don't match");
    const content = this.#bytes.subarray(this.#at, end);
    this.#at = end;
    return { tag, content, whole: this.#bytes.subarray(start, end) };
  }

  /** Returns the next element if it has this tag. */
  optional(tag: number): Element | undefined {
    return this.tag === tag ? this.next() : undefined;
  }

  sequence(): DerReader {
    return new DerReader(this.next(Tag.sequence).content);
  }

  /** Reads an object identifier, and returns it with dots. */
  oid(): string {
    const parts: bigint[] = [];
    let part = 0n;
    const { content } = this.next(Tag.oid);
    if (content.length > 128) throw new Error("asn1: structure error: object identifier too long");
    if ((content.at(-1) ?? 0x80) >= 0x80) throw new Error("asn1: syntax error: truncated object identifier");
    for (const byte of content) {
      if (part === 0n && byte === 0x80) throw new Error("asn1: structure error: non-minimal object identifier");
      part = (part << 7n) | BigInt(byte & 0x7f);
      if (byte >= 0x80) continue;
      const first = part < 80n ? part / 40n : 2n;
      parts.push(...(parts.length === 0 ? [first, part - 40n * first] : [part]));
      part = 0n;
    }
    return parts.join(".");
  }
}
