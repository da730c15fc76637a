// A file that a command writes for the user. It is written as a part, and gets its name only when it is whole and durable.
import fs from "node:fs";
import path from "node:path";
import { errnoText } from "@etcd-ts/formats/go/errno";
import { clearPart, lastCopyOf, partOf, publishNew, publishPart, syncFile } from "@etcd-ts/formats/publish";
import { ExitError } from "./exit.ts";

/** The disk works during the download, so that the last sync has little left to do. */
const SYNC_INTERVAL_BYTES = 16 * 2 ** 20;
/** Leaves room for the ending of a part within the 255 bytes that a name may have. */
const STEM_BYTES_MAX = 240;

/** The command that writes a file. */
export interface PartWriter {
  /** As in "another snapshot save". */
  readonly name: string;
  /** For every failure. */
  readonly exitCode: number;
}

/** Disposing of it removes the part, unless it has been published. */
export class PartFile implements AsyncDisposable {
  readonly path: string;
  readonly #file: string;
  readonly #writer: PartWriter;
  readonly #descriptor: number;
  readonly #inode: bigint;
  readonly #isUnique: boolean;
  #isOpen = true;
  #bytes = 0;
  #unsyncedBytes = 0;
  #syncing: Promise<void> | undefined;
  /** The kernel reports a failed write to only one sync. */
  #syncError: unknown;

  /** Writes FILE.part, and replaces what an earlier run has left under that name. */
  static async create(file: string, writer: PartWriter): Promise<PartFile> {
    const part = partOf(file);
    try {
      // A file of that name may belong to a save that still runs, and must not get the bytes of both.
      await clearPart(file);
      return new PartFile({ file, part }, writer);
    } catch (error) {
      const text = `could not open ${part} (open ${part}: ${errnoText(error)})`;
      throw new ExitError(writer.exitCode, text, { cause: error });
    }
  }

  /** For a file that does not exist yet. The part gets a random name, so that no other file is replaced or removed. */
  static createUnique(file: string, writer: PartWriter): PartFile {
    const isLong = Buffer.byteLength(path.basename(file)) > STEM_BYTES_MAX;
    const stem = isLong ? path.join(path.dirname(file), writer.name) : file;
    // Importing node:crypto here would load it for every command.
    const part = partOf(`${stem}.${crypto.randomUUID().slice(0, 8)}`);
    try {
      return new PartFile({ file, part }, writer);
    } catch (error) {
      throw new ExitError(writer.exitCode, `open ${file}: ${errnoText(error)}`, { cause: error });
    }
  }

  private constructor({ file, part }: Readonly<Record<"file" | "part", string>>, writer: PartWriter) {
    this.#file = file;
    this.#writer = writer;
    this.path = part;
    this.#isUnique = part !== partOf(file);
    this.#descriptor = fs.openSync(this.path, "wx", 0o600);
    this.#inode = fs.fstatSync(this.#descriptor, { bigint: true }).ino;
  }

  write(piece: Uint8Array): void {
    try {
      for (let done = 0; done < piece.length;) done += fs.writeSync(this.#descriptor, piece, done);
    } catch (error) {
      throw new ExitError(this.#writer.exitCode, `write ${this.path}: ${errnoText(error)}`, { cause: error });
    }
    this.#bytes += piece.length;
    this.#unsyncedBytes += piece.length;
    // A unique part also works on a mounted bucket, which may accept no write after a sync. So it syncs only at its end.
    if (this.#unsyncedBytes >= SYNC_INTERVAL_BYTES && !this.#isUnique) this.#syncing ??= this.#flush();
  }

  async #flush(): Promise<void> {
    this.#unsyncedBytes = 0;
    await syncFile(this.#descriptor).catch((error: unknown) => {
      this.#syncError ??= error;
    });
    this.#syncing = undefined;
  }

  async sync(): Promise<void> {
    await this.#syncing;
    await this.#flush();
    const cause = this.#syncError;
    if (cause) throw new ExitError(this.#writer.exitCode, `sync ${this.path}: ${errnoText(cause)}`, { cause });
  }

  /** Renames the part, unless a later save to the same name has replaced it. */
  async publish(): Promise<void> {
    const { name, exitCode } = this.#writer;
    if (!this.#isOwn())
      throw new ExitError(exitCode, `another ${name} has replaced ${this.path}; this one saved nothing`);
    try {
      this.#close();
      // The close may have taken long. A later save has a shorter file by now, whereas inode numbers can change.
      if (fs.statSync(this.path).size !== this.#bytes)
        throw new ExitError(exitCode, `${this.path} has changed meanwhile; nothing was saved`);
      await (this.#isUnique ? publishNew(this.path, this.#file) : publishPart(this.#file)).catch((error: unknown) => {
        throw new ExitError(exitCode, this.#publishingText(error), { cause: error });
      });
    } catch (error) {
      // A failed removal must not hide the cause.
      if (!lastCopyOf(error)) await fs.promises.unlink(this.path).catch(() => {});
      throw error;
    }
  }

  #publishingText(error: unknown): string {
    const { code, syscall } = error as NodeJS.ErrnoException;
    if (syscall !== "rename" && this.#isUnique) return `write ${this.#file}: ${errnoText(error)}`;
    if (syscall !== "rename")
      return lastCopyOf(error)?.message ?? `sync ${path.dirname(this.#file)}: ${errnoText(error)}`;

    // Go reports a directory at the destination as EEXIST.
    const reason = code === "EISDIR" ? "file exists" : errnoText(error);
    return `could not rename ${this.path} to ${this.#file} (rename ${this.path} ${this.#file}: ${reason})`;
  }

  /** Mounted remote storage ends its upload here, and may report a failed write only now. */
  #close(): void {
    this.#isOpen = false;
    try {
      fs.closeSync(this.#descriptor);
    } catch (error) {
      throw new ExitError(this.#writer.exitCode, `close ${this.path}: ${errnoText(error)}`, { cause: error });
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
