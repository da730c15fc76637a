/**
 * Creates the files of an LMDB environment before LMDB opens them, so that a full disk results in a normal error.
 *
 * LMDB extends its lock file without allocating blocks and then writes to it through a memory map; on a full disk, this
 * raises SIGBUS, either immediately or when a later reader touches the next page. And if LMDB fails to create the data
 * file, the process gets a SIGSEGV, because lmdb's open then uses freed memory.
 */
import fs from "node:fs";
import { writeFileAtomically } from "../../lib/atomic-file.ts";
import { errnoText } from "../../lib/go-errors.ts";
import type { Logger } from "../../lib/log.ts";
import { convertFreeList } from "../lmdb/free-list.ts";
import { emptyLmdbFile } from "../lmdb/writer.ts";

/** LMDB needs 65,744 bytes for the configured number of readers; a larger file just has more slots. */
const LOCK_FILE_BYTES = 72 * 1024;
const PERMISSIONS = 0o600;

/**
 * Must be called before the first thread of the process opens the environment, and never while it is open. Each call
 * checks the form of the list of free pages, because an earlier release may have run in between.
 */
export function prepareEnvironmentFiles(file: string, logger?: Logger): void {
  // If no process holds the lock file, LMDB reinitializes it, whatever its content.
  write(`${file}-lock`, Buffer.alloc(LOCK_FILE_BYTES));
  if (isMissing(file)) write(file, emptyLmdbFile());

  try {
    if (convertFreeList(file)) logger?.info("converted the list of free pages of an earlier release", { path: file });
  } catch (error) {
    const { syscall } = error as NodeJS.ErrnoException;
    throw syscall === undefined ? error : new Error(`${syscall} ${file}: ${errnoText(error)}`, { cause: error });
  }
}

/** Creates a member's database if there is none. A crash or a full disk leaves either no file or a complete one. */
export function createDatabaseAtomically(file: string): void {
  if (isMissing(file)) writeFileAtomically(file, emptyLmdbFile(), PERMISSIONS);
}

const isMissing = (file: string): boolean => !fs.existsSync(file) || fs.statSync(file).size === 0;

/** Overwrites in place, reusing the file's blocks, so that it also works on a full disk. */
function write(file: string, content: Uint8Array): void {
  const descriptor = fs.openSync(file, fs.constants.O_RDWR | fs.constants.O_CREAT, PERMISSIONS);
  try {
    fs.writeFileSync(descriptor, content);
  } finally {
    fs.closeSync(descriptor);
  }
}
