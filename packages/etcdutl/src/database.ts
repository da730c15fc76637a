// Reads all stored key revisions from a snapshot or from a stopped member's database (LMDB or bbolt).
import { setImmediate as nextTurn } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import {
  compactRevisionOf,
  currentRevision,
  damageAsError,
  databaseSizes,
  identifyDatabase,
  isTombstoneKey,
  type JobOptions,
  mainOfRevisionKey,
  openStore,
  readKeyValue,
  type Store,
  type StoredLease,
  storedLeases,
} from "@etcd-ts/server/storage";
import type { CommandContext } from "./context.ts";
import { runJob } from "./run-job.ts";
import { type InputOptions, withDatabase } from "./snapshot-input.ts";

export interface Change {
  /** `key` and `value` are views, valid only during the call of `visit`. */
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  /** The encoded KeyValue, also a view. */
  readonly stored: Uint8Array;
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
  /** Earlier revisions cannot be read; -1 without a compaction. */
  readonly compactRevision: number;
  readonly leases: readonly StoredLease[];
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
 * @param source anything that {@link withDatabase} opens
 */
export const readChanges = (
  context: CommandContext,
  source: string,
  visit: (change: Change) => void,
  flagPrefix?: InputOptions["flagPrefix"],
): Promise<DatabaseFacts> =>
  withDatabase(context, source, { takesDataDir: true, wrongHash: "warn", flagPrefix }, (file) =>
    runJob(context, (job) => readDatabase(file, job, visit)),
  );

async function readDatabase(file: string, job: JobOptions, visit: (change: Change) => void): Promise<DatabaseFacts> {
  const { kind } = identifyDatabase(file, { acceptsDamagedHash: true });
  const { fileBytes, inUseBytes } = databaseSizes(file, kind);
  using store = openStore(file, kind);
  try {
    await readRows(store, inUseBytes, job, visit);
    const [revision, compactRevision] = [currentRevision(store), compactRevisionOf(store)];
    return { sizeBytes: fileBytes, inUseBytes, revision, compactRevision, leases: storedLeases(store) };
  } catch (error) {
    throw damageAsError(file, error);
  }
}

async function readRows(
  store: Store,
  totalBytes: number,
  { signal, onProgress }: JobOptions,
  visit: (change: Change) => void,
): Promise<void> {
  const rows = store.cursor("key");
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
      const revision = mainOfRevisionKey(revisionKey);
      // A restore with --bump-revision writes a row without a key.
      if (key.length > 0) visit({ key, value, stored, isDeletion: isTombstoneKey(revisionKey), revision, rowBytes });
    }
    onProgress?.({ what: "reading", doneBytes: Math.min(doneBytes, totalBytes), totalBytes });
    if (!hasRow || doneBytes - collectedBytes > GARBAGE_BYTES_MAX) {
      collectedBytes = doneBytes;
      collectGarbage();
    }
    await nextTurn();
  }
}
