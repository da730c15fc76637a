/**
 * Creates a new member directory for `snapshot restore` and `backup`. Everything is written to `<data-dir>/member.tmp`,
 * which is renamed to `member` once it is durable, so a member directory is either complete or absent. A separate log
 * directory is created before that rename. Its path is recorded in the unfinished directory, so that the next run
 * can remove the log after a crash. The unfinished directory is locked, so that concurrent runs do not remove each
 * other's files.
 */
import fs from "node:fs";
import path from "node:path";
import { utf8Bytes } from "../../lib/bytes.ts";
import { type FileSystem, writeFully } from "../file-system.ts";
import { type DataDirLock, isLockFile, lockDataDir } from "../lock.ts";
import { writeAndSync } from "../page-output.ts";
import type { BackendKind, MemberDirs } from "./member-dir.ts";

export interface FreshNames {
  /** Name of the new directory in its parent. */
  readonly final: string;
  /** Name of the directory until it is complete. */
  readonly unfinished: string;
}

const MEMBER: FreshNames = { final: "member", unfinished: "member.tmp" };
/** File in the unfinished directory with the path of the log directory that belongs to it. */
const WAL_DIR_FILE = "wal-dir";

export class FreshMember {
  /** Directory for the database and the snapshots; does not exist yet. */
  readonly snapDir: string;
  /** Directory for the log; does not exist yet. */
  readonly walDir: string;
  readonly #target: MemberDirs;
  readonly #files: FileSystem;
  readonly #unfinished: string;
  readonly #final: string;
  readonly #isNewDir: boolean;
  #lock: DataDirLock | undefined;
  #isRenamed = false;

  /** @param names overridden to create a directory other than `member`, such as one that holds several members */
  constructor(target: MemberDirs, files: FileSystem, names = MEMBER) {
    this.#target = target;
    this.#files = files;
    this.#unfinished = path.join(target.dataDir, names.unfinished);
    this.#final = path.join(target.dataDir, names.final);
    this.snapDir = path.join(this.#unfinished, "snap");
    this.walDir = target.walDir === "" ? path.join(this.#unfinished, "wal") : path.resolve(target.walDir);
    this.#isNewDir = !fs.existsSync(target.dataDir);
  }

  databaseFile(kind: BackendKind): string {
    return path.join(this.snapDir, kind === "lmdb" ? "db.lmdb" : "db");
  }

  /** Lists the entries of a data directory except an unfinished member. Throws if it is unreadable. */
  static foreignFiles(dataDir: string): string[] {
    return fs.readdirSync(dataDir).filter((name) => name !== MEMBER.unfinished);
  }

  /**
   * Removes what an interrupted run left behind: its unfinished directory and its separate log directory. Rejects with
   * DataDirLockedError if that run is still active.
   */
  async removeLeftovers(): Promise<void> {
    if (!fs.existsSync(this.#unfinished)) return;
    this.#lock = await lockDataDir(this.#lockTarget);
    await this.#removeUnfinished();
  }

  get #lockTarget() {
    return { memberDir: this.#unfinished, walDir: this.walDir };
  }

  #recordedWalDir(): string | undefined {
    try {
      return fs.readFileSync(path.join(this.#unfinished, WAL_DIR_FILE), "utf8");
    } catch {
      return undefined;
    }
  }

  async #removeUnfinished(): Promise<void> {
    if (this.#target.walDir !== "" && this.#recordedWalDir() === this.walDir) {
      await this.#files.removeTree(this.walDir);
      await this.#files.removeTree(`${this.walDir}.tmp`);
    }
    for (const name of fs.readdirSync(this.#unfinished)) {
      if (!isLockFile(name)) await this.#files.removeTree(path.join(this.#unfinished, name));
    }
    // Another run may lock the directory from now on, so remove it only if it is empty.
    await this.#release();
    this.#removeEmpty();
  }

  /** Creates and locks the unfinished directory. */
  async begin(): Promise<void> {
    try {
      await makeDurableDirectory(this.#target.dataDir, this.#files);
      await this.#files.makeDirectory(this.#unfinished, 0o700);
      this.#lock = await lockDataDir(this.#lockTarget);
    } catch (error) {
      this.#removeEmpty();
      throw error;
    }
  }

  /** Removes the created directories if they are empty; otherwise another run uses them. */
  #removeEmpty(): void {
    const made = [this.#unfinished, ...(this.#isNewDir ? [this.#target.dataDir] : [])];
    try {
      for (const dir of made) if (fs.existsSync(dir)) fs.rmdirSync(dir);
    } catch {
      // Not empty: keep it.
    }
  }

  /** Must be called before the log is created. */
  async prepareWal(): Promise<void> {
    if (this.#target.walDir === "") return;
    const bytes = utf8Bytes(this.walDir);
    const note = await this.#files.open(path.join(this.#unfinished, WAL_DIR_FILE), "create", 0o600);
    await writeAndSync(note, () => writeFully(note, bytes, bytes.length, 0));
    await this.#files.syncDirectory(this.#unfinished);
    await makeDurableDirectory(path.dirname(this.walDir), this.#files);
  }

  /** Gives the member its final name. All files in it must be durable. */
  async finish(): Promise<void> {
    const { dataDir, walDir } = this.#target;
    await this.#files.syncDirectory(this.#unfinished);
    await this.#files.rename(this.#unfinished, this.#final);
    this.#isRenamed = true;
    this.#lock?.setDirectory(this.#final);
    await this.#files.syncDirectory(dataDir);
    if (walDir !== "") await this.#files.remove(path.join(this.#final, WAL_DIR_FILE));
  }

  /**
   * Runs `create`, which calls {@link begin} and {@link finish}, and then releases the lock. After a failure, removes
   * everything, including the data directory if it was created here. Once the member has its final name it is complete,
   * and is kept even if a later step fails.
   */
  async withCleanup<T>(create: () => Promise<T>): Promise<T> {
    try {
      return await create();
    } catch (error) {
      if (this.#lock && !this.#isRenamed) await this.#removeUnfinished();
      throw error;
    } finally {
      await this.#release();
    }
  }

  async #release(): Promise<void> {
    await this.#lock?.release();
    this.#lock = undefined;
  }
}

/** Creates a directory with its parents, and syncs the parent of each new one. */
async function makeDurableDirectory(dir: string, files: FileSystem): Promise<void> {
  const made: string[] = [];
  for (let at = path.resolve(dir); !fs.existsSync(at); at = path.dirname(at)) made.push(at);
  await files.makeDirectory(dir, 0o700);
  for (const each of made.reverse()) await files.syncDirectory(path.dirname(each));
}
