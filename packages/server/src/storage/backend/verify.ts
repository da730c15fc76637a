/**
 * Checks an LMDB file before LMDB opens it. LMDB does not check its file: if it is truncated or has another format, a
 * signal kills the process without any message. So this module checks both meta pages. If the file is shorter than they
 * say, it also checks that all used pages exist. Free pages may be missing, because LMDB does not write a page that was
 * allocated and freed in the same commit.
 *
 * The file must not be written meanwhile, because a commit reuses pages.
 */
import fs from "node:fs";
import { hasCode } from "../file-system.ts";
import { LmdbFileError } from "../lmdb/format.ts";
import { requireKnownFormat } from "../lmdb/format-version.ts";
import { LmdbFile, readMetas, TreeCursor } from "../lmdb/walk.ts";

/** Throws unless every page that the trees refer to is in the file. */
function requireUsedPages(file: string, fd: number, fileBytes: number): void {
  try {
    const lmdb = new LmdbFile(file, fd);
    for (const [name, tree] of [["free pages", lmdb.meta.free] as const, ...lmdb.tables]) {
      const rows = new TreeCursor(lmdb, tree, 0, name);
      while (rows.next());
    }
  } catch (error) {
    if (!(error instanceof LmdbFileError)) throw error;
    throw new Error(`backend file ${file} is truncated: it has ${fileBytes} bytes; ${error.message}`);
  }
}

/** Throws if the lock file is unusable, which would crash LMDB. Does not open it: close() would release its locks. */
function verifyLockFile(file: string): void {
  try {
    if (!fs.statSync(file).isFile()) throw new Error("not a regular file");
    fs.accessSync(file, fs.constants.R_OK | fs.constants.W_OK);
  } catch (error) {
    if (hasCode(error, "ENOENT")) return;
    throw new Error(`cannot use the backend's lock file ${file}: ${(error as Error).message}`, { cause: error });
  }
}

/** Throws if the file exists, is not empty, and LMDB could crash on it or this release does not know its format. */
export function verifyBackendFile(file: string): void {
  verifyLockFile(`${file}-lock`);
  let fd: number;
  try {
    fd = fs.openSync(file, "r");
  } catch (error) {
    if (hasCode(error, "ENOENT")) return;
    throw error;
  }
  try {
    const stat = fs.fstatSync(fd);
    if (!stat.isFile()) throw new Error(`backend file ${file} is not a regular file`);
    const fileBytes = stat.size;
    if (fileBytes === 0) return;
    const { both, newest, pageBytes } = readMetas(file, fd);
    if (both.includes(undefined)) throw new Error(`backend file ${file} is not an LMDB file, or its head is damaged`);
    if ((newest.lastPage + 1) * pageBytes > fileBytes) requireUsedPages(file, fd, fileBytes);
    requireKnownFormat(file, new LmdbFile(file, fd));
  } finally {
    fs.closeSync(fd);
  }
}
