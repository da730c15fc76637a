/** Steps of the server's start that keep it from serving old data, and keep others from reading old data. */
import fs from "node:fs";
import path from "node:path";
import { publish, renameSafely } from "@etcd-ts/formats/publish";
import type { Logger } from "../../lib/log.ts";
import { latestRevision } from "../bolt/hash.ts";
import { DataDirError, type DataDirPaths, IMPORTED_DATABASE, systemErrorText } from "../data-dir/data-dir.ts";
import { hasCode, isLink, realPath, systemFiles } from "../file-system.ts";
import { snapFileName } from "../snap/index.ts";
import { recordedSnapshots } from "../wal/index.ts";
import { UNFINISHED, WAL_DIR_FILE } from "./fresh-member.ts";
import { MemberSwap } from "./member-swap.ts";
import { indexOfDatabase } from "../convert/member-dir.ts";
import { kindOfFile, openStore } from "../convert/store.ts";

/**
 * Checks and tidies the files of a member before its database is opened. The directory must be locked. If the database
 * is a restored one, the caller must commit it before clients write: otherwise, after a crash, their entries would look
 * like those of an old log.
 */
export async function prepareMemberFiles(paths: DataDirPaths): Promise<{ readonly isRestored: boolean }> {
  await adoptOverwrittenDatabase(paths);
  removeForeignLockFile(`${paths.backendFile}-lock`);
  const database = [paths.backendFile, paths.boltFile].find((file) => fs.existsSync(file));
  if (database === undefined) refuseUnfinishedRestore(paths);
  return { isRestored: database !== undefined && (await checkRestored(paths, database)) };
}

const isLinkToBackend = ({ boltFile, backendFile }: DataDirPaths): boolean =>
  isLink(boltFile) && realPath(boltFile) === realPath(backendFile);

/** Copying a snapshot onto the link `db` overwrites `db.lmdb`. Gives that file the name that was meant. */
async function adoptOverwrittenDatabase(paths: DataDirPaths): Promise<void> {
  if (!isLinkToBackend(paths) || indexOfDatabase(paths.backendFile, "bbolt") === undefined) return;
  await publish(paths.backendFile, paths.boltFile, { files: systemFiles });
}

/** Removes LMDB's lock file if a tool that ran as root has created it. It has no lasting content. */
function removeForeignLockFile(file: string): void {
  try {
    fs.accessSync(file, fs.constants.W_OK);
  } catch (error) {
    if (hasCode(error, "EACCES")) fs.rmSync(file);
  }
}

/** Throws if a restore has written the log but not the database: the member would serve an empty cluster. */
function refuseUnfinishedRestore({ dataDir, memberDir, walDir }: DataDirPaths): void {
  const { interrupted } = new MemberSwap({ dataDir, walDir }, 0);
  if (interrupted !== undefined) {
    throw new DataDirError(
      `a restore has moved this member to ${interrupted}, and did not finish: run that command again`,
    );
  }
  for (const unfinished of [dataDir, memberDir].map((dir) => path.join(dir, UNFINISHED))) {
    if (!fs.existsSync(path.join(unfinished, WAL_DIR_FILE))) continue;
    throw new DataDirError(
      `${unfinished} is left from a restore or backup that did not finish: run that command again`,
    );
  }
}

/** Reads a log's commit index and snapshots. Undefined if it is missing or damaged, which the start finds out later. */
const readLog = (walDir: string) => recordedSnapshots(walDir).catch(() => undefined);

/** Returns whether the database is a restored one. Throws if the log is from before the restore, and would undo it. */
async function checkRestored(paths: DataDirPaths, database: string): Promise<boolean> {
  const index = indexOfDatabase(database);
  if (index === undefined) return false;
  const ownDir = path.join(paths.memberDir, "wal");
  const own = realPath(ownDir) === realPath(paths.walDir) ? undefined : await readLog(ownDir);
  // A log in the data directory that reaches the database was written with it; one left by a move to --wal-dir is behind.
  const hasOwnLog = own !== undefined && own.commit >= index && index > 0;
  const isRestored = fs.existsSync(path.join(paths.snapDir, snapFileName({ term: 1, index }))) && hasKeys(database);
  if (!hasOwnLog && !isRestored) return false;
  const given = await readLog(paths.walDir);
  if (!given) return true;
  if (hasOwnLog && given.commit > own.commit) {
    throw new DataDirError(
      `the WAL in ${paths.walDir} would undo a restore: ${database} belongs with the WAL in ${ownDir}. ` +
        `Move the old *.wal files out of ${paths.walDir}, and those of ${ownDir} into it. ` +
        `If ${ownDir} is only an older copy of this WAL, remove it instead`,
    );
  }
  const isRecorded = given.snapshots.some((snapshot) => snapshot.index === index && snapshot.term === 1);
  if (isRestored && !isRecorded && given.commit > index) {
    throw new DataDirError(
      `the WAL in ${paths.walDir} would undo a restore: it was not written with the restored ${database}. ` +
        "Move its *.wal files away, and restore again with this directory as --wal-dir",
    );
  }
  return true;
}

function hasKeys(database: string): boolean {
  using store = openStore(database, kindOfFile(database));
  return latestRevision(store) !== undefined;
}

/**
 * Renames etcd's `db`, which the backend is about to leave behind, and puts a link to the backend in its place. Whoever
 * reads or copies that path then gets current data, or a format that it refuses. Throws if `db` has changes that neither
 * the backend nor the log has.
 */
export async function retireBoltFile(paths: DataDirPaths, lastLogIndex: number, logger: Logger): Promise<void> {
  const { boltFile, backendFile, snapDir } = paths;
  if (!fs.existsSync(boltFile) || isLinkToBackend(paths)) return;
  const index = indexOfDatabase(boltFile) ?? 0;
  if (index > lastLogIndex) {
    throw new DataDirError(
      `${boltFile} is at index ${index}, ahead of ${backendFile} and of the WAL, which ends at ${lastLogIndex}: ` +
        "move the database that you do not need out of this directory",
    );
  }
  let kept = path.join(snapDir, IMPORTED_DATABASE);
  for (let count = 2; fs.existsSync(kept); count++) kept = path.join(snapDir, `${IMPORTED_DATABASE}.${count}`);
  await renameSafely(boltFile, kept, { files: systemFiles });
  try {
    fs.symlinkSync(path.basename(backendFile), boltFile);
  } catch (error) {
    logger.warn("failed to link db to db.lmdb", { path: boltFile, error: systemErrorText(error) });
  }
  await systemFiles.syncDirectory(snapDir);
  logger.info("renamed the imported database; it gets no further writes and can be deleted", { path: kept });
}
