/**
 * Rebuilds a disk as a power cut would have left it, from the log written by `recording-disk.c`.
 *
 * Synced data is always present. File systems guarantee almost nothing about unsynced data, so each cut chooses:
 *
 * - File content: keeps none, all or a prefix of the writes since the last sync, or a separate prefix for each sector.
 * - Names (creations, renames, removals): "journal" keeps them in order, and any fsync makes all of them durable, as in
 *   ext4 and XFS. "posix" makes them durable only with a sync of their directory, and keeps a random subset of
 *   the unsynced ones.
 *
 * Each top-level directory of the mount is a separate disk, so that one member's syncs do not affect another's data.
 */
import fs from "node:fs";
import net from "node:net";
import path from "node:path";
import type { Random } from "../harness/traffic.ts";

const PAGE_BYTES = 4096;
const SECTOR_BYTES = 512;
const ZEROS = Buffer.alloc(PAGE_BYTES);
/** Maximum number of pages per writev call, which accepts at most 1,024. */
const WRITTEN_PAGES_MAX = 512;
const HEADER_BYTES = 40;

const S_IFMT = 0o170000;
const S_IFSOCK = 0o140000;

export interface LogRecord {
  readonly nanoseconds: number;
  readonly operation: string;
  readonly inode: bigint;
  readonly position: number;
  readonly path: string;
  readonly target: string;
  readonly data: Buffer;
}

export function* readLog(log: Buffer): Generator<LogRecord> {
  for (let at = 0; at + HEADER_BYTES <= log.length;) {
    const [pathBytes, targetBytes, dataBytes] = [28, 32, 36].map((offset) => log.readUInt32LE(at + offset)) as [
      number,
      number,
      number,
    ];
    const pathAt = at + HEADER_BYTES;
    const targetAt = pathAt + pathBytes;
    const dataAt = targetAt + targetBytes;
    yield {
      nanoseconds: Number(log.readBigUInt64LE(at)),
      inode: log.readBigUInt64LE(at + 8),
      position: Number(log.readBigUInt64LE(at + 16)),
      operation: String.fromCharCode(log.readUInt32LE(at + 24)),
      path: log.toString("utf8", pathAt, targetAt),
      target: log.toString("utf8", targetAt, dataAt),
      data: log.subarray(dataAt, dataAt + dataBytes),
    };
    at = dataAt + dataBytes;
  }
}

/** File content in immutable pages; undefined stands for a page of zeros. */
class Content {
  readonly pages: (Buffer | undefined)[];
  size: number;

  constructor(pages: (Buffer | undefined)[] = [], size = 0) {
    this.pages = pages;
    this.size = size;
  }

  copy(): Content {
    return new Content(this.pages.slice(), this.size);
  }

  write(data: Buffer, offset: number): void {
    for (let done = 0; done < data.length;) {
      const page = Math.floor((offset + done) / PAGE_BYTES);
      const start = (offset + done) % PAGE_BYTES;
      const length = Math.min(PAGE_BYTES - start, data.length - done);
      let bytes = data.subarray(done, done + length);
      if (length < PAGE_BYTES) {
        const whole = Buffer.from(this.pages[page] ?? ZEROS);
        bytes.copy(whole, start);
        bytes = whole;
      }
      this.pages[page] = bytes.equals(ZEROS) ? undefined : bytes;
      done += length;
    }
    this.size = Math.max(this.size, offset + data.length);
  }

  truncate(size: number): void {
    const page = Math.floor(size / PAGE_BYTES);
    const kept = this.pages[page]?.subarray(0, size % PAGE_BYTES);
    if (size < this.size) this.pages.length = Math.min(this.pages.length, page);
    if (size < this.size && kept?.length) this.pages[page] = Buffer.concat([kept, ZEROS], PAGE_BYTES);
    this.size = size;
  }

  save(file: string): void {
    const fd = fs.openSync(file, "w", 0o600);
    try {
      fs.ftruncateSync(fd, this.size);
      for (let page = 0; page < this.pages.length; page++) {
        const run: Buffer[] = [];
        for (
          let next = this.pages[page];
          next && run.length < WRITTEN_PAGES_MAX;
          next = this.pages[page + run.length]
        ) {
          run.push(next.subarray(0, this.size - (page + run.length) * PAGE_BYTES));
        }
        if (run.length === 0) continue;
        fs.writevSync(fd, run, page * PAGE_BYTES);
        page += run.length - 1;
      }
      fs.fsyncSync(fd);
    } finally {
      fs.closeSync(fd);
    }
  }
}

/** A write or, without data, a truncation to `offset`. */
interface ContentChange {
  readonly record: number;
  readonly offset: number;
  readonly data: Buffer | undefined;
}

class File {
  readonly mode: number;
  readonly durable = new Content();
  unsynced: ContentChange[] = [];

  constructor(mode: number) {
    this.mode = mode;
  }

  synced(before: number): void {
    for (const change of this.unsynced) if (change.record < before) apply(this.durable, change);
    this.unsynced = this.unsynced.filter(({ record }) => record >= before);
  }

  syncFailed(before: number): void {
    this.unsynced = this.unsynced.filter(({ record, data }) => record >= before || !data);
  }

  afterCut(how: ContentLoss, random: Random): Content {
    const changes = this.unsynced;
    if (changes.length === 0) return this.durable;
    const content = this.durable.copy();
    if (how !== "torn" && how !== "pages") {
      const kept = { nothing: 0, everything: changes.length, prefix: random.below(changes.length + 1) }[how];
      for (const change of changes.slice(0, kept)) apply(content, change);
      return content;
    }
    // The file size and each sector independently keep a random prefix of the changes, often none or all of them.
    const moment = () => [0, changes.length, random.below(changes.length + 1)][random.below(3)] as number;
    const resized = moment();
    const unitBytes = how === "pages" ? PAGE_BYTES : SECTOR_BYTES;
    const sectors = new Map<number, number>();
    for (const [i, { offset, data }] of changes.entries()) {
      if (!data) {
        if (i < resized) content.truncate(offset);
        continue;
      }
      const { size } = content;
      for (let done = 0; done < data.length;) {
        const sector = Math.floor((offset + done) / unitBytes);
        const length = Math.min((sector + 1) * unitBytes - offset - done, data.length - done);
        const keptUntil = sectors.get(sector) ?? moment();
        sectors.set(sector, keptUntil);
        if (i < keptUntil) content.write(data.subarray(done, done + length), offset + done);
        done += length;
      }
      content.size = i < resized ? Math.max(size, offset + data.length) : size;
    }
    return content;
  }
}

function apply(content: Content, { offset, data }: ContentChange): void {
  if (data) content.write(data, offset);
  else content.truncate(offset);
}

/** A directory's current entries, and its durable entries, which {@link Disk} updates on a sync. */
class Directory {
  readonly names = new Map<string, File | Directory>();
  readonly durable = new Map<string, File | Directory>();
}

/** One atomic change of directory entries, such as a rename. */
interface NameChange {
  readonly record: number;
  readonly steps: readonly { directory: Directory; name: string; node: File | Directory | undefined }[];
  /** Whether a sync has committed the change to the journal. */
  isJournaled: boolean;
}

/** `pages` is like `torn`, for a disk whose sectors have 4 KiB. */
export type ContentLoss = "nothing" | "everything" | "prefix" | "torn" | "pages";
export type NameLoss = "journal" | "posix";

class Disk {
  readonly root = new Directory();
  #unsynced: NameChange[] = [];

  find(names: readonly string[]): Directory {
    let at: File | Directory | undefined = this.root;
    for (const name of names) at = at instanceof Directory ? at.names.get(name) : undefined;
    if (!(at instanceof Directory))
      throw new Error(`the log changes the directory ${names.join("/")}, which it has not created`);
    return at;
  }

  change(record: number, steps: NameChange["steps"]): void {
    for (const step of steps) setName(step.directory.names, step);
    this.#unsynced.push({ record, steps, isJournaled: false });
  }

  synced(before: number, directory?: Directory): void {
    for (const change of this.#unsynced) if (change.record < before) change.isJournaled = true;
    if (!directory) return;
    this.#unsynced = this.#unsynced.filter((change) => {
      if (change.record >= before || !change.steps.some((step) => step.directory === directory)) return true;
      for (const step of change.steps) setName(step.directory.durable, step);
      return false;
    });
  }

  save(folder: string, how: { readonly content: ContentLoss; readonly names: NameLoss }, random: Random): void {
    const changes = this.#unsynced;
    const journaled = changes.filter(({ isJournaled }) => isJournaled).length;
    const isKept = {
      nothing: () => false,
      everything: () => true,
      prefix: () => random.below(2) === 0,
      torn: () => random.below(2) === 0,
      pages: () => random.below(2) === 0,
    }[how.content];
    let kept: readonly NameChange[];
    if (how.names === "posix") {
      kept = changes.filter(isKept);
    } else {
      let end = journaled;
      while (end < changes.length && isKept()) end++;
      kept = changes.slice(0, end);
    }
    const views = new Map<Directory, Map<string, File | Directory>>();
    const view = (directory: Directory) => {
      const names = views.get(directory) ?? new Map(directory.durable);
      views.set(directory, names);
      return names;
    };
    for (const { steps } of kept) for (const step of steps) setName(view(step.directory), step);
    const write = (directory: Directory, at: string) => {
      fs.mkdirSync(at, { recursive: true, mode: 0o700 });
      for (const [name, node] of view(directory)) {
        const file = path.join(at, name);
        if (node instanceof Directory) write(node, file);
        else if ((node.mode & S_IFMT) === S_IFSOCK) leaveSocket(file);
        else node.afterCut(how.content, random).save(file);
      }
      const fd = fs.openSync(at, "r");
      fs.fsyncSync(fd);
      fs.closeSync(fd);
    };
    write(this.root, folder);
  }
}

function setName(names: Map<string, File | Directory>, { name, node }: NameChange["steps"][number]): void {
  if (node) names.set(name, node);
  else names.delete(name);
}

/** Leaves a stale socket file as after a crash. The rename keeps Node from deleting the file on close. */
function leaveSocket(file: string): void {
  const server = net.createServer().listen(file);
  fs.renameSync(file, `${file}.left`);
  server.close();
  fs.renameSync(`${file}.left`, file);
}

/** The disks behind a mount; {@link step} applies one log record. */
export class Disks {
  readonly #disks = new Map<string, Disk>();
  readonly #files = new Map<bigint, { readonly file: File; readonly disk: Disk }>();
  #records = 0;
  readonly #syncDelayNs: number;
  readonly #delayed: { readonly dueNs: number; sync(): void }[] = [];

  /** @param options.syncDelayNs how long after a sync its data is really safe */
  constructor({ syncDelayNs = 0 } = {}) {
    this.#syncDelayNs = syncDelayNs;
  }

  get names(): string[] {
    return [...this.#disks.keys()];
  }

  step({ nanoseconds, operation, inode, position, path: file, target, data }: LogRecord): void {
    while (this.#delayed[0] && this.#delayed[0].dueNs <= nanoseconds) this.#delayed.shift()?.sync();
    const delay = (sync: () => void): void =>
      this.#syncDelayNs === 0 ? sync() : void this.#delayed.push({ dueNs: nanoseconds + this.#syncDelayNs, sync });
    const record = this.#records++;
    const at = (of: string) => {
      const [, top, ...names] = of.split("/") as [string, string, ...string[]];
      const name = names.pop();
      return { top, disk: this.#disks.get(top) as Disk, name, names };
    };
    switch (operation) {
      case "m": {
        const { top, disk, names, name } = at(file);
        if (name === undefined) this.#disks.set(top, new Disk());
        else disk.change(record, [{ directory: disk.find(names), name, node: new Directory() }]);
        return;
      }
      case "c": {
        const { disk, names, name } = at(file);
        const node = new File(position);
        this.#files.set(inode, { file: node, disk });
        disk.change(record, [{ directory: disk.find(names), name: name as string, node }]);
        return;
      }
      case "u": {
        const { disk, names, name } = at(file);
        disk.change(record, [{ directory: disk.find(names), name: name as string, node: undefined }]);
        return;
      }
      case "r": {
        const { disk, names, name } = at(file);
        const to = at(target);
        const from = disk.find(names);
        const node = from.names.get(name as string);
        disk.change(record, [
          { directory: from, name: name as string, node: undefined },
          { directory: disk.find(to.names), name: to.name as string, node },
        ]);
        return;
      }
      case "w":
      case "t":
        this.#files
          .get(inode)
          ?.file.unsynced.push({ record, offset: position, data: operation === "w" ? data : undefined });
        return;
      case "s":
      case "a": {
        const synced = this.#files.get(inode);
        if (operation === "s") delay(() => synced?.disk.synced(position));
        delay(() => synced?.file.synced(position));
        return;
      }
      case "f":
        this.#files.get(inode)?.file.syncFailed(position);
        return;
      case "d": {
        const { disk, names, name } = at(file);
        const directory = disk?.find(name === undefined ? [] : [...names, name]);
        delay(() => disk?.synced(position, directory));
        return;
      }
      default:
        throw new Error(`unknown operation ${operation} in the log`);
    }
  }

  /**
   * Writes one disk to a folder as a power cut at this moment would leave it, and syncs the files, because the folder
   * may itself be on a recorded mount.
   */
  save(name: string, folder: string, how: { readonly content: ContentLoss; readonly names: NameLoss }, random: Random) {
    (this.#disks.get(name) as Disk).save(folder, how, random);
  }
}
