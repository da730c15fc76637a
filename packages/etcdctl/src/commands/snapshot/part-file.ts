// The file of a snapshot. It is written as FILE.part, and gets its name only when it is whole and durable.
import fs from "node:fs";
import path from "node:path";
import { promisify } from "node:util";
import { badArgs, ExitError } from "@etcd-ts/cli";
import { errnoText } from "@etcd-ts/formats/go/errno";
import { INTERRUPTED } from "../../exit.ts";

/** The disk works during the download, so that the last sync has little left to do. */
const SYNC_INTERVAL_BYTES = 16 * 2 ** 20;

/** Disposing of it removes the part, unless it has been published. */
export class PartFile implements AsyncDisposable {
  readonly path: string;
  readonly #file: string;
  readonly #descriptor: number;
  readonly #inode: bigint;
  #isOpen = true;
  #bytes = 0;
  #unsyncedBytes = 0;
  #syncing: Promise<void> | undefined;
  /** The kernel reports a failed write to only one sync. */
  #syncError: unknown;

  constructor(file: string) {
    this.#file = file;
    this.path = `${file}.part`;
    this.#descriptor = open(this.path);
    this.#inode = fs.fstatSync(this.#descriptor, { bigint: true }).ino;
  }

  write(piece: Uint8Array): void {
    try {
      for (let done = 0; done < piece.length; ) done += fs.writeSync(this.#descriptor, piece, done);
    } catch (error) {
      throw new ExitError(INTERRUPTED, `write ${this.path}: ${errnoText(error)}`, { cause: error });
    }
    this.#bytes += piece.length;
    this.#unsyncedBytes += piece.length;
    if (this.#unsyncedBytes >= SYNC_INTERVAL_BYTES) this.#syncing ??= this.#flush();
  }

  async #flush(): Promise<void> {
    this.#unsyncedBytes = 0;
    await promisify(fs.fsync)(this.#descriptor).catch((error: unknown) => {
      this.#syncError ??= error;
    });
    this.#syncing = undefined;
  }

  async sync(): Promise<void> {
    await this.#syncing;
    await this.#flush();
    const cause = this.#syncError;
    if (cause) throw new ExitError(INTERRUPTED, `sync ${this.path}: ${errnoText(cause)}`, { cause });
  }

  /** Renames the part, unless a later save to the same name has replaced it. */
  publish(): void {
    if (!this.#isOwn())
      throw new ExitError(INTERRUPTED, `another snapshot save has replaced ${this.path}; this one saved nothing`);
    try {
      this.#close();
      // The close may have taken long. A later save has a shorter file by now, whereas inode numbers can change.
      if (fs.statSync(this.path).size === this.#bytes) rename(this.path, this.#file);
      else throw new ExitError(INTERRUPTED, `${this.path} has changed meanwhile; no snapshot was saved`);
    } catch (error) {
      fs.rmSync(this.path, { force: true });
      throw error;
    }
    syncFolder(path.dirname(this.#file));
  }

  /** Mounted remote storage ends its upload here, and may report a failed write only now. */
  #close(): void {
    this.#isOpen = false;
    try {
      fs.closeSync(this.#descriptor);
    } catch (error) {
      throw new ExitError(INTERRUPTED, `close ${this.path}: ${errnoText(error)}`, { cause: error });
    }
  }

  /** Valid while the file is open: until then, no other file gets its inode number. */
  #isOwn(): boolean {
    return fs.statSync(this.path, { bigint: true, throwIfNoEntry: false })?.ino === this.#inode;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#syncing;
    if (!this.#isOpen) return;
    try {
      const isOwn = this.#isOwn();
      using _removal = { [Symbol.dispose]: () => void (isOwn && fs.rmSync(this.path)) };
      this.#close();
    } catch {
      // The save has failed already, and that error names the cause.
    }
  }
}

/** Matches the target of a symbolic link to a process's stream, such as that of /dev/stdout. */
const STREAM_LINK = /^(?:\/proc\/|\/dev\/|fd\/)/;

/** Refuses devices, pipes and sockets, which the final rename would replace. A directory makes the rename fail. */
export function refuseSpecialFile(file: string): void {
  try {
    const target = fs.statSync(file);
    // With redirected output, /dev/stdout leads to a regular file.
    const isStream = fs.lstatSync(file).isSymbolicLink() && STREAM_LINK.test(fs.readlinkSync(file));
    if (target.isDirectory() || (target.isFile() && !isStream)) return;
  } catch {
    // The file does not exist or is inaccessible. If it cannot be created, open() reports that.
    return;
  }
  throw badArgs(`${file} is not a regular file: specify a new file, or - for standard output`);
}

function open(part: string): number {
  try {
    // A file of that name may belong to a save that still runs, and must not get the bytes of both.
    fs.rmSync(part, { force: true });
    return fs.openSync(part, "wx", 0o600);
  } catch (error) {
    throw new ExitError(INTERRUPTED, `could not open ${part} (open ${part}: ${errnoText(error)})`, { cause: error });
  }
}

/** Makes the new name outlast a power cut. */
function syncFolder(folder: string): void {
  let opened: number | undefined;
  try {
    opened = fs.openSync(folder, "r");
    fs.fsyncSync(opened);
  } catch (error) {
    // Windows and some shares cannot sync a folder, and a user may write to one without reading it.
    if ((error as NodeJS.ErrnoException).code !== "EIO") return;
    throw new ExitError(INTERRUPTED, `sync ${folder}: ${errnoText(error)}`, { cause: error });
  } finally {
    if (opened !== undefined) fs.closeSync(opened);
  }
}

function rename(from: string, to: string): void {
  try {
    fs.renameSync(from, to);
  } catch (error) {
    // Go reports a directory at the destination as EEXIST.
    const reason = (error as NodeJS.ErrnoException).code === "EISDIR" ? "file exists" : errnoText(error);
    const text = `could not rename ${from} to ${to} (rename ${from} ${to}: ${reason})`;
    throw new ExitError(INTERRUPTED, text, { cause: error });
  }
}
