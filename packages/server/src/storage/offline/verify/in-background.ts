/** Checks a database in another thread, so that a start can read its log meanwhile. */
import fs from "node:fs";
import { TaskThread, THREAD_BYTES_MIN } from "../../convert/tasks.ts";
import { isDamage } from "../../convert/store.ts";
import { requireKnownFormat } from "../../lmdb/format-version.ts";
import { LmdbFile } from "../../lmdb/walk.ts";
import { findLmdbDamage, type LmdbDamage } from "./lmdb-file.ts";

/** Like {@link findLmdbDamage}. For the file of a later release, it throws before it returns. */
export function startFindingDamage(file: string, hasThreads: boolean): Promise<LmdbDamage | undefined> {
  if (!hasThreads || fs.statSync(file).size < THREAD_BYTES_MIN || !hasKnownFormat(file)) {
    return Promise.resolve(findLmdbDamage(file));
  }
  return new TaskThread<LmdbDamage | undefined>({ kind: "findDamage", path: file }).result;
}

function hasKnownFormat(file: string): boolean {
  try {
    using lmdb = new LmdbFile(file);
    requireKnownFormat(file, lmdb);
    return true;
  } catch (error) {
    if (isDamage(error)) return false;
    throw error;
  }
}
