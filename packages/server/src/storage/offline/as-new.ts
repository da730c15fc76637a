/** Tells a source that has all writes of the member that it replaces, as a salvage has, from one that goes back in time. */
import { indexOfDatabase } from "../convert/member-dir.ts";
import { compactRevisionOf, currentRevision, type Store } from "../convert/store.ts";
import { mainOfRevisionKey } from "../schema/revision.ts";
import { isBehindLog } from "./behind-log.ts";
import { readFact } from "./count-keys.ts";

export interface ReplacedFiles {
  /** Undefined if it is lost. */
  readonly database: string | undefined;
  readonly walDir: string;
  /** The highest index in its files; 0 if they cannot be read. */
  readonly lastIndex: number;
}

function haveSameRow(stores: Readonly<Record<"source" | "old", Store>>, key: Uint8Array | undefined): boolean {
  const ofSource = key && stores.source.get("key", key);
  const ofOld = key && stores.old.get("key", key);
  return ofSource !== undefined && ofOld !== undefined && ofSource.equals(ofOld);
}

/** A member that has started empty has a lower revision than any snapshot, and yet is newer. */
function continues(stores: Readonly<Record<"source" | "old", Store>>): boolean {
  const { source, old } = stores;
  const last = old.lastKey("key");
  if (!last || currentRevision(source) < currentRevision(old)) return false;
  if (mainOfRevisionKey(last) > compactRevisionOf(source)) return haveSameRow(stores, last);

  // The compaction may have removed that row. A row that it has kept was current in the old data too.
  const rows = source.cursor("key");
  return rows.next() && haveSameRow(stores, Buffer.from(rows.key));
}

/** Returns false if the files do not tell. */
export async function isAsNew(file: string, { database, walDir, lastIndex }: ReplacedFiles): Promise<boolean> {
  const isContinued =
    database === undefined
      ? undefined
      : readFact(database, (old) => readFact(file, (source) => continues({ source, old })));
  if (database === undefined || isContinued === undefined)
    return lastIndex > 0 && (indexOfDatabase(file) ?? 0) >= lastIndex;
  if (!isContinued) return false;

  // The last writes of a killed member are only in its WAL.
  return !(await isBehindLog(database, walDir)) || !(await isBehindLog(file, walDir));
}
