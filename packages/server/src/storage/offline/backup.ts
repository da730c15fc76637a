/**
 * `backup`, etcd's legacy command: copies a stopped member, so that a new cluster can be started on the copy with
 * `--force-new-cluster`. The copy contains a placeholder instead of the old members, which the first log entry adds, and
 * empty entries instead of the others that change the membership.
 */
import fs from "node:fs";
import path from "node:path";
import { systemClock } from "../../lib/clock.ts";
import { crc32c } from "../../lib/crc32c.ts";
import type { Logger } from "../../lib/log.ts";
import { InternalRaftRequest, Request } from "../../pb/etcdserverpb.ts";
import { Entry, EntryType } from "../../pb/raftpb.ts";
import { type DataDirPaths, DEFRAG_STAMP, dataDirPaths, pathsToRead } from "../data-dir/data-dir.ts";
import { LOST_AND_FOUND, pathExists } from "../file-system.ts";
import { lockForReading } from "../data-dir/database-lock.ts";
import { writeMigrationNote } from "../data-dir/migration-note.ts";
import { decodeV2Store, encodeV2Store, type Member } from "../schema/index.ts";
import { isKeyRequest } from "../schema/requests.ts";
import { hasV2Store, startingSnapshot, storageVersionIn, v2StoreOfFile } from "../members/without-v2-store.ts";
import { SnapStore } from "../snap/index.ts";
import { readInBatches } from "../wal/entry-batches.ts";
import { createWal, validSnapshots, type WalSnapshot, type WalStart } from "../wal/index.ts";
import { type SkimmedWal, skimWal } from "../wal/open.ts";
import { ListCursor, type Row } from "../pages/rows.ts";
import { convert, warnSkippedBuckets } from "../convert/convert.ts";
import { OfflineFatal } from "../convert/errors.ts";
import { FreshMember, UNFINISHED } from "./fresh-member.ts";
import { refuseIfInstalling } from "./installing.ts";
import { type Job, type JobOptions, jobOf } from "../convert/job.ts";
import {
  type BackendKind,
  backendKind,
  databaseFile,
  type MemberDirs,
  refuseIfUnusedIsNewer,
} from "../convert/member-dir.ts";
import { additionOf, appliedRows, confStateOf, memberRow, quietOptions } from "./member-state.ts";
import type { PendingChown } from "./ownership.ts";
import { bytesToWrite, requireSpace } from "./space.ts";
import { damageAsError, openStore, type Store } from "../convert/store.ts";
import { withDataDirsBelow } from "../data-dir/below.ts";

export interface BackupOptions extends JobOptions, MemberDirs {
  readonly backupDir: string;
  /** Empty: inside the backup directory. */
  readonly backupWalDir: string;
  readonly withV3: boolean;
  readonly backend: BackendKind;
  readonly logger: Logger;
  readonly onPendingChown?: ((pending: PendingChown) => void) | undefined;
}

interface Backup {
  readonly options: BackupOptions;
  readonly source: DataDirPaths;
  readonly fresh: FreshMember;
  readonly job: Job;
  /** The only member of the copy. */
  readonly member: Member;
}

/** Returns the placeholder for the members of the copy. Its name and URL are etcd's; the URL names the flag to use. */
function placeholderMember(): Member {
  // As in etcd's ID generator: 40 bits of milliseconds, then a counter; its first value is the cluster ID.
  const id = ((BigInt(Math.floor(systemClock.nowMs())) & 0xffffffffffn) << 8n) + 2n;
  return {
    id,
    name: "etcdctl-v2-backup",
    peerUrls: ["http://use-flag--force-new-cluster:2080"],
    clientUrls: [],
    isLearner: false,
  };
}

async function step<T>(message: string, run: () => Promise<T>): Promise<T> {
  try {
    return await run();
  } catch (error) {
    throw new OfflineFatal(message, error);
  }
}

/** Copies the member. A failure leaves no incomplete copy behind. */
export async function backupDataDir(options: BackupOptions): Promise<void> {
  const job = jobOf(options);
  const { files } = job;
  const source = pathsToRead(options.dataDir, options.walDir);
  const target = dataDirPaths(options.backupDir, options.backupWalDir);
  const dirs = { dataDir: options.backupDir, walDir: options.backupWalDir, ownedLike: source.memberDir };
  const fresh = await step("failed creating backup snapshot dir", async () => new FreshMember(dirs, files));
  const backup: Backup = { options, source, fresh, job, member: placeholderMember() };
  await step("failed creating backup snapshot dir", async () => {
    requireNoMember(target);
    fresh.requireWritable();
  });
  await step("failed creating backup snapshot dir", () => fresh.removeLeftovers());
  if (fresh.isWalDirTaken()) {
    throw new OfflineFatal("wal.Create failed", new Error(`mkdir ${target.walDir}: file exists`));
  }
  await step("saveSnap(Snapshoter.Load) failed", async () => {
    if (pathExists(source.snapDir)) return;
    throw new Error(withDataDirsBelow(`open ${source.snapDir}: no such file or directory`, options.dataDir));
  });
  await using _lock = await step("failed to lock the data directory", () => lockForReading(source));
  await fresh.withCleanup(async () => {
    await step("failed creating backup snapshot dir", async () => {
      requireBackupSpace(options, source);
      await fresh.begin();
      await fresh.makeDirectory(fresh.snapDir);
    });
    // A killed member may have left a snapshot file that its WAL does not record.
    const recorded = await step("unable to read WAL", () => validSnapshots(source.walDir, { fileSystem: files }));
    const start = await step("saveSnap(Snapshoter.Load) failed", () => copySnapFile(backup, recorded));
    const content = await step("unable to read WAL", () => skimWal(source.walDir, start, () => false, { files }));
    await step("saveDB failed", () => copyDatabase(backup, content));
    await step("wal.Create failed", async () => {
      await fresh.prepareWal();
      await writeLog(backup, content, start);
      if (options.backend === "lmdb") {
        await writeMigrationNote({ snapDir: fresh.snapDir, walDir: options.backupWalDir }, options.logger);
      }
      job.signal?.throwIfAborted();
      await files.syncDirectory(fresh.snapDir);
      await fresh.finish();
    });
  });
  const pending = fresh.pendingChown();
  if (pending) options.onPendingChown?.(pending);
}

/** Accepts an existing directory without a database. The caller checks the log directory. */
function requireNoMember({ memberDir, snapDir }: DataDirPaths): void {
  const accepted = ["snap", "wal", UNFINISHED, LOST_AND_FOUND, DEFRAG_STAMP];
  for (const dir of [snapDir, memberDir]) {
    if (!pathExists(dir)) continue;
    const names = fs.readdirSync(dir).filter((name) => dir !== memberDir || !accepted.includes(name));
    if (names.length > 0) throw new Error(`expected ${JSON.stringify(dir)} to be empty`);
  }
}

function requireBackupSpace(options: BackupOptions, source: DataDirPaths): void {
  let needed = 0;
  if (options.withV3) {
    const kind = backendKind(source);
    needed += bytesToWrite({ path: databaseFile(source, kind), from: kind, to: options.backend });
  }
  for (const name of pathExists(source.walDir) ? fs.readdirSync(source.walDir) : []) {
    // Count allocated blocks: a segment that is not full is a sparse file.
    if (name.endsWith(".wal")) needed += fs.statSync(path.join(source.walDir, name)).blocks * 512;
  }
  requireSpace(options.backupDir, needed, options);
}

async function copySnapFile(backup: Backup, recorded: readonly WalSnapshot[]): Promise<WalStart> {
  const { options, source, fresh, job, member } = backup;
  const quiet = quietOptions(options.logger, job);
  const snaps = new SnapStore({ ...quiet, dir: source.snapDir, isReadOnly: true });
  const newestFile = await snaps.loadNewestAvailable(recorded);
  const snapshot = startingSnapshot(newestFile, recorded.at(-1), storageVersionIn(source.snapDir));
  if (!snapshot) return { index: 0, term: 0 };
  const { index, term } = snapshot.metadata;
  const data = encodeV2Store({
    ...decodeV2Store(hasV2Store(snapshot) ? snapshot.data : v2StoreOfFile(databaseFile(source, backendKind(source)))),
    members: new Map([[member.id, member]]),
    removed: new Set(),
  });
  const metadata = { index, term, confState: confStateOf([member]) };
  await new SnapStore({ ...quiet, dir: fresh.snapDir }).save({ data, metadata });
  return { index, term };
}

async function copyDatabase({ options, source, fresh, job, member }: Backup, content: SkimmedWal): Promise<void> {
  const { logger, backend } = options;
  const replaced = new Map<string, Row[]>([
    ["cluster", []],
    ["members", [memberRow(member)]],
    ["members_removed", []],
  ]);
  const target = { to: backend, path: fresh.databaseFile(backend), job, what: "copying", changes: { replaced } };
  if (!options.withV3) {
    const { commit, term } = content.hardState;
    replaced.set("meta", appliedRows({ index: commit, term }));
    await convert(EMPTY_STORE, { ...target, job: { ...job, hasThreads: false } });
    return;
  }
  logger.info("Trimming membership information from the backend...");
  const kind = backendKind(source);
  refuseIfUnusedIsNewer(source, kind);
  const file = databaseFile(source, kind);
  const isFromFlag = source.walDir !== path.join(source.memberDir, "wal");
  await refuseIfInstalling({ path: file, name: file }, { path: source.walDir, name: source.walDir, isFromFlag });
  using store = openStore(file, kind);
  try {
    warnSkippedBuckets(store, backend, logger);
    await convert(store, target);
  } catch (error) {
    throw damageAsError(store.path, error);
  }
}

const EMPTY_STORE: Store = {
  path: "",
  sizeBytes: 0,
  buckets: [],
  bytesRead: 0,
  cursor: () => new ListCursor([]),
  get: () => undefined,
  lastKey: () => undefined,
  rowCrc: (row, previous) => crc32c(row.value, crc32c(row.key, previous)),
  [Symbol.dispose]: () => {},
};

async function writeLog(
  { options, source, fresh, job, member }: Backup,
  content: SkimmedWal,
  start: WalStart,
): Promise<void> {
  const wal = await createWal(fresh.walDir, content.metadata, quietOptions(options.logger, job));
  try {
    await readInBatches({ dir: source.walDir, files: job.files }, content, async (batch) => {
      job.signal?.throwIfAborted();
      const entries = batch.map((entry) => withoutMembership(entry, options.withV3));
      // `--force-new-cluster` removes only the members that the log or its snapshot names. etcd 3.7 takes its voters
      // from the database, and would wait for the placeholder's vote.
      if (entries[0]?.index === 1) entries[0] = additionOf(member, entries[0]);
      await wal.save(undefined, entries);
    });
    await wal.save(content.hardState, []);
    if (start.index > 0) await wal.saveSnapshot({ ...start, confState: confStateOf([member]) });
  } finally {
    await wal.close();
  }
}

const emptyEntry = (entry: Entry): Entry => Entry.create({ term: entry.term, index: entry.index });

/** Replaces a membership change with an empty entry of the same index. Without `withV3`, also replaces v3 requests. */
function withoutMembership(entry: Entry, withV3: boolean): Entry {
  if (entry.type !== EntryType.EntryNormal) return emptyEntry(entry);
  if (!entry.data || entry.data.length === 0) return entry;
  if (isKeyRequest(entry.data)) return withV3 ? entry : emptyEntry(entry);
  const v2 = decodeV2Request(entry.data);
  if (v2) return describesCluster(v2) ? emptyEntry(entry) : entry;
  const request = InternalRaftRequest.decode(entry.data);
  if (request.v2) return describesCluster(request.v2) ? emptyEntry(entry) : entry;
  if (!withV3 || request.clusterMemberAttrSet) return emptyEntry(entry);
  return entry;
}

/** The new cluster decides its own version, and etcd 3.7 would exit on the request that set the old one. */
const describesCluster = (request: Request): boolean =>
  isMemberAttribute(request) || (request.method === "PUT" && request.path === "/0/version");

const V2_METHODS: ReadonlySet<string> = new Set(["PUT", "POST", "DELETE", "QGET", "SYNC"]);

/** Decodes a request of the v2 API, which 3.5 uses for member attributes and the cluster version. */
export function decodeV2Request(data: Uint8Array): Request | undefined {
  try {
    const request = Request.decode(data);
    return V2_METHODS.has(request.method) ? request : undefined;
  } catch {
    return undefined;
  }
}

function isMemberAttribute(request: Request): boolean {
  return request.method === "PUT" && /^\/0\/members\/[^/]+\/attributes$/.test(request.path);
}
