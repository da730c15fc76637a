/** Reads each file of a stopped member once, and reports the damage within it. */
import fs from "node:fs";
import path from "node:path";
import { type DataDirPaths, pathsToRead } from "../../data-dir/data-dir.ts";
import { refuseIfInUse } from "../../data-dir/lock.ts";
import { memberTableOfFile } from "../../members/read.ts";
import { type Membership, trueMembers } from "../../members/true-members.ts";
import { storageVersionOfFile } from "../../members/without-v2-store.ts";
import { findCutSegments } from "../../remains/log.ts";
import { snapDatabaseName } from "../../snap/snap-store.ts";
import { NoDatabaseError, OfflineError } from "../../convert/errors.ts";
import { type JobOptions, jobOf } from "../../convert/job.ts";
import {
  type BackendKind,
  backendKind,
  databaseFile,
  type MemberDirs,
  newerUnusedDatabase,
  type UnusedDatabase,
} from "../../convert/member-dir.ts";
import { unknownVersionIn } from "../../members/version.ts";
import { type DatabaseContent, verifyBoltFile } from "./bolt-file.ts";
import { verifyLmdbFile } from "./lmdb-file.ts";
import { type LogContent, type SnapContent, verifyLog, verifySnaps } from "./log.ts";
import { type FileReport, LOST, LOST_UNTIL_REBUILD, LOST_UNTIL_START, Report, withAdvice } from "./report.ts";
import type { MemberTable } from "../../members/table.ts";
import { findTear, type Tear } from "../torn-copy.ts";
import { namesIfReadable, pathExists, requireListable } from "../../file-system.ts";

/** A part that is missing or cannot be read is undefined. */
export interface ReadMember {
  readonly paths: DataDirPaths;
  readonly backend: BackendKind | undefined;
  readonly database: string;
  readonly size: number;
  readonly storageVersion: string | undefined;
  readonly table: MemberTable | undefined;
  readonly content: DatabaseContent | undefined;
  /** The last entry that the database has applied. */
  readonly index: number;
  readonly tear: Tear | undefined;
  readonly newer: UnusedDatabase | undefined;
  readonly log: LogContent | undefined;
  readonly snap: SnapContent | undefined;
  readonly cutSegments: Awaited<ReturnType<typeof findCutSegments>>;
  readonly removed: ReadonlySet<bigint>;
  readonly isOnlyVoter: boolean;
  readonly report: Report;
  /** Reports on the database, with the advice that fits this member. */
  readonly onDatabase: FileReport;
}

/** Throws if there is no member, or if it is running. */
export async function readMember(options: JobOptions & MemberDirs): Promise<ReadMember> {
  const paths = pathsToRead(options.dataDir, options.walDir);
  const job = jobOf(options);
  const backend = backendOf(paths);
  const database = databaseFile(paths, backend ?? "lmdb");
  if (backend && !fs.statSync(database).isFile()) throw new OfflineError(`${database} is not a regular file`);
  // Otherwise, their files would count as lost.
  requireListable(paths.snapDir, paths.walDir);
  await refuseIfInUse(paths);

  const storageVersion = storageVersionOfFile(database);
  const report = new Report(unknownVersionIn(storageVersion));
  const table = memberTableOfFile(database);
  const log = await verifyLog(paths.walDir, report, table?.index);
  const snap = pathExists(paths.snapDir) ? verifySnaps(paths.snapDir, log, storageVersion, report) : undefined;
  const { members, removed } = membersAt(Number.POSITIVE_INFINITY, { table, log, snap });
  const hasOtherVoters = [...members.values()].some(({ id, isLearner }) => !isLearner && id !== log?.memberId);

  const onDatabase = databaseReport({ paths, backend, database, log, snap, report }, hasOtherVoters);
  const size = backend ? fs.statSync(database).size : 0;
  const verify = backend === "lmdb" ? verifyLmdbFile : verifyBoltFile;
  const content = backend
    ? await verify(database, onDatabase, (bytes) => job.progress("verifying", bytes, size))
    : reportNoDatabase(paths, log, snap, onDatabase);

  const listedCount = content?.facts.memberIds.size ?? snap?.voters.length ?? 0;
  return {
    paths,
    backend,
    database,
    size,
    storageVersion,
    table,
    content,
    index: content?.facts.consistentIndex ?? 0,
    tear:
      backend === "bbolt" && !report.isLost(database)
        ? findTear(database, { log, onProgress: options.onProgress })
        : undefined,
    newer: backend && newerUnusedDatabase(paths, backend),
    log,
    snap,
    cutSegments: log ? await findCutSegments(paths.walDir, job) : [],
    removed,
    isOnlyVoter: hasMembersInLog({ log, snap }) ? !hasOtherVoters : listedCount <= 1,
    report,
    onDatabase,
  };
}

export const hasMembersInLog = ({ log, snap }: Pick<ReadMember, "log" | "snap">): boolean =>
  log !== undefined && (snap !== undefined || log.firstIndex === 1);

export function membersAt(index: number, { table, log, snap }: Pick<ReadMember, "table" | "log" | "snap">): Membership {
  const entries = log?.confEntries.filter((entry) => entry.index <= index) ?? [];
  return trueMembers({ from: snap?.snapshot ?? "first entry", table, entries });
}

function databaseReport(
  member: Pick<ReadMember, "paths" | "backend" | "database" | "log" | "snap" | "report">,
  hasOtherVoters: boolean,
): FileReport {
  const { backend, log, report } = member;
  const plain = report.on(member.database);
  if (!log || report.isLost(member.paths.walDir)) return plain;
  if (backend !== "bbolt" && hasOtherVoters) return withAdvice(plain, LOST_UNTIL_START);
  const canRebuild = backend === "lmdb" && hasEveryEntry(log, member.snap);
  return canRebuild ? withAdvice(plain, LOST_UNTIL_REBUILD, "rebuildable") : plain;
}

/** Returns undefined if the member has a log but no database. Throws if there is neither. */
function backendOf(paths: DataDirPaths): BackendKind | undefined {
  try {
    return backendKind(paths);
  } catch (error) {
    if (!(error instanceof NoDatabaseError) || !pathExists(paths.memberDir) || !hasLog(paths.walDir)) throw error;
    return undefined;
  }
}

export function hasLog(walDir: string): boolean {
  requireListable(walDir);
  return namesIfReadable(walDir).some((name) => name.endsWith(".wal"));
}

export const receivedDatabase = (paths: DataDirPaths, snap: SnapContent): string =>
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
  if (received !== undefined && pathExists(received)) {
    report.repairable(problem, `the next start rebuilds it from ${received} and the WAL`);
  } else if (hasEveryEntry(log, snap)) {
    report.repairable(problem, "the WAL is complete, and the next start rebuilds the database from it");
  } else {
    const from = snap ? snap.index : (log?.firstIndex ?? 1) - 1;
    report.lost(problem, `all keys, leases, users and alarms as of index ${from} are ${LOST}`);
  }
  return undefined;
}
