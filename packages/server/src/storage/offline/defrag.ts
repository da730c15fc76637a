/**
 * Defragments the database of a stopped member. All rows are copied to a new file beside the old one, which is replaced
 * once the new file is durable. Until then the old file is not modified, so an interruption leaves it intact, plus at
 * most a temporary file, which the next run or the next server start removes. If the old file is lost in the rename, they
 * put the new one in place instead.
 */
import fs from "node:fs";
import path from "node:path";
import { systemClock } from "../../lib/clock.ts";
import { type Logger, silentLogger } from "../../lib/log.ts";
import type { FileSizes } from "../backend/counted-size.ts";
import { BoltPages } from "../bolt/pages.ts";
import { bucketRoots } from "../bolt/walk.ts";
import { dataDirPaths } from "../data-dir/data-dir.ts";
import { logDefragmentation } from "../defrag-log.ts";
import { linkTarget, type OpenFile, realPath } from "../file-system.ts";
import { LmdbFile } from "../lmdb/walk.ts";
import { lockForReading, lockForWriting } from "../data-dir/database-lock.ts";
import { lockDataDir, refuseIfFilesAreLocked } from "../data-dir/lock.ts";
import { replaceDatabaseFile } from "../data-dir/replacement.ts";
import { displacedDatabase, finishReplacement, removeWorkFiles } from "../convert/leftovers.ts";
import { convert, plannedDbSize, rewriteLmdb } from "../convert/convert.ts";
import { type Job, type JobOptions, jobOf, keepModeAndOwner } from "../convert/job.ts";
import { type BackendKind, backendKind, databaseFile, refuseIfUnusedIsNewer } from "../convert/member-dir.ts";
import { bytesToWrite, requireSpace } from "./space.ts";
import { damageAsError, openStore } from "../convert/store.ts";

export interface DefragOptions extends JobOptions {
  readonly dataDir: string;
  readonly logger: Logger;
  /** Only checks whether defragmentation is possible, and how much space it would release. */
  readonly isDryRun?: boolean | undefined;
}

export interface DefragResult {
  readonly path: string;
  readonly backend: BackendKind;
  readonly beforeBytes: number;
  readonly beforeInUseBytes: number;
  /** With `isDryRun`, the size that the run would give. */
  readonly afterBytes: number;
}

/** Throws if the directory does not belong to a member, or if its database is in use. */
export async function defragDataDir(options: DefragOptions): Promise<DefragResult> {
  const { logger } = options;
  const job = jobOf(options);
  const paths = dataDirPaths(options.dataDir);
  if (!options.isDryRun && displacedDatabase(paths)) {
    await using _finishing = await lockDataDir(paths);
    await finishReplacement(paths, job.files, logger);
  }
  const backend = backendKind(paths);
  // A link stays, and the database remains on the disk that it points to.
  const file = linkTarget(databaseFile(paths, backend));
  await using _reading = options.isDryRun ? await lockForReading(paths) : undefined;
  await using lock = options.isDryRun ? undefined : await lockForWriting(paths);
  refuseIfUnusedIsNewer(paths, backend);
  const before = sizesOf(file, backend);
  const result = { path: file, backend, beforeBytes: before.fileBytes, beforeInUseBytes: before.inUseBytes };
  if (!options.isDryRun) await removeWorkFiles(file, job.files, logger);
  // A rewritten LMDB file never has more pages than were in use before.
  const needed =
    backend === "lmdb"
      ? before.inUseBytes
      : bytesToWrite({ path: file, from: backend, to: backend, usedBytes: before.inUseBytes });
  requireSpace(path.dirname(file), needed, options);
  const old = { file, backend, beforeBytes: before.fileBytes };
  if (!lock) return { ...result, afterBytes: await plan(old, job) };
  const finished = logDefragmentation(file, before, { clock: systemClock, logger });
  const afterBytes = await rewrite(old, job, async (temporary) => {
    // Without flock(1), nothing has kept an original etcd from starting meanwhile.
    await refuseIfFilesAreLocked(paths);
    await lock.replaceDatabase(temporary, file, job.files);
  });
  finished({ fileBytes: afterBytes, inUseBytes: afterBytes });
  return { ...result, afterBytes };
}

/** Defragments the LMDB file of a member that is starting: it holds the lock, and has not opened the file yet. */
export async function defragBeforeStart(
  named: string,
  beforeRename: () => Promise<void>,
  options: JobOptions = {},
): Promise<void> {
  const job = jobOf(options);
  const file = realPath(named);
  const before = sizesOf(file, "lmdb");
  // The backend names the files that stay, when it opens the result.
  await removeWorkFiles(file, job.files, silentLogger);
  requireSpace(path.dirname(file), before.inUseBytes, options);
  await rewrite({ file, backend: "lmdb", beforeBytes: before.fileBytes }, job, async (temporary) => {
    await beforeRename();
    await replaceDatabaseFile({ from: temporary, database: file }, job.files);
    await job.files.syncDirectory(path.dirname(file));
  });
}

export function sizesOf(file: string, backend: BackendKind): FileSizes {
  try {
    if (backend === "bbolt") return boltSizes(file);
    using lmdb = new LmdbFile(file);
    return { fileBytes: lmdb.sizeBytes, inUseBytes: lmdb.inUseBytes };
  } catch (error) {
    throw damageAsError(file, error);
  }
}

/** Counts the pages in use, as bbolt does when it opens a file: the file does not store the number of free pages. */
function boltSizes(path: string): FileSizes {
  using pages = new BoltPages(path);
  const { highWater, pageSizeBytes } = pages.meta;
  let inUse = 2 + pages.countPages(pages.meta.root);
  for (const [, root] of bucketRoots(pages)) if (typeof root === "number") inUse += pages.countPages(root);
  return { fileBytes: highWater * pageSizeBytes, inUseBytes: inUse * pageSizeBytes };
}

/** Returns the size of the new file, and writes nothing. */
async function plan({ file, backend, beforeBytes }: Old, job: Job): Promise<number> {
  try {
    if (backend === "bbolt") {
      using store = openStore(file, "bbolt");
      return Math.min(beforeBytes, plannedDbSize(store, { to: "bbolt" }));
    }
    const done = async (): Promise<void> => {};
    // The writer uses only these methods.
    const discarded: Partial<OpenFile> = {
      write: async (_, _at, length) => length,
      datasync: done,
      sync: done,
      close: done,
    };
    const files = { ...job.files, open: async () => discarded as OpenFile };
    return await rewriteLmdb(file, { path: "", job: { ...job, files }, what: "measuring" });
  } catch (error) {
    throw damageAsError(file, error);
  }
}

interface Old {
  readonly file: string;
  readonly backend: BackendKind;
  readonly beforeBytes: number;
}

/**
 * Returns the new size. A bbolt file stays if the new one is larger. An LMDB file is always replaced: it grows only if it
 * is from an earlier release and gets its checksums.
 */
async function rewrite(
  { file, backend, beforeBytes }: Old,
  job: Job,
  replace: (temporary: string) => Promise<void>,
): Promise<number> {
  const temporary = `${file}.tmp.defrag`;
  const { files } = job;
  const work = { path: temporary, job, what: "defragmenting" };
  try {
    let sizeBytes: number;
    if (backend === "lmdb") sizeBytes = await rewriteLmdb(file, work);
    else {
      using store = openStore(file, "bbolt");
      ({ sizeBytes } = await convert(store, { ...work, to: "bbolt" }));
    }
    if (sizeBytes > beforeBytes && backend === "bbolt") {
      await files.removeTree(temporary);
      return beforeBytes;
    }
    keepModeAndOwner(file, temporary);
    job.signal?.throwIfAborted();
    await replace(temporary);
    // LMDB's lock file lists readers of the old file.
    if (backend === "lmdb") fs.rmSync(`${file}-lock`, { force: true });
    return sizeBytes;
  } catch (error) {
    await files.removeTree(temporary);
    throw damageAsError(file, error);
  }
}
