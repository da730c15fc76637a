/** A view of a database without its history, as after a compaction at its latest revision. */
import { MalformedError } from "../../pb/malformed.ts";
import { currentRevision, changedCursor, type Store, withCursors } from "../convert/store.ts";
import { FilterCursor, type Row, type RowCursor } from "../pages/rows.ts";
import { metaKeys } from "../schema/meta.ts";
import { isTombstoneRow, mainOfRow, revisionKey } from "../schema/revision.ts";
import { CurrentRows } from "./current-rows.ts";

/** Returns the rows of `meta` that record a finished compaction. */
export const compactionRows = (revision: number): Row[] =>
  [metaKeys.scheduledCompactRevision, metaKeys.finishedCompactRevision].map((key) => [key, revisionKey(revision, 0)]);

/**
 * Reads all rows once before it returns, unless `find` knows the current ones. The view is valid while `store` is open.
 * @param omitted the positions of further rows of `key` to leave out
 */
export function withoutHistory(store: Store, find?: () => CurrentRows, omitted?: ReadonlySet<number>): Store {
  const revision = currentRevision(store);
  if (revision === 0) return store;
  const current = find?.() ?? new CurrentRows(store, { revision });
  // The search has ended at a row that is newer than the last one, so all rows from there on would be left out.
  if (current.hasLaterRows) throw new MalformedError("keys out of order");
  // As in etcd, the deletions of the last revision stay, so that a watch from that revision still gets them.
  const keptKeys = (): RowCursor => {
    let position = -1;
    const isKept = (row: RowCursor): boolean =>
      current.has(row, ++position) ? !omitted?.has(position) : isTombstoneRow(row) && mainOfRow(row) === revision;
    return new FilterCursor(store.cursor("key"), isKept);
  };
  const changes = { set: new Map([["meta", compactionRows(revision)]]) };
  return withCursors(store, (bucket) => (bucket === "key" ? keptKeys() : changedCursor(store, bucket, changes)));
}
