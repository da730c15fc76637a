/** Determines which database of a data directory is in use. */
import path from "node:path";
import { type DataDirPaths, pathsToRead } from "../data-dir/data-dir.ts";
import { pathExists, realPath } from "../file-system.ts";
import { lockForReading } from "../data-dir/database-lock.ts";
import { metaKeys } from "../schema/meta.ts";
import { NoDatabaseError, OfflineError, withPathInError } from "./errors.ts";
import { refuseIfDisplaced } from "./leftovers.ts";
import { kindOfFile, openStore } from "./store.ts";
import { withDataDirsBelow } from "../data-dir/below.ts";

export type BackendKind = "lmdb" | "bbolt";

export interface MemberDirs {
  readonly dataDir: string;
  /** Empty: inside the data directory. */
  readonly walDir: string;
}

const exists = (file: string): boolean => withPathInError({ call: "open", path: file }, () => pathExists(file));

/**
 * Returns the database in use: the LMDB file, if it exists. A `db` beside it is a link to it, or the file it was
 * converted from; for an exception see {@link newerUnusedDatabase}.
 */
export function backendKind(paths: DataDirPaths): BackendKind {
  refuseIfDisplaced(paths);
  if (exists(paths.backendFile)) return "lmdb";
  if (exists(paths.boltFile)) return "bbolt";
  throw new NoDatabaseError(withDataDirsBelow(`open ${paths.boltFile}: no such file or directory`, paths.dataDir));
}

export const databaseFile = (paths: DataDirPaths, kind: BackendKind): string =>
  kind === "lmdb" ? paths.backendFile : paths.boltFile;

export const otherKind = (kind: BackendKind): BackendKind => (kind === "lmdb" ? "bbolt" : "lmdb");

/** Returns the log index applied to the database; undefined if it cannot be read. Without `kind`, detects it. */
export function indexOfDatabase(file: string, kind?: BackendKind): number | undefined {
  try {
    using store = openStore(file, kind ?? kindOfFile(file));
    const stored = store.get("meta", metaKeys.consistentIndex);
    return stored?.length === 8 ? Number(stored.readBigUInt64BE(0)) : undefined;
  } catch {
    return undefined;
  }
}

/**
 * An unused database whose index is higher than that of the active one, because another program has written to it.
 * A real etcd does this when it is started in a member directory that still contains its `db`.
 */
export interface UnusedDatabase {
  readonly path: string;
  readonly index: number;
  readonly activeIndex: number;
}

export function newerUnusedDatabase(paths: DataDirPaths, active: BackendKind): UnusedDatabase | undefined {
  const unused = databaseFile(paths, otherKind(active));
  if (!pathExists(unused)) return undefined;
  const index = indexOfDatabase(unused, otherKind(active));
  if (index === undefined) return undefined;
  const activeIndex = indexOfDatabase(databaseFile(paths, active), active);
  return activeIndex === undefined || index <= activeIndex ? undefined : { path: unused, index, activeIndex };
}

/**
 * Throws if the unused database is newer: overwriting it, or working on the older one, would lose writes that the other
 * program has acknowledged.
 */
export function refuseIfUnusedIsNewer(paths: DataDirPaths, active: BackendKind): void {
  const newer = newerUnusedDatabase(paths, active);
  if (!newer) return;
  throw new OfflineError(
    `${newer.path} is at index ${newer.index}, ahead of ${databaseFile(paths, active)} at ${newer.activeIndex}: ` +
      "move the one that you do not need out of this directory",
  );
}

/** Locks a stopped member for reading, and returns the path of its current database. */
export async function lockMemberDatabase(
  dataDir: string,
  walDir?: string,
): Promise<{ readonly file: string } & AsyncDisposable> {
  const paths = pathsToRead(dataDir, walDir);
  const kind = backendKind(paths);
  refuseIfUnusedIsNewer(paths, kind);
  const lock = await lockForReading(paths);
  return { file: databaseFile(paths, kind), [Symbol.asyncDispose]: () => lock.release() };
}

/**
 * Throws if `file` is one of a member's two databases, by name or through a link, and the other one is newer.
 */
export function refuseIfSuperseded(file: string): void {
  const real = realPath(file);
  const [name, folder] = [path.basename(real), path.dirname(real)];
  if (name !== "db" && name !== "db.lmdb") return;
  const other = path.join(folder, name === "db" ? "db.lmdb" : "db");
  if (!pathExists(other)) return;
  if (!pathExists(real)) {
    throw new OfflineError(`open ${file}: no such file or directory; the database of this member is ${other}`);
  }
  const [index, otherIndex] = [real, other].map((each) => indexOfDatabase(each));
  if (index === undefined) return;
  if (otherIndex === undefined) {
    if (name === "db.lmdb") return;
    throw new OfflineError(
      `${other} has replaced ${file} and may be newer, but cannot be read: to use the older data, copy ${file} elsewhere`,
    );
  }
  if (otherIndex > index) {
    throw new OfflineError(
      `${file} is at index ${index}, but ${other} is newer, at index ${otherIndex}: use that file`,
    );
  }
}
