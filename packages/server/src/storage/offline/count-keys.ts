/** Counts the keys of a file for a preview, which shows a count that cannot be read as unknown. */
import fs from "node:fs";
import { currentRevision, kindOfFile, openStore, type Store } from "../convert/store.ts";
import { TaskThread, THREAD_BYTES_MIN } from "../convert/tasks.ts";
import { countCurrentKeys } from "./current-rows.ts";
import { identifyDatabase } from "./identify.ts";
import { lastCommitOf, runningRows } from "./running-rows.ts";
import { pathExists } from "../file-system.ts";

/** Returns undefined if the file is damaged. Takes no lock, so a read beside a running member can fail too. */
export function readFact<T>(file: string, read: (store: Store) => T): T | undefined {
  try {
    using store = openStore(file, identifyDatabase(file, { acceptsDamagedHash: true }).kind);
    return read(store);
  } catch {
    return undefined;
  }
}

export interface KeyCount {
  readonly revision: number;
  readonly currentKeys: number;
}

/** Returns undefined if the count cannot be known. The file may be that of a running member. */
export function keysOfFile(file: string): KeyCount | undefined {
  const count = (): KeyCount | undefined =>
    readFact(file, (store) => ({ revision: currentRevision(store), currentKeys: countCurrentKeys(store) }));
  try {
    // The pages of an LMDB file name their transaction, so its reader notices a later commit.
    if (kindOfFile(file) === "lmdb") return count();
    const commit = lastCommitOf(file);
    const counted = count();
    if (lastCommitOf(file) === commit) return counted;

    const rows = runningRows(file);
    return { revision: rows.revision, currentKeys: countCurrentKeys(rows) };
  } catch {
    return undefined;
  }
}

export interface PendingCount extends AsyncDisposable {
  result(): Promise<KeyCount | undefined>;
}

/** Runs {@link keysOfFile} in another thread if the file is large, and otherwise when the result is requested. */
export function startKeyCount(file: string): PendingCount {
  const isLarge = pathExists(file) && fs.statSync(file).size >= THREAD_BYTES_MIN;
  const thread = isLarge ? new TaskThread<KeyCount | undefined>({ kind: "countKeys", path: file }) : undefined;
  return {
    result: async () => (thread ? thread.result.catch(() => undefined) : keysOfFile(file)),
    [Symbol.asyncDispose]: async () => thread?.stop(),
  };
}
