import { LmdbFileError } from "../lmdb/format.ts";
import { LmdbFile } from "../lmdb/walk.ts";
import { LmdbCheck, type PageCounts } from "../offline/verify/lmdb-file.ts";

function stop(problem: string): never {
  throw new LmdbFileError(problem);
}

/** Accounts for every page of a file. Throws for any damage, such as a page that is used or listed twice. */
export function countLmdbPages(file: string): PageCounts {
  using lmdb = new LmdbFile(file);
  const check = new LmdbCheck(
    file,
    lmdb,
    { note: () => {}, doubts: () => false, repairable: stop, lost: stop },
    () => {},
  );
  check.metas();
  check.sums((table, { page }) => stop(`a row of ${table} has a wrong checksum (page ${page})`));
  for (const problem of check.freeList()) stop(problem);
  for (const { problem } of check.commitProblems) stop(problem);
  return check.pageCounts;
}
