/** Stages faults in the list of free pages of a closed LMDB file. */
import fs from "node:fs";
import { assert } from "../../lib/assert.ts";
import { decodeFreeRecord } from "../lmdb/free-list.ts";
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
    for (const rows = new TreeCursor(lmdb, lmdb.meta.free, 0, ""); rows.next();) {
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

/** Rewrites each record in place as lmdb 3 would store it: in ascending order, with runs and gaps. */
export function useFormOfLmdb3(file: string): void {
  using lmdb = new LmdbFile(file);
  const content = fs.readFileSync(file);
  for (const records = new TreeCursor(lmdb, lmdb.meta.free, 0, ""); records.next();) {
    const pages = decodeFreeRecord(records, lmdb.meta.lastPage)
      .runs.map(({ first }) => first)
      .reverse();
    const entries: number[] = [];
    for (let first = pages[0]; first !== undefined; first = pages[entries.length]) {
      let count = 1;
      while (pages[entries.length + count] === first + count) count++;
      entries.push(...(count === 1 ? [first] : [-count, first, ...Array<number>(count - 2).fill(0)]));
    }
    for (const [i, entry] of entries.entries())
      content.writeBigInt64LE(BigInt(entry), records.valuePosition + 8 + 8 * i);
  }
  fs.writeFileSync(file, content, { flag: "r+", flush: true });
}
