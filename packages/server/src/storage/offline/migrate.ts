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
 * overwritten, and of two files with equal hashes the old one is removed.
 */
import fs from "node:fs";
import path from "node:path";
import { hexId, utf8Bytes, utf8Text } from "../../lib/bytes.ts";
import type { Clock } from "../../lib/clock.ts";
import type { Logger } from "../../lib/log.ts";
import { Metadata } from "../../pb/etcdserverpb.ts";
import { EntryType } from "../../pb/raftpb.ts";
import { Environment, type Store as Table } from "../backend/environment.ts";
import { prepareEnvironmentFiles } from "../backend/prepare.ts";
import { withSum } from "../backend/sums.ts";
import { TABLES } from "../backend/types.ts";
import { patchMeta } from "../bolt/patch.ts";
import { type DataDirPaths, dataDirPaths } from "../data-dir.ts";
import { lockDataDir, lockForReading } from "../lock.ts";
import { removeMigrationNote, writeMigrationNote } from "../migration-note.ts";
import { readWal, validSnapshots } from "../wal/index.ts";
import { convert } from "./convert.ts";
import { inspectFile } from "../bolt/check.ts";
import { OfflineError } from "./errors.ts";
import { type Job, type JobOptions, jobOf, keepModeAndOwner } from "./job.ts";
import {
  type BackendKind,
  backendKind,
  databaseFile,
  otherKind,
  refuseNewerBeside,
  removeWorkFiles,
} from "./member-dir.ts";
import { bytesToWrite, requireSpace } from "./space.ts";
import { damageAsError, hashOfBuckets, openStore, type Store, unknownBuckets } from "./store.ts";

interface CommonOptions extends JobOptions {
  readonly dataDir: string;
  /** Empty: inside the data directory. */
  readonly walDir: string;
  readonly clock?: Clock | undefined;
  readonly logger: Logger;
  readonly isDryRun?: boolean | undefined;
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

export interface VersionMigration {
  readonly path: string;
  readonly from: string;
  readonly to: string;
  readonly isChanged: boolean;
}

const STORAGE_VERSION = utf8Bytes("storageVersion");
const TERM = utf8Bytes("term");

function detectVersion(store: Store): Version {
  const stored = store.get("meta", STORAGE_VERSION);
  if (stored) {
    const match = /^(\d+)\.(\d+)\.\d+/.exec(utf8Text(stored));
    if (!match) throw new OfflineError(`the storage version ${JSON.stringify(utf8Text(stored))} is invalid`);
    return { major: Number(match[1]), minor: Number(match[2]) };
  }
  const term = store.get("meta", TERM);
  if (!term || term.every((byte) => byte === 0)) throw new OfflineError("missing term information");
  return { major: 3, minor: 5 };
}

/** Field number of a request that 3.6 added for testing downgrades; it contains a version, and 3.5 cannot replay it. */
const DOWNGRADE_VERSION_TEST = 9900;

/** Returns the etcd version required by the entries after the last snapshot; undefined: any. */
async function versionOfWal(paths: DataDirPaths): Promise<Version | undefined> {
  const last = (await validSnapshots(paths.walDir)).at(-1);
  const { entries } = await readWal(paths.walDir, last ?? { index: 0, term: 0 });
  let highest: Version | undefined;
  for (const { type, data } of entries) {
    if (type !== EntryType.EntryNormal || !data) continue;
    for (const test of fieldsOf(data, DOWNGRADE_VERSION_TEST)) {
      const [text] = fieldsOf(test, 1);
      const match = /^(\d+)\.(\d+)/.exec(utf8Text(text ?? new Uint8Array(0)));
      for (const found of [{ major: 3, minor: 6 }, match && { major: Number(match[1]), minor: Number(match[2]) }]) {
        if (found && (!highest || compareVersions(found, highest) > 0)) highest = found;
      }
    }
  }
  return highest;
}

/** Returns the values of a length-delimited field. Returns what was found so far if the message is malformed. */
function fieldsOf(message: Uint8Array, wanted: number): Uint8Array[] {
  const found: Uint8Array[] = [];
  let at = 0;
  const varint = (): number => {
    let value = 0;
    for (let scale = 1; ; scale *= 128) {
      const byte = message[at++];
      if (byte === undefined) return Number.NaN;
      value += (byte & 0x7f) * scale;
      if (byte < 128) return value;
    }
  };
  while (at < message.length) {
    const tag = varint();
    const kind = tag % 8;
    if (kind === 0) varint();
    else if (kind === 1) at += 8;
    else if (kind === 5) at += 4;
    else if (kind === 2) {
      const length = varint();
      if (!(at + length <= message.length)) return found;
      if (Math.floor(tag / 8) === wanted) found.push(message.subarray(at, at + length));
      at += length;
    } else return found;
  }
  return found;
}

/** Returns why the schema cannot be migrated between the versions; undefined if it can. */
function obstacle(current: Version, target: Version, wal: Version | undefined): string | undefined {
  if (current.major !== target.major) {
    return "cannot create migration plan: changing major storage version is not supported";
  }
  // 3.6 is the only version whose schema differs from its predecessor's.
  for (let minor = current.minor; minor !== target.minor; ) {
    const isUpgrade = minor < target.minor;
    const higher = isUpgrade ? minor + 1 : minor;
    if (higher !== 6) return `cannot create migration plan: version "${current.major}.${higher}.0" is not supported`;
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

export async function migrateVersion(options: MigrateVersionOptions): Promise<VersionMigration> {
  const { logger, target } = options;
  const job = jobOf(options);
  const paths = dataDirPaths(options.dataDir, options.walDir);
  const kind = backendKind(paths);
  const file = databaseFile(paths, kind);
  const lock = await (options.isDryRun ? lockForReading : lockDataDir)(paths);
  try {
    refuseNewerBeside(paths, kind);
    const store = openStore(file, kind);
    let current: Version;
    try {
      current = detectVersion(store);
    } catch (error) {
      logger.error(
        "failed to detect storage version. Please make sure you are using data dir from etcd v3.5 and older",
      );
      throw damageAsError(file, error);
    } finally {
      store.close();
    }
    const result = { path: file, from: versionText(current), to: versionText(target) };
    if (compareVersions(current, target) === 0) {
      logger.info("storage version up-to-date", { "storage-version": versionText(current) });
      return { ...result, isChanged: false };
    }
    const problem = obstacle(current, target, await versionOfWal(paths));
    if (problem !== undefined) {
      if (!options.force) throw new OfflineError(problem);
      logger.info("normal migrate failed, trying with force", { error: problem });
    }
    if (options.isDryRun) return { ...result, isChanged: true };
    const isStored = compareVersions(target, { major: 3, minor: 6 }) >= 0;
    await setStorageVersion(file, kind, isStored ? utf8Bytes(`${versionText(target)}.0`) : null, job);
    if (problem === undefined)
      logger.info("updated storage version", { "new-storage-version": `${versionText(target)}.0` });
    else if (isStored) logger.warn("forcefully set storage version", { "storage-version": versionText(target) });
    else logger.warn("forcefully cleared storage version");
    return { ...result, isChanged: true };
  } finally {
    await lock.release();
  }
}

async function setStorageVersion(file: string, kind: BackendKind, value: Uint8Array | null, job: Job): Promise<void> {
  if (kind === "lmdb") {
    prepareEnvironmentFiles(file);
    const environment = new Environment({ path: file });
    try {
      const meta = environment.stores[TABLES.indexOf("meta")] as Table;
      environment.root.transactionSync(() => {
        if (value === null) meta.removeSync(STORAGE_VERSION);
        else meta.putSync(STORAGE_VERSION, meta.sumBytes > 0 ? withSum(STORAGE_VERSION, value) : value);
      }, 2);
    } finally {
      await environment.close();
    }
    return;
  }
  const set = [[STORAGE_VERSION, value]] as const;
  if (await patchMeta(file, set, job.files)) return;
  const store = openStore(file, kind);
  try {
    const temporary = `${file}.tmp.migrate`;
    await convert(store, {
      to: kind,
      path: temporary,
      job,
      what: "migrating",
      changes: { set: new Map([["meta", set]]) },
    });
    keepModeAndOwner(file, temporary);
    await job.files.rename(temporary, file);
    await job.files.syncDirectory(path.dirname(file));
  } finally {
    store.close();
  }
}

// ---------------------------------------------------------------------------------------------------- engine change

export interface MigrateEngineOptions extends CommonOptions {
  readonly to: BackendKind;
}

export interface EngineMigration {
  /** Database now in use; with `isDryRun`, the future one. */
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
  const lock = await (options.isDryRun ? lockForReading : lockDataDir)(paths);
  try {
    const identity = await identityOf(paths);
    const [old, fresh] = [databaseFile(paths, otherKind(to)), databaseFile(paths, to)];
    const common = { path: fresh, to, ...identity };
    refuseNewerBeside(paths, from);
    if (from === to) {
      const beforeBytes = fs.statSync(fresh).size;
      const same = { ...common, from, isChanged: false, beforeBytes, afterBytes: beforeBytes };
      if (!options.isDryRun) await updateNote(paths, options);
      return { ...same, hash: await settleLeftover(fresh, old, options, job) };
    }
    const store = openStore(old, from);
    try {
      const { sizeBytes: beforeBytes } = store;
      refuseUnknownBuckets(store, to);
      const result = { ...common, from, isChanged: true, beforeBytes };
      requireSpace(paths.snapDir, bytesToWrite({ path: old, from, to }), options);
      if (options.isDryRun) return { ...result, afterBytes: beforeBytes, hash: 0 };
      logger.info("migrating database", { from: old, to: fresh, ...hexIdentity(identity) });
      const { sizeBytes: afterBytes, hash } = await writeVerified(store, old, fresh, to, job);
      await job.files.removeTree(old);
      // LMDB's lock file is useless without its database.
      await job.files.removeTree(`${paths.backendFile}-lock`);
      await updateNote(paths, options);
      await job.files.syncDirectory(paths.snapDir);
      logger.info("migrated database", { path: fresh, hash, ...hexIdentity(identity) });
      return { ...result, afterBytes, hash };
    } finally {
      store.close();
    }
  } finally {
    await lock.release();
  }
}

function updateNote({ snapDir }: DataDirPaths, { to, walDir, logger }: MigrateEngineOptions): Promise<void> {
  return to === "lmdb" ? writeMigrationNote({ snapDir, walDir }, logger) : removeMigrationNote(snapDir, logger);
}

/** Throws if the old file, which will be removed, has buckets that the new one cannot store. */
function refuseUnknownBuckets(store: Store, to: BackendKind): void {
  const strange = unknownBuckets(store);
  if (to === "bbolt" || strange.length === 0) return;
  throw new OfflineError(
    `${store.path} has unknown buckets, which an LMDB database cannot store: ` +
      `${strange.map((name) => JSON.stringify(name)).join(", ")}`,
  );
}

const hexIdentity = ({ clusterId, memberId }: { readonly clusterId: bigint; readonly memberId: bigint }) => ({
  "cluster-id": hexId(clusterId),
  "member-id": hexId(memberId),
});

/** Reads the member's identity from its log. A directory with an unreadable log is not migrated. */
async function identityOf(paths: DataDirPaths): Promise<{ readonly clusterId: bigint; readonly memberId: bigint }> {
  const last = (await validSnapshots(paths.walDir)).at(-1);
  const { metadata } = await readWal(paths.walDir, last ?? { index: 0, term: 0 });
  const { nodeId, clusterId } = Metadata.decode(metadata);
  return { clusterId, memberId: nodeId };
}

/** Writes the new file, reads it back, compares the hashes and renames it. Does not modify the old one. */
async function writeVerified(
  store: Store,
  old: string,
  fresh: string,
  to: BackendKind,
  job: Job,
): Promise<{ readonly sizeBytes: number; readonly hash: number }> {
  const temporary = `${fresh}.tmp.migrate`;
  await removeWorkFiles(fresh, job.files);
  try {
    const { sizeBytes, hash } = await convert(store, { to, path: temporary, job, what: "migrating", wantsHash: true });
    const readBack = await hashOf(temporary, to, (bytes) =>
      job.progress("verifying", Math.min(bytes, sizeBytes), sizeBytes),
    );
    if (readBack !== hash) {
      throw new OfflineError(
        `${temporary} reads back with hash ${readBack.toString(16)} instead of ${hash.toString(16)}`,
      );
    }
    job.signal?.throwIfAborted();
    keepModeAndOwner(old, temporary);
    await job.files.rename(temporary, fresh);
    await job.files.syncDirectory(path.dirname(fresh));
    return { sizeBytes, hash };
  } catch (error) {
    await job.files.removeTree(temporary);
    await removeWorkFiles(fresh, job.files);
    throw damageAsError(old, error);
  }
}

async function hashOf(file: string, kind: BackendKind, onProgress?: (bytesRead: number) => void): Promise<number> {
  if (kind === "bbolt") {
    const inspection = inspectFile(file, onProgress);
    if (inspection && inspection.buckets === ETCD_BUCKETS) return inspection.hash;
  }
  const store = openStore(file, kind);
  try {
    return hashOfBuckets(store, onProgress);
  } finally {
    store.close();
  }
}

const ETCD_BUCKETS = 10;

/**
 * Handles a member that already uses the requested engine. A file of the other engine beside it is left from an
 * interrupted migration or a server start. Removes it if its content is the same; otherwise keeps it and logs a
 * warning.
 */
async function settleLeftover(
  present: string,
  leftover: string,
  { logger, isDryRun }: MigrateEngineOptions,
  job: Job,
): Promise<number> {
  const kind: BackendKind = present.endsWith(".lmdb") ? "lmdb" : "bbolt";
  const hash = await hashOf(present, kind);
  logger.info("already in the requested format", { path: present, hash });
  if (!fs.existsSync(leftover)) return hash;
  let other: number | undefined;
  try {
    other = await hashOf(leftover, kind === "lmdb" ? "bbolt" : "lmdb");
  } catch {
    other = undefined;
  }
  if (other !== hash) logger.warn("left an older database of another kind in place", { path: leftover });
  else if (!isDryRun) {
    await job.files.removeTree(leftover);
    await job.files.syncDirectory(path.dirname(leftover));
    logger.info("removed the database that this one was made of", { path: leftover, hash });
  }
  return hash;
}
