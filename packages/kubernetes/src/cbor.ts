// Decodes the CBOR (RFC 8949) in which the API server can store custom resources. Kubernetes writes strings and field
// names as byte strings, and marks real bytes with a tag that asks for base64.
import { exact, type KubernetesJson, textOf } from "./values.ts";

/** The tag "self-described CBOR", with which each stored value starts. */
export const CBOR_PREFIX = Uint8Array.of(0xd9, 0xd9, 0xf7);

const ENCODING_TAGS: ReadonlyMap<bigint, BufferEncoding> = new Map([
  [21n, "base64url"],
  [22n, "base64"],
  [23n, "hex"],
]);
const SIMPLE_VALUES: ReadonlyMap<number, KubernetesJson> = new Map([
  [20, false],
  [21, true],
  [22, null],
]);

/** @throws RangeError for malformed or too deeply nested bytes, and for values that JSON does not have */
export function decodeCbor(bytes: Uint8Array): KubernetesJson {
  const reader = new CborReader(bytes);
  const value = reader.value();
  if (!reader.isAtEnd) throw new RangeError("bytes after the end of the CBOR value");
  return value;
}

class CborReader {
  readonly #bytes: Buffer;
  #at = 0;

  constructor(bytes: Uint8Array) {
    this.#bytes = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  }

  get isAtEnd(): boolean {
    return this.#at === this.#bytes.length;
  }

  /** @param encoding of byte strings, if a tag has asked for one */
  value(encoding?: BufferEncoding): KubernetesJson {
    const head = this.#take(1).readUInt8();
    const [major, info] = [head >> 5, head & 31];
    if (major === 7) return this.#simple(info);
    const argument = this.#argument(info);
    switch (major) {
      case 0:
        return exact(argument);
      case 1:
        return exact(-1n - argument);
      case 2:
      case 3: {
        const content = this.#take(Number(argument));
        return major === 2 && encoding ? content.toString(encoding) : textOf(content);
      }
      case 4:
        return this.#repeat(argument, () => this.value(encoding));
      case 5:
        return Object.fromEntries(this.#repeat(argument, () => [this.#key(), this.value(encoding)] as const));
      default:
        return this.value(ENCODING_TAGS.get(argument) ?? encoding);
    }
  }

  #key(): string {
    const key = this.value();
    if (typeof key !== "string") throw new RangeError("a CBOR key that is no string");
    return key;
  }

  /** Allocates nothing in advance, because `count` may be far more than the bytes hold. */
  #repeat<T>(count: bigint, read: () => T): T[] {
    const items: T[] = [];
    while (items.length < count) items.push(read());
    return items;
  }

  #argument(info: number): bigint {
    if (info < 24) return BigInt(info);
    // Kubernetes writes no indefinite lengths.
    if (info > 27) throw new RangeError("an indefinite or reserved CBOR length");
    const field = this.#take(2 ** (info - 24));
    return info === 27 ? field.readBigUInt64BE() : BigInt(field.readUIntBE(0, field.length));
  }

  #simple(info: number): KubernetesJson {
    if (info === 25) return finite(halfFloat(this.#take(2).readUInt16BE()));
    if (info === 26) return finite(this.#take(4).readFloatBE());
    if (info === 27) return finite(this.#take(8).readDoubleBE());
    const value = SIMPLE_VALUES.get(info);
    if (value === undefined) throw new RangeError("a CBOR value that JSON does not have");
    return value;
  }

  #take(length: number): Buffer {
    if (length > this.#bytes.length - this.#at) throw new RangeError("the CBOR value is cut off");
    this.#at += length;
    return this.#bytes.subarray(this.#at - length, this.#at);
  }
}

function finite(value: number): number {
  if (!Number.isFinite(value)) throw new RangeError("a CBOR number that JSON does not have");
  return value;
}

/** Decodes 16 bits: a sign, 5 bits of exponent and 10 of fraction. Infinities become NaN. */
function halfFloat(bits: number): number {
  const [exponent, fraction] = [(bits >> 10) & 31, bits & 1023];
  if (exponent === 31) return Number.NaN;
  const magnitude = exponent === 0 ? fraction * 2 ** -24 : (1024 + fraction) * 2 ** (exponent - 25);
  return bits >> 15 ? -magnitude : magnitude;
}
