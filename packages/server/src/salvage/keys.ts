/** Numbers the keys and the leases that the files mention, so that facts about them fit into typed arrays. */
import { KeyTable } from "@etcd-ts/formats/key-table";
import { compareBytes } from "../lib/bytes.ts";
import { crc32c } from "../lib/crc32c.ts";
import type { KeyRange } from "../mvcc/index.ts";

export class Keys {
  readonly #table = new KeyTable(1);
  readonly #leaseNumbers = new Map<bigint, number>([[0n, 0]]);
  readonly #leases: bigint[] = [0n];
  #sorted: Uint32Array = new Uint32Array(0);

  get count(): number {
    return this.#table.size;
  }

  idOf(key: Uint8Array): number {
    return this.#table.at(key);
  }

  keyOf(id: number): Uint8Array {
    return this.#table.keyAt(id);
  }

  /** All IDs in the order of their keys. */
  get sorted(): Uint32Array {
    if (this.#sorted.length !== this.count) this.#sorted = this.#table.sorted();
    return this.#sorted;
  }

  /** Returns the positions in {@link sorted} of the first key of a range, and of the first key after it. */
  positionsOf({ start, end }: KeyRange): readonly [from: number, to: number] {
    return [this.#countBelow(start), end === undefined ? this.count : this.#countBelow(end)];
  }

  /** Sets the marks of the IDs whose keys are in one of the ranges. */
  mark(ranges: Iterable<KeyRange>, marks: Uint8Array): void {
    let done = 0;
    for (const [from, to] of [...ranges].map((range) => this.positionsOf(range)).sort((a, b) => a[0] - b[0])) {
      for (done = Math.max(done, from); done < to; done++) marks[this.sorted[done] as number] = 1;
    }
  }

  #countBelow(key: Uint8Array): number {
    const { sorted } = this;
    let [low, high] = [0, sorted.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (compareBytes(this.keyOf(sorted[middle] as number), key) < 0) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** Returns 0 for no lease. */
  numberOfLease(id: bigint): number {
    if (id === 0n) return 0;
    const known = this.#leaseNumbers.get(id);
    if (known !== undefined) return known;
    this.#leaseNumbers.set(id, this.#leases.length);
    return this.#leases.push(id) - 1;
  }

  leaseOf(number: number): bigint {
    return this.#leases[number] as bigint;
  }
}

/** Returns a checksum of what a put stores. */
export const sumOfPut = ({ value, lease }: { readonly value: Uint8Array; readonly lease: bigint }): number =>
  crc32c(value, lease === 0n ? 0 : Number(BigInt.asUintN(32, lease ^ (lease >> 32n))));

/** Returns a number that is the same for a put and the row that it has written. */
export const digestOf = (keyId: number, sum: number): number => (keyId % 2 ** 21) * 2 ** 32 + sum;
