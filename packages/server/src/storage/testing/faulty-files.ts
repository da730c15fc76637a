/**
 * Real file system with one injected fault, for failing every step of an offline command in turn. Operations that only
 * read are not counted.
 */
import { type FileSystem, type OpenFile, systemFiles } from "../file-system.ts";

/**
 * `kill`: this operation and all later ones fail, as if the process had ended. The others fail once and write nothing,
 * except for a short write, which writes half.
 */
export type Fault = "kill" | "ENOSPC" | "EIO" | "shortWrite";

export class FaultyFiles implements FileSystem {
  /** Descriptions of the operations so far. */
  readonly operations: string[] = [];
  readonly #fault: Fault | undefined;
  readonly #at: number;
  #isKilled = false;

  /** `at` counts from 1. Without a fault, operations are only counted. */
  constructor(fault?: Fault, at = 0) {
    this.#fault = fault;
    this.#at = at;
  }

  #fail(what: string): never {
    const code = this.#fault === "EIO" ? "EIO" : "ENOSPC";
    if (this.#isKilled) throw new Error(`killed before ${what}`);
    throw Object.assign(new Error(`${code}: injected, ${what}`), { code, syscall: what });
  }

  /** Counts an operation and injects the fault if it is due. Returns true for a short write. */
  #step(what: string): boolean {
    if (this.#isKilled) this.#fail(what);
    this.operations.push(what);
    if (this.#fault === undefined || this.operations.length !== this.#at) return false;
    if (this.#fault === "shortWrite" && what.startsWith("write")) return true;
    if (this.#fault === "kill") this.#isKilled = true;
    this.#fail(what);
  }

  async open(path: string, mode: "read" | "write" | "create", permissions?: number): Promise<OpenFile> {
    if (mode === "create") this.#step(`create ${path}`);
    const file = await systemFiles.open(path, mode, permissions);
    const writeNow = (pieces: readonly Uint8Array[], position: number): number => {
      const bytes = Buffer.concat(pieces);
      // The WAL preallocates by writing zeros, and ignores a failure of that write.
      const what = `write ${bytes.equals(Buffer.alloc(bytes.length)) ? "zeros " : ""}${path}`;
      if (this.#step(what)) {
        file.writeNow([bytes.subarray(0, bytes.length >>> 1)], position);
        this.#fail(what);
      }
      return file.writeNow(pieces, position);
    };
    const datasync = async () => {
      this.#step(`datasync ${path}`);
      await file.datasync();
    };
    return {
      path,
      write: async (buffer, offset, length, position) => {
        if (this.#step(`write ${path}`)) {
          await file.write(buffer, offset, length >>> 1, position);
          this.#fail(`write ${path}`);
        }
        return file.write(buffer, offset, length, position);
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
        this.#step(`truncate ${path}`);
        await file.truncate(length);
      },
      datasync,
      datasyncNow: () => {
        this.#step(`datasyncNow ${path}`);
        file.datasyncNow();
      },
      sync: async () => {
        this.#step(`sync ${path}`);
        await file.sync();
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
    this.#step(`rename ${from} ${to}`);
    await systemFiles.rename(from, to);
  }

  async remove(path: string): Promise<void> {
    this.#step(`remove ${path}`);
    await systemFiles.remove(path);
  }

  async removeTree(path: string): Promise<void> {
    this.#step(`removeTree ${path}`);
    await systemFiles.removeTree(path);
  }

  async makeDirectory(path: string, permissions: number, noSync?: boolean): Promise<void> {
    this.#step(`makeDirectory ${path}`);
    await systemFiles.makeDirectory(path, permissions, noSync);
  }

  async syncDirectory(path: string): Promise<void> {
    this.#step(`syncDirectory ${path}`);
    await systemFiles.syncDirectory(path);
  }
}
