/**
 * Creates a new member directory for `snapshot restore` and `backup`. Everything is written to `<data-dir>/member.tmp`,
 * which is renamed to `member` once it is durable, so a member directory is either complete or absent. The unfinished
 * directory is locked, so that concurrent runs do not remove each other's files.
 *
 * A log outside of `member` is written in place, before that rename. Its path is recorded in the unfinished directory,
 * so that the next run can remove the log after a crash, and the server does not start on it.
 *
 * If `member` exists, because it or its `wal` is a mount point or a link, the unfinished directory lies inside it, the
 * log is written in place, and only `snap` is renamed.
 *
 * Existing directories are never replaced, and only files with our own names are removed.
 */
import fs from "node:fs";
import path from "node:path";
import { renameSafely } from "@etcd-ts/formats/publish";
import { utf8Bytes } from "../../lib/bytes.ts";
import {
  type FileSystem,
  isDeletedName,
  isLink,
  LOST_AND_FOUND,
  pathExists,
  pathWithin,
  realPath,
  syncParent,
  writeFully,
} from "../file-system.ts";
import { DEFRAG_STAMP } from "../data-dir/data-dir.ts";
import { type DataDirLock, isLockFile, lockDataDir } from "../data-dir/lock.ts";
import { writeAndSync } from "../pages/page-output.ts";
import { isLogFile } from "../wal/names.ts";
import { OfflineError } from "../convert/errors.ts";
import type { BackendKind, MemberDirs } from "../convert/member-dir.ts";
import { giveTo, giveTreeTo, isRoot, type Owner, type PendingChown, serviceOwner } from "./ownership.ts";
import { nearestExisting } from "./space.ts";

export interface FreshNames {
  /** Name of the new directory in its parent. */
  readonly final: string;
  /** Name of the directory until it is complete. */
  readonly unfinished: string;
  /** Names that a run writes into it. */
  readonly content: readonly string[];
  /** If `final` is empty, these entries are moved into the parent one by one. */
  readonly moved?: readonly string[];
}

export const UNFINISHED = "member.tmp";
/** File in the unfinished directory with the path of the log directory that belongs to it. */
export const WAL_DIR_FILE = "wal-dir";
const MEMBER: FreshNames = {
  final: "member",
  unfinished: UNFINISHED,
  content: ["snap", "wal", "wal.tmp", WAL_DIR_FILE],
};
const INSIDE_MEMBER: FreshNames = { ...MEMBER, final: "", moved: ["snap"] };

/** Matches the folders in which etcdutl unpacks its input, and its temporary files if they need a name. */
const INPUT_NAME = /^\.(?:etcdutl-\w{6}|etcd-[0-9a-f-]{36})$/;

/** Returns the names in a directory; none if it is missing. */
export const namesIn = (dir: string): string[] => (pathExists(dir) ? fs.readdirSync(dir) : []);

export interface FreshTarget extends MemberDirs {
  /** A file whose owner runs the server, in case the new directories do not tell. */
  readonly ownedLike?: string | undefined;
}

/** Where the data directory is also the home of etcd's user, our programs may have put their bytecode cache into it. */
const isOwnCache = (file: string): boolean =>
  path.basename(file) === ".cache" &&
  fs.statSync(file).isDirectory() &&
  namesIn(file).every((name) => name === "etcd-ts");

/** Throws the error that creating a directory, or a file in it, would end in. */
export function requireCreatable(dir: string): void {
  const nearest = nearestExisting(dir);
  const missing = path.join(nearest, ...path.relative(nearest, dir).split(path.sep, 1));
  if (missing !== nearest && isLink(missing) && !pathExists(missing)) {
    throw new OfflineError(`${missing} is a link to ${fs.readlinkSync(missing)}, which does not exist`);
  }
  if (fs.statSync(nearest).isDirectory()) fs.accessSync(nearest, fs.constants.W_OK);
}

export class FreshMember {
  /** Directory for the database and the snapshots; does not exist yet. */
  readonly snapDir: string;
  /** Directory for the log. */
  readonly walDir: string;
  /** Holds everything until {@link finish}. */
  readonly unfinished: string;
  readonly #target: MemberDirs;
  readonly #files: FileSystem;
  readonly #names: FreshNames;
  readonly #parent: string;
  readonly #isWalInPlace: boolean;
  readonly #owner: Owner | undefined;
  /** Directories that this run has created, parents first. */
  readonly #made: string[] = [];
  /** An interrupted run from before `member` existed, which a server's start creates. */
  readonly #earlier: FreshMember | undefined;
  #isGiven = true;
  #lock: DataDirLock | undefined;
  #isRenamed = false;

  /** @param names overridden to create a directory other than `member`, such as one that holds several members */
  constructor(target: FreshTarget, files: FileSystem, names?: FreshNames) {
    const { dataDir, ownedLike } = target;
    const memberDir = path.join(dataDir, "member");
    const isInside = !names && pathExists(memberDir);
    if (isInside && pathExists(path.join(dataDir, UNFINISHED))) this.#earlier = new FreshMember(target, files, MEMBER);
    this.#target = target;
    this.#files = files;
    this.#names = names ?? (isInside ? INSIDE_MEMBER : MEMBER);
    this.#parent = isInside ? memberDir : dataDir;
    this.unfinished = path.join(this.#parent, this.#names.unfinished);
    this.snapDir = path.join(this.unfinished, "snap");
    const walDir = path.resolve(target.walDir || path.join(memberDir, "wal"));
    const staged = isInside ? undefined : target.walDir === "" ? "wal" : pathWithin(memberDir, walDir);
    this.#isWalInPlace = staged === undefined;
    this.walDir = staged === undefined ? walDir : path.join(this.unfinished, staged);
    if (staged) this.#names = { ...this.#names, content: [...this.#names.content, ...staged.split(path.sep, 1)] };
    this.#owner = serviceOwner(nearestExisting(this.#parent), walDir, ...(ownedLike ? [ownedLike] : []));
  }

  databaseFile(kind: BackendKind): string {
    return path.join(this.snapDir, kind === "lmdb" ? "db.lmdb" : "db");
  }

  /**
   * Lists the entries of a data directory that a new member cannot be put beside. Not among them: what a fresh disk
   * has, the way to the log directory, and what an interrupted run has left. Throws if a directory is unreadable.
   */
  static foreignFiles({ dataDir, walDir }: MemberDirs): string[] {
    const memberDir = path.join(dataDir, "member");
    const log = walDir || path.join(memberDir, "wal");
    const isInterrupted = [dataDir, memberDir].some((dir) => pathExists(path.join(dir, UNFINISHED, WAL_DIR_FILE)));
    const foreignIn = (dir: string): string[] =>
      fs.readdirSync(dir).flatMap((name) => {
        const file = path.join(dir, name);
        if (isLockFile(name) || name === LOST_AND_FOUND || name === UNFINISHED) return [];
        if (INPUT_NAME.test(name) || isDeletedName(name)) return [];
        if (dir === memberDir && name === DEFRAG_STAMP) return [];
        if (dir === dataDir && isOwnCache(file)) return [];
        if (isInterrupted && isLogFile(name) && realPath(dir) === realPath(log)) return [];
        if (!pathExists(file) || !fs.statSync(file).isDirectory()) return [file];
        const isOurs = file === memberDir || (dir === memberDir && (name === "snap" || name === "wal"));
        if (isOurs) return foreignIn(file);
        return pathWithin(file, log) === undefined ? [file] : [];
      });
    return foreignIn(dataDir);
  }

  /** Returns whether the log directory is a file, or has a log that no interrupted run has written. */
  isWalDirTaken(): boolean {
    if (!this.#isWalInPlace) return false;
    if (!pathExists(this.walDir)) return isLink(this.walDir);
    if (!fs.statSync(this.walDir).isDirectory()) return true;
    if (this.#earlier && this.#earlier.#recordedWalDir() === this.walDir) return false;
    return this.#recordedWalDir() !== this.walDir && namesIn(this.walDir).some((name) => name.endsWith(".wal"));
  }

  /** Throws the error that creating the directories would end in, without creating any. */
  requireWritable(): void {
    for (const dir of [this.#parent, ...(this.#isWalInPlace ? [this.walDir] : [])]) requireCreatable(dir);
    if (this.#names.moved?.includes("snap")) this.#requireReplaceable(path.join(this.#parent, "snap"));
  }

  #requireReplaceable(dir: string): void {
    if (!isLink(dir) && (!pathExists(dir) || fs.statSync(dir).dev === fs.statSync(this.#parent).dev)) return;
    throw new OfflineError(`${dir} is a link or a mount point: restore elsewhere, and copy the files of member/snap`);
  }

  /**
   * Removes what an interrupted run left behind: its unfinished directory and its separate log. Rejects with
   * DataDirLockedError if that run is still active.
   */
  async removeLeftovers(): Promise<void> {
    await this.#earlier?.removeLeftovers();
    if (!pathExists(this.unfinished)) return;
    const isOwn = (name: string) => isLockFile(name) || this.#names.content.includes(name);
    if (isLink(this.unfinished) || !namesIn(this.unfinished).every(isOwn)) {
      throw new OfflineError(`${this.unfinished} contains files that this restore did not create: move or remove it`);
    }
    this.#lock = await lockDataDir(this.#lockTarget);
    await this.#removeUnfinished();
  }

  get #lockTarget() {
    return { memberDir: this.unfinished, walDir: this.walDir };
  }

  #recordedWalDir(): string | undefined {
    try {
      return fs.readFileSync(path.join(this.unfinished, WAL_DIR_FILE), "utf8");
    } catch {
      return undefined;
    }
  }

  #logFiles(): string[] {
    return namesIn(this.walDir)
      .filter(isLogFile)
      .map((name) => path.join(this.walDir, name));
  }

  async #removeUnfinished(): Promise<void> {
    if (this.#isWalInPlace && this.#recordedWalDir() === this.walDir && pathExists(this.walDir)) {
      for (const file of this.#logFiles()) await this.#files.remove(file);
      // The record of the log must not disappear before the log does.
      await this.#files.syncDirectory(this.walDir);
    }
    for (const name of fs.readdirSync(this.unfinished)) {
      if (!isLockFile(name)) await this.#files.removeTree(path.join(this.unfinished, name));
    }
    // Another run may lock the directory from now on, so remove it only if it is empty.
    await this.#release();
    this.#removeEmpty();
  }

  /** Creates and locks the unfinished directory. */
  async begin(): Promise<void> {
    try {
      await this.makeDirectory(this.unfinished);
      this.#lock = await lockDataDir(this.#lockTarget);
    } catch (error) {
      this.#removeEmpty();
      throw error;
    }
  }

  /** Creates a directory with its parents, durably. They get their owner at once, so that it can remove leftovers. */
  async makeDirectory(dir: string): Promise<void> {
    const missing: string[] = [];
    for (let at = path.resolve(dir); !pathExists(at); at = path.dirname(at)) missing.unshift(at);
    this.#made.push(...missing);
    await this.#files.makeDirectory(dir, 0o700, true);
    for (const each of missing) this.#give(each);
    for (const each of missing) await syncParent(each, this.#files);
  }

  #give(file: string): void {
    if (!giveTo(this.#owner, file)) this.#isGiven = false;
  }

  /** Removes the created directories that are empty; another run may use the others. */
  #removeEmpty(): void {
    for (const dir of [this.unfinished, ...this.#made.splice(0).reverse()]) {
      try {
        fs.rmdirSync(dir);
      } catch {
        // Not empty, or gone.
      }
    }
  }

  /** Must be called before the log is created. */
  async prepareWal(): Promise<void> {
    if (this.#isWalInPlace) {
      const bytes = utf8Bytes(this.walDir);
      const note = await this.#files.open(path.join(this.unfinished, WAL_DIR_FILE), "create", 0o644);
      await writeAndSync(note, () => writeFully(note, bytes, bytes.length, 0));
      await this.#files.syncDirectory(this.unfinished);
    }
    await this.makeDirectory(this.walDir);
  }

  /** Gives the member its owner and its final name. All files in it must be durable. */
  async finish(): Promise<void> {
    if (!giveTreeTo(this.#owner, this.unfinished)) this.#isGiven = false;
    if (this.#isWalInPlace) for (const file of this.#logFiles()) this.#give(file);
    await this.#files.syncDirectory(this.unfinished);
    const { final, moved } = this.#names;
    const finalDir = path.join(this.#parent, final);
    for (const name of moved ?? [""]) {
      await renameSafely(path.join(this.unfinished, name), path.join(finalDir, name), { files: this.#files });
      this.#isRenamed = true;
    }
    if (!moved) this.#lock?.setDirectory(finalDir);
    await this.#files.syncDirectory(this.#parent);
    if (moved) {
      await this.#release();
      await this.#files.removeTree(this.unfinished);
    } else if (this.#isWalInPlace) await this.#files.remove(path.join(finalDir, WAL_DIR_FILE));
  }

  /** Returns what is left to do if root has created the member, and could not give all of it to another user. */
  pendingChown(): PendingChown | undefined {
    if (!isRoot()) return undefined;
    const { dataDir, walDir } = this.#target;
    const owner = this.#owner && { uid: this.#owner.uid, gid: this.#owner.gid };
    const dirs = [dataDir, ...(this.#isWalInPlace ? [walDir || this.walDir] : [])].filter((dir) => {
      const { uid, gid, mode } = fs.statSync(dir);
      const isWritable = uid === owner?.uid || (mode & 0o002) !== 0 || (gid === owner?.gid && (mode & 0o020) !== 0);
      return !owner || !this.#isGiven || !isWritable;
    });
    return dirs.length > 0 ? { owner, dirs } : undefined;
  }

  /**
   * Runs `create`, which calls {@link begin} and {@link finish}, and then releases the lock. After a failure, removes
   * everything, including the directories that were created here. Once the member has its final name it is complete,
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
