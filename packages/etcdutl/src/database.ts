// Reads all stored key revisions from a snapshot or from a stopped member's database (LMDB or bbolt).
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { setImmediate as nextTurn } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import {
  dataDirPaths,
  defragDataDir,
  isTombstoneKey,
  type JobOptions,
  lockDataDir,
  mainOfRevisionKey,
  OfflineError,
  offlineErrorText,
  openBolt,
  openStore,
  readKeyValue,
  type Store,
  withPathInError,
} from "@etcd-ts/server/storage";
import type { CommandContext } from "./context.ts";
import { runJob } from "./run-job.ts";
import { withSnapshot } from "./snapshot-input.ts";

export interface Change {
  /** `key` and `value` are views, valid only during the call of `visit`. */
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  readonly isDeletion: boolean;
  readonly revision: number;
  /** Size of the stored row. */
  readonly rowBytes: number;
}

export interface DatabaseFacts {
  readonly sizeBytes: number;
  /** Size without free pages. */
  readonly inUseBytes: number;
  /** Latest revision. */
  readonly revision: number;
}

/** Rows read between two checks for a signal. */
const SLICE_ROWS = 10_000;

/** Bytes read between two garbage collections. */
const GARBAGE_BYTES_MAX = 8 << 20;

/**
 * Returns a function that collects garbage. On its own, V8 would let 100 MB accumulate: it barely accounts for the
 * buffers that hold parts of the file, and it grows the young generation.
 */
function openCollector(): () => void {
  setFlagsFromString("--expose-gc");
  setFlagsFromString("--semi-space-growth-factor=1");
  return runInNewContext("gc") as () => void;
}

/**
 * Visits the changes in the order in which they were made. Refuses a member that is running. Changes nothing.
 * @param source a snapshot, `-` for one from standard input, a database file or a data directory
 */
export const readChanges = (
  context: CommandContext,
  source: string,
  visit: (change: Change) => void,
): Promise<DatabaseFacts> =>
  withSnapshot(context, source, (readable) => runJob(context, (job) => readDatabase(context, readable, job, visit)));

async function readDatabase(
  { logger }: CommandContext,
  source: string,
  job: JobOptions,
  visit: (change: Change) => void,
): Promise<DatabaseFacts> {
  const links = fs.mkdtempSync(path.join(os.tmpdir(), "etcdutl-"));
  try {
    const stat = withPathInError({ call: "open", path: source }, () => fs.statSync(source));
    const dataDir = stat.isDirectory() ? source : dataDirWith(links, source);
    // Use a defrag dry run to find the database file and its size.
    const noLimit = { freeBytes: () => Number.POSITIVE_INFINITY };
    const found = await defragDataDir({ dataDir, logger, isDryRun: true, ...noLimit });
    await using _lock = await lockDataDir(dataDirPaths(dataDir));
    using store = openStore(found.path, found.backend);
    const revision = await readRows(store, found.beforeInUseBytes, job, visit);
    return { sizeBytes: found.beforeBytes, inUseBytes: found.beforeInUseBytes, revision };
  } finally {
    fs.rmSync(links, { recursive: true, force: true });
  }
}

/** Makes `folder` a data directory whose database is a link to the file, and returns it. */
function dataDirWith(folder: string, file: string): string {
  const { snapDir, boltFile, backendFile } = dataDirPaths(folder);
  const isLmdb = file.endsWith(".lmdb");
  try {
    if (!isLmdb) openBolt(file).close();
  } catch (error) {
    throw new OfflineError(`${file}: ${offlineErrorText(error)}`, { cause: error });
  }
  fs.mkdirSync(snapDir, { recursive: true });
  fs.symlinkSync(path.resolve(file), isLmdb ? backendFile : boltFile);
  return folder;
}

/** Returns the last revision. */
async function readRows(
  store: Store,
  totalBytes: number,
  { signal, onProgress }: JobOptions,
  visit: (change: Change) => void,
): Promise<number> {
  const rows = store.cursor("key");
  let revision = 0;
  let doneBytes = 0;
  let collectedBytes = 0;
  const collectGarbage = openCollector();
  for (let hasRow = rows.next(); hasRow; ) {
    signal?.throwIfAborted();
    for (let count = 0; hasRow && count < SLICE_ROWS; count++, hasRow = rows.next()) {
      const { key: revisionKey, value: stored } = rows;
      const { key, value } = readKeyValue(stored);
      const rowBytes = revisionKey.length + stored.length;
      doneBytes += rowBytes;
      revision = mainOfRevisionKey(revisionKey);
      // A restore with --bump-revision writes a row without a key.
      if (key.length > 0) visit({ key, value, isDeletion: isTombstoneKey(revisionKey), revision, rowBytes });
    }
    onProgress?.({ what: "reading", doneBytes: Math.min(doneBytes, totalBytes), totalBytes });
    if (!hasRow || doneBytes - collectedBytes > GARBAGE_BYTES_MAX) {
      collectedBytes = doneBytes;
      collectGarbage();
    }
    await nextTurn();
  }
  return revision;
}
