/**
 * File operations needed for durable files, as an interface, so that tests can make any of them fail, truncate writes,
 * or drop what was not synced. {@link systemFiles} is the real implementation.
 */
import fs from "node:fs";
import fsPromises from "node:fs/promises";
import path from "node:path";
import { promisify } from "node:util";
import { syncDirectory } from "@etcd-ts/formats/publish";

/** The directory that a freshly formatted disk has. */
export const LOST_AND_FOUND = "lost+found";

/** Returns whether this is the name under which NFS or FUSE keeps a deleted file until it is closed. */
export const isDeletedName = (name: string): boolean => /^\.(?:nfs|fuse_hidden)[0-9a-f]{16,}$/i.test(name);

export interface OpenFile {
  readonly path: string;
  /** Returns the number of bytes written, which may be fewer than requested. */
  write(buffer: Uint8Array, offset: number, length: number, position: number): Promise<number>;
  /** Like `write`, for pieces that follow one another in the file. */
  writePieces(pieces: readonly Uint8Array[], position: number): Promise<number>;
  /** Like `writePieces`, but synchronous: a small write into the page cache costs less than a switch of threads. */
  writeNow(pieces: readonly Uint8Array[], position: number): number;
  /** Like `writePieces`, and makes the written bytes durable. Earlier writes may remain unsynced. */
  writeDurably(pieces: readonly Uint8Array[], position: number): Promise<number>;
  /** Returns the number of bytes read; 0 at the end of the file. */
  read(buffer: Uint8Array, offset: number, length: number, position: number): Promise<number>;
  size(): Promise<number>;
  truncate(length: number): Promise<void>;
  /** Syncs the data and the metadata needed to read it (fdatasync). */
  datasync(): Promise<void>;
  /** Like `datasync`, but blocks the calling thread. */
  datasyncNow(): void;
  sync(): Promise<void>;
  close(): Promise<void>;
}

export interface FileSystem {
  /** `read`: must exist. `write`: read and write, must exist. `create`: read and write, truncated if it exists. */
  open(path: string, mode: "read" | "write" | "create", permissions?: number): Promise<OpenFile>;
  readFile(path: string): Promise<Buffer>;
  /** Returns the names in UTF-16 order. Rejects with ENOENT if the directory does not exist. */
  list(dir: string): Promise<string[]>;
  exists(path: string): Promise<boolean>;
  rename(from: string, to: string): Promise<void>;
  remove(path: string): Promise<void>;
  /** Removes a directory and its content, if it exists. */
  removeTree(path: string): Promise<void>;
  /** Creates a directory and its parents, if needed; durably unless `noSync`. New ones get `permissions`. */
  makeDirectory(path: string, permissions: number, noSync?: boolean): Promise<void>;
  /** Makes the names in a directory durable. Does nothing where there is no such call (Windows, some shares). */
  syncDirectory(path: string): Promise<void>;
}

const open = promisify(fs.open);
const write = promisify(fs.write);
const writev = promisify(fs.writev);
const read = promisify(fs.read);
const fstat = promisify(fs.fstat);
const ftruncate = promisify(fs.ftruncate);
const fsync = promisify(fs.fsync);
const close = promisify(fs.close);

/** Uses a plain descriptor: on the write path, that costs a third as much as using a FileHandle. */
class SystemFile implements OpenFile {
  readonly path: string;
  readonly #fd: number;
  /** Second descriptor of the file, with O_DSYNC; opened on first use. */
  #syncingFd: number | undefined;

  constructor(file: string, fd: number) {
    this.path = file;
    this.#fd = fd;
  }

  async write(buffer: Uint8Array, offset: number, length: number, position: number): Promise<number> {
    return (await write(this.#fd, buffer, offset, length, position)).bytesWritten;
  }

  async writePieces(pieces: readonly Uint8Array[], position: number): Promise<number> {
    return (await writev(this.#fd, pieces, position)).bytesWritten;
  }

  writeNow(pieces: readonly Uint8Array[], position: number): number {
    return fs.writevSync(this.#fd, pieces, position);
  }

  /** Uses one system call if possible, so that the disk does not wait for a busy event loop between write and sync. */
  async writeDurably(pieces: readonly Uint8Array[], position: number): Promise<number> {
    this.#syncingFd ??= reopenSyncing(this.#fd);
    const { bytesWritten } = await writev(this.#syncingFd ?? this.#fd, pieces, position);
    // If a write fails after some bytes, Node returns their count and drops the error. If that error came from the
    // sync, fdatasync on the first descriptor reports it again.
    const isShort = bytesWritten < pieces.reduce((sum, piece) => sum + piece.length, 0);
    if (this.#syncingFd === undefined || isShort) await this.datasync();
    return bytesWritten;
  }

  async read(buffer: Uint8Array, offset: number, length: number, position: number): Promise<number> {
    return (await read(this.#fd, buffer, offset, length, position)).bytesRead;
  }

  async size(): Promise<number> {
    return (await fstat(this.#fd)).size;
  }

  truncate(length: number): Promise<void> {
    return ftruncate(this.#fd, length);
  }

  datasync(): Promise<void> {
    return new Promise((resolve, reject) => {
      fs.fdatasync(this.#fd, (error) => (error ? reject(error) : resolve()));
    });
  }

  datasyncNow(): void {
    fs.fdatasyncSync(this.#fd);
  }

  sync(): Promise<void> {
    return fsync(this.#fd);
  }

  async close(): Promise<void> {
    await Promise.all([close(this.#fd), this.#syncingFd === undefined ? undefined : close(this.#syncingFd)]);
  }
}

/**
 * Opens a file again with O_DSYNC, even if it has been renamed. Returns undefined if that fails, and on other systems
 * than Linux: on macOS, O_DSYNC leaves the data in the disk's cache.
 */
function reopenSyncing(fd: number): number | undefined {
  if (process.platform !== "linux") return undefined;
  try {
    return fs.openSync(`/proc/self/fd/${fd}`, fs.constants.O_WRONLY | fs.constants.O_DSYNC);
  } catch {
    return undefined;
  }
}

/**
 * Creates the parents one by one: Node's recursive mkdir never returns if mkdir fails with ENOENT although the parent
 * exists, e.g. below /proc.
 */
async function makeDirectories(dir: string, permissions: number, noSync = false): Promise<void> {
  const parent = path.dirname(dir);
  try {
    await fsPromises.mkdir(dir, permissions);
  } catch (error) {
    if (hasCode(error, "EEXIST") && (await fsPromises.stat(dir)).isDirectory()) return;
    if (!hasCode(error, "ENOENT") || parent === dir || (await exists(parent))) throw error;
    await makeDirectories(parent, permissions, noSync);
    await fsPromises.mkdir(dir, permissions);
  }
  if (!noSync) await syncParent(dir, systemFiles);
}

/** Makes the name of `file` durable, unless its parent is on a read-only file system. */
export async function syncParent(file: string, files: FileSystem): Promise<void> {
  try {
    await files.syncDirectory(path.dirname(path.resolve(file)));
  } catch (error) {
    if (!hasCode(error, "EROFS")) throw error;
  }
}

async function exists(file: string): Promise<boolean> {
  try {
    await fsPromises.access(file);
    return true;
  } catch {
    return false;
  }
}

const OPEN_FLAGS = { read: "r", write: "r+", create: "w+" } as const;

export const systemFiles: FileSystem = {
  open: async (file, mode, permissions = 0o600) =>
    new SystemFile(file, await open(file, OPEN_FLAGS[mode], permissions)),
  readFile: (path) => fsPromises.readFile(path),
  list: async (dir) => (await fsPromises.readdir(dir)).sort(),
  exists,
  rename: (from, to) => fsPromises.rename(from, to),
  remove: (path) => fsPromises.unlink(path),
  removeTree: (path) => fsPromises.rm(path, { recursive: true, force: true }),
  makeDirectory: makeDirectories,
  syncDirectory,
};

/**
 * Writes all bytes, with as many calls as needed. Fails if a call writes nothing. Adds the file's path to system
 * errors.
 */
export async function writeFully(file: OpenFile, bytes: Uint8Array, length: number, position: number): Promise<void> {
  for (let done = 0; done < length;) {
    let written: number;
    try {
      written = await file.write(bytes, done, length - done, position + done);
    } catch (error) {
      if (error instanceof Error) (error as NodeJS.ErrnoException).path ??= file.path;
      throw error;
    }
    if (written <= 0) throw new Error(`write ${file.path}: no bytes were written`);
    done += written;
  }
}

/** Returns whether a system error has this code, e.g. ENOENT. */
export function hasCode(error: unknown, code: string): boolean {
  return error instanceof Error && (error as NodeJS.ErrnoException).code === code;
}

const isAbsence = (error: unknown): boolean => hasCode(error, "ENOENT") || hasCode(error, "ENOTDIR");

/**
 * Returns whether a path exists, and throws the system's error if that cannot be determined. `fs.existsSync` returns
 * false for a path in a directory that the user may not enter, so it only suits a search that may overlook something.
 */
export function pathExists(file: string): boolean {
  try {
    fs.statSync(file);
    return true;
  } catch (error) {
    if (isAbsence(error)) return false;
    throw error;
  }
}

/** Throws the system's error if one of the directories may exist, but cannot be listed. */
export function requireListable(...dirs: readonly string[]): void {
  for (const dir of dirs) {
    try {
      fs.readdirSync(dir);
    } catch (error) {
      if (!isAbsence(error)) throw error;
    }
  }
}

/** Returns the absolute path without links; the path need not exist. */
export function realPath(file: string): string {
  const absolute = path.resolve(file);
  try {
    return fs.realpathSync(absolute);
  } catch {
    const parent = path.dirname(absolute);
    return parent === absolute ? absolute : path.join(realPath(parent), path.basename(absolute));
  }
}

/** Returns the file to which a link leads, whether that exists or not. Returns any other path as it is. */
export function linkTarget(file: string): string {
  if (!isLink(file)) return file;
  return realPath(path.resolve(realPath(path.dirname(file)), fs.readlinkSync(file)));
}

/** Returns the path of `file` relative to `dir` if it is `dir` or lies below it, following links. */
export function pathWithin(dir: string, file: string): string | undefined {
  const relative = path.relative(realPath(dir), realPath(file));
  return relative.split(path.sep)[0] === ".." || path.isAbsolute(relative) ? undefined : relative;
}

/** Returns whether a path is a symbolic link, whether its target exists or not. */
export function isLink(file: string): boolean {
  try {
    return fs.lstatSync(file).isSymbolicLink();
  } catch {
    return false;
  }
}

/** Returns nothing for a directory that is missing or cannot be listed. */
export function namesIfReadable(dir: string): string[] {
  try {
    return fs.readdirSync(dir);
  } catch {
    return [];
  }
}
