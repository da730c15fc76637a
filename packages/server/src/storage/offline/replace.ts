/** `snapshot restore --replace`: restores a snapshot in the place of a stopped member. */
import fs from "node:fs";
import path from "node:path";
import { OfflineError } from "../convert/errors.ts";
import { jobOf } from "../convert/job.ts";
import type { MemberDirs } from "../convert/member-dir.ts";
import { ownerKeepsAccess } from "../data-dir/access.ts";
import { dataDirPaths } from "../data-dir/data-dir.ts";
import { DataDirLockedError, lockDataDir, refuseIfInUse } from "../data-dir/lock.ts";
import { writeMigrationNote } from "../data-dir/migration-note.ts";
import { permissionsOf, setPermissions } from "../data-dir/permissions.ts";
import { exchangeFailure } from "./exchange-failure.ts";
import { type MembersOfDataDir, membersWithLog } from "../members/read.ts";
import { type DirectoryState, judgeDirectory } from "./directory-state.ts";
import { namesIn, requireCreatable } from "./fresh-member.ts";
import { isFullFor, logShortage } from "./log-room.ts";
import { MemberSwap } from "./member-swap.ts";
import { giveTo, isRoot, type Owner, serviceOwner } from "./ownership.ts";
import {
  type CheckedSnapshot,
  checkSnapshot,
  placedIn,
  type Restored,
  type RestoreOptions,
  type Room,
  writeMember,
} from "./restore.ts";
import { NoSpaceError, nearestExisting } from "./space.ts";
import { databaseIn, hasServed, hasUnusedRestore, refuseWrongLevel } from "./nearby-members.ts";
import { v2KeysOf } from "./v2-keys.ts";
import { type FileSystem, pathExists, requireListable } from "../file-system.ts";

export interface Replaced extends Restored {
  /** The folder with the old member; undefined if there was none. */
  readonly keptDir: string | undefined;
  /** Set if that member was a restore that etcd has never used: the folder with the data from before it. */
  readonly earlierKeptDir?: string;
  /** Names of the other files in the data directory, which stay. They may describe the old member. */
  readonly otherFiles: readonly string[];
  /** Set if the disk is full, so that only root's reserve holds the result: what to do before etcd can start. */
  readonly shortage?: string;
}

/** The files of the member that a restore replaces. */
export interface OldMember {
  readonly memberDir: string;
  readonly walDir: string;
  /** Undefined if it is lost. */
  readonly database: string | undefined;
}

function oldMemberOf(swap: MemberSwap): OldMember | undefined {
  const { interrupted, paths } = swap;
  if (interrupted === undefined && swap.isVacant()) return undefined;
  const memberDir = interrupted ?? paths.memberDir;
  const walDir = interrupted === undefined ? paths.walDir : path.join(interrupted, "wal");
  return { memberDir, walDir, database: databaseIn(memberDir) };
}

interface ReadOldMember extends OldMember, MembersOfDataDir {
  readonly isDamaged: boolean;
  /** Whether the database has entries beyond the end of the log. */
  readonly isLogBehind?: boolean;
  readonly v2Keys: readonly string[];
}

export interface JudgedMember extends ReadOldMember {
  readonly state: DirectoryState;
  /** The member itself, or the one before it if it is a restore that etcd has never used. */
  readonly served: ReadOldMember;
}

const filesOf = ({ memberDir, walDir, database = "" }: OldMember) => ({
  memberDir,
  walDir,
  database,
  snapDir: path.join(memberDir, "snap"),
});

async function readOldMember(old: OldMember): Promise<ReadOldMember> {
  try {
    const { found, snapshot, entries, isLogBehind } = await membersWithLog({ ...filesOf(old), skipsOldSegments: true });
    return { ...old, ...found, isLogBehind, isDamaged: false, v2Keys: readableV2Keys({ snapshot, entries }) };
  } catch {
    return { ...old, members: [], removed: new Set(), memberId: undefined, lastIndex: 0, isDamaged: true, v2Keys: [] };
  }
}

/** A damaged v2 store must not cost the restore the members that were found without it. */
function readableV2Keys(log: Parameters<typeof v2KeysOf>[0]): readonly string[] {
  try {
    return v2KeysOf(log).keys;
  } catch {
    return [];
  }
}

/** Finds the member, also after an interrupted run. Throws if the directories are not those with which etcd runs. */
export async function findOldMember(
  dirs: MemberDirs,
  nowMs: number,
  source?: string,
): Promise<JudgedMember | undefined> {
  const { dataDir } = dirs;
  // First, because a directory that the user cannot read would look empty.
  namesIn(dataDir);
  const swap = new MemberSwap(dirs, nowMs);
  namesIn(swap.paths.memberDir);
  swap.requirePossible();
  const old = oldMemberOf(swap);
  if (!old) {
    refuseWrongLevel({ dataDir, source });
    return undefined;
  }
  const files = filesOf(old);
  // Otherwise, they would count as lost.
  requireListable(files.snapDir, files.walDir);
  const read = await readOldMember(old);
  const { state } = judgeDirectory(files, read);
  const lacksLog = pathExists(swap.paths.snapDir) && old.database && !pathExists(old.walDir);
  if (dirs.walDir === "" && state === "damaged" && lacksLog) {
    throw new OfflineError(
      `${old.memberDir} has no WAL, and an old WAL elsewhere would undo the restore. Pass the --wal-dir with which etcd runs. ` +
        `If it runs without one, pass --wal-dir=${old.walDir}`,
    );
  }
  const keptDir = earlierKeptDirOf(old, swap);
  const kept = keptDir && { memberDir: keptDir, walDir: path.join(keptDir, "wal"), database: databaseIn(keptDir) };
  return { ...read, state, served: kept ? await readOldMember(kept) : read };
}

/** Rejects with DataDirLockedError if a process uses the member. */
export async function requireStopped({ dataDir, walDir }: MemberDirs): Promise<void> {
  const paths = dataDirPaths(dataDir, walDir);
  if (pathExists(paths.memberDir)) await refuseIfInUse(paths);
}

export type ReplaceOptions = Omit<RestoreOptions, "isDryRun">;

/** What is known of the directory before anything in it changes. */
export interface Replacing {
  readonly options: ReplaceOptions;
  readonly swap: MemberSwap;
  readonly old: OldMember | undefined;
  readonly owner: Owner | undefined;
  readonly lockedOut: Owner | undefined;
  readonly earlierKeptDir: string | undefined;
}

export function survey(options: ReplaceOptions, nowMs: number): Replacing {
  const swap = new MemberSwap(options, nowMs);
  const old = oldMemberOf(swap);
  return {
    options,
    swap,
    old,
    owner: serviceOwner(old?.memberDir ?? swap.paths.memberDir, nearestExisting(options.dataDir)),
    lockedOut: old && lockedOutOwner(old),
    earlierKeptDir: old && earlierKeptDirOf(old, swap),
  };
}

const earlierKeptDirOf = ({ memberDir }: OldMember, swap: MemberSwap): string | undefined =>
  hasUnusedRestore(memberDir) ? swap.earlierKept().findLast(hasServed) : undefined;

export const roomFor = (swap: MemberSwap): Room => ({
  dir: path.dirname(swap.staging),
  count: 1,
  isForStoppedMember: true,
  otherBytes: swap.logCopyBytes(),
});

function resultOf(
  { options, swap, old, lockedOut, earlierKeptDir }: Replacing,
  { pendingChown, ...restored }: CheckedSnapshot & Pick<Restored, "pendingChown">,
  { hasKept, shortage }: { readonly hasKept: boolean; readonly shortage: string | undefined },
): Replaced {
  const dirs = [options.dataDir, options.walDir].filter(Boolean);
  return {
    ...placedIn(options, restored),
    ...(earlierKeptDir !== undefined && { earlierKeptDir }),
    otherFiles: swap.otherFiles(),
    ...(shortage !== undefined && { shortage }),
    keptDir: swap.interrupted ?? (hasKept ? swap.kept : undefined),
    // An old database of root shows that etcd runs as root.
    ...(pendingChown && (!old?.database || pendingChown.owner) && { pendingChown: { ...pendingChown, dirs } }),
    ...(lockedOut && { pendingChown: { owner: lockedOut, dirs } }),
  };
}

export const isRunning = (dirs: MemberDirs): Promise<boolean> =>
  requireStopped(dirs).then(
    () => false,
    (error: unknown) => error instanceof DataDirLockedError,
  );

/** Makes the checks of {@link replaceMember}, and returns its expected result. It works while etcd runs. */
export async function checkReplacement(options: ReplaceOptions, nowMs: number): Promise<Replaced> {
  const replacing = survey(options, nowMs);
  const { swap, old, owner } = replacing;
  requireCreatable(swap.staging);
  const checked = await checkSnapshot(options, { ...roomFor(swap), isPreview: true });

  const shortage = checkLogRoom(replacing, {
    writtenBytes: checked.dbSize + swap.logCopyBytes(),
    isRunning: await isRunning(options),
    isDryRun: true,
    wasFull: isFullFor(owner, swap.paths.walDir),
  });
  return resultOf(replacing, checked, { hasKept: old !== undefined, shortage });
}

/**
 * Runs a job under the lock of the staging directory, and removes the work of earlier jobs and of this one.
 * @param built a database that the job needs
 */
export async function inStaging<T>(
  { swap, owner }: Pick<Replacing, "swap" | "owner">,
  { files, built }: { readonly files: FileSystem; readonly built?: string | undefined },
  job: () => Promise<T>,
): Promise<T> {
  const made: string[] = [];
  for (let dir = path.resolve(swap.staging, ".."); !pathExists(dir); dir = path.dirname(dir)) made.push(dir);
  await files.makeDirectory(swap.staging, 0o700);
  for (const dir of made) giveTo(owner, dir);
  // The old member is not locked. An etcd that waited for that lock would go on with the old database and the new log.
  const lock = await lockDataDir({ memberDir: swap.staging, walDir: swap.staging });
  try {
    await swap.removeStaged(files);
    for (const file of swap.builtFiles()) if (file !== built) await files.remove(file);
    return await job();
  } finally {
    // The result stands, and the next run removes what is left.
    await swap.removeStaged(files).catch(() => {});
    await lock.release();
    for (const dir of [swap.staging, ...made]) await fs.promises.rmdir(dir).catch(() => {});
  }
}

/**
 * Has the new member written beside the stopped old one, and then exchanges them. It deletes nothing of the old one.
 * @param built a database that `write` needs
 */
export async function exchangeMembers<T>(
  replacing: Replacing,
  write: (staged: ReplaceOptions) => Promise<T>,
  built?: string,
): Promise<{ readonly written: T; readonly hasKept: boolean; readonly shortage: string | undefined }> {
  const { options, swap, old, owner } = replacing;
  await requireStopped(options);
  const { files, signal } = jobOf(options);
  return inStaging(replacing, { files, built }, async () => {
    giveTo(owner, swap.staging);
    const wasFull = isFullFor(owner, swap.paths.walDir);
    const written = await write({ ...options, ...swap.staged });
    const shortage = checkLogRoom(replacing, { writtenBytes: swap.logCopyBytes(), wasFull, isDryRun: false });
    const fresh = dataDirPaths(swap.staged.dataDir, swap.staged.walDir);
    if (options.backend === "lmdb") await writeMigrationNote({ ...fresh, walDir: options.walDir }, options.logger);
    if (old) for (const dir of [fresh.memberDir, fresh.walDir]) copyAccess(old, owner, dir);
    await swap.prepare(files, owner);

    await requireStopped(options);
    signal?.throwIfAborted();
    await swap.exchange(files).catch((error: unknown) => {
      throw exchangeFailure(error, swap, old !== undefined);
    });
    return { written, hasKept: fs.existsSync(swap.kept), shortage };
  });
}

/** Builds the new member before it touches the old one. */
export async function replaceMember(options: ReplaceOptions, nowMs: number): Promise<Replaced> {
  const replacing = survey(options, nowMs);
  const exchanged = await exchangeMembers(replacing, (staged) => writeMember(staged, roomFor(replacing.swap)));
  return resultOf(replacing, exchanged.written, exchanged);
}

/**
 * Returns the user of the old member, unless that user is known to be able to use this user's files. That is no reason to
 * refuse, because a pod can have groups that no file lists, and the old data stays.
 */
function lockedOutOwner({ memberDir, database = memberDir }: OldMember): Owner | undefined {
  const lost = [memberDir, database].find((file) => !ownerKeepsAccess(file));
  if (lost === undefined) return undefined;
  const { uid, gid } = fs.statSync(lost);
  return { uid, gid };
}

/**
 * Throws if etcd could not start on the result. On a disk that was full before, the old member cannot run either, so the
 * restore goes on, and this returns what is left to do.
 */
export function checkLogRoom(
  { options, swap, old, owner }: Replacing,
  state: {
    readonly writtenBytes: number;
    readonly wasFull: boolean;
    readonly isDryRun: boolean;
    readonly isRunning?: boolean;
  },
): string | undefined {
  // etcd-ts reserves nothing.
  if (options.backend === "lmdb" || old?.database?.endsWith(".lmdb")) return undefined;
  const { walDir } = swap.paths;
  const spares = swap.spareSegments();
  const isInputTemporary = (options.snapshotName ?? options.snapshotPath) !== options.snapshotPath;
  const leaving = new Set([
    ...swap.removedLogFiles(),
    // etcd deletes its spare segment when it stops.
    ...(state.isRunning ? spares : []),
    ...(isInputTemporary ? [options.snapshotPath] : []),
  ]);
  const shortage = logShortage({ ...options, ...state, walDir, owner, leaving: [...leaving] });
  if (!shortage) return undefined;
  const { text } = shortage;
  if (state.wasFull || !shortage.isCertain)
    return `${text}. Free that space before you start etcd, for example by moving the old data to another disk`;
  throw new NoSpaceError(`not enough space: ${text}. Nothing was changed`, { path: walDir, counted: [...leaving] });
}

/** Gives a tree the owner of the old member, and the permissions of its directory and its database. */
function copyAccess(old: OldMember, owner: Owner | undefined, dir: string): void {
  const folder = fs.statSync(old.memberDir);
  const ofFolders = permissionsOf(old.memberDir);
  const ofFiles = old.database === undefined ? { mode: 0 } : permissionsOf(old.database);
  const given = owner ?? { uid: isRoot() ? folder.uid : -1, gid: folder.gid };
  for (const name of ["", ...fs.readdirSync(dir, { recursive: true, encoding: "utf8" })]) {
    const file = path.join(dir, name);
    giveTo(given, file);
    const stat = fs.statSync(file);
    if (stat.isDirectory()) setPermissions(file, { ...ofFolders, mode: ofFolders.mode | 0o700 });
    else setPermissions(file, { ...ofFiles, mode: ofFiles.mode | (stat.mode & 0o777) });
  }
}
