/**
 * `verify`: reads all files of a stopped member, compares them with each other, and reports damage and its
 * consequences. Modifies nothing, not even a directory's timestamps.
 */
import fs from "node:fs";
import path from "node:path";
import { hexId } from "../../../lib/bytes.ts";
import { type DataDirPaths, pathsToRead, IMPORTED_DATABASE } from "../../data-dir/data-dir.ts";
import { refuseIfInUse } from "../../data-dir/lock.ts";
import { LOST_AND_FOUND } from "../../file-system.ts";
import { memberTableOfFile } from "../../members/read.ts";
import { trueMembers } from "../../members/true-members.ts";
import { storageVersionOfFile } from "../../members/without-v2-store.ts";
import { findCutSegments } from "../../remains/log.ts";
import { snapDatabaseName } from "../../snap/snap-store.ts";
import { hasRightHash } from "../database-file.ts";
import { NoDatabaseError, OfflineError } from "../../convert/errors.ts";
import { type Judgement, judgeDirectory } from "../directory-state.ts";
import { identifyDatabase } from "../identify.ts";
import { type JobOptions, jobOf } from "../../convert/job.ts";
import {
  type BackendKind,
  backendKind,
  databaseFile,
  indexOfDatabase,
  type MemberDirs,
  newerUnusedDatabase,
} from "../../convert/member-dir.ts";
import { unknownVersionIn, V3_5, versionIn, versionText } from "../../members/version.ts";
import { type DatabaseContent, verifyBoltFile } from "./bolt-file.ts";
import { hasLostFirstRow } from "./first-row.ts";
import { missingLastPut } from "./last-write.ts";
import { verifyLmdbFile } from "./lmdb-file.ts";
import { type LogContent, type SnapContent, verifyLog, verifySnaps } from "./log.ts";
import {
  type FileReport,
  type Finding,
  LOST,
  LOST_UNTIL_REBUILD,
  LOST_UNTIL_SALVAGE,
  LOST_UNTIL_START,
  RESTORE_OR_REMOVE,
  Report,
  type Verdict,
  withAdvice,
} from "./report.ts";
import { reportState } from "./state.ts";

export interface Verified {
  readonly verdict: Verdict;
  readonly findings: readonly Finding[];
  /** Number of further problems per file that are not in `findings`. */
  readonly omitted: ReadonlyMap<string, number>;
  /** @deprecated Use `omitted`. */
  readonly untold: ReadonlyMap<string, number>;
  readonly database: string;
  /** `none`: the database is missing. */
  readonly backend: BackendKind | "none";
  readonly sizeBytes: number;
  readonly rows: number;
  readonly revision: number;
  readonly consistentIndex: number;
  /** Hash as printed by `snapshot status`, which differs between members; undefined if unreadable. */
  readonly hash: number | undefined;
  readonly memberId: bigint | undefined;
  readonly clusterId: bigint | undefined;
  readonly lastIndex: number;
  /** Term of the last entry. */
  readonly lastTerm: number;
  readonly commit: number;
  /** Latest term that the member has seen. */
  readonly term: number;
  /** Set for a directory. @internal */
  readonly judgement?: Judgement;
}

/** Returns undefined if the member has a log but no database. Throws if there is neither. */
function backendOf(paths: DataDirPaths): BackendKind | undefined {
  try {
    return backendKind(paths);
  } catch (error) {
    if (!(error instanceof NoDatabaseError) || !fs.existsSync(paths.memberDir) || !hasLog(paths.walDir)) throw error;
    return undefined;
  }
}

function hasLog(walDir: string): boolean {
  try {
    return fs.readdirSync(walDir).some((name) => name.endsWith(".wal"));
  } catch {
    return false;
  }
}

const receivedDatabase = (paths: DataDirPaths, snap: SnapContent): string =>
  path.join(paths.snapDir, snapDatabaseName(snap.index));

const hasEveryEntry = (log: LogContent | undefined, snap: SnapContent | undefined): boolean =>
  !snap && log?.firstIndex === 1 && log.snapshots.every(({ index }) => index === 0);

function reportNoDatabase(
  paths: DataDirPaths,
  log: LogContent | undefined,
  snap: SnapContent | undefined,
  report: FileReport,
): undefined {
  const received = snap && receivedDatabase(paths, snap);
  const problem = "the database is missing";
  if (received !== undefined && fs.existsSync(received)) {
    report.repairable(problem, `the next start rebuilds it from ${received} and the log`);
  } else if (hasEveryEntry(log, snap)) {
    report.repairable(problem, "the log is complete, and the next start rebuilds the database from it");
  } else {
    const from = snap ? snap.index : (log?.firstIndex ?? 1) - 1;
    report.lost(problem, `all keys, leases, users and alarms as of index ${from} are ${LOST}`);
  }
  return undefined;
}

/** Adds a note if the old bbolt file and the log can replace the damaged LMDB file. */
function reportReplacement(
  paths: DataDirPaths,
  active: BackendKind | undefined,
  { log, snap }: { readonly log: LogContent | undefined; readonly snap: SnapContent | undefined },
  report: Report,
): void {
  if (active !== "lmdb" || !log || report.isLost(paths.walDir)) return;
  const imported = path.join(paths.snapDir, IMPORTED_DATABASE);
  for (const file of [paths.boltFile, imported]) {
    const index = indexOfDatabase(file, "bbolt");
    if (index === undefined || index < (snap?.index ?? 0) || index + 1 < log.firstIndex || index > log.lastIndex)
      continue;
    const rename = file === imported ? `, and rename this file to ${paths.boltFile}` : "";
    const advice =
      `if \`etcdutl verify\` finds no damage in a copy of it, move ${paths.backendFile} away${rename}: the next start then ` +
      "converts this database and applies the log, and nothing is lost";
    report.on(file).note(`this database is at index ${index}, and the log has all later entries`, advice);
    return;
  }
}

/** Checks a snapshot or a copied database: its sha256 if it has one, its pages and its rows. */
export async function verifyDatabaseFile(file: string, options: JobOptions = {}): Promise<Verified> {
  const { kind, hasHash } = identifyDatabase(file);
  const { size } = fs.statSync(file);
  const { progress } = jobOf(options);
  const report = new Report(unknownVersionIn(storageVersionOfFile(file)));
  const onFile = withAdvice(report.on(file), "lost: use another snapshot");
  if (!hasHash) onFile.note("the file has no sha256", "`snapshot restore` needs --skip-hash-check");
  else if (!hasRightHash(file)) onFile.lost("the sha256 does not match the content", `the changed data is ${LOST}`);
  const verify = kind === "lmdb" ? verifyLmdbFile : verifyBoltFile;
  const content = await verify(file, onFile, (bytes) => progress("verifying", bytes, size));
  return verifiedOf(report, { database: file, backend: kind, size }, content, undefined);
}

/** Throws if there is no member, or if it is running. */
export async function verifyDataDir(options: JobOptions & MemberDirs): Promise<Verified> {
  const paths = pathsToRead(options.dataDir, options.walDir);
  const job = jobOf(options);
  const { progress } = job;
  const backend = backendOf(paths);
  const database = databaseFile(paths, backend ?? "lmdb");
  if (backend && !fs.statSync(database).isFile()) throw new OfflineError(`${database} is not a regular file`);
  await refuseIfInUse(paths);
  const storageVersion = storageVersionOfFile(database);
  const report = new Report(unknownVersionIn(storageVersion));
  const table = memberTableOfFile(database);
  const log = await verifyLog(paths.walDir, report, table?.index);
  const snap = fs.existsSync(paths.snapDir) ? verifySnaps(paths.snapDir, log, storageVersion, report) : undefined;
  const sources = { from: snap?.snapshot ?? "first entry", table } as const;
  const { members, removed } = trueMembers({ ...sources, entries: log?.confEntries ?? [] });
  const hasOtherVoters = [...members.values()].some(({ id, isLearner }) => !isLearner && id !== log?.memberId);
  const repairsItself = backend !== "bbolt" && log && !report.isLost(paths.walDir) && hasOtherVoters;
  const canRebuild = backend === "lmdb" && !report.isLost(paths.walDir) && hasEveryEntry(log, snap);
  const advice = repairsItself ? LOST_UNTIL_START : canRebuild ? LOST_UNTIL_REBUILD : LOST;
  const onDatabase = withAdvice(report.on(database), advice, canRebuild && !repairsItself ? "rebuildable" : undefined);
  const size = backend ? fs.statSync(database).size : 0;
  const onProgress = (bytes: number) => progress("verifying", bytes, size);
  const content =
    backend === undefined
      ? reportNoDatabase(paths, log, snap, onDatabase)
      : backend === "lmdb"
        ? await verifyLmdbFile(database, onDatabase, onProgress)
        : verifyBoltFile(database, onDatabase, onProgress);
  const index = content?.facts.consistentIndex ?? 0;
  const newer = backend && newerUnusedDatabase(paths, backend);
  if (content && log && !log.isInDoubt && log.entries > 0 && index > log.lastIndex) {
    report
      .on(database)
      .lost(
        `the database is at index ${index}, but the log ends at index ${log.lastIndex}`,
        `the later log entries are ${LOST}`,
      );
  }
  if (report.isLost(database)) reportReplacement(paths, backend, { log, snap }, report);
  if (newer) {
    const problem = `this database is at index ${newer.index}, ahead of ${database} at ${newer.activeIndex}: another program has used it`;
    const onNewer = report.on(newer.path);
    const lastIndex = log?.lastIndex ?? 0;
    if (newer.index > lastIndex) {
      const advice = `the log ends at index ${lastIndex}, so only this file has the later changes. Keep a copy of it; then ${RESTORE_OR_REMOVE}`;
      onNewer.lost(problem, advice);
    } else if (!snap || index >= snap.index) {
      onNewer.note(problem, "the next start of this server applies the missing entries from the log");
    } else if (newer.index >= snap.index) {
      const advice = `do not remove it: only this file has the latest data. Move ${database} away, so that this one is used`;
      onNewer.repairable(problem, advice);
    } else {
      const advice = `both databases are behind the snapshot at index ${snap.index}, so neither is complete. Keep a copy of both; then ${RESTORE_OR_REMOVE}`;
      onNewer.lost(problem, advice);
    }
  }
  if (content && snap && index < snap.index && !(newer && newer.index >= snap.index)) {
    const received = receivedDatabase(paths, snap);
    const problem = `the database is at index ${index}, behind the snapshot at index ${snap.index}`;
    if (fs.existsSync(received)) onDatabase.repairable(problem, `the next start replaces it with ${received}`);
    else onDatabase.lost(problem, `the changes between the two are ${LOST}`);
  }
  // A database that is empty, or behind the snapshot, has no members to compare.
  if (content && !content.isPartial && log && index >= (snap?.index ?? 0) && (snap || log.firstIndex === 1)) {
    const entries = log.confEntries.filter((entry) => entry.index <= index);
    const expected = trueMembers({ ...sources, entries }).members;
    const { memberIds } = content.facts;
    const add = (problem: string) =>
      onDatabase.doubts(problem) ||
      onDatabase.repairable(
        problem,
        backend === "lmdb"
          ? "the server restores the members from the snapshot and the log"
          : "etcd 3.6 and later would use this list: `etcdutl migrate --target-version` corrects it",
      );
    for (const id of expected.keys()) {
      if (!memberIds.delete(id)) add(`member ${hexId(id)} is in the log but not in the database`);
    }
    for (const id of memberIds) add(`member ${hexId(id)} is in the database but not in the log`);
  }
  if (backend === "bbolt" && snap && log?.end.lastDiscardedAfter(snap) !== undefined) {
    const version = versionText(versionIn(storageVersion) ?? V3_5);
    const problem = `etcd would apply discarded entries after the snapshot at index ${snap.index}`;
    report
      .on(paths.walDir)
      .repairable(problem, `before you start it, run \`etcdutl migrate --target-version ${version}\``);
  }
  const isKnownFromLog = log !== undefined && (snap !== undefined || log.firstIndex === 1);
  const isOnlyVoter = isKnownFromLog
    ? !hasOtherVoters
    : (content?.facts.memberIds.size ?? snap?.voters.length ?? 0) <= 1;
  for (const { file, wasSynced } of log ? await findCutSegments(paths.walDir, job) : []) {
    if (!wasSynced) continue;
    const problem = "it has committed entries that a start of the member has cut off the log";
    const lost =
      "the member starts without their writes. Move this file away once you have them back or accept the loss";
    if (isOnlyVoter) report.on(file).lost(problem, lost);
    else report.on(file).note(problem, "the member needs them from the other voters");
  }
  const isComparable = backend === "bbolt" && report.verdict !== "lost" && log?.lastApplied.at(-1)?.index === index;
  const missing = isComparable ? missingLastPut(database, log.lastApplied) : undefined;
  if (missing !== undefined || (isComparable && hasLostFirstRow(database))) {
    const what = missing === undefined ? "the first rows of its previous commit" : `the write of entry ${missing}`;
    onDatabase.note(`it lacks ${what}`, "a page may be stale, which `etcdutl salvage` finds out", "suspect");
  }
  if (isOnlyVoter) report.replaceAdvice(LOST_UNTIL_SALVAGE);
  const reading = { memberId: log?.memberId, lastIndex: log?.lastIndex ?? 0, removed };
  const judgement = judgeDirectory({ ...paths, database }, { ...reading, isDamaged: report.verdict === "lost" });
  reportState(judgement, paths, log?.memberId, report);
  return { ...verifiedOf(report, { database, backend: backend ?? "none", size }, content, log), judgement };
}

/** Returns the result for a directory on a new disk, which {@link verifyDataDir} refuses; undefined for any other one. */
export function verifyBareDir({ dataDir, walDir }: MemberDirs): Verified | undefined {
  const isBare = (dir: string): boolean =>
    fs.statSync(dir, { throwIfNoEntry: false })?.isDirectory() === true &&
    fs.readdirSync(dir).every((name) => name === LOST_AND_FOUND || isBare(path.join(dir, name)));
  if (!isBare(dataDir) || hasLog(walDir)) return undefined;
  const paths = pathsToRead(dataDir, walDir);
  const database = paths.boltFile;
  const reading = { memberId: undefined, lastIndex: 0, removed: new Set<bigint>(), isDamaged: false };
  const judgement = judgeDirectory({ ...paths, database }, reading);
  const report = new Report();
  reportState(judgement, paths, undefined, report);
  return { ...verifiedOf(report, { database, backend: "none", size: 0 }, undefined, undefined), judgement };
}

function verifiedOf(
  report: Report,
  { database, backend, size }: Pick<Verified, "database" | "backend"> & { readonly size: number },
  content: DatabaseContent | undefined,
  log: LogContent | undefined,
): Verified {
  return {
    verdict: report.verdict,
    findings: report.findings,
    omitted: report.omitted,
    untold: report.omitted,
    database,
    backend,
    sizeBytes: content?.sizeBytes ?? size,
    rows: content?.facts.rows ?? 0,
    revision: content?.facts.revision ?? 0,
    consistentIndex: content?.facts.consistentIndex ?? 0,
    hash: content?.hash,
    memberId: log?.memberId,
    clusterId: log?.clusterId,
    lastIndex: log?.lastIndex ?? 0,
    lastTerm: log?.lastTerm ?? 0,
    commit: log?.hardState.commit ?? 0,
    term: log?.hardState.term ?? 0,
  };
}
