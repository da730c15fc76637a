/** Says what a member's directory is. `verify`, `inspect`, `salvage` and the restore in place all ask here. */
import fs from "node:fs";
import path from "node:path";
import { kindOfFile, openStore } from "../convert/store.ts";
import { isShared } from "../data-dir/access.ts";
import { memberTableOfFile } from "../members/read.ts";
import type { MemberTable } from "../members/table.ts";
import type { Owner } from "./ownership.ts";
import { pathExists } from "../file-system.ts";

/**
 * `empty`: it has never had data, as after a failed start on a new disk. `removed`: its cluster has removed its member.
 * `locked out`: its owner cannot open a file in it.
 */
export type DirectoryState = "empty" | "damaged" | "removed" | "locked out" | "sound";

export interface LockOut {
  readonly file: string;
  readonly owner: Owner;
}

export interface Judgement {
  /** The first that applies, in the order of the type. */
  readonly state: DirectoryState;
  readonly isRemoved: boolean;
  readonly lockOut: LockOut | undefined;
}

/** Any of them may be missing. */
type Files = Readonly<Record<"memberDir" | "snapDir" | "walDir" | "database", string>>;

/** What a command has found. Each reads as deep as its job needs, so a restore knows of less damage than `verify`. */
export interface Reading {
  /** Undefined if the log does not tell. */
  readonly memberId: bigint | undefined;
  readonly lastIndex: number;
  /** The IDs of the members that the cluster has removed. */
  readonly removed: ReadonlySet<bigint>;
  readonly isDamaged: boolean;
}

/** Raft snapshots and earlier databases. */
const SIGN_OF_A_PAST = /\.snap|^db\.imported|\.damaged$|\.diverged\.\d+$/;

export function judgeDirectory(files: Files, reading: Reading): Judgement {
  const { memberId, removed } = reading;
  const table = memberTableOfFile(files.database);
  // A member stops as it applies its removal, and may not have logged that as committed.
  const isRemoved =
    memberId !== undefined &&
    (removed.has(memberId) || (table?.removed.has(memberId) === true && !table.members.has(memberId)));
  const lockOut = lockOutOf(files, isUnusedRestore(table) && reading.lastIndex === table?.index);
  const judged = (state: DirectoryState): Judgement => ({ state, isRemoved, lockOut });
  if (hasNeverHadData(files, reading, table)) return judged("empty");
  if (reading.isDamaged || memberId === undefined) return judged("damaged");
  if (isRemoved) return judged("removed");
  return judged(lockOut ? "locked out" : "sound");
}

/** A restore leaves one entry for each member, and the first start adds more. */
export const isUnusedRestore = (table: MemberTable | undefined): boolean =>
  table !== undefined && table.index > 0 && table.index === table.members.size;

/** Returns whether a database has neither keys nor members, as etcd creates it before it joins a cluster. */
export function isBlank(database: string, table: MemberTable | undefined = memberTableOfFile(database)): boolean {
  if (table?.index !== 0 || table.members.size > 0) return false;
  try {
    using store = openStore(database, kindOfFile(database));
    return !store.cursor("key").next();
  } catch {
    return false;
  }
}

/** Returns undefined for a folder that exists and cannot be listed. */
function filesIn(dir: string, pattern: RegExp): string[] | undefined {
  try {
    return fs.readdirSync(dir).flatMap((name) => (pattern.test(name) ? path.join(dir, name) : []));
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === "ENOENT" ? [] : undefined;
  }
}

function hasNeverHadData(files: Files, reading: Reading, table: MemberTable | undefined): boolean {
  const hasLog = filesIn(files.walDir, /\.wal/)?.length !== 0;
  if (reading.lastIndex > 0 || (hasLog && (reading.isDamaged || reading.memberId === undefined))) return false;
  if (filesIn(files.snapDir, SIGN_OF_A_PAST)?.length !== 0) return false;
  return !pathExists(files.database) || isBlank(files.database, table);
}

/**
 * Finds a database that a tool has left to root in the directory of another user. It counts only until etcd has run on
 * it, because etcd often runs as root in such a directory, as in a container.
 */
function lockOutOf({ memberDir, snapDir, walDir, database }: Files, isUnused: boolean): LockOut | undefined {
  const statOf = (file: string): fs.Stats | undefined => (pathExists(file) ? fs.statSync(file) : undefined);
  const isInDataDir = path.basename(memberDir) === "member";
  const homes = isUnused && isInDataDir ? [snapDir, path.dirname(memberDir)] : [snapDir];
  const owner = homes.map(statOf).find((stat) => stat?.uid);
  const stat = statOf(database);
  if (!owner || stat?.uid !== 0 || isShared(stat)) return undefined;
  // Only chown, a rename and the like take the time of the last change beyond that of the last write.
  const rootsSinceMs = stat.ctimeMs > stat.mtimeMs ? stat.ctimeMs : stat.birthtimeMs;
  const segment = statOf(filesIn(walDir, /\.wal$/)?.at(-1) ?? "");
  const hasRunSince = !isUnused && (segment?.uid === 0 || (segment?.mtimeMs ?? 0) > rootsSinceMs);
  return hasRunSince ? undefined : { file: database, owner: { uid: owner.uid, gid: owner.gid } };
}
