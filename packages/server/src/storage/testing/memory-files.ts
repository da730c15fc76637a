/**
 * In-memory file system for tests, with injected errors, short writes and power failures. After a power failure, synced
 * data is intact, and each unsynced sector of 512 bytes may or may not survive. As with a journal, a random prefix of
 * the file creations, renames and deletions since the last sync survives.
 */
import path from "node:path";
import type { FileSystem, OpenFile } from "../file-system.ts";

const SECTOR_BYTES = 512;

interface Inode {
  live: Buffer;
  /** Content that survives any crash. */
  durable: Buffer;
}

type NameChange = { readonly dir: string; readonly apply: (names: Map<string, Inode>) => void };

export class InjectedError extends Error {
  readonly code: string;

  constructor(code: string) {
    super(`${code}: injected`);
    this.code = code;
  }
}

function noSuchFile(name: string): Error {
  return Object.assign(new Error(`ENOENT: no such file or directory, open '${name}'`), { code: "ENOENT" });
}

export interface MemoryFilesHooks {
  /** Called before each modifying operation, with its number from 1. May throw. */
  before?: (operation: number, what: string) => void;
  /** Returns how many bytes of a write are actually written. */
  shorten?: (length: number, position: number) => number;
}

export class MemoryFiles implements FileSystem {
  hooks: MemoryFilesHooks = {};
  operations = 0;
  #names = new Map<string, Inode>();
  #durableNames = new Map<string, Inode>();
  #directories = new Set<string>(["/"]);
  #journal: NameChange[] = [];

  #operate(what: string): void {
    this.operations++;
    this.hooks.before?.(this.operations, what);
  }

  #changeNames(dir: string, apply: (names: Map<string, Inode>) => void): void {
    apply(this.#names);
    this.#journal.push({ dir, apply });
  }

  /** Simulates a power failure; returns the file system after it. `chance(n)` returns an integer below n. */
  crash(chance: (bound: number) => number): MemoryFiles {
    const after = new MemoryFiles();
    const names = new Map(this.#durableNames);
    for (const change of this.#journal.slice(0, chance(this.#journal.length + 1))) change.apply(names);
    const copies = new Map<Inode, Inode>();
    for (const [name, inode] of names) {
      let copy = copies.get(inode);
      if (!copy) {
        copy = { live: Buffer.alloc(0), durable: Buffer.alloc(0) };
        copies.set(inode, copy);
        const length = chance(2) === 0 ? inode.durable.length : inode.live.length;
        const bytes = Buffer.alloc(length);
        inode.durable.copy(bytes, 0, 0, Math.min(length, inode.durable.length));
        for (let at = 0; at < length; at += SECTOR_BYTES) {
          if (chance(2) === 0) continue;
          const end = Math.min(at + SECTOR_BYTES, length, inode.live.length);
          if (at < end) inode.live.copy(bytes, at, at, end);
        }
        copy.live = bytes;
        copy.durable = Buffer.from(bytes);
      }
      after.#names.set(name, copy);
    }
    after.#durableNames = new Map(after.#names);
    after.#directories = new Set(this.#directories);
    return after;
  }

  /** Returns the content of a file, for tests that damage it. */
  bytes(name: string): Buffer {
    const inode = this.#names.get(path.resolve(name));
    if (!inode) throw noSuchFile(name);
    return inode.live;
  }

  setBytes(name: string, bytes: Uint8Array): void {
    const live = Buffer.from(bytes);
    this.#names.set(path.resolve(name), { live, durable: Buffer.from(live) });
    this.#durableNames = new Map(this.#names);
    this.#directories.add(path.dirname(path.resolve(name)));
  }

  async open(name: string, mode: "read" | "write" | "create"): Promise<OpenFile> {
    const full = path.resolve(name);
    let inode = this.#names.get(full);
    if (mode === "create") {
      this.#operate(`create ${full}`);
      if (inode) inode.live = Buffer.alloc(0);
      else {
        const created: Inode = { live: Buffer.alloc(0), durable: Buffer.alloc(0) };
        inode = created;
        this.#changeNames(path.dirname(full), (names) => names.set(full, created));
      }
    }
    if (!inode) throw noSuchFile(name);
    return this.#openFile(full, inode);
  }

  #openFile(full: string, inode: Inode): OpenFile {
    const write = (buffer: Uint8Array, offset: number, length: number, position: number): number => {
      this.#operate(`write ${full}`);
      const count = Math.min(length, this.hooks.shorten?.(length, position) ?? length);
      if (inode.live.length < position + count) {
        inode.live = Buffer.concat([inode.live, Buffer.alloc(position + count - inode.live.length)]);
      }
      inode.live.set(buffer.subarray(offset, offset + count), position);
      return count;
    };
    const sync = (what: string) => {
      this.#operate(`${what} ${full}`);
      inode.durable = Buffer.from(inode.live);
    };
    const writeNow = (pieces: readonly Uint8Array[], position: number): number => {
      const bytes = Buffer.concat(pieces);
      return write(bytes, 0, bytes.length, position);
    };
    return {
      path: full,
      writeNow,
      writePieces: async (pieces, position) => writeNow(pieces, position),
      writeDurably: async (pieces, position) => {
        const count = writeNow(pieces, position);
        this.#operate(`datasync ${full}`);
        // Only the written range becomes durable.
        inode.durable = Buffer.concat([inode.durable], Math.max(inode.durable.length, position + count));
        inode.live.copy(inode.durable, position, position, position + count);
        return count;
      },
      write: async (buffer, offset, length, position) => write(buffer, offset, length, position),
      read: async (buffer, offset, length, position) => inode.live.copy(buffer, offset, position, position + length),
      size: async () => inode.live.length,
      truncate: async (length) => {
        this.#operate(`truncate ${full}`);
        inode.live =
          length <= inode.live.length
            ? Buffer.from(inode.live.subarray(0, length))
            : Buffer.concat([inode.live, Buffer.alloc(length - inode.live.length)]);
      },
      datasync: async () => sync("datasync"),
      datasyncNow: () => sync("datasyncNow"),
      sync: async () => sync("sync"),
      close: async () => {},
    };
  }

  async readFile(name: string): Promise<Buffer> {
    return Buffer.from(this.bytes(name));
  }

  async list(dir: string): Promise<string[]> {
    const full = path.resolve(dir);
    if (!this.#directories.has(full)) throw noSuchFile(dir);
    return [...this.#names.keys()]
      .filter((name) => path.dirname(name) === full)
      .map((name) => path.basename(name))
      .sort();
  }

  async exists(name: string): Promise<boolean> {
    return this.#names.has(path.resolve(name)) || this.#directories.has(path.resolve(name));
  }

  async rename(from: string, to: string): Promise<void> {
    const [source, target] = [path.resolve(from), path.resolve(to)];
    this.#operate(`rename ${source} ${target}`);
    if (this.#directories.has(source)) {
      this.#directories.delete(source);
      this.#directories.add(target);
      this.#changeNames(path.dirname(target), (names) => {
        for (const [name, inode] of [...names]) {
          if (!name.startsWith(`${source}/`)) continue;
          names.delete(name);
          names.set(target + name.substring(source.length), inode);
        }
      });
      return;
    }
    if (!this.#names.has(source)) throw noSuchFile(from);
    this.#changeNames(path.dirname(target), (names) => {
      const inode = names.get(source);
      if (!inode) return;
      names.delete(source);
      names.set(target, inode);
    });
  }

  async remove(name: string): Promise<void> {
    const full = path.resolve(name);
    if (!this.#names.has(full)) throw noSuchFile(name);
    this.#operate(`remove ${full}`);
    this.#changeNames(path.dirname(full), (names) => names.delete(full));
  }

  async removeTree(dir: string): Promise<void> {
    const full = path.resolve(dir);
    this.#directories.delete(full);
    for (const name of [...this.#names.keys()]) {
      if (name.startsWith(`${full}/`)) await this.remove(name);
    }
  }

  async makeDirectory(dir: string): Promise<void> {
    this.#directories.add(path.resolve(dir));
  }

  /** Makes all earlier changes of file names durable, also in other directories, like a journal. */
  async syncDirectory(dir: string): Promise<void> {
    this.#operate(`syncDirectory ${path.resolve(dir)}`);
    for (const change of this.#journal) change.apply(this.#durableNames);
    this.#journal = [];
  }
}
