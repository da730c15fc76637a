/** Builds a member's LMDB backend from a bbolt file: a snapshot from the leader, or the database of a stopped etcd. */
import { lastCopyOf, publish } from "@etcd-ts/formats/publish";
import { assert } from "../../lib/assert.ts";
import { latestRevision } from "../bolt/hash.ts";
import { openBolt } from "../bolt/reader.ts";
import { type FileSystem, type OpenFile, systemFiles } from "../file-system.ts";
import { convert } from "./convert.ts";
import { jobOf } from "./job.ts";
import type { Store } from "./store.ts";
import { TaskThread } from "./tasks.ts";
import { errnoCode, errnoText, isOutOfSpace } from "../../lib/go-errors.ts";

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
    await publish(temporary, backendPath, { files });
    return { revision, rows };
  } catch (error) {
    if (!lastCopyOf(error)) await files.removeTree(temporary);
    if (!isOutOfSpace(error)) throw error;
    const text = `cannot convert ${source.path} to ${backendPath}: ${errnoText(error)}; the new file needs up to twice the old one's size`;
    throw Object.assign(new Error(text, { cause: error }), { code: errnoCode(error) });
  }
}

/** Runs {@link importBolt} in a thread of low priority, so that the main thread keeps serving. */
export function importBoltInWorker({ signal, ...paths }: ImportPaths): Promise<Imported> {
  // A signal cannot be passed to a thread.
  if (signal) return importBolt({ ...paths, signal });
  return new TaskThread<Imported>({ kind: "import", ...paths }).result;
}

type TrialPaths = Pick<ImportPaths, "boltPath" | "backendPath">;

/**
 * Does the work of {@link importBolt}, but discards the result. Resolves with the disk space that the import takes, and
 * rejects if the source is damaged. Only the sorting of a large index writes to the disk, beside `backendPath`.
 */
export async function tryImport({ boltPath, backendPath }: TrialPaths): Promise<number> {
  using source = openBolt(boltPath);
  let sortedBytes = 0;
  const files: FileSystem = Object.assign(Object.create(systemFiles), {
    async open(...args: Parameters<FileSystem["open"]>): Promise<OpenFile> {
      if (args[0] === backendPath) return discardingFile(backendPath);
      const file = await systemFiles.open(...args);
      const close = file.close.bind(file);
      return Object.assign(file, {
        async close() {
          sortedBytes += await file.size();
          await close();
        },
      });
    },
  });
  const job = { ...jobOf({ files }), hasThreads: false };
  const { sizeBytes } = await convert(source, { to: "lmdb", path: backendPath, job, what: "checking" });
  return sizeBytes + sortedBytes;
}

export const tryImportInWorker = (paths: TrialPaths): Promise<number> =>
  new TaskThread<number>({ kind: "tryImport", ...paths }).result;

function discardingFile(name: string): OpenFile {
  const lengthOf = (pieces: readonly Uint8Array[]): number => pieces.reduce((sum, { length }) => sum + length, 0);
  const nothing = async (): Promise<void> => {};
  return {
    path: name,
    write: async (_buffer, _offset, length) => length,
    writePieces: async (pieces) => lengthOf(pieces),
    writeNow: lengthOf,
    writeDurably: async (pieces) => lengthOf(pieces),
    read: async () => 0,
    size: async () => 0,
    truncate: nothing,
    datasync: nothing,
    datasyncNow: () => {},
    sync: nothing,
    close: nothing,
  };
}
