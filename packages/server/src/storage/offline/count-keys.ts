/** Counts the keys of a file for a preview, which shows a count that cannot be read as unknown. */
import fs from "node:fs";
import { openStore, type Store } from "../convert/store.ts";
import { TaskThread, THREAD_BYTES_MIN } from "../convert/tasks.ts";
import { countCurrentKeys } from "./current-rows.ts";
import { identifyDatabase } from "./identify.ts";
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

export const keysOfFile = (file: string): number | undefined => readFact(file, countCurrentKeys);

export interface PendingCount extends AsyncDisposable {
  result(): Promise<number | undefined>;
}

/** Runs {@link keysOfFile} in another thread if the file is large, and otherwise when the result is requested. */
export function startKeyCount(file: string): PendingCount {
  const isLarge = pathExists(file) && fs.statSync(file).size >= THREAD_BYTES_MIN;
  const thread = isLarge ? new TaskThread<number | undefined>({ kind: "countKeys", path: file }) : undefined;
  return {
    result: async () => (thread ? thread.result.catch(() => undefined) : keysOfFile(file)),
    [Symbol.asyncDispose]: async () => thread?.stop(),
  };
}
