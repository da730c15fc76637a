/**
 * Puts a new member in the place of a stopped one, whose files stay under a dated name.
 *
 * A run builds the new member in `member.restoring/DATE`, and keeps the old one as `member.replaced-DATE`. Usually that
 * takes two renames. If the log is elsewhere, or if `member` or its `wal` is a link or a mount point, those directories
 * stay, and their content is exchanged. The kept folder first gets a copy of the log then, so that the old data is whole
 * in one of the two places at every step. It must not lie in the log's directory, which etcd deletes if it has no log.
 *
 * `snap` is always the last part to arrive. So a run was interrupted if both of its dated folders have a `snap`.
 *
 * The new database may also be built while the old member runs. It then waits in `member.restoring` for a later run.
 */
import fs from "node:fs";
import path from "node:path";
import { linkSafely, renameSafely } from "@etcd-ts/formats/publish";
import { isoTime } from "../../lib/clock.ts";
import { OfflineError } from "../convert/errors.ts";
import type { MemberDirs } from "../convert/member-dir.ts";
import { type DataDirPaths, dataDirPaths, KEPT_PREFIX as KEPT } from "../data-dir/data-dir.ts";
import { isLockFile } from "../data-dir/lock.ts";
import { type FileSystem, isLink, LOST_AND_FOUND, pathExists, pathWithin, realPath } from "../file-system.ts";
import { writeAndSync } from "../pages/page-output.ts";
import { isLogFile } from "../wal/names.ts";
import { namesIn } from "./fresh-member.ts";
import { giveTreeTo, type Owner } from "./ownership.ts";

const STAGING = "member.restoring";
const LOG_STAGING = "wal.restoring";

/** Returns whether this is the name of a database that waits for its exchange. */
export const isBuiltName = (name: string): boolean => /^restored-[0-9a-f]+\.db$/.test(name);

/** Returns whether a directory must keep its name: it is a link or a mount point. */
function isAnchored(dir: string): boolean {
  if (isLink(dir)) return true;
  if (!pathExists(dir)) return false;
  if (fs.statSync(dir).dev !== fs.statSync(path.dirname(dir)).dev) return true;
  // A bind mount can have the device of its parent.
  const table = fs.existsSync("/proc/self/mounts") ? fs.readFileSync("/proc/self/mounts", "utf8") : "";
  const wanted = realPath(dir).replaceAll(" ", "\\040");
  return table.split("\n").some((line) => line.split(" ")[1] === wanted);
}

export class MemberSwap {
  readonly paths: DataDirPaths;
  /** Holds the work of all runs. */
  readonly staging: string;
  /** Where to build the new member. */
  readonly staged: MemberDirs;
  /** Where the files go that are now in the member's place. */
  readonly kept: string;
  /** Where an interrupted run has put the old member. */
  readonly interrupted: string | undefined;
  /** The parent of `staging` and `kept`. */
  readonly #home: string;
  readonly #isWhole: boolean;
  #isExchanged = false;

  constructor({ dataDir, walDir }: MemberDirs, nowMs: number) {
    this.paths = dataDirPaths(dataDir, walDir);
    const { memberDir } = this.paths;
    const ownLog = path.join(memberDir, "wal");
    this.#home = isAnchored(memberDir) ? memberDir : dataDir;
    this.#isWhole = this.#home === dataDir && realPath(ownLog) === realPath(this.paths.walDir) && !isAnchored(ownLog);
    this.staging = path.join(this.#home, STAGING);
    const keptOf = (run: string): string => path.join(this.#home, KEPT + run);
    const earlier = this.#runs().filter((run) => pathExists(this.#snapOf(run)));
    this.interrupted = earlier.map(keptOf).find((kept) => pathExists(path.join(kept, "snap")));
    const date = isoTime(nowMs).replace(/[-:]|\.\d+/g, "");
    let run = date;
    for (let count = 2; pathExists(keptOf(run)); count++) run = `${date}.${count}`;
    this.kept = keptOf(run);
    const stagedLog = this.#isWhole ? "" : path.join(this.paths.walDir, LOG_STAGING);
    this.staged = { dataDir: path.join(this.staging, run), walDir: stagedLog };
  }

  #runs(): string[] {
    return namesIn(this.staging)
      .filter((name) => !isLockFile(name) && !isBuiltName(name))
      .sort();
  }

  /** Returns where the database of this cluster waits for its exchange. */
  builtFile(clusterId: bigint): string {
    return path.join(this.staging, `restored-${clusterId.toString(16)}.db`);
  }

  builtFiles(): string[] {
    return namesIn(this.staging).flatMap((name) => (isBuiltName(name) ? path.join(this.staging, name) : []));
  }

  #snapOf(run: string): string {
    return dataDirPaths(path.join(this.staging, run)).snapDir;
  }

  #segments(): string[] {
    return namesIn(this.paths.walDir).filter((name) => name.endsWith(".wal"));
  }

  /** Returns whether the member's place has nothing to keep, as after a `mkdir` or on a new volume. */
  isVacant(): boolean {
    if (!pathExists(this.paths.memberDir)) return true;
    const names = namesIn(this.paths.memberDir).filter((name) => name !== LOST_AND_FOUND && name !== STAGING);
    return names.length === 0 && this.#segments().length === 0;
  }

  /** Throws if the exchange cannot work. */
  requirePossible(): void {
    const { snapDir, memberDir, walDir } = this.paths;
    if (isAnchored(snapDir)) {
      throw new OfflineError(
        `${snapDir} is a link or a mount point: restore elsewhere, and copy the files of member/snap`,
      );
    }
    for (const dir of [memberDir, walDir].filter((each) => isLink(each) && !pathExists(each))) {
      throw new OfflineError(`${dir} is a link to ${fs.readlinkSync(dir)}, which does not exist`);
    }
  }

  /** Returns the disk space for the copy of the old log. On the same disk, links take its place. */
  logCopyBytes(): number {
    const disk = fs.statSync(this.#home, { throwIfNoEntry: false })?.dev;
    const stats = this.#isWhole ? [] : this.#segments().map((name) => fs.statSync(path.join(this.paths.walDir, name)));
    return stats.reduce((sum, { dev, size }) => sum + (dev === disk ? 0 : size), 0);
  }

  /** Returns the files that etcd fills with zeros ahead of time, and leaves behind if it is killed. */
  spareSegments(): string[] {
    const { walDir } = this.paths;
    return namesIn(walDir).flatMap((name) => (/^[01]\.tmp$/.test(name) ? path.join(walDir, name) : []));
  }

  /** Returns the files of the old log that the exchange deletes, and of which no link stays. */
  removedLogFiles(): string[] {
    if (this.#isWhole) return [];
    const copied = this.logCopyBytes() > 0 ? this.#segments() : [];
    return [...this.spareSegments(), ...copied.map((name) => path.join(this.paths.walDir, name))];
  }

  /** Returns the names in the data directory that belong neither to a member nor to a restore. */
  otherFiles(): string[] {
    const { dataDir, walDir } = this.paths;
    const isOwn = (name: string): boolean =>
      ["member", STAGING, LOST_AND_FOUND].includes(name) ||
      name.startsWith(KEPT) ||
      // The data directory may be the home of etcd's user. A killed restore leaves a hidden folder with keys.
      (name.startsWith(".") && !name.startsWith(".etcdutl-")) ||
      pathWithin(path.join(dataDir, name), walDir) !== undefined ||
      (isLogFile(name) && realPath(dataDir) === realPath(walDir));
    return namesIn(dataDir).filter((name) => !isOwn(name));
  }

  /** Returns the folders that earlier runs have kept, the oldest first. */
  earlierKept(): string[] {
    const folders = namesIn(this.#home).flatMap((name) => (name.startsWith(KEPT) ? path.join(this.#home, name) : []));
    return folders.filter((folder) => folder !== this.interrupted).sort();
  }

  /** Removes the work of all runs. Unless the exchange is done, an empty `snap` stays as the sign of an interrupted one. */
  async removeStaged(files: FileSystem): Promise<void> {
    for (const run of this.#runs()) {
      const snap = this.#snapOf(run);
      if (this.#isExchanged || !pathExists(path.join(this.#home, KEPT + run)))
        await files.removeTree(path.join(this.staging, run));
      else for (const name of namesIn(snap)) await files.removeTree(path.join(snap, name));
    }
    if (!this.#isWhole) await files.removeTree(this.staged.walDir);
  }

  get #logCopy(): string {
    return path.join(this.staged.dataDir, "old", "wal");
  }

  /** Does what takes time, and changes nothing of the old member. */
  async prepare(files: FileSystem, owner: Owner | undefined): Promise<void> {
    if (this.#isWhole) return;
    await files.makeDirectory(this.#logCopy, 0o700);
    for (const name of this.#segments()) {
      const [from, to] = [path.join(this.paths.walDir, name), path.join(this.#logCopy, name)];
      await linkSafely(from, to).catch(() => fs.promises.copyFile(from, to));
      await writeAndSync(await files.open(to, "write"), async () => {});
    }
    giveTreeTo(owner, path.dirname(this.#logCopy));
    await files.syncDirectory(this.#logCopy);
  }

  /** Exchanges the members, durably. The new one must be durable. */
  async exchange(files: FileSystem): Promise<void> {
    const { memberDir } = this.paths;
    const fresh = dataDirPaths(this.staged.dataDir, this.staged.walDir);
    if (this.#isWhole) {
      // This fails unless the folder is empty.
      await fs.promises.rmdir(memberDir).catch(() => {});
      // Between these two, etcd would start an empty cluster.
      if (pathExists(memberDir)) await renameSafely(memberDir, this.kept, { files });
      await renameSafely(fresh.memberDir, memberDir, { files }).catch(async (error: unknown) => {
        await renameSafely(this.kept, memberDir, { files }).catch(() => {});
        throw error;
      });
    } else await this.#exchangeContent(fresh, files);
    await files.syncDirectory(this.#home);
    this.#isExchanged = true;
  }

  async #exchangeContent(fresh: DataDirPaths, files: FileSystem): Promise<void> {
    const { memberDir, snapDir, walDir } = this.paths;
    const stays = (name: string): boolean =>
      [STAGING, LOST_AND_FOUND].includes(name) ||
      name.startsWith(KEPT) ||
      pathWithin(path.join(memberDir, name), walDir) !== undefined;
    const leaving = namesIn(memberDir).filter((name) => !stays(name));
    const hasLog = this.#segments().length > 0;
    if (leaving.length > 0 || hasLog) {
      await renameSafely(path.dirname(this.#logCopy), this.kept, { files });
      await files.syncDirectory(this.#home);
      for (const name of leaving) {
        const target = name === "wal" && hasLog ? "wal.unused" : name;
        await renameSafely(path.join(memberDir, name), path.join(this.kept, target), { files }).catch(
          async (error: unknown) => {
            // The old member is still whole, so nothing should look like a kept one.
            if (name === leaving[0])
              await renameSafely(this.kept, path.dirname(this.#logCopy), { files }).catch(() => {});
            throw error;
          },
        );
      }
      // The log may be on another disk, so only a sync orders its changes with those of this one.
      await files.syncDirectory(this.kept);
    }
    for (const name of namesIn(walDir).filter(isLogFile)) await files.remove(path.join(walDir, name));
    for (const name of namesIn(fresh.walDir))
      await renameSafely(path.join(fresh.walDir, name), path.join(walDir, name), { files });
    await files.syncDirectory(walDir);
    if (pathExists(memberDir)) await renameSafely(fresh.snapDir, snapDir, { files });
    else await renameSafely(fresh.memberDir, memberDir, { files });
    await files.syncDirectory(memberDir);
  }
}
