// A model of a disk and its page cache, and database files whose pages lie as they do after years of writes.
import fs from "node:fs";

export const PAGE_BYTES = 4096;
const REQUEST_PAGES_MAX = 64;

export interface DiskOptions {
  /** The file begins in the page cache. */
  readonly isWarm?: boolean;
  /** The page cache drops the least recently used pages beyond this size. */
  readonly cacheBytes?: number;
  readonly unreadablePage?: number;
}

/** Counts what this thread's reads of one file would ask of a disk that reads nothing ahead by itself. */
export class ModelDisk implements Disposable {
  calls = 0;
  callBytes = 0;
  requests = 0;
  requestBytes = 0;
  readonly #cached = new Set<number>();
  readonly #options: DiskOptions;
  readonly #readSync = fs.readSync;
  readonly #resourceUsage = process.resourceUsage;

  constructor(file: string, options: DiskOptions = {}) {
    this.#options = options;
    const { ino } = fs.statSync(file);
    const readSync = fs.readSync as (...args: unknown[]) => number;
    const usage = process.resourceUsage();
    const read = (...args: unknown[]): number => {
      const [fd, , , length, position] = args as number[];
      if (length && fs.fstatSync(fd!).ino === ino) this.#read(position!, length);
      return readSync(...args);
    };
    // Spies would record each call, which takes longer than the commands do.
    fs.readSync = read;
    process.resourceUsage = () => ({ ...usage, fsRead: this.requestBytes / 512 });
  }

  #read(position: number, length: number): void {
    const { isWarm, cacheBytes = Number.POSITIVE_INFINITY, unreadablePage } = this.#options;
    this.calls++;
    this.callBytes += length;
    let runPages = 0;
    for (let page = Math.floor(position / PAGE_BYTES); page * PAGE_BYTES < position + length; page++) {
      if (page === unreadablePage) throw Object.assign(new Error("EIO: i/o error, read"), { code: "EIO" });
      if (isWarm || this.#cached.delete(page)) {
        this.#cached.add(page);
        runPages = 0;
        continue;
      }
      if (runPages++ % REQUEST_PAGES_MAX === 0) this.requests++;
      this.requestBytes += PAGE_BYTES;
      this.#cached.add(page);
      if (this.#cached.size * PAGE_BYTES > cacheBytes) this.#cached.delete(this.#cached.values().next().value!);
    }
  }

  [Symbol.dispose](): void {
    fs.readSync = this.#readSync;
    process.resourceUsage = this.#resourceUsage;
  }
}

/** Where a page of the file is named, and how many pages begin there. */
interface Pointer {
  readonly at: number;
  readonly pages: number;
}

function boltPointers(bytes: Buffer): Pointer[] {
  const pointers: Pointer[] = [];
  for (let page = 2 * PAGE_BYTES; page + PAGE_BYTES <= bytes.length;) {
    const children = bytes.readUInt16LE(page + 8) === 1 ? bytes.readUInt16LE(page + 10) : 0;
    for (let at = page + 24; at < page + 24 + 16 * children; at += 16) {
      pointers.push({ at, pages: 1 + bytes.readUInt32LE(bytes.readUInt32LE(at) * PAGE_BYTES + 12) });
    }
    page += (1 + bytes.readUInt32LE(page + 12)) * PAGE_BYTES;
  }
  return pointers;
}

function lmdbPointers(bytes: Buffer): Pointer[] {
  const pointers: Pointer[] = [];
  for (let page = 2 * PAGE_BYTES; page < bytes.length;) {
    const kind = bytes.readUInt16LE(page + 18);
    const isOverflow = kind === 4;
    for (let i = 0; !isOverflow && i < bytes.readUInt16LE(page + 20); i += 2) {
      const node = page + 24 + bytes.readUInt16LE(page + 24 + i);
      const value = node + 8 + bytes.readUInt16LE(node + 6);
      if (kind === 1) pointers.push({ at: node, pages: 1 });
      else if (bytes.readUInt16LE(node + 4) === 1) pointers.push({ at: value, pages: bytes.readUInt32LE(value + 16) });
    }
    page += (isOverflow ? bytes.readUInt32LE(page + 20) : 1) * PAGE_BYTES;
  }
  return pointers;
}

/** Lets pages of equal length swap places at random, in a file without free pages. Returns how many have a new one. */
export function scatter(file: string, kind: "bbolt" | "lmdb"): number {
  const old = fs.readFileSync(file);
  const pointers = kind === "bbolt" ? boltPointers(old) : lmdbPointers(old);
  const places = new Map<number, number[]>();
  for (const { at, pages } of pointers) {
    if (!places.get(pages)?.push(old.readUInt32LE(at))) places.set(pages, [old.readUInt32LE(at)]);
  }

  let seed = 1;
  const moves = pointers.map(({ at, pages }) => {
    const free = places.get(pages)!;
    seed = (seed * 48271) % 2147483647;
    const move = { from: old.readUInt32LE(at), to: free.splice(seed % free.length, 1)[0]!, pages };
    old.writeUInt32LE(move.to, at);
    return move;
  });

  const bytes = Buffer.from(old);
  for (const { from, to, pages } of moves) {
    old.copy(bytes, to * PAGE_BYTES, from * PAGE_BYTES, (from + pages) * PAGE_BYTES);
    bytes.writeUInt32LE(to, to * PAGE_BYTES);
  }
  fs.writeFileSync(file, bytes);
  return moves.length;
}
