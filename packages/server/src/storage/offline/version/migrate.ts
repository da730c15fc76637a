/**
 * `migrate --target-version`: prepares a stopped member for another version of etcd.
 *
 * At its start, etcd replays the log from the last raft snapshot, and exits on entries of other versions. So the
 * migration writes the true member table and a raft snapshot at the database's index. It changes the versions last:
 * until then the old version starts, and a second run repeats the work. No entry of the log is changed or removed.
 */
import fs from "node:fs";
import type { Logger } from "../../../lib/log.ts";
import { OfflineError } from "../../convert/errors.ts";
import { type JobOptions, jobOf } from "../../convert/job.ts";
import { refuseIfInstalling } from "../installing.ts";
import { backendKind, databaseFile, type MemberDirs, refuseIfUnusedIsNewer } from "../../convert/member-dir.ts";
import { dataDirPaths } from "../../data-dir/data-dir.ts";
import { lockForPatching } from "../../data-dir/database-lock.ts";
import { DataDirLockedError, refuseIfFilesAreLocked, refuseIfInUse } from "../../data-dir/lock.ts";
import { readClusterLog } from "../../members/log.ts";
import { walExists } from "../../wal/index.ts";
import { type Decision, decideMigration, type MigrationFacts } from "./decide.ts";
import type { FirstRound, Goal, Obstacle } from "./obstacles.ts";
import { type MemberState, memberStateOf, readDatabaseState } from "./state.ts";
import { isAbove, storedText, V3_5, versionText } from "../../members/version.ts";
import { type Files, requireSoundPages, writeStartingPoint, writeVersions } from "./write.ts";

/** A running member may reuse a page, purge a segment or take a raft snapshot while its files are read. */
const READS_MAX = 5;

export interface MigrateVersionOptions extends JobOptions, MemberDirs, Goal {
  readonly logger: Logger;
  readonly isDryRun?: boolean | undefined;
  /** If the member cannot be prepared, sets only the storage version. */
  readonly force: boolean;
}

export interface Preparation {
  readonly path: string;
  readonly from: string;
  readonly to: string;
  readonly isChanged: boolean;
  /** Undefined if they are unknown, because the log was not found or has no members. */
  readonly obstacles?: readonly Obstacle[];
  readonly v2Keys?: readonly string[];
  readonly firstRound?: FirstRound | undefined;
  /** The obstacles that the operator must remove, as an error message. Nothing has been changed. */
  readonly refusal?: string;
}

/** A dry run takes no lock, and works beside a running member. */
export async function prepareForVersion(options: MigrateVersionOptions): Promise<Preparation> {
  const { logger, isDryRun = false } = options;
  const paths = dataDirPaths(options.dataDir, options.walDir);
  const kind = backendKind(paths);
  const files: Files = { paths, kind, file: databaseFile(paths, kind), job: jobOf(options), logger };
  await using _lock = isDryRun ? undefined : await lockForPatching(paths);

  const facts = await readFacts(files, options);
  const decision = decideMigration(facts, options);
  if (decision.action === "fail") throw new OfflineError(decision.reason);

  const to = versionText(options.target);
  logDecision(logger, decision, to);
  const isChanged = decision.action === "prepare" || decision.action === "setVersion";
  // A running member reuses pages while they are checked.
  if (isChanged && kind === "lmdb" && !(isDryRun && (await isInUse(files)))) requireSoundPages(files.file);
  if (isChanged && !isDryRun) await carryOut(files, decision, options);
  return {
    path: files.file,
    from: versionText(facts.storageVersion),
    to,
    isChanged,
    ...decision.findings,
    ...(decision.action === "refuse" && { refusal: decision.reason }),
  };
}

async function readFacts(files: Files, { walDir, isDryRun = false }: MigrateVersionOptions): Promise<MigrationFacts> {
  const { paths, kind, file } = files;
  refuseIfUnusedIsNewer(paths, kind);
  const log = { path: paths.walDir, name: paths.walDir, isFromFlag: Boolean(walDir) };
  await refuseIfInstalling({ path: file, name: file }, log);

  const hasWal = await walExists(paths.walDir);
  const state = hasWal ? await readState(files, isDryRun && (await isInUse(files))) : undefined;
  const { storageVersion } = state ?? readDatabaseState(file, kind);
  return { storageVersion, walDir: paths.walDir, state };
}

function logDecision(logger: Logger, { action, overruled, unchecked }: Decision, to: string): void {
  if (overruled !== undefined) logger.info("normal migrate failed, trying with force", { error: overruled });
  if (action === "none") logger.info("storage version up-to-date", { "storage-version": to });
  if (unchecked !== undefined) logger.warn("checked only the storage version", { error: unchecked });
}

async function carryOut(files: Files, decision: Decision, goal: Goal): Promise<void> {
  fs.accessSync(files.file, fs.constants.W_OK);
  files.job.signal?.throwIfAborted();
  // Without flock(1), nothing has kept an original etcd from starting meanwhile.
  await refuseIfFilesAreLocked(files.paths);
  if (decision.action === "prepare") await prepare(files, decision.state, decision.findings.obstacles, goal);
  else await forceVersion(files, goal);
}

async function prepare(files: Files, state: MemberState, obstacles: readonly Obstacle[], goal: Goal): Promise<void> {
  // With no obstacle, v2 writes remain only for etcd 3.5, which needs their entries.
  if (state.at && (obstacles.length > 0 || !state.v2.hasWrites)) await writeStartingPoint(files, state, state.at, goal);
  await writeVersions(files, goal.target, state);
  for (const { problem } of obstacles) files.logger.info("removed an obstacle", { obstacle: problem });
  files.logger.info("updated storage version", { "new-storage-version": storedText(goal.target) });
}

async function forceVersion(files: Files, { target }: Goal): Promise<void> {
  await writeVersions(files, target);
  if (isAbove(target, V3_5))
    files.logger.warn("forcefully set storage version", { "storage-version": versionText(target) });
  else files.logger.warn("forcefully cleared storage version");
}

async function isInUse({ paths }: Files): Promise<boolean> {
  try {
    await refuseIfInUse(paths);
    return false;
  } catch (error) {
    if (error instanceof DataDirLockedError) return true;
    throw error;
  }
}

async function readState({ file, kind, paths, job }: Files, isRunning: boolean): Promise<MemberState> {
  for (let reads = 1; ; reads++) {
    const isLast = !isRunning || reads === READS_MAX;
    try {
      const state = memberStateOf(readDatabaseState(file, kind), await readClusterLog(paths, job), isRunning);
      if (state.at || isLast) return state;
    } catch (error) {
      if (isLast) throw error;
    }
  }
}
