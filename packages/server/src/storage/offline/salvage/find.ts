/** Opens all files of a damaged member, or one damaged database, for reading. Modifies nothing. */
import fs from "node:fs";
import path from "node:path";
import type { Snapshot } from "../../../pb/raftpb.ts";
import { OfflineError, withPathInError } from "../../convert/errors.ts";
import type { Job } from "../../convert/job.ts";
import { IMPORTED_DATABASE } from "../../data-dir/data-dir.ts";
import { refuseIfDatabaseInUse, refuseIfInUse } from "../../data-dir/lock.ts";
import { pathExists, realPath } from "../../file-system.ts";
import { memberTableOfFile } from "../../members/read.ts";
import { hasRightHashMeanwhile } from "../database-file.ts";
import { DATABASE_HEAD_BYTES, databaseHead, identifyDatabase, notADatabase } from "../identify.ts";
import { readFully } from "../../pages/page-file.ts";
import { decodeV2Store } from "../../schema/index.ts";
import { decodeSnapFile, isSnapFile } from "../../snap/snap-store.ts";
import { openBoltRemains } from "../../remains/bolt.ts";
import { LmdbRemains } from "../../remains/lmdb.ts";
import { locateMember, type MemberFiles } from "../../remains/locate.ts";
import { findCutSegments, LogRemains } from "../../remains/log.ts";
import { readOwnLog } from "../../remains/own-log.ts";
import type { DatabaseRemains } from "../../remains/types.ts";
import { leftoversBeside } from "./leftovers.ts";
import { withDataDirsBelow } from "../../data-dir/below.ts";

const HASH_BYTES = 32;
/** A `.snap` file has only the member list, unless the v2 API was used. */
const SNAP_BYTES_MAX = 256 * 2 ** 20;

export interface Remains extends Disposable {
  /** Undefined if the source is a file of no member. */
  readonly files: MemberFiles | undefined;
  /** The database in use first, then those that it has replaced or that were about to replace it. */
  readonly databases: readonly DatabaseRemains[];
  /** Whether the member's own database has no page at all. */
  readonly isDatabaseLost: boolean;
  /** The result of comparing the sha256 of the first database; undefined if it is no snapshot. */
  readonly hasRightHash: boolean | undefined;
  readonly log: LogRemains;
  /** Files that an earlier copy has left among those of the member. */
  readonly unusedFiles: readonly string[];
  /** Why unused segments may have writes of this member. */
  readonly logDoubt?: string | undefined;
  /** Copies of segments with committed entries that etcd has cut off the log, taking damage for a torn end. */
  readonly cutSegments: readonly string[];
  /** The newest intact `.snap` file that has the members. */
  readonly snap: Snapshot | undefined;
  /** The highest index in the name of a `.snap` file. */
  readonly snapIndex: number;
  /** Damage that is not within a database or the log. */
  readonly problems: readonly string[];
}

function headOf(file: string): Buffer {
  const fd = withPathInError({ path: file }, () => fs.openSync(file, "r"));
  try {
    const buffer = Buffer.alloc(DATABASE_HEAD_BYTES);
    return buffer.subarray(0, readFully(fd, buffer, 0, buffer.length, 0));
  } finally {
    fs.closeSync(fd);
  }
}

/** Returns undefined if the file has no page of either format. */
function openDatabase(file: string): DatabaseRemains | undefined {
  const kind = databaseHead(headOf(file))?.kind;
  const bolt = kind === "lmdb" ? undefined : openBoltRemains(file);
  if (bolt) return bolt;
  const lmdb = new LmdbRemains(file);
  if (kind === "lmdb" || lmdb.searchTrees(Number.POSITIVE_INFINITY).length > 0) return lmdb;
  lmdb[Symbol.dispose]();
  return undefined;
}

/**
 * Throws if the source does not exist, is in use, or is nothing that etcd has written.
 * @param database one of another member, which is read beside the source's own
 */
export async function findRemains(
  source: string,
  walDir: string | undefined,
  job: Job,
  database?: string,
): Promise<Remains> {
  const files = locateMember(source, walDir);
  if (database !== undefined && !files) throw new OfflineError(`${source} has no WAL that could continue ${database}`);
  const opened: Disposable[] = [];
  const dispose = (): void => {
    for (const each of opened.splice(0)) each[Symbol.dispose]();
  };
  try {
    const found = files ? await ofMember(files, job, opened, database) : await ofFile(source, job, opened);
    return { ...found, [Symbol.dispose]: dispose };
  } catch (error) {
    dispose();
    throw error;
  }
}

type Found = Omit<Remains, typeof Symbol.dispose>;

/** Any other size than whole sectors is that of a snapshot, whose end may be missing. */
async function checkHash({ path: file, sizeBytes }: DatabaseRemains): Promise<boolean | undefined> {
  const rest = sizeBytes % 512;
  return rest === 0 ? undefined : rest === HASH_BYTES && (await hasRightHashMeanwhile(file));
}

async function ofFile(file: string, job: Job, opened: Disposable[]): Promise<Found> {
  await refuseIfDatabaseInUse(file);
  const database = openDatabase(file);
  if (!database) throw notADatabase(file, headOf(file));
  opened.push(database);
  const hasRightHash = await checkHash(database);
  const log = await LogRemains.read([], job);
  const none = { snap: undefined, snapIndex: 0, cutSegments: [], problems: [], isDatabaseLost: false };
  return { ...none, files: undefined, databases: [database], hasRightHash, log, unusedFiles: [] };
}

async function requireBorrowable(file: string): Promise<void> {
  const { hasHash } = identifyDatabase(file);
  await refuseIfDatabaseInUse(file);
  // A member's database may still end with the sha256 of the snapshot that it once was.
  const isSnapshot = hasHash && !path.resolve(file).endsWith(path.join(path.sep, "snap", "db"));
  if (isSnapshot && !(await hasRightHashMeanwhile(file))) {
    throw new OfflineError(
      `${file} is damaged: its sha256 does not match its content. To use it anyway, name it as the source, and the WAL with --wal-dir`,
    );
  }
}

async function ofMember(paths: MemberFiles, job: Job, opened: Disposable[], borrowed?: string): Promise<Found> {
  await refuseIfInUse(paths);
  if (borrowed !== undefined) await requireBorrowable(borrowed);
  const names = pathExists(paths.snapDir) ? fs.readdirSync(paths.snapDir).sort().reverse() : [];
  const problems: string[] = [];
  const inSnapDir = (name: string): string => path.join(paths.snapDir, name);
  const own = paths.database;
  const others = names.filter(
    (name) => name === "db" || name.endsWith(".snap.db") || name.startsWith(IMPORTED_DATABASE),
  );
  const seen = new Set<string>();
  const readable = [own, ...others.map(inSnapDir), ...(borrowed === undefined ? [] : [borrowed])].flatMap((file) => {
    const isFile = fs.statSync(file, { throwIfNoEntry: false })?.isFile();
    if (isFile && seen.has(realPath(file))) return [];
    seen.add(realPath(file));
    const database = isFile ? openDatabase(file) : undefined;
    if (database) opened.push(database);
    else if (file === own && !problems.length)
      problems.push(`${file}: ${isFile ? "it has no intact page" : "it is missing"}`);
    return database ?? [];
  });
  const ownLog = await readOwnLog(paths.walDir, readable, job);
  const { log } = ownLog;
  opened.push(log);
  const leftovers = leftoversBeside(ownLog);
  const oldDatabases = readable.slice(1).filter((each) => each.path !== borrowed && leftovers.hasDatabase(each));
  const databases = readable.filter((each) => !oldDatabases.includes(each));
  if (borrowed !== undefined && !memberTableOfFile(borrowed)?.members.has(log.memberId ?? 0n))
    throw new OfflineError(
      `${borrowed} does not list the member of ${paths.walDir}, so it may be from another cluster`,
    );
  if (log.count === 0) {
    if (databases.length === 0) {
      const text = ownLog.doubt ?? `${paths.memberDir} has neither a database nor a WAL that can be read`;
      throw new OfflineError(withDataDirsBelow(text, paths.dataDir ?? paths.memberDir));
    }
    if (ownLog.doubt === undefined) problems.push(`${paths.walDir}: it has no entries`);
  }
  const cutSegments = (await findCutSegments(paths.walDir, job, log)).map(({ file }) => file);
  const oldSnaps = names.filter(isSnapFile).filter((name) => {
    const snapshot = readSnap(inSnapDir(name));
    return snapshot !== undefined && leftovers.hasSnap(snapshot);
  });
  const snapNames = names.filter((name) => isSnapFile(name) && !oldSnaps.includes(name));
  let snap: Snapshot | undefined;
  for (const file of snapNames.map(inSnapDir)) {
    snap = readSnap(file);
    if (snap?.data?.length) break;
    if (!snap) problems.push(`${file}: it is damaged`);
    snap = undefined;
  }
  const indexes = snapNames.map((name) => Number.parseInt(/-([0-9a-f]{16})\.snap$/.exec(name)?.[1] ?? "0", 16));
  const snapIndex = Math.max(0, ...indexes.filter(Number.isSafeInteger));
  const isDatabaseLost = databases[0]?.path !== own;
  // etcd leaves the sha256 at the end of a snapshot that was copied into its place, and then changes the content.
  const isSnapshot = !isDatabaseLost && own !== inSnapDir("db") && fs.statSync(own).size % 512 === HASH_BYTES;
  return {
    files: paths,
    databases,
    isDatabaseLost,
    hasRightHash: isSnapshot ? await hasRightHashMeanwhile(own) : undefined,
    log,
    unusedFiles: [...ownLog.unused, ...oldSnaps.map(inSnapDir), ...oldDatabases.map((each) => each.path)],
    logDoubt: ownLog.doubt,
    cutSegments,
    snap,
    snapIndex,
    problems,
  };
}

/** Reads the log of a member as a salvage does, without any segments of another history. */
export async function readLogOf(files: Pick<MemberFiles, "walDir" | "database">, job: Job): Promise<LogRemains> {
  using database = pathExists(files.database) ? openDatabase(files.database) : undefined;
  return (await readOwnLog(files.walDir, database ? [database] : [], job)).log;
}

function readSnap(file: string): Snapshot | undefined {
  try {
    if (fs.statSync(file).size > SNAP_BYTES_MAX) return undefined;
    const snapshot = decodeSnapFile(fs.readFileSync(file));
    if (snapshot.data?.length) decodeV2Store(snapshot.data);
    return snapshot;
  } catch {
    return undefined;
  }
}
