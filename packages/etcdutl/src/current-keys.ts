// The current state of some keys of a database. Memory holds only the keys; what is kept of each goes to a spool.
import type { CommandContext } from "./context.ts";
import { type Change, type DatabaseFacts, readChanges } from "./database.ts";
import { KeyTable } from "./key-table.ts";
import { ValueSpool } from "./value-spool.ts";

/** Offsets into the numbers that KeyTable stores per key. The revision of a deleted key is 0. */
const REVISION = 0;
const POSITION = 1;
const LENGTH = 2;

export interface Found {
  readonly key: Buffer;
  /** What `keep` has returned for the last change. */
  readonly value: Buffer;
  /** Revision of the last change. */
  readonly revision: number;
}

export interface CurrentKeys extends DatabaseFacts, Disposable {
  /** Visits the keys that exist, in order. */
  forEach(visit: (found: Found) => void): void;
}

export interface IndexedKeys extends CurrentKeys {
  /** Returns the keys that exist, by their position in byte order. */
  sorted(): { readonly length: number; keyAt(position: number): Uint8Array; at(position: number): Found };
}

/** @param keep returns the bytes to keep of a put */
export async function readCurrentKeys(
  context: CommandContext,
  source: string,
  { key: name, isPrefix }: { readonly key: Uint8Array; readonly isPrefix: boolean },
  keep: (change: Change) => Uint8Array,
): Promise<IndexedKeys> {
  const wanted = Buffer.from(name);
  const table = new KeyTable(3);
  const values = new ValueSpool();
  const dispose = (): void => values[Symbol.dispose]();
  const facts = await readChanges(context, source, (change) => {
    const { key, revision, isDeletion } = change;
    if (!wanted.equals(isPrefix ? key.subarray(0, wanted.length) : key)) return;
    const at = table.at(key);
    const kept = keep(change);
    table.numbers[at + REVISION] = isDeletion ? 0 : revision;
    table.numbers[at + POSITION] = values.add(kept);
    table.numbers[at + LENGTH] = kept.length;
  }).catch((error: unknown) => {
    dispose();
    throw error;
  });
  const sorted: IndexedKeys["sorted"] = () => {
    const order = table.sorted().filter((at) => table.numbers[at + REVISION] !== 0);
    const keyAt = (index: number): Uint8Array => table.keyAt(order[index] as number);
    const at = (index: number): Found => {
      const [revision = 0, position = 0, length = 0] = table.numbers.subarray(order[index], (order[index] ?? 0) + 3);
      return { key: Buffer.from(keyAt(index)), value: values.read(position, length), revision };
    };
    return { length: order.length, keyAt, at };
  };
  const forEach = (visit: (found: Found) => void): void => {
    const { length, at } = sorted();
    for (let index = 0; index < length; index++) visit(at(index));
  };
  return { ...facts, forEach, sorted, [Symbol.dispose]: dispose };
}
