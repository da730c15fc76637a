/**
 * `migrate --to`: converts a stopped member's database to the other storage engine. The log, the snapshots and the
 * member's identity stay; both engines use them.
 *
 * To change the engine, the new file is written under a temporary name, synced, read back completely and compared with
 * the old one by hash. Then it gets its final name, and only then is the old file removed.
 *
 *     to lmdb   db  ->  db + db.lmdb.tmp.migrate  ->  db + db.lmdb  ->  db.lmdb
 *     to bbolt  db.lmdb  ->  db.lmdb + db.tmp.migrate  ->  db.lmdb + db  ->  db
 *
 * At each step, the file in use is complete. An interrupted migration continues with the next run: temporary files are
 * overwritten, and if both databases exist with equal hashes, the old one is removed.
 */
import fs from "node:fs";
import path from "node:path";
import { lastCopyOf, publish } from "@etcd-ts/formats/publish";
import { hexId } from "../../lib/bytes.ts";
import { type Logger, silentLogger } from "../../lib/log.ts";
import { BUCKETS } from "../backend/types.ts";
import { inspectFile } from "../bolt/check.ts";
import { summarize } from "../bolt/hash.ts";
import { type DataDirPaths, dataDirPaths } from "../data-dir/data-dir.ts";
import { linkTarget, pathExists, realPath } from "../file-system.ts";
import { lockForReading, lockForWriting } from "../data-dir/database-lock.ts";
import { refuseIfFilesAreLocked } from "../data-dir/lock.ts";
import { markersIn } from "../data-dir/marker.ts";
import { memberTableOfFile } from "../members/read.ts";
import { isBehindLog } from "./behind-log.ts";
import { removeMigrationNote, writeMigrationNote } from "../data-dir/migration-note.ts";
import { readClusterLog } from "../members/log.ts";
import { type Converted, convert, plannedDbSize } from "../convert/convert.ts";
import { OfflineError } from "../convert/errors.ts";
import { removeWorkFiles } from "../convert/leftovers.ts";
import { type Job, type JobOptions, jobOf, keepModeAndOwner } from "../convert/job.ts";
import {
  type BackendKind,
  backendKind,
  databaseFile,
  type MemberDirs,
  otherKind,
  refuseIfUnusedIsNewer,
} from "../convert/member-dir.ts";
import { v2KeysOf, v2KeysText } from "./v2-keys.ts";
import { hideDiscardedEntries } from "./version/write.ts";
import { bytesToWrite, requireSpace } from "./space.ts";
import { allBuckets, damageAsError, openStore, type Store, unknownBuckets } from "../convert/store.ts";

export interface MigrateEngineOptions extends JobOptions, MemberDirs {
  readonly logger: Logger;
  readonly isDryRun?: boolean | undefined;
  readonly to: BackendKind;
  /** Allows a move to etcd-ts that loses keys of the v2 API. */
  readonly dropsV2Keys?: boolean | undefined;
}

export interface EngineMigration {
  /** Database now in use; with `isDryRun`, the one that would be used. */
  readonly path: string;
  readonly from: BackendKind;
  readonly to: BackendKind;
  /** False if the database already had that format. */
  readonly isChanged: boolean;
  readonly beforeBytes: number;
  readonly afterBytes: number;
  /** Hash of the old and the new database, as printed by `snapshot status`; 0 if a dry run would change the format. */
  readonly hash: number;
  readonly clusterId: bigint;
  readonly memberId: bigint;
}

export async function migrateEngine(options: MigrateEngineOptions): Promise<EngineMigration> {
  const { to, logger } = options;
  const job = jobOf(options);
  const paths = dataDirPaths(options.dataDir, options.walDir);
  const from = backendKind(paths);
  await using _lock = await (options.isDryRun ? lockForReading : lockForWriting)(paths);
  // A directory with an unreadable log is not migrated.
  const log = await readClusterLog(paths, job);
  const { clusterId, memberId } = log;
  const logFields = { "cluster-id": hexId(clusterId), "member-id": hexId(memberId) };
  const [old, fresh] = [databaseFile(paths, otherKind(to)), databaseFile(paths, to)];
  const common = { path: fresh, to, clusterId, memberId };
  refuseIfUnusedIsNewer(paths, from);
  if (to === "bbolt" && !options.isDryRun) {
    await hideDiscardedEntries({ paths, file: databaseFile(paths, from), kind: from, job, logger }, log);
  }
  if (from === to) {
    const beforeBytes = fs.statSync(fresh).size;
    const same = { ...common, from, isChanged: false, beforeBytes, afterBytes: beforeBytes };
    if (!options.isDryRun) await updateNote(paths, options);
    return { ...same, hash: await removeLeftover(fresh, old, options, job) };
  }
  const isAlone = memberTableOfFile(old)?.members.size === 1;
  using store = openStore(old, from);
  const { sizeBytes: beforeBytes } = store;
  refuseUnknownBuckets(store, to);
  const { keys, hasWrites } = v2KeysOf(log);
  if (to === "lmdb" && keys.length > 0) {
    const problem = `the member has ${v2KeysText(keys)}. etcd-ts does not serve that API`;
    if (!hasWrites || options.dropsV2Keys) logger.warn(problem);
    else
      throw new OfflineError(
        `${problem}, and would lose them. Copy those that you need to the v3 API, then add --drop-v2-keys`,
      );
  }
  const result = { ...common, from, isChanged: true, beforeBytes };
  if (!options.isDryRun) await removeEarlierWork({ old, fresh }, job, logger);
  requireSpace(paths.snapDir, bytesToWrite({ path: old, from, to }), options);
  if (options.isDryRun) {
    return { ...result, afterBytes: to === "bbolt" ? plannedDbSize(store, { to }) : beforeBytes, hash: 0 };
  }
  logger.info("migrating database", { from: old, to: fresh, ...logFields });
  // After a kill, the server must know that the rest of the log is etcd's.
  if (to === "lmdb" && (await isBehindLog(old, paths.walDir))) await markersIn(paths.snapDir).etcdLog.set();
  // The rows get their first checksums, so the server must compare them with the other members.
  if (to === "lmdb" && !isAlone) await markersIn(paths.snapDir).fromImport.set();
  const { sizeBytes: afterBytes, hash } = await writeVerified(store, paths, to, job);
  await job.files.removeTree(old);
  // LMDB's lock file is useless without its database.
  await job.files.removeTree(`${paths.backendFile}-lock`);
  await updateNote(paths, options);
  await job.files.syncDirectory(paths.snapDir);
  logger.info("migrated database", { path: fresh, hash, ...logFields });
  return { ...result, afterBytes, hash };
}

const temporaryOf = (database: string): string => `${database}.tmp.migrate`;

/** Also covers the old format, whose files no server would remove after the migration. */
async function removeEarlierWork(
  { old, fresh }: Readonly<Record<"old" | "fresh", string>>,
  { files }: Job,
  logger: Logger,
): Promise<void> {
  await removeWorkFiles(linkTarget(old), files, logger);
  const kept = await removeWorkFiles(fresh, files, logger);
  if (!kept.includes(temporaryOf(fresh))) return;
  throw new OfflineError(
    `${temporaryOf(fresh)} is left from an earlier run, and has data, whereas ${old} has none: move it out of this directory`,
  );
}

function updateNote({ snapDir }: DataDirPaths, { to, walDir, logger }: MigrateEngineOptions): Promise<void> {
  return to === "lmdb" ? writeMigrationNote({ snapDir, walDir }, logger) : removeMigrationNote(snapDir, logger);
}

/** Throws if the old file, which will be removed, has buckets that the new one cannot store. */
function refuseUnknownBuckets(store: Store, to: BackendKind): void {
  const unknown = unknownBuckets(store);
  if (to === "bbolt" || unknown.length === 0) return;
  throw new OfflineError(
    `${store.path} has unknown buckets, which an LMDB database cannot store: ` +
      unknown.map((name) => JSON.stringify(name)).join(", "),
  );
}

/** Writes the new file, reads it back, compares the hashes and renames the file. Does not modify the old file. */
async function writeVerified(store: Store, paths: DataDirPaths, to: BackendKind, job: Job): Promise<Converted> {
  const fresh = databaseFile(paths, to);
  const temporary = temporaryOf(fresh);
  try {
    const converted = await convert(store, { to, path: temporary, job, what: "migrating", wantsHash: true });
    const { sizeBytes, hash } = converted;
    const readBack = hashOf(temporary, to, (bytes) => job.progress("verifying", bytes, sizeBytes));
    if (readBack !== hash) {
      throw new OfflineError(
        `verification failed: ${temporary} has hash ${readBack.toString(16)} instead of ${hash.toString(16)}`,
      );
    }
    job.signal?.throwIfAborted();
    keepModeAndOwner(store.path, temporary);
    // On Windows, the next check would take our own handle of the bbolt file for etcd's.
    if (to === "lmdb") store[Symbol.dispose]();
    // An original etcd ignores the directory's lock, and may have started meanwhile.
    await refuseIfFilesAreLocked(paths);
    // Only a link to the old file, or an outdated database, can have this name.
    await publish(temporary, fresh, { files: job.files }).catch((error: unknown) => {
      throw lastCopyOf(error)?.cause ?? error;
    });
    return converted;
  } catch (error) {
    await job.files.removeTree(temporary);
    await removeWorkFiles(fresh, job.files, silentLogger);
    throw damageAsError(store.path, error);
  }
}

/** Computes the hash of `snapshot status`; missing buckets of etcd count as empty. */
function hashOf(file: string, kind: BackendKind, onProgress?: (bytesRead: number) => void): number {
  if (kind === "bbolt") {
    const inspection = inspectFile(file, onProgress);
    if (inspection && inspection.buckets === BUCKETS.length) return inspection.hash;
  }
  using store = openStore(file, kind);
  return summarize(store, allBuckets(store), onProgress).hash;
}

/**
 * Handles a member that already uses the requested engine. An interrupted migration or a server start may have left a
 * file of the other engine. Removes that file if its content is the same; otherwise keeps it and logs a warning.
 */
async function removeLeftover(
  present: string,
  leftover: string,
  { to, logger, isDryRun }: MigrateEngineOptions,
  job: Job,
): Promise<number> {
  const hash = hashOf(present, to);
  logger.info("already in the requested format", { path: present, hash });
  if (!pathExists(leftover) || realPath(leftover) === realPath(present)) return hash;
  let other: number | undefined;
  try {
    other = hashOf(leftover, otherKind(to));
  } catch {
    // An unreadable file counts as different.
  }
  if (other !== hash)
    logger.warn("kept the database in the other format because its content differs", { path: leftover });
  else if (!isDryRun) {
    await job.files.removeTree(leftover);
    await job.files.syncDirectory(path.dirname(leftover));
    logger.info("removed the source database of an earlier migration", { path: leftover, hash });
  }
  return hash;
}
