/**
 * Holds the original etcd's lock on `member/snap/db` during an offline job, so that an etcd that starts meanwhile waits.
 *
 * That etcd has opened the file before it waits. If the job gives the name to another file, the etcd would go on with the
 * deleted one, and lose its writes at its next start. So a file with a waiting process gets the new content and keeps
 * its name. A file that has lost its name is made unreadable: an etcd that was not seen fails once, and loses nothing.
 */
import fs from "node:fs/promises";
import path from "node:path";
import { type FileSystem, writeFully } from "../file-system.ts";
import { writeAndSync } from "../pages/page-output.ts";
import { requireReplaceable } from "./access.ts";
import { boltDatabaseOf, openLocked } from "./file-locks.ts";
import { type DataDirLock, DataDirLockedError, type LockTarget, lockDataDir, lockOrCheck } from "./lock.ts";

/** Covers both meta pages at bbolt's largest page size. */
const HEAD_BYTES = 128 * 1024;
const COPY_BYTES = 4 * 1024 * 1024;

export interface JobLock extends DataDirLock {
  /** Durably gives the name of the database to a new file in its directory. */
  replaceDatabase(from: string, to: string, files: FileSystem): Promise<void>;
}

/** Locks a member for a job that changes its files. Rejects with DataDirLockedError if it is in use. */
export async function lockForWriting(target: LockTarget): Promise<JobLock> {
  for (const name of ["db", "db.lmdb"]) requireReplaceable(path.join(target.memberDir, "snap", name));
  return lockForPatching(target);
}

/** Like {@link lockForWriting}, for a job that changes the database in place, so that it keeps its owner. */
export const lockForPatching = async (target: LockTarget): Promise<JobLock> =>
  withDatabaseLock(await lockDataDir(target), target, true);

/** Like {@link lockForWriting}, and also works in a directory that the user cannot write to. */
export const lockForReading = async (target: LockTarget): Promise<DataDirLock> =>
  withDatabaseLock(await lockOrCheck(target), target, false);

async function withDatabaseLock(directory: DataDirLock, target: LockTarget, writes: boolean): Promise<JobLock> {
  const held: fs.FileHandle[] = [];
  const hold = async (file: string): Promise<void> => {
    const handle = await openLocked(file, { writes });
    if (handle === "taken") throw new DataDirLockedError(`${file} is locked by another process`);
    if (handle) held.push(handle);
  };
  const release = async (): Promise<void> => {
    for (const handle of held.splice(0)) {
      if (writes) await spoilIfDeleted(handle);
      await handle.close();
    }
    await directory.release();
  };
  try {
    const database = await boltDatabaseOf(target);
    // Windows cannot replace a file that is open.
    if (database !== undefined && process.platform !== "win32") await hold(database);
  } catch (error) {
    await release();
    throw error;
  }
  return {
    release,
    [Symbol.asyncDispose]: release,
    setDirectory: (memberDir) => directory.setDirectory(memberDir),
    async replaceDatabase(from, to, files) {
      const rename = async (source: string): Promise<void> => {
        await files.rename(source, to);
        await files.syncDirectory(path.dirname(to));
      };
      const [old] = held;
      if (old) await hold(from);
      if (!old || !(await isAwaited(old))) return rename(from);
      // The name has a complete database at every step.
      const awaited = `${to}.tmp.awaited`;
      await fs.link(to, awaited);
      await rename(from);
      await overwrite(awaited, to, files);
      await rename(awaited);
    },
  };
}

/** Returns whether another process has the file open for writing, as far as /proc shows it. */
async function isAwaited(handle: fs.FileHandle): Promise<boolean> {
  const { dev, ino } = await handle.stat({ bigint: true });
  const list = (dir: string): Promise<string[]> => fs.readdir(dir).catch(() => []);
  const name = path.basename(await fs.readlink(`/proc/self/fd/${handle.fd}`).catch(() => ""));
  const own = await fs.readlink("/proc/self").catch(() => "");
  const isWriter = async (link: string): Promise<boolean> => {
    // The name comes first: stat(2) of another file could hang on its file system.
    if (path.basename(await fs.readlink(link)) !== name) return false;
    const [file, { mode }] = [await fs.stat(link, { bigint: true }), await fs.lstat(link)];
    return file.dev === dev && file.ino === ino && (mode & fs.constants.S_IWUSR) !== 0;
  };
  for (const pid of await list("/proc")) {
    if (!/^\d+$/.test(pid) || pid === own) continue;
    const checks = (await list(`/proc/${pid}/fd`)).map((fd) => isWriter(`/proc/${pid}/fd/${fd}`).catch(() => false));
    if ((await Promise.all(checks)).includes(true)) return true;
  }
  return false;
}

/** Copies `source` into the existing file, its meta pages last: until then, no etcd can take it for a database. */
async function overwrite(file: string, source: string, files: FileSystem): Promise<void> {
  const from = await fs.open(source);
  try {
    const { size } = await from.stat();
    const buffer = Buffer.alloc(COPY_BYTES);
    await writeAndSync(await files.open(file, "write"), async (to) => {
      const copy = async (start: number, end: number): Promise<void> => {
        for (let at = start; at < end; ) {
          const { bytesRead } = await from.read(buffer, 0, Math.min(COPY_BYTES, end - at), at);
          if (bytesRead === 0) throw new Error(`${source} ends early`);
          await writeFully(to, buffer, bytesRead, at);
          at += bytesRead;
        }
      };
      await writeFully(to, buffer, HEAD_BYTES, 0);
      await copy(HEAD_BYTES, size);
      await to.truncate(size);
      await to.datasync();
      await copy(0, Math.min(HEAD_BYTES, size));
    });
  } finally {
    await from.close();
  }
}

/** The job has succeeded or failed by now, so an error here changes nothing about its result. */
async function spoilIfDeleted(handle: fs.FileHandle): Promise<void> {
  try {
    if ((await handle.stat()).nlink === 0) await handle.write(Buffer.alloc(HEAD_BYTES), 0, HEAD_BYTES, 0);
  } catch {
    // The user may not write to it.
  }
}
