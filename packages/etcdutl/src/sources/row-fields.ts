// The fields of rows beside their keys and values, for an index that then need not read those rows again.
import type { StoredKey } from "@etcd-ts/sources";

// A row has four numbers of eight bytes.
const CREATE_REVISION = 0;
const MOD_REVISION = 1;
const VERSION = 2;
const LEASE = 3;
const WIDTH = 4;
/** One array for all rows would be held twice while it grows. */
const BLOCK_ROWS = 1024;
const NO_VALUE = new Uint8Array(0);

/** Two views of the same memory. */
interface Block {
  readonly numbers: Float64Array;
  readonly integers: BigInt64Array;
}

const offsetOf = (row: number): number => WIDTH * (row % BLOCK_ROWS);

export class RowFields {
  readonly #blocks: Block[] = [];

  set(row: number, { createRevision, modRevision, version, lease }: StoredKey): void {
    const { numbers, integers } = this.#blockOf(row);
    const at = offsetOf(row);
    numbers[at + CREATE_REVISION] = createRevision;
    numbers[at + MOD_REVISION] = modRevision;
    numbers[at + VERSION] = version;
    integers[at + LEASE] = lease;
  }

  get(row: number, key: Uint8Array, valueBytes: number): StoredKey {
    const { numbers, integers } = this.#blockOf(row);
    const at = offsetOf(row);
    return {
      key,
      createRevision: numbers[at + CREATE_REVISION]!,
      modRevision: numbers[at + MOD_REVISION]!,
      version: numbers[at + VERSION]!,
      value: NO_VALUE,
      lease: integers[at + LEASE]!,
      valueBytes,
    };
  }

  move({ from, to }: Readonly<Record<"from" | "to", number>>): void {
    if (from !== to) this.set(to, this.get(from, NO_VALUE, 0));
  }

  #blockOf(row: number): Block {
    while (row >= BLOCK_ROWS * this.#blocks.length) {
      const numbers = new Float64Array(WIDTH * BLOCK_ROWS);
      this.#blocks.push({ numbers, integers: new BigInt64Array(numbers.buffer) });
    }
    return this.#blocks[Math.floor(row / BLOCK_ROWS)]!;
  }
}
