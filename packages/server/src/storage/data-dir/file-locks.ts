/**
 * Detects file locks of other programs. A real etcd locks its database and WAL segments. Node cannot lock files, but
 * Linux lists all locks by inode in `/proc/locks`. On other systems, a running etcd is not detected.
 */
import fs from "node:fs/promises";
import path from "node:path";
import { hasCode } from "../file-system.ts";
import type { LockTarget } from "./lock.ts";

/** Returns an error message for the first of the member's files that another program has locked. */
export async function findLockedFile(target: LockTarget): Promise<string | undefined> {
  if (process.platform !== "linux") return undefined;
  let table: string;
  try {
    table = await fs.readFile("/proc/locks", "latin1");
  } catch {
    return undefined;
  }
  const locked = parseProcLocks(table);
  if (locked.size === 0) return undefined;
  const files = [path.join(target.memberDir, "snap", "db")];
  try {
    for (const name of await fs.readdir(target.walDir)) files.push(path.join(target.walDir, name));
  } catch (error) {
    if (!hasCode(error, "ENOENT")) throw error;
  }
  for (const file of files) {
    try {
      const { dev, ino } = await fs.stat(file, { bigint: true });
      const pid = locked.get(`${deviceText(dev)}:${ino}`);
      if (pid !== undefined) return `${file} is locked by another process${pid === "-1" ? "" : ` (pid ${pid})`}`;
    } catch (error) {
      if (!hasCode(error, "ENOENT")) throw error;
    }
  }
  return undefined;
}

/** Parses write locks on whole files: `maj:min:inode` -> pid (-1 for open file description locks). */
export function parseProcLocks(table: string): Map<string, string> {
  const locked = new Map<string, string>();
  for (const line of table.split("\n")) {
    const match = /^\d+: (?:FLOCK|OFDLCK) +\w+ +WRITE +(-?\d+) ([0-9a-f]+:[0-9a-f]+:\d+) /.exec(line);
    if (match) locked.set(match[2] as string, match[1] as string);
  }
  return locked;
}

/** Formats a device number as in `/proc/locks`: major and minor in hex, at least two digits each. */
function deviceText(dev: bigint): string {
  const major = ((dev >> 8n) & 0xfffn) | ((dev >> 32n) & ~0xfffn);
  const minor = (dev & 0xffn) | ((dev >> 12n) & ~0xffn);
  return `${major.toString(16).padStart(2, "0")}:${minor.toString(16).padStart(2, "0")}`;
}
