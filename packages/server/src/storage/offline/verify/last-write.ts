/**
 * Compares the last row of etcd's database with the last entries that it has applied. A lost write of a page can leave
 * a valid tree with only a part of the keys, and such a tree ends too early.
 */
import { equalBytes } from "../../../lib/bytes.ts";
import type { Entry } from "../../../pb/raftpb.ts";
import { openStore, type Store } from "../../convert/store.ts";
import { keyOfKeyValue, readKeyValue } from "../../schema/key-value.ts";
import { metaKeys } from "../../schema/meta.ts";
import { requestOf } from "../../schema/requests.ts";
import { isTombstoneKey, mainOfRevisionKey } from "../../schema/revision.ts";
import { seenRevisionOf, type Write, writesOf } from "../../schema/writes.ts";

function decoded(entry: Entry): ReturnType<typeof requestOf> {
  try {
    return requestOf(entry);
  } catch {
    return undefined;
  }
}

/** Returns 0 if the key does not exist. Reads all rows. */
function revisionOfKey(store: Store, key: Uint8Array): number {
  let revision = 0;
  for (const rows = store.cursor("key"); rows.next();) {
    const { value } = rows;
    if (value.length > 0 && equalBytes(keyOfKeyValue(value), key)) revision = readKeyValue(value).modRevision;
  }
  return revision;
}

function wouldSucceed(store: Store, write: Write): boolean {
  const seen = seenRevisionOf(write);
  if (seen !== undefined) return seen >= revisionOfKey(store, write.key);
  return !write.branch || (write.branch.isSuccess && write.branch.txn.compare.length === 0);
}

/**
 * Returns the index of the last put if it has left no row. The member may also have refused it.
 * @param entries the last ones up to the index of the database
 */
export function missingLastPut(file: string, entries: readonly Entry[]): number | undefined {
  using store = openStore(file, "bbolt");
  const lastKey = store.lastKey("key");
  const compacted = store.get("meta", metaKeys.scheduledCompactRevision);
  const mayEndWithDeletion =
    !lastKey || isTombstoneKey(lastKey) || (compacted && mainOfRevisionKey(lastKey) < mainOfRevisionKey(compacted));
  const stored = lastKey && store.get("key", lastKey);
  const last = stored?.length ? readKeyValue(stored) : undefined;
  const isLast = ({ put }: Write) =>
    put && last && equalBytes(put.key, last.key) && (put.ignoreValue || equalBytes(put.value, last.value));
  for (const entry of entries.toReversed()) {
    const request = decoded(entry);
    const writes = request ? writesOf(request) : [];
    const deletes = request?.leaseRevoke || writes.some(({ deletion }) => deletion);
    if (writes.some(isLast) || (deletes && mayEndWithDeletion)) return undefined;
    const put = writes.find((write) => write.put);
    if (put) return wouldSucceed(store, put) ? entry.index : undefined;
  }
  return undefined;
}
