/** A Bloom filter of 32-bit hashes. The six bits of one lie in two adjacent words, and so cost one access to memory. */
import { mixBits } from "@etcd-ts/formats/key-table";

/** The wanted size may come from a damaged header. A smaller filter only gives more false positives. */
const BYTES_MAX = 256 * 2 ** 20;

/** A shift uses only the lowest five bits of its count. */
const threeBits = (bits: number): number => (1 << bits) | (1 << (bits >>> 5)) | (1 << (bits >>> 10));

export class BloomFilter {
  readonly #words: Int32Array;
  readonly #pairsPerHash: number;

  constructor(bytes: number) {
    const pairs = Math.floor(Math.min(bytes, BYTES_MAX) / 8) + 1;
    this.#words = new Int32Array(2 * pairs);
    this.#pairsPerHash = pairs / 2 ** 32;
  }

  /** Returns true if the hash is certainly new. */
  add(hash: number): boolean {
    return this.#lacks(hash, true);
  }

  mayHave(hash: number): boolean {
    return !this.#lacks(hash, false);
  }

  #lacks(hash: number, adds: boolean): boolean {
    const words = this.#words;
    const at = ((hash >>> 0) * this.#pairsPerHash) << 1;
    const bits = mixBits(hash);
    const first = (words[at] as number) | threeBits(bits);
    const second = (words[at + 1] as number) | threeBits(bits >>> 15);
    if (first === words[at] && second === words[at + 1]) return false;
    if (adds) {
      words[at] = first;
      words[at + 1] = second;
    }
    return true;
  }
}
