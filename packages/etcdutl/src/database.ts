// Reads all stored changes of keys: from a snapshot, or from the database of a stopped member of either server.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { setImmediate as nextTurn } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import {
  type BackendOptions,
  dataDirPaths,
  defragDataDir,
  isTombstoneKey,
  type JobOptions,
  lockDataDir,
  mainOfRevisionKey,
  OfflineError,
  offlineErrorText,
  openBackend,
  openBolt,
  readKeyValue,
} from "@etcd-ts/server/storage";
import type { CommandContext } from "./context.ts";
import type { Logger } from "./log.ts";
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

interface ReadOptions extends JobOptions {
  /** A database file or a data directory. */
  readonly source: string;
  readonly logger: Logger;
}

/** Rows read between two checks for a signal. */
const SLICE_ROWS = 10_000;
/** A backend that is only read does not use its clock. */
const UNUSED_CLOCK = {} as BackendOptions["clock"];

/** Bytes read between two garbage collections. */
const GARBAGE_BYTES_MAX = 8 << 20;

/**
 * Returns a function that collects garbage. V8 alone would let 100 MB accumulate: it hardly counts the buffers that
 * hold parts of the file, and enlarges the space for new objects.
 */
function openCollector(): () => void {
  setFlagsFromString("--expose-gc");
  setFlagsFromString("--semi-space-growth-factor=1");
  return runInNewContext("gc") as () => void;
}

type Scan = (start: Uint8Array | undefined, visit: (key: Uint8Array, value: Uint8Array) => false | undefined) => void;

/**
 * Visits the changes in the order in which they were made. Refuses a member that is running. Changes nothing.
 * @param source a snapshot, `-` for one from standard input, a database file or a data directory
 */
export const readChanges = (
  context: CommandContext,
  source: string,
  visit: (change: Change) => void,
): Promise<DatabaseFacts> =>
  withSnapshot(context, source, (readable) =>
    runJob(context, (job) => readDatabase({ ...job, source: readable, logger: context.logger }, visit)),
  );

async function readDatabase(options: ReadOptions, visit: (change: Change) => void): Promise<DatabaseFacts> {
  const { source, logger } = options;
  const links = fs.mkdtempSync(path.join(os.tmpdir(), "etcdutl-"));
  try {
    const dataDir = isDirectory(source) ? source : dataDirWith(links, source);
    const noLimit = { freeBytes: () => Number.POSITIVE_INFINITY };
    const found = await defragDataDir({ dataDir, logger, isDryRun: true, ...noLimit });
    await using _lock = await lockDataDir(dataDirPaths(dataDir));
    const facts = { sizeBytes: found.beforeBytes, inUseBytes: found.beforeInUseBytes };
    if (found.backend === "bbolt") {
      const bolt = openBolt(found.path);
      try {
        return {
          ...facts,
          revision: await readSlices(options, facts, (...range) => bolt.scan("key", ...range), visit),
        };
      } finally {
        bolt.close();
      }
    }
    // LMDB creates a lock file next to the path that it gets. With a link, the member's directory stays unchanged.
    const link = path.join(links, "db.lmdb");
    fs.symlinkSync(path.resolve(found.path), link);
    const ignored = { clock: UNUSED_CLOCK, logger, onFatal: () => {} };
    await using backend = await openBackend({ path: link, commits: "inline", ...ignored });
    const scan: Scan = (start, visitRow) => backend.scan("key", { start }, visitRow);
    return { ...facts, revision: await readSlices(options, facts, scan, visit) };
  } finally {
    fs.rmSync(links, { recursive: true, force: true });
  }
}

function isDirectory(source: string): boolean {
  try {
    return fs.statSync(source).isDirectory();
  } catch (error) {
    throw new OfflineError(offlineErrorText(error, { call: "open", path: source }), { cause: error });
  }
}

/** Returns a data directory whose database is a link to the file. */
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
async function readSlices(
  { signal, onProgress }: JobOptions,
  { inUseBytes }: Pick<DatabaseFacts, "inUseBytes">,
  scan: Scan,
  visit: (change: Change) => void,
): Promise<number> {
  let start: Uint8Array | undefined;
  let revision = 0;
  let doneBytes = 0;
  let collectedBytes = 0;
  const collectGarbage = openCollector();
  for (let isDone = false; !isDone; ) {
    signal?.throwIfAborted();
    isDone = true;
    let rows = 0;
    scan(start, (revisionKey, stored) => {
      if (rows++ === SLICE_ROWS) {
        start = Uint8Array.from(revisionKey);
        isDone = false;
        return false;
      }
      const { key, value } = readKeyValue(stored);
      const rowBytes = revisionKey.length + stored.length;
      doneBytes += rowBytes;
      revision = mainOfRevisionKey(revisionKey);
      // A restore with --bump-revision writes a row without a key.
      if (key.length > 0) visit({ key, value, isDeletion: isTombstoneKey(revisionKey), revision, rowBytes });
      return undefined;
    });
    onProgress?.({ what: "reading", doneBytes: Math.min(doneBytes, inUseBytes), totalBytes: inUseBytes });
    if (isDone || doneBytes - collectedBytes > GARBAGE_BYTES_MAX) {
      collectedBytes = doneBytes;
      collectGarbage();
    }
    await nextTurn();
  }
  return revision;
}
