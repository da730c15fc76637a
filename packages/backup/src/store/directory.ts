// A repository in a directory. A file is written under a temporary name, synced, and then given its name.
import { randomUUID } from "node:crypto";
import descriptors from "node:fs";
import fs from "node:fs/promises";
import path from "node:path";
import { promisify } from "node:util";
import { errnoText, isOutOfSpace } from "@etcd-ts/formats/go/errno";
import { REPOSITORY_FILE } from "@etcd-ts/cli";
import { lastCopyOf, linkSafely, renameSafely, syncDirectory } from "@etcd-ts/formats/publish";
import { isOwnFolder, WRITERS } from "../names.ts";
import {
  type Content,
  NO_ROOM_ADVICE,
  type ObjectStore,
  type Refusal,
  RepositoryError,
  type StoredObject,
  UnreadableObjectError,
} from "./object-store.ts";

const UNFINISHED = ".unfinished";
const READ_BYTES = 1024 * 1024;

/** Errors of reading that concern one file. */
const REFUSALS: Readonly<Record<string, Refusal>> = {
  EACCES: "refused",
  EPERM: "refused",
  EISDIR: "refused",
  ELOOP: "refused",
  EIO: "failing",
};

const codeOf = (error: unknown): string | undefined => (error as NodeJS.ErrnoException).code;

/** Returns a handler for `catch` that turns the errors with these codes into `undefined`. */
const ignoring =
  (...codes: string[]) =>
  (error: unknown): undefined => {
    if (!codes.includes(codeOf(error) ?? "")) throw error;
  };

// The FileHandle of Yarn's Plug'n'Play cannot be synced or disposed, and its writeFile() takes no iterable.
const sync = ({ fd }: fs.FileHandle): Promise<void> => promisify(descriptors.fsync)(fd);
const closing = (handle: fs.FileHandle): AsyncDisposable => ({ [Symbol.asyncDispose]: () => handle.close() });

async function writeAll(handle: fs.FileHandle, content: Content): Promise<void> {
  for await (const piece of content instanceof Uint8Array ? [content] : content) await handle.writeFile(piece);
}

const hasEntries = async (folder: string): Promise<boolean> => (await fs.readdir(folder).catch(() => [])).length > 0;

export class DirectoryStore implements ObjectStore {
  readonly isMetered = false;
  readonly #root: string;

  constructor(root: string) {
    this.#root = root;
  }

  list(folder = ""): Promise<StoredObject[]> {
    return this.#attempt("list", folder, async () => {
      const found: StoredObject[] = [];
      for (const name of (await fs.readdir(path.join(this.#root, folder)).catch(ignoring("ENOENT"))) ?? []) {
        if (name === UNFINISHED) continue;
        if (folder === "" && isOwnFolder(name)) {
          for (const each of await this.list(`${name}/`)) found.push(each);
          continue;
        }
        // The writer may remove a file at any time, and a foreign link may lead nowhere.
        const stat = await fs.stat(path.join(this.#root, folder, name)).catch(async (error: unknown) => {
          const link = await fs.lstat(path.join(this.#root, folder, name)).catch(ignoring("ENOENT"));
          if (link && !link.isSymbolicLink()) ignoring("ENOENT")(error);
        });
        // One entry stands for another program's folder, unless that is empty or closed.
        if (stat?.isDirectory() && !(await hasEntries(path.join(this.#root, folder, name)))) continue;
        if (stat) found.push({ name: folder + name + (stat.isDirectory() ? "/" : ""), bytes: stat.size });
      }
      return found;
    });
  }

  async read(name: string): Promise<AsyncIterable<Uint8Array> | undefined> {
    const open = () => fs.open(path.join(this.#root, name)).catch(ignoring("ENOENT"));
    const handle = await this.#attempt("read", name, open);
    return handle && this.#pieces(name, handle);
  }

  async probe(name: string): Promise<void> {
    for await (const _ of (await this.read(name)) ?? []) return;
  }

  async *#pieces(name: string, handle: fs.FileHandle): AsyncGenerator<Uint8Array> {
    await using _closing = closing(handle);
    for (let left = (await handle.stat()).size; left > 0;) {
      const piece = Buffer.allocUnsafe(Math.min(left, READ_BYTES));
      const { bytesRead } = await this.#attempt("read", name, () => handle.read(piece, 0, piece.length, null));
      if (bytesRead === 0) return;
      left -= bytesRead;
      yield piece.subarray(0, bytesRead);
    }
  }

  write(name: string, content: Content): Promise<void> {
    return this.#publish(name, content, replace);
  }

  async create(name: string, content: Uint8Array): Promise<boolean> {
    try {
      await this.#publish(name, content, linkOrCopy);
      return true;
    } catch (error) {
      if (codeOf((error as Error).cause) === "EEXIST") return false;
      throw error;
    }
  }

  #publish(name: string, content: Content, give: (from: string, to: string) => Promise<void>): Promise<void> {
    return this.#attempt("write", name, async () => {
      const file = path.join(this.#root, name);
      const temporary = path.join(this.#root, UNFINISHED, randomUUID());
      // If the repository's disk is not mounted, its path must not be filled on the disk below.
      if (name === REPOSITORY_FILE && give !== replace) await fs.mkdir(this.#root, { recursive: true, mode: 0o700 });
      else
        await fs.access(path.join(this.#root, WRITERS)).catch(() => fs.access(path.join(this.#root, REPOSITORY_FILE)));
      const adopt = await this.#adopter();
      for (const folder of [path.dirname(temporary), path.dirname(file)]) {
        if (!(await fs.mkdir(folder, { mode: 0o700 }).then(() => true, ignoring("EEXIST")))) continue;
        await adopt((uid, gid) => fs.lchown(folder, uid, gid));
        await syncDirectory(this.#root);
      }
      try {
        const handle = await fs.open(temporary, "wx", 0o600);
        await using _closing = closing(handle);
        await adopt((uid, gid) => handle.chown(uid, gid));
        await writeAll(handle, content);
        await sync(handle);
        await give(temporary, file);
      } catch (error) {
        if (!lastCopyOf(error)) await fs.rm(temporary, { force: true });
        throw error;
      }
      await fs.rm(temporary, { force: true });
      await syncDirectory(path.dirname(file));
    });
  }

  /** What root writes, as with sudo, goes to the owner of the repository, whose backup could not read it otherwise. */
  async #adopter(): Promise<(chown: (uid: number, gid: number) => Promise<void>) => Promise<void>> {
    const owner = process.geteuid?.() === 0 ? await fs.stat(this.#root) : undefined;
    // A share may set the owner itself, and refuse a change.
    return async (chown) => (owner?.uid ? chown(owner.uid, owner.gid).catch(() => {}) : undefined);
  }

  async remove(names: readonly string[]): Promise<void> {
    for (const name of names) {
      await this.#attempt("remove", name, () => fs.rm(path.join(this.#root, name), { force: true }));
    }
  }

  removeUnfinished(): Promise<void> {
    const remove = () => fs.rm(path.join(this.#root, UNFINISHED), { recursive: true, force: true });
    return this.#attempt("remove", UNFINISHED, remove);
  }

  async #attempt<T>(verb: string, name: string, work: () => Promise<T>): Promise<T> {
    try {
      return await work();
    } catch (error) {
      if (!(error instanceof Error && "syscall" in error)) throw error;
      const [text, code = ""] = [`cannot ${verb} ${path.join(this.#root, name)}: ${errnoText(error)}`, codeOf(error)];
      const refusal = verb === "read" ? REFUSALS[code] : undefined;
      if (refusal) throw new UnreadableObjectError(text, refusal, { cause: error });
      throw new RepositoryError(isOutOfSpace(error) ? `${text}; ${NO_ROOM_ADVICE}` : text, { cause: error });
    }
  }
}

/** A file that must be kept leaves the folder of unfinished files, which the next writer empties. */
const replace = (from: string, to: string): Promise<void> => renameSafely(from, to, { keepAs: `${to}.kept` });

/** Gives a file a second name, unless that exists. Some network file systems have no links. */
async function linkOrCopy(from: string, to: string): Promise<void> {
  await linkSafely(from, to).catch(async (error: unknown) => {
    ignoring("EPERM", "ENOTSUP", "ENOSYS")(error);
    await fs.copyFile(from, to, fs.constants.COPYFILE_EXCL);
  });
}
