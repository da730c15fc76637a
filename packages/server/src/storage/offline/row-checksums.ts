/** Samples the rows of a database, for comparing two directories whose logs share no entry. */
import { crc32 } from "node:zlib";
import { kindOfFile, openStore, type Store } from "../convert/store.ts";
import { revisionKey, tombstoneKey } from "../schema/revision.ts";
import { betweenCommits } from "./running-rows.ts";

/** Revisions that are compared, up to the newest of each directory. */
const COMPARED_REVISIONS = 64;

/** A checksum of the first row of a revision. A revision that was compacted has none. */
export type RowChecksums = ReadonlyMap<number, number>;

function checksumsIn(store: Pick<Store, "get">, newest: number): [number, number][] {
  const checksums: [number, number][] = [];
  for (let main = newest; main > Math.max(0, newest - COMPARED_REVISIONS); main--) {
    const row = store.get("key", revisionKey(main, 0)) ?? store.get("key", tombstoneKey(main, 0));
    if (row) checksums.push([main, crc32(row)]);
  }
  return checksums;
}

/**
 * Returns none if the database cannot be read, which proves nothing. It may be that of a running member.
 * @param revisions the newest revision of each compared directory
 */
export function rowChecksums(database: string, revisions: readonly number[]): RowChecksums {
  const read = (store: Pick<Store, "get">): RowChecksums =>
    new Map([...new Set(revisions)].flatMap((newest) => checksumsIn(store, newest)));
  try {
    if (kindOfFile(database) === "bbolt") return betweenCommits(database, read);
    using store = openStore(database, "lmdb");
    return read(store);
  } catch {
    return new Map();
  }
}
