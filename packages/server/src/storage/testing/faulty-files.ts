/**
 * Real file system with one injected fault, for failing every step of an offline command in turn. Operations that only
 * read are not counted.
 */
import fs from "node:fs";
import { type FileSystem, type OpenFile, systemFiles } from "../file-system.ts";

/**
 * - `kill`: this operation and all later ones fail, as if the process had ended.
 * - `ENOSPC`, `EIO`: it fails once, and does nothing.
 * - `shortWrite`: a write stores half of its bytes, and fails.
 * - `lateError`: it takes effect, and fails all the same, as a request does that NFS has repeated.
 * - `halfRename`: a rename removes its target, and then fails, as on SMB.
 * - `halfRenameForGood`: the same, and every later rename fails too.
 */
export type Fault = "kill" | "ENOSPC" | "EIO" | "shortWrite" | "lateError" | "halfRename" | "halfRenameForGood";

/** Returns whether a fault can happen to an operation. */
export function fits(fault: Fault, operation: string): boolean {
  if (fault === "shortWrite") return operation.startsWith("write");
  return !fault.startsWith("halfRename") || operation.startsWith("rename");
}

export class FaultyFiles implements FileSystem {
  /** Descriptions of the operations so far. */
  readonly operations: string[] = [];
  readonly #fault: Fault | undefined;
  readonly #at: number;
  #isKilled = false;
  #refusesRenames = false;

  /** `at` counts from 1. Without a fault, operations are only counted. */
  constructor(fault?: Fault, at = 0) {
    this.#fault = fault;
    this.#at = at;
  }

  #fail(what: string): never {
    const code = this.#fault === "ENOSPC" || this.#fault === "shortWrite" ? "ENOSPC" : "EIO";
    if (this.#isKilled) throw new Error(`killed before ${what}`);
    throw Object.assign(new Error(`${code}: injected, ${what}`), { code, syscall: what });
  }

  /** Counts an operation and injects the fault if it is due. Returns true for a short write. */
  #step(what: string): boolean {
    if (this.#isKilled) this.#fail(what);
    this.operations.push(what);
    if (this.#fault === undefined || this.operations.length !== this.#at) return false;
    if (this.#fault === "lateError") return false;
    if (this.#fault === "shortWrite" && what.startsWith("write")) return true;
    if (this.#fault === "kill") this.#isKilled = true;
    this.#fail(what);
  }

  /** Runs an operation that cannot be short. */
  async #run(what: string, operation: () => Promise<void>): Promise<void> {
    this.#step(what);
    const isDue = this.#isLateErrorDue;
    await operation();
    if (isDue) this.#fail(what);
  }

  get #isLateErrorDue(): boolean {
    return this.#fault === "lateError" && this.operations.length === this.#at;
  }

  async open(path: string, mode: "read" | "write" | "create", permissions?: number): Promise<OpenFile> {
    if (mode === "create") this.#step(`create ${path}`);
    const failsLate = mode === "create" && this.#isLateErrorDue;
    const file = await systemFiles.open(path, mode, permissions);
    if (failsLate) {
      await file.close();
      this.#fail(`create ${path}`);
    }
    const writeNow = (pieces: readonly Uint8Array[], position: number): number => {
      const bytes = Buffer.concat(pieces);
      // The WAL preallocates by writing zeros, and ignores a failure of that write.
      const what = `write ${bytes.equals(Buffer.alloc(bytes.length)) ? "zeros " : ""}${path}`;
      if (this.#step(what)) {
        file.writeNow([bytes.subarray(0, bytes.length >>> 1)], position);
        this.#fail(what);
      }
      const count = file.writeNow(pieces, position);
      return this.#isLateErrorDue ? this.#fail(what) : count;
    };
    const datasync = async () => {
      await this.#run(`datasync ${path}`, () => file.datasync());
    };
    return {
      path,
      write: async (buffer, offset, length, position) => {
        if (this.#step(`write ${path}`)) {
          await file.write(buffer, offset, length >>> 1, position);
          this.#fail(`write ${path}`);
        }
        const isDue = this.#isLateErrorDue;
        const count = await file.write(buffer, offset, length, position);
        return isDue ? this.#fail(`write ${path}`) : count;
      },
      writeNow,
      writePieces: async (pieces, position) => writeNow(pieces, position),
      writeDurably: async (pieces, position) => {
        const count = writeNow(pieces, position);
        await datasync();
        return count;
      },
      read: (buffer, offset, length, position) => file.read(buffer, offset, length, position),
      size: () => file.size(),
      truncate: async (length) => {
        await this.#run(`truncate ${path}`, () => file.truncate(length));
      },
      datasync,
      datasyncNow: () => {
        this.#step(`datasyncNow ${path}`);
        file.datasyncNow();
        if (this.#isLateErrorDue) this.#fail(`datasyncNow ${path}`);
      },
      sync: async () => {
        await this.#run(`sync ${path}`, () => file.sync());
      },
      close: () => file.close(),
    };
  }

  readFile(path: string): Promise<Buffer> {
    return systemFiles.readFile(path);
  }

  list(dir: string): Promise<string[]> {
    return systemFiles.list(dir);
  }

  exists(path: string): Promise<boolean> {
    return systemFiles.exists(path);
  }

  async rename(from: string, to: string): Promise<void> {
    const what = `rename ${from} ${to}`;
    if (this.#fault?.startsWith("halfRename") && this.operations.length + 1 === this.#at) {
      // No file system removes a directory with content for a rename.
      if (fs.lstatSync(to, { throwIfNoEntry: false })?.isDirectory() === false) fs.rmSync(to);
      this.#refusesRenames = this.#fault === "halfRenameForGood";
    }
    await this.#run(what, async () => (this.#refusesRenames ? this.#fail(what) : systemFiles.rename(from, to)));
  }

  async remove(path: string): Promise<void> {
    await this.#run(`remove ${path}`, () => systemFiles.remove(path));
  }

  async removeTree(path: string): Promise<void> {
    await this.#run(`removeTree ${path}`, () => systemFiles.removeTree(path));
  }

  async makeDirectory(path: string, permissions: number, noSync?: boolean): Promise<void> {
    await this.#run(`makeDirectory ${path}`, () => systemFiles.makeDirectory(path, permissions, noSync));
  }

  async syncDirectory(path: string): Promise<void> {
    await this.#run(`syncDirectory ${path}`, () => systemFiles.syncDirectory(path));
  }
}
