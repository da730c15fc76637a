/**
 * Gives a finished file its final name, durably. The caller writes the file under a temporary name, and syncs it.
 *
 * A failed rename or link may still have changed the disk. NFS can repeat a request that has succeeded, and report the
 * error of the repetition. SMB and some FUSE file systems delete or overwrite the target first, and fail afterwards.
 * So each failure is followed by a look at both names, and only that decides what happens to the new file.
 */
import fs from "node:fs";
import fsPromises from "node:fs/promises";
import path from "node:path";
import { promisify } from "node:util";
import { errnoText } from "../go/errno.ts";

/** The system has no way to sync a directory, or the user may write to the directory without reading it. */
const CANNOT_SYNC = ["EINVAL", "ENOTSUP", "ENOSYS", "EBADF", "EACCES", "EPERM", "EISDIR"];
/** How file systems refuse to rename a file that is open. */
const IS_OPEN = ["EACCES", "EPERM", "EBUSY", "ETXTBSY"];
/** The file system has no rename, like some mounted buckets. */
const CANNOT_RENAME = ["ENOSYS", "ENOTSUP", "EPERM"];

const codeOf = (error: unknown): string => (error as NodeJS.ErrnoException | undefined)?.code ?? "";

/** The operations on names; tests replace them to inject faults. */
export interface Names {
  rename(from: string, to: string): Promise<void>;
  syncDirectory(dir: string): Promise<void>;
}

/** Makes the names in a directory durable. Does nothing where that is impossible, as on Windows and some shares. */
export async function syncDirectory(dir: string): Promise<void> {
  if (process.platform === "win32") return;
  try {
    // A descriptor, because the FileHandle of Yarn's Plug'n'Play has no sync().
    const descriptor = await promisify(fs.open)(dir, "r");
    await promisify(fs.fsync)(descriptor).finally(() => promisify(fs.close)(descriptor));
  } catch (error) {
    if (!CANNOT_SYNC.includes(codeOf(error))) throw error;
  }
}

/** Makes the content of a file durable. Does nothing on a file system that has no such call, like some mounted buckets. */
export async function syncFile(descriptor: number): Promise<void> {
  await promisify(fs.fsync)(descriptor).catch((error: unknown) => {
    if (codeOf(error) !== "EINVAL") throw error;
  });
}

const systemNames: Names = { rename: (from, to) => fsPromises.rename(from, to), syncDirectory };

/** A rename has failed, and its target is gone or unreadable. Nobody may remove {@link kept}. */
export class LastCopyError extends Error {
  override readonly name = "LastCopyError";
  /** The complete new file. */
  readonly kept: string;
  readonly target: string;

  constructor({ kept, target }: Pick<LastCopyError, "kept" | "target">, cause: unknown) {
    const state = `The old file may be lost, so the complete new one was kept as ${kept}`;
    super(`could not replace ${target}: ${errnoText(cause)}. ${state}`, { cause });
    this.kept = kept;
    this.target = target;
  }
}

/** Returns the {@link LastCopyError} that is this error or one of its causes. */
export function lastCopyOf(error: unknown): LastCopyError | undefined {
  if (error instanceof LastCopyError) return error;
  return error instanceof Error ? lastCopyOf(error.cause) : undefined;
}

export interface RenameOptions {
  readonly files?: Names | undefined;
  /** Closes the caller's descriptors of both files. Called before a second attempt, if they may have been the obstacle. */
  readonly closeFiles?: () => Promise<void>;
  /** The name for a file that must be kept, if the next run would remove it under its temporary name. */
  readonly keepAs?: string;
}

/** Inode numbers are left out, because they can change on FUSE. */
type Sighting = Pick<fs.BigIntStats, "size" | "mtimeNs"> | "missing" | "unknown";

const sightingOfError = (error: unknown): Sighting =>
  ["ENOENT", "ENOTDIR"].includes(codeOf(error)) ? "missing" : "unknown";

function look(file: string): Sighting {
  try {
    return fs.lstatSync(file, { bigint: true });
  } catch (error) {
    return sightingOfError(error);
  }
}

/** A share answers stat(2) from its cache, but asks its server when a file is opened. */
function lookAfresh(file: string): Sighting {
  try {
    if (fs.lstatSync(file).isFile()) fs.closeSync(fs.openSync(file, "r"));
  } catch (error) {
    if (codeOf(error) === "ENOENT") return "missing";
  }
  return look(file);
}

const hasSameSize = (a: Sighting, b: Sighting): boolean =>
  typeof a === "object" && typeof b === "object" && a.size === b.size;

const isSame = (a: Sighting, b: Sighting): boolean =>
  typeof a === "object" && typeof b === "object" && a.size === b.size && a.mtimeNs === b.mtimeNs;

/** Records both names before a rename. Returns a function that tells what a failed rename has done to them. */
function watchRename(from: string, to: string): () => "done" | "harmless" | "targetLost" {
  const source = look(from);
  const oldTarget = look(to);

  return () => {
    const target = lookAfresh(to);
    const isOldTarget = isSame(target, oldTarget);
    if (lookAfresh(from) !== "missing") return oldTarget === "missing" || isOldTarget ? "harmless" : "targetLost";

    // Mounted cloud storage gives a renamed file a new time.
    const hasArrived = isSame(target, source) || (hasSameSize(target, source) && !isOldTarget);
    return hasArrived ? "done" : "harmless";
  };
}

/**
 * Renames a file or a directory, and finishes a rename that has failed half-way. Rejects with {@link LastCopyError} if
 * `from` must be kept. After any other error, the caller may remove `from`.
 */
export async function renameSafely(from: string, to: string, options: RenameOptions = {}): Promise<void> {
  const { files = systemNames, closeFiles, keepAs } = options;
  const outcome = watchRename(from, to);
  try {
    return await files.rename(from, to);
  } catch (error) {
    if (outcome() === "done") return;

    const mayBeOpen = closeFiles !== undefined && IS_OPEN.includes(codeOf(error));
    if (!mayBeOpen && outcome() === "harmless") throw error;

    try {
      if (mayBeOpen) await closeFiles();
      await files.rename(from, to);
    } catch (second) {
      const state = outcome();
      if (state === "done") return;
      if (state === "harmless") throw second;

      if (keepAs !== undefined) await files.rename(from, keepAs).catch(() => {});
      const kept = keepAs !== undefined && look(from) === "missing" ? keepAs : from;
      throw new LastCopyError({ kept, target: to }, second);
    }
  }
}

/** Like {@link renameSafely}, and makes the new name durable. */
export async function publish(from: string, to: string, options: RenameOptions = {}): Promise<void> {
  await renameSafely(from, to, options);
  await (options.files ?? systemNames).syncDirectory(path.dirname(path.resolve(to)));
}

/** Like {@link publish}, for a name that does not exist. Where nothing can be renamed, it copies the file instead. */
export async function publishNew(from: string, to: string): Promise<void> {
  try {
    return await publish(from, to);
  } catch (error) {
    if (!CANNOT_RENAME.includes(codeOf(error))) throw error;
  }

  // Not copyFile(), which also sets the size and the mode. Such a file system may refuse both.
  const descriptor = fs.openSync(to, "wx", fs.statSync(from).mode);
  try {
    try {
      for await (const piece of fs.createReadStream(from)) fs.writeFileSync(descriptor, piece);
      await syncFile(descriptor);
    } finally {
      fs.closeSync(descriptor);
    }
  } catch (error) {
    await fsPromises.unlink(to).catch(() => {});
    throw error;
  }

  // A bucket may be mounted without the right to delete.
  await fsPromises.unlink(from).catch(() => {});
  await syncDirectory(path.dirname(path.resolve(to)));
}

/** Gives a file a second name, which must not exist. A failure counts as success if the name is there all the same. */
export async function linkSafely(from: string, to: string): Promise<void> {
  try {
    await fsPromises.link(from, to);
  } catch (error) {
    const statOf = (file: string) => fsPromises.stat(file, { bigint: true }).catch(() => undefined);
    const [source, target] = await Promise.all([statOf(from), statOf(to)]);
    const isLinked = source !== undefined && source.nlink > 1 && source.ino === target?.ino;
    if (!isLinked) throw error;
  }
}
