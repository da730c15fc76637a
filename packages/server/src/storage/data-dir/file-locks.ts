/**
 * Detects a running original etcd by its locks: flock(2) on the database, and one on each WAL segment in use.
 *
 * Node cannot lock files. On Linux, `flock(1)` tries the lock, which works across containers and NFS. `/proc/locks`
 * names the holder, and stands in where there is no `flock`; it omits other machines, and flock(2) locks of other PID
 * namespaces. On macOS, the BSDs and Windows, a flag of open(2) tries the lock.
 */
import { spawnSync } from "node:child_process";
import fs from "node:fs/promises";
import path from "node:path";
import { hasCode } from "../file-system.ts";
import type { LockTarget } from "./lock.ts";

/** Flags that make open() fail on a locked file: O_SHLOCK, O_EXLOCK, and libuv's UV_FS_O_EXLOCK. Node exports none. */
const O_SHLOCK = 0x10;
const O_EXLOCK = 0x20;
const WINDOWS_EXCLUSIVE = 0x10000000;
/** Types in statfs(2) on Linux: SMB, CIFS, SMB2. */
const SMB_FILE_SYSTEMS = [0x517b, 0xff534d42, 0xfe534d42];
/** File systems that other machines may share: also NFS, Ceph, FUSE, 9p. */
const SHARED_FILE_SYSTEMS = [...SMB_FILE_SYSTEMS, 0x6969, 0x00c36400, 0x65735546, 0x01021997];
const FIRST_PID_NAMESPACE = "pid:[4026531836]";

/** Returns an error message if another program has locked one of the member's files, or if that cannot be ruled out. */
export async function findLockedFile(target: LockTarget): Promise<string | undefined> {
  const database = path.join(target.memberDir, "snap", "db");
  const segments = ((await unlessMissing(fs.readdir(target.walDir))) ?? []).map((n) => path.join(target.walDir, n));
  const table = await fs.readFile("/proc/locks", "latin1").then(parseProcLocks, () => undefined);
  let hasLockedInode = false;
  for (const file of table?.size ? [database, ...segments] : []) {
    const stats = await unlessMissing(fs.stat(file, { bigint: true }));
    if (!stats || !table) continue;
    const pid = table.get(`${deviceText(stats.dev)}:${stats.ino}`);
    if (pid !== undefined) return `${file} is locked by another process${pid === "-1" ? "" : ` (pid ${pid})`}`;
    // On btrfs and overlayfs, the table has another device number than stat(2).
    hasLockedInode ||= [...table.keys()].some((key) => key.endsWith(`:${stats.ino}`));
  }

  if ((await boltDatabaseOf(target)) === undefined) return undefined;
  const handle = await openLocked(database);
  if (handle === "taken") return `${database} is locked by another process`;
  if (handle) return void (await handle.close());
  if (table && !hasLockedInode && (await wouldBeListed(database, segments))) return undefined;
  return (
    `cannot tell whether an etcd is running on ${database}: ` +
    (table ? "install flock (util-linux)" : "mount /proc, or install flock (util-linux)")
  );
}

function unlessMissing<T>(result: Promise<T>): Promise<T | undefined> {
  return result.catch((error) => (hasCode(error, "ENOENT") ? undefined : Promise.reject(error)));
}

/** Returns the member's bbolt file. No etcd runs without one; this server leaves a link to its own in that place. */
export async function boltDatabaseOf({ memberDir }: LockTarget): Promise<string | undefined> {
  const real = await unlessMissing(fs.realpath(path.join(memberDir, "snap", "db")));
  return real === undefined || real.endsWith(".lmdb") || !(await fs.stat(real)).isFile() ? undefined : real;
}

/**
 * Opens a file with a shared lock, which lasts until it is closed. Returns `taken` if another process prevents that, and
 * undefined if it cannot try.
 * @param options.writes open it for writing too, if the user may
 * @param options.isExclusive take an exclusive lock instead
 */
export async function openLocked(
  file: string,
  { writes = false, isExclusive = false } = {},
): Promise<fs.FileHandle | "taken" | undefined> {
  const isLinux = process.platform === "linux";
  const bsdFlags = (isExclusive ? O_EXLOCK : O_SHLOCK) | fs.constants.O_NONBLOCK;
  const flags = process.platform === "win32" ? WINDOWS_EXCLUSIVE : isLinux ? 0 : bsdFlags;
  let handle: fs.FileHandle;
  try {
    handle = await fs.open(file, (writes ? fs.constants.O_RDWR : fs.constants.O_RDONLY) | flags);
  } catch (error) {
    if (hasCode(error, "EAGAIN") || hasCode(error, "EBUSY")) return "taken";
    // A user who may not read the database may still look at the other files.
    if (hasCode(error, "EACCES")) return writes ? openLocked(file) : undefined;
    throw error;
  }
  if (!isLinux) return handle;
  // The lock belongs to the open file, so it outlasts flock(1).
  const { status, stderr } = spawnSync("flock", ["-n", isExclusive ? "-x" : "-s", "0"], {
    stdio: [handle.fd, "ignore", "pipe"],
    env: { PATH: ["/usr/bin:/bin", process.env["PATH"]].filter(Boolean).join(":") },
  });
  if (status === 0) return handle;
  await handle.close();
  return status === 1 && stderr.length === 0 ? "taken" : undefined;
}

export async function isOnSmb(file: string): Promise<boolean> {
  const found = await fs.statfs(path.dirname(file)).catch(() => undefined);
  return found !== undefined && SMB_FILE_SYSTEMS.includes(found.type >>> 0);
}

/** Returns whether `/proc/locks` would list a lock of an etcd on these files. Every namespace sees those on segments. */
async function wouldBeListed(database: string, segments: readonly string[]): Promise<boolean> {
  if (SHARED_FILE_SYSTEMS.includes((await fs.statfs(database)).type >>> 0)) return false;
  if (segments.some((file) => file.endsWith(".wal"))) return true;
  return (await fs.readlink("/proc/self/ns/pid").catch(() => "")) === FIRST_PID_NAMESPACE;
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
