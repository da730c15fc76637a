/** Builds a member's LMDB backend from a bbolt file: a snapshot from the leader, or the database of a stopped etcd. */
import path from "node:path";
import { assert } from "../../lib/assert.ts";
import { latestRevision } from "../bolt/hash.ts";
import { openBolt } from "../bolt/reader.ts";
import { type FileSystem, hasCode, systemFiles } from "../file-system.ts";
import { convert } from "./convert.ts";
import { jobOf } from "./job.ts";
import type { Store } from "./store.ts";
import { TaskThread } from "./tasks.ts";

/** Bytes written between two syncs. Syncing more at once would delay the WAL's syncs. */
const SYNC_INTERVAL_BYTES = 4 * 1024 * 1024;

export interface ImportPaths {
  readonly boltPath: string;
  /** Must not exist. The file gets this name only when it is complete and durable. */
  readonly backendPath: string;
  readonly signal?: AbortSignal | undefined;
  /** @deprecated Has no effect: the file is written without a memory map. */
  readonly mapSizeBytes?: number | undefined;
}

export interface Imported {
  /** Main revision of the newest row in the `key` bucket; 1 if the bucket is empty. */
  readonly revision: number;
  /** Number of rows in etcd's buckets. */
  readonly rows: number;
}

/** Rejects without leaving a file behind if the source is damaged. */
export async function importBolt(paths: ImportPaths, files: FileSystem = systemFiles): Promise<Imported> {
  const { boltPath, backendPath } = paths;
  assert(!(await files.exists(backendPath)), () => `importBolt: ${backendPath} exists`);
  using source = openBolt(boltPath);
  return await importStore(source, paths, files);
}

/** Writes the rows of `source` to a new backend, which replaces a file at `backendPath`. */
export async function importStore(
  source: Store,
  { backendPath, signal }: Omit<ImportPaths, "boltPath">,
  files: FileSystem = systemFiles,
): Promise<Imported> {
  signal?.throwIfAborted();
  const temporary = `${backendPath}.tmp.load`;
  try {
    const { rows } = await convert(source, {
      to: "lmdb",
      path: temporary,
      // A second thread for sorting would take CPU time from requests.
      job: { ...jobOf({ files, signal }), hasThreads: false },
      what: "importing",
      syncIntervalBytes: SYNC_INTERVAL_BYTES,
    });
    const revision = latestRevision(source) ?? 1;
    await files.rename(temporary, backendPath);
    await files.syncDirectory(path.dirname(backendPath));
    return { revision, rows };
  } catch (error) {
    await files.removeTree(temporary);
    if (!hasCode(error, "ENOSPC")) throw error;
    const text = `cannot convert ${source.path} to ${backendPath}: no space left on device; the new file needs up to twice the old one's size`;
    throw Object.assign(new Error(text, { cause: error }), { code: "ENOSPC" });
  }
}

/** Runs {@link importBolt} in a thread of low priority, so that the main thread keeps serving. */
export function importBoltInWorker({ signal, ...paths }: ImportPaths): Promise<Imported> {
  // A signal cannot be passed to a thread.
  if (signal) return importBolt({ ...paths, signal });
  return new TaskThread<Imported>({ kind: "import", ...paths }).result;
}
