/** Gives files that root creates to the user who runs the server. */
import fs from "node:fs";
import path from "node:path";
import { keepModeAndOwner } from "../convert/job.ts";
import { isShared, ownerKeepsAccess, requireCreatable } from "../data-dir/access.ts";
import type { FileSystem } from "../file-system.ts";

/** The mode of etcd's own raft snapshots under the usual umask. etcd only reads them. */
const SNAP_MODE = 0o644;

export interface Owner {
  readonly uid: number;
  readonly gid: number;
}

export const isRoot = (): boolean => process.geteuid?.() === 0;

/** Returns the owner of the first of these paths that exists and is not root's. Undefined unless this is root. */
export function serviceOwner(...files: readonly string[]): Owner | undefined {
  if (!isRoot()) return undefined;
  return files
    .filter((file) => fs.existsSync(file))
    .map((file) => fs.statSync(file))
    .find(({ uid }) => uid !== 0);
}

/** Changes the owner of a file, without following a link. Returns false if the system refuses. */
export function giveTo(owner: Owner | undefined, file: string): boolean {
  if (!owner) return true;
  try {
    fs.lchownSync(file, owner.uid, owner.gid);
    return true;
  } catch {
    return false;
  }
}

/** Lets the users of a member's database use a new file of that member. After a defragmentation, etcd may not be the owner. */
export function shareLike(database: string, file: string): void {
  // A file of another user is not new, and only that user could change its mode.
  if (!isRoot() && fs.statSync(file).uid !== process.geteuid?.()) return;
  const stat = fs.statSync(database);
  if (!isShared(stat) && isRoot() && giveTo(serviceOwner(database), file)) return;
  if (isShared(stat) || stat.uid !== fs.statSync(file).uid) keepModeAndOwner(database, file);
}

/** Returns a file system that calls {@link shareLike} as it creates a file, so before the file gets its final name. */
export function creatingLike(database: string, files: FileSystem): FileSystem {
  const open: FileSystem["open"] = async (file, mode, permissions) => {
    if (mode !== "create") return files.open(file, mode, permissions);
    if (!file.endsWith(".snap")) requireCreatable(database, file);
    const opened = await files.open(file, mode, permissions);
    if (ownerKeepsAccess(database)) shareLike(database, file);
    // Through an ACL, the database may have users that its owner and mode do not show.
    if (!ownerKeepsAccess(database) || (file.endsWith(".snap") && isShared(fs.statSync(database))))
      fs.chmodSync(file, fs.statSync(file).mode | SNAP_MODE);
    return opened;
  };
  return new Proxy(files, { get: (_, name: keyof FileSystem) => (name === "open" ? open : files[name].bind(files)) });
}

/** Like {@link giveTo}, for a directory and its content. */
export function giveTreeTo(owner: Owner | undefined, dir: string): boolean {
  if (!owner) return true;
  const given = fs.readdirSync(dir, { withFileTypes: true }).map((entry) => {
    const file = path.join(dir, entry.name);
    return entry.isDirectory() ? giveTreeTo(owner, file) : giveTo(owner, file);
  });
  return giveTo(owner, dir) && !given.includes(false);
}

/** A change of owner that the operator must make before another user than root can start the server. */
export interface PendingChown {
  /** Undefined if nothing tells which user runs the server. */
  readonly owner: Owner | undefined;
  readonly dirs: readonly string[];
}
