/** Stages faults in the list of free pages of a closed LMDB file. */
import fs from "node:fs";
import { assert } from "../../lib/assert.ts";
import { LmdbFile, TreeCursor } from "../lmdb/walk.ts";

/** Overwrites 64-bit numbers from the position on that `locate` returns with them. */
export function patchNumbers(file: string, locate: (lmdb: LmdbFile) => readonly [number, readonly number[]]): void {
  using lmdb = new LmdbFile(file);
  const [position, numbers] = locate(lmdb);
  const content = fs.readFileSync(file);
  for (const [i, number] of numbers.entries()) content.writeBigInt64LE(BigInt(number), position + 8 * i);
  fs.writeFileSync(file, content);
}

/** Overwrites the start of the newest record, beginning with its count. `used` is the root of `key`. */
export function patchFreeRecord(file: string, numbersOf: (pages: { used: number; free: number }) => number[]): void {
  patchNumbers(file, (lmdb) => {
    let last: { position: number; numbers: number[] } | undefined;
    for (const rows = new TreeCursor(lmdb, lmdb.meta.free, 0, ""); rows.next(); ) {
      const numbers = Array.from({ length: rows.value.length / 8 }, (_, i) => Number(rows.value.readBigInt64LE(8 * i)));
      last = { position: rows.valuePosition, numbers };
    }
    const used = lmdb.tables.get("key")?.root;
    const free = last?.numbers.slice(1).find((number) => number > 0);
    assert(last && used && free, "the file needs keys and free pages");
    const numbers = numbersOf({ used, free });
    assert(numbers.length <= last.numbers.length, "the record is too short");
    return [last.position, numbers];
  });
}

export const listUsedPageAsFree = (file: string): void => patchFreeRecord(file, ({ used }) => [1, used]);
