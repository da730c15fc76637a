/**
 * `migrate`: converts a stopped member's database for another version of etcd (`--target-version`) or to the other
 * storage engine (`--to`). The log, the snapshots and the member's identity stay; both engines use them.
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
import { hexId, utf8Bytes, utf8Text } from "../../lib/bytes.ts";
import type { Logger } from "../../lib/log.ts";
import { releaseNamed } from "../../lib/releases.ts";
import { InternalRaftRequest, Metadata } from "../../pb/etcdserverpb.ts";
import { type Entry, EntryType } from "../../pb/raftpb.ts";
import { Environment, type Store as Table } from "../backend/environment.ts";
import { prepareEnvironmentFiles } from "../backend/prepare.ts";
import { withSum } from "../backend/sums.ts";
import { BUCKETS, TABLES } from "../backend/types.ts";
import { inspectFile } from "../bolt/check.ts";
import { summarize } from "../bolt/hash.ts";
import { patchMeta } from "../bolt/patch.ts";
import { type DataDirPaths, dataDirPaths } from "../data-dir/data-dir.ts";
import { realPath } from "../file-system.ts";
import { lockForReading, lockForWriting } from "../data-dir/database-lock.ts";
import { refuseIfFilesAreLocked } from "../data-dir/lock.ts";
import { markersIn } from "../data-dir/marker.ts";
import { isBehindLog } from "./behind-log.ts";
import { removeMigrationNote, writeMigrationNote } from "../data-dir/migration-note.ts";
import { readWal, validSnapshots, type WalContent } from "../wal/index.ts";
import { type Converted, convert } from "../convert/convert.ts";
import { metaKeys } from "../schema/meta.ts";
import { OfflineError } from "../convert/errors.ts";
import { type Job, type JobOptions, jobOf, keepModeAndOwner } from "../convert/job.ts";
import {
  type BackendKind,
  backendKind,
  databaseFile,
  type MemberDirs,
  otherKind,
  refuseIfUnusedIsNewer,
  removeWorkFiles,
} from "../convert/member-dir.ts";
import { decodeV2Request } from "./backup.ts";
import { giveTo, serviceOwner } from "./ownership.ts";
import { bytesToWrite, requireSpace } from "./space.ts";
import { allBuckets, damageAsError, openStore, type Store, unknownBuckets } from "../convert/store.ts";

interface CommonOptions extends JobOptions, MemberDirs {
  readonly logger: Logger;
  readonly isDryRun?: boolean | undefined;
}

/** Reads the log from its last snapshot on. */
async function readLog({ walDir }: DataDirPaths): Promise<WalContent> {
  const last = (await validSnapshots(walDir)).at(-1);
  return readWal(walDir, last ?? { index: 0, term: 0 });
}

// --------------------------------------------------------------------------------------------------- version change

export interface Version {
  readonly major: number;
  readonly minor: number;
}

const versionText = ({ major, minor }: Version): string => `${major}.${minor}`;
const compareVersions = (a: Version, b: Version): number => a.major - b.major || a.minor - b.minor;

/** Parses the flag's value, with etcd's error texts. */
export function parseTargetVersion(text: string): Version {
  if (text.split(".").length !== 2) {
    throw new OfflineError(`wrong target version format, expected "X.Y", got ${JSON.stringify(text)}`);
  }
  const match = /^(\d+)\.(\d+)$/.exec(text);
  if (!match) throw new OfflineError(`failed to parse target version: ${text}.0 is not in dotted-tri format`);
  const version = { major: Number(match[1]), minor: Number(match[2]) };
  if (compareVersions(version, { major: 3, minor: 5 }) < 0) {
    throw new OfflineError(`target version ${JSON.stringify(versionText(version))} not supported. Minimal "3.5"`);
  }
  return version;
}

export interface MigrateVersionOptions extends CommonOptions {
  readonly target: Version;
  readonly force: boolean;
}

function readVersion(file: string, kind: BackendKind, logger: Logger): Version {
  using store = openStore(file, kind);
  try {
    return detectVersion(store);
  } catch (error) {
    logger.error("failed to detect storage version. Please make sure you are using data dir from etcd v3.5 and older");
    throw damageAsError(file, error);
  }
}

function detectVersion(store: Store): Version {
  const stored = store.get("meta", metaKeys.storageVersion);
  if (stored) {
    const match = /^(\d+)\.(\d+)\.\d+/.exec(utf8Text(stored));
    if (!match) throw new OfflineError(`the storage version ${JSON.stringify(utf8Text(stored))} is invalid`);
    return { major: Number(match[1]), minor: Number(match[2]) };
  }
  const term = store.get("meta", metaKeys.term);
  if (!term || term.every((byte) => byte === 0)) throw new OfflineError("missing term information");
  return { major: 3, minor: 5 };
}

/** Returns the etcd version required by the entries after the last snapshot; undefined: any. */
function versionOfWal(entries: readonly Entry[]): Version | undefined {
  const versions: Version[] = [];
  for (const { type, data } of entries) {
    const tested = type === EntryType.EntryNormal && data ? downgradeTestVersion(data) : undefined;
    if (tested === undefined) continue;
    versions.push({ major: 3, minor: 6 });
    const match = /^(\d+)\.(\d+)/.exec(tested);
    if (match) versions.push({ major: Number(match[1]), minor: Number(match[2]) });
  }
  return versions.sort(compareVersions).at(-1);
}

const isV2Entry = ({ type, data }: Entry): boolean =>
  type === EntryType.EntryNormal && !!data && decodeV2Request(data) !== undefined;

/** Returns the version in a request that 3.6 added for testing downgrades, and that 3.5 cannot replay. */
function downgradeTestVersion(data: Uint8Array): string | undefined {
  try {
    return InternalRaftRequest.decode(data).downgradeVersionTest?.ver;
  } catch {
    // A request of the v2 API.
    return undefined;
  }
}

/** Returns why the schema cannot be migrated between the versions; undefined if it can. */
function migrationError(current: Version, target: Version, wal: Version | undefined): string | undefined {
  if (current.major !== target.major) {
    return "cannot create migration plan: changing major storage version is not supported";
  }
  // The schemas of the known releases differ only in the storage version.
  for (let minor = current.minor; minor !== target.minor; ) {
    const isUpgrade = minor < target.minor;
    const higher = isUpgrade ? minor + 1 : minor;
    const name = `${current.major}.${higher}`;
    if (!releaseNamed(name)?.hasStorageVersion)
      return `cannot create migration plan: version "${name}.0" is not supported`;
    minor += isUpgrade ? 1 : -1;
  }
  if (compareVersions(target, current) < 0 && wal && compareVersions(target, wal) < 0) {
    return (
      `cannot downgrade storage, WAL contains newer entries, as the target version (${versionText(target)}.0) is ` +
      `lower than the version (${versionText(wal)}.0) detected from WAL logs`
    );
  }
  return undefined;
}

export async function migrateVersion(options: MigrateVersionOptions) {
  const { logger, target } = options;
  const job = jobOf(options);
  const paths = dataDirPaths(options.dataDir, options.walDir);
  const kind = backendKind(paths);
  const file = databaseFile(paths, kind);
  await using _lock = await (options.isDryRun ? lockForReading : lockForWriting)(paths);
  refuseIfUnusedIsNewer(paths, kind);
  const current = readVersion(file, kind, logger);
  const result = { path: file, from: versionText(current), to: versionText(target) };
  if (compareVersions(current, target) === 0) {
    logger.info("storage version up-to-date", { "storage-version": versionText(current) });
    return { ...result, isChanged: false };
  }
  const { entries } = await readLog(paths);
  const problem = migrationError(current, target, versionOfWal(entries));
  if (problem !== undefined) {
    if (!options.force) throw new OfflineError(problem);
    logger.info("normal migrate failed, trying with force", { error: problem });
  }
  if (releaseNamed(result.to)?.appliesV2Requests === false && entries.some(isV2Entry)) {
    logger.warn(
      `etcd ${result.to} exits on the entries that 3.5 has left in this log: before you start it, run the member in a cluster of 3.6`,
    );
  }
  if (options.isDryRun) return { ...result, isChanged: true };
  await refuseIfFilesAreLocked(paths);
  const isStored = compareVersions(target, { major: 3, minor: 6 }) >= 0;
  await setStorageVersion(file, kind, isStored ? utf8Bytes(`${versionText(target)}.0`) : null, job);
  if (problem === undefined)
    logger.info("updated storage version", { "new-storage-version": `${versionText(target)}.0` });
  else if (isStored) logger.warn("forcefully set storage version", { "storage-version": versionText(target) });
  else logger.warn("forcefully cleared storage version");
  return { ...result, isChanged: true };
}

async function setStorageVersion(file: string, kind: BackendKind, value: Uint8Array | null, job: Job): Promise<void> {
  if (kind === "lmdb") {
    prepareEnvironmentFiles(file);
    giveTo(serviceOwner(file), `${file}-lock`);
    const environment = new Environment({ path: file });
    try {
      const meta = environment.stores[TABLES.indexOf("meta")] as Table;
      environment.root.transactionSync(() => {
        if (value === null) meta.removeSync(metaKeys.storageVersion);
        else meta.putSync(metaKeys.storageVersion, meta.sumBytes > 0 ? withSum(metaKeys.storageVersion, value) : value);
      }, 2);
    } finally {
      await environment.close();
    }
    return;
  }
  const set = [[metaKeys.storageVersion, value]] as const;
  if (await patchMeta(file, set, job.files)) return;
  using store = openStore(file, kind);
  const real = realPath(file);
  const temporary = `${real}.tmp.migrate`;
  const changes = { set: new Map([["meta", set]]) };
  await convert(store, { to: kind, path: temporary, job, what: "migrating", changes });
  keepModeAndOwner(file, temporary);
  await job.files.rename(temporary, real);
  await job.files.syncDirectory(path.dirname(real));
}

// ---------------------------------------------------------------------------------------------------- engine change

export interface MigrateEngineOptions extends CommonOptions {
  readonly to: BackendKind;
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
  const { clusterId, nodeId: memberId } = Metadata.decode((await readLog(paths)).metadata);
  const logFields = { "cluster-id": hexId(clusterId), "member-id": hexId(memberId) };
  const [old, fresh] = [databaseFile(paths, otherKind(to)), databaseFile(paths, to)];
  const common = { path: fresh, to, clusterId, memberId };
  refuseIfUnusedIsNewer(paths, from);
  if (from === to) {
    const beforeBytes = fs.statSync(fresh).size;
    const same = { ...common, from, isChanged: false, beforeBytes, afterBytes: beforeBytes };
    if (!options.isDryRun) await updateNote(paths, options);
    return { ...same, hash: await removeLeftover(fresh, old, options, job) };
  }
  using store = openStore(old, from);
  const { sizeBytes: beforeBytes } = store;
  refuseUnknownBuckets(store, to);
  const result = { ...common, from, isChanged: true, beforeBytes };
  requireSpace(paths.snapDir, bytesToWrite({ path: old, from, to }), options);
  if (options.isDryRun) return { ...result, afterBytes: beforeBytes, hash: 0 };
  logger.info("migrating database", { from: old, to: fresh, ...logFields });
  // After a kill, the server must know that the rest of the log is etcd's.
  if (to === "lmdb" && (await isBehindLog(old, paths.walDir))) await markersIn(paths.snapDir).etcdLog.set();
  const { sizeBytes: afterBytes, hash } = await writeVerified(store, paths, to, job);
  await job.files.removeTree(old);
  // LMDB's lock file is useless without its database.
  await job.files.removeTree(`${paths.backendFile}-lock`);
  await updateNote(paths, options);
  await job.files.syncDirectory(paths.snapDir);
  logger.info("migrated database", { path: fresh, hash, ...logFields });
  return { ...result, afterBytes, hash };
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
  const temporary = `${fresh}.tmp.migrate`;
  await removeWorkFiles(fresh, job.files);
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
    // An original etcd ignores the directory's lock, and may have started meanwhile.
    await refuseIfFilesAreLocked(paths);
    await job.files.rename(temporary, fresh);
    await job.files.syncDirectory(path.dirname(fresh));
    return converted;
  } catch (error) {
    await job.files.removeTree(temporary);
    await removeWorkFiles(fresh, job.files);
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
  if (!fs.existsSync(leftover) || realPath(leftover) === realPath(present)) return hash;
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
