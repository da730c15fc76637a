/** Keeps tools from reading a member's database that lacks writes of its log, as it does after a crash. */
import fs from "node:fs";
import path from "node:path";
import type { Logger } from "../../lib/log.ts";
import { InternalRaftRequest } from "../../pb/etcdserverpb.ts";
import { type Entry, EntryType } from "../../pb/raftpb.ts";
import { BoltError, openBolt } from "../bolt/index.ts";
import { isKeptFolder } from "../data-dir/data-dir.ts";
import { realPath } from "../file-system.ts";
import { membersOfFiles } from "../members/read.ts";
import { metaKeys } from "../schema/meta.ts";
import { isKeyRequest } from "../schema/requests.ts";
import { validSnapshots, WalError } from "../wal/index.ts";
import { skimWal } from "../wal/open.ts";
import { decodeV2Request } from "./backup.ts";
import { type NamedLog, type NamedPath, refuseIfInstalling, salvageAdvice } from "./installing.ts";
import { OfflineError, SalvageableError, withPathInError } from "../convert/errors.ts";
import { indexOfDatabase } from "../convert/member-dir.ts";
import { damageAsError, kindOfFile, openStore } from "../convert/store.ts";

/** Where the WAL of a member is, for a command that has `--wal-dir`. */
export interface LogPlace {
  /** Undefined or empty if the flag is missing. */
  readonly walDir: string | undefined;
  /** The user has named the member's directory, and not only its database, so a damaged WAL is a damaged source. */
  readonly isOfSource?: boolean | undefined;
  /** The result must have the last writes. */
  readonly isRequired?: boolean | undefined;
}

/** A data directory has no WAL, and no flag has named one. */
export class MissingLogError extends OfflineError {
  readonly database: string;

  constructor(database: string, walDir: string) {
    super(`found no WAL in ${walDir}, so the last writes may be missing: pass the --wal-dir with which etcd runs`);
    this.database = database;
  }
}

/**
 * Calls {@link compareWithLog} if `file` is the database of a member, or if a WAL directory is given. With `place`, it
 * warns about a member without a WAL.
 */
export async function refuseIfBehindLog(file: string, logger: Logger, place?: LogPlace): Promise<void> {
  const real = realPath(file);
  const walDir = place?.walDir || ownWalDir(file);
  if (walDir === undefined) return;

  if (place?.walDir && !hasSegments(walDir)) {
    throw new OfflineError(`${walDir} has no WAL files: pass the --wal-dir with which etcd runs`);
  }
  const log = { path: walDir, name: walDir, isFromFlag: Boolean(place?.walDir), isOfSource: place?.isOfSource };
  await compare({ path: real, name: file }, log, logger);

  if (!place || place.walDir || !fs.existsSync(real) || showsSegments(walDir)) return;
  if (place.isRequired) throw new MissingLogError(file, walDir);
  logger.warn(
    "found no WAL, so the last writes may be missing if the member was killed; if etcd runs with --wal-dir, pass that flag",
    { path: file, "wal-dir": walDir },
  );
}

/** `snap`, or the database itself, may be a link to another disk, where its directory may be named `snap` too. */
function ownWalDir(file: string): string | undefined {
  const names = [realPath(file), path.resolve(file)].filter(isMemberDatabase);
  const candidates = names.map((name) => path.join(name, "..", "..", "wal"));
  return candidates.find(showsSegments) ?? candidates.at(-1);
}

const isMemberDatabase = (file: string): boolean =>
  /^db(?:\.lmdb)?$/.test(path.basename(file)) && path.basename(path.dirname(file)) === "snap";

const hasSegments = (walDir: string): boolean =>
  withPathInError({ call: "open", path: walDir }, () => fs.readdirSync(walDir)).some((name) => name.endsWith(".wal"));

/** A directory that cannot be listed is no reason to fail, and counts as one without a WAL. */
function showsSegments(walDir: string): boolean {
  try {
    return hasSegments(walDir);
  } catch {
    return false;
  }
}

/** Throws if the log has requests that the member would apply at its next start. Warns if it may have some. */
export const compareWithLog = (database: NamedPath, walDir: NamedLog, logger: Logger): Promise<void> =>
  compare(database, walDir, logger);

async function compare(database: NamedPath, walDir: NamedLog, logger: Logger): Promise<void> {
  const index = indexOfDatabase(database.path);
  if (index === undefined) return refuseIfInstalling(database, walDir);
  // If the log is elsewhere, the database is all there is.
  const log = await lastRequests(walDir.path).catch((error: unknown) => {
    if (!(error instanceof WalError) || (error.kind !== "crcMismatch" && error.kind !== "badRecord")) return undefined;
    if (walDir.isOfSource) {
      const text = `the WAL in ${walDir.name} is damaged, so ${database.name} may lack the last writes`;
      throw new SalvageableError(text, { cause: error });
    }
    const fields = { path: database.name, "wal-dir": walDir.name };
    logger.warn("the WAL is damaged, so this database may lack the last writes; `etcdutl salvage` reads both", fields);
    return undefined;
  });
  if (!log || log.last <= index) return;
  const isCommitted = log.committed > index || (await isOnlyMember(database.path, walDir.path));
  if (isCommitted && isIndexExact(database.path)) {
    refuseIfDamaged(database);
    const bySalvage = salvageAdvice(walDir);
    const advice =
      index < log.snapshotIndex || isKeptFolder(path.dirname(walDir.path))
        ? `the member may not start on this database, but ${bySalvage}`
        : `start and stop the member to get its last writes. Or ${bySalvage}`;
    const ofArchive = `unpack the archive. A restore takes the unpacked directory, and ${bySalvage}`;
    throw new OfflineError(
      `${database.name} is at index ${index}, but the WAL in ${walDir.name} is newer, at index ${log.last}: ${walDir.isArchived ? ofArchive : advice}`,
    );
  }
  logger.warn("the WAL is newer than this database, which may lack the last writes", {
    path: database.name,
    index,
    "wal-dir": walDir.name,
    "wal-index": log.last,
  });
}

/** etcd would not start on damaged pages, so that is the first thing to say. */
function refuseIfDamaged({ path: file, name }: NamedPath): void {
  if (kindOfFile(file) !== "bbolt") return;
  using bolt = openBolt(file);
  const [problem] = bolt.check();
  if (problem !== undefined) throw damageAsError(name, new BoltError(problem));
}

/** Returns whether the log has requests that the database lacks; false if the log cannot be read. */
export async function isBehindLog(database: string, walDir: string): Promise<boolean> {
  const log = await lastRequests(walDir).catch(() => undefined);
  return log !== undefined && log.last > (indexOfDatabase(database) ?? 0);
}

/** Returns the index of the last request, of the last one that is known to be committed, and of the last snapshot. */
async function lastRequests(walDir: string): Promise<Record<"last" | "committed" | "snapshotIndex", number>> {
  const start = (await validSnapshots(walDir)).at(-1) ?? { index: 0, term: 0 };
  const { entries, lastIndex, hardState } = await skimWal(walDir, start, (entry) => !isRequest(entry));
  const lastUpTo = (limit: number): number => {
    const run = entries.findLastIndex(({ index, data }) => index <= limit && data === undefined);
    return run < 0 ? start.index : Math.min(limit, (entries[run + 1]?.index ?? lastIndex + 1) - 1);
  };
  return {
    last: lastUpTo(Number.POSITIVE_INFINITY),
    committed: lastUpTo(hardState.commit),
    snapshotIndex: start.index,
  };
}

async function isOnlyMember(database: string, walDir: string): Promise<boolean> {
  const { members } = await membersOfFiles({ database, snapDir: path.dirname(database), walDir });
  return members.length === 1;
}

/** etcd 3.4, which stores no term, stores the index only with changes of keys. */
function isIndexExact(file: string): boolean {
  using store = openStore(file, kindOfFile(file));
  return store.get("meta", metaKeys.term) !== undefined;
}

/** Returns whether an entry is a client's request; those of the members themselves change no data. */
function isRequest({ type, data }: Entry): boolean {
  if (type !== EntryType.EntryNormal || !data || data.length === 0) return false;
  if (isKeyRequest(data)) return true;
  if (decodeV2Request(data)) return false;
  try {
    const { v2, clusterMemberAttrSet, clusterVersionSet, alarm, authenticate } = InternalRaftRequest.decode(data);
    return !(v2 ?? clusterMemberAttrSet ?? clusterVersionSet ?? alarm ?? authenticate);
  } catch {
    // An entry that cannot be read must not hide the writes after it.
    return true;
  }
}
