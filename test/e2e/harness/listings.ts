/**
 * Checks range responses against the sequence of all changes. Each must show every key as it was at one revision, with
 * its value, create revision, mod revision and version. A read of the current state is checked at its header revision.
 * Unless the read is serializable, that revision must not be older than any revision a client knew before the request.
 */
import type { Change } from "./linearizability.ts";

export interface ListedRow {
  readonly key: string;
  readonly value: string;
  readonly createRevision: number;
  readonly modRevision: number;
  readonly version: number;
}

export interface Listing {
  readonly endpoint: string;
  /** The requested revision; 0 for the current one. */
  readonly revision: number;
  readonly isSerializable: boolean;
  /** The highest revision known to any client before the request. */
  readonly knownBefore: number;
  /** The revision in the response header. */
  readonly answeredAt: number;
  readonly count: number;
  readonly rows: readonly ListedRow[];
}

/** Returns the violations as messages. `changes` are those of the listed range, in order. */
export function checkListings(listings: readonly Listing[], changes: readonly Change[]): string[] {
  const problems: string[] = [];
  const shownAt = ({ revision, answeredAt }: Listing): number => revision || answeredAt;
  const state = new Map<string, ListedRow>();
  let next = 0;
  for (const listing of listings.toSorted((a, b) => shownAt(a) - shownAt(b))) {
    const at = shownAt(listing);
    for (let change = changes[next]; change && change.revision <= at; change = changes[++next]) apply(state, change);
    const report = (text: string): void => {
      const what = listing.revision === 0 ? "the current revision" : `revision ${listing.revision}`;
      problems.push(`listing of ${what} at ${listing.endpoint}, answered at ${listing.answeredAt}: ${text}`);
    };
    if (listing.answeredAt < listing.revision) report("the header revision is below the requested one");
    if (listing.revision === 0 && !listing.isSerializable && listing.answeredAt < listing.knownBefore) {
      report(`stale read: a client had already seen revision ${listing.knownBefore}`);
    }
    const expected = [...state.values()].sort((a, b) => (a.key < b.key ? -1 : 1));
    if (listing.count !== expected.length) report(`count is ${listing.count}, expected ${expected.length}`);
    const wrong = Array.from({ length: Math.max(expected.length, listing.rows.length) }, (_, i) => i).find(
      (i) => text(listing.rows[i]) !== text(expected[i]),
    );
    if (wrong !== undefined) report(`got ${text(listing.rows[wrong])}, expected ${text(expected[wrong])}`);
  }
  return problems;
}

function apply(state: Map<string, ListedRow>, { revision, key, value }: Change): void {
  if (value === undefined) {
    state.delete(key);
    return;
  }
  const before = state.get(key);
  state.set(key, {
    key,
    value,
    createRevision: before?.createRevision ?? revision,
    modRevision: revision,
    version: (before?.version ?? 0) + 1,
  });
}

const text = (row: ListedRow | undefined): string =>
  row
    ? `${row.key}=${row.value} (created ${row.createRevision}, modified ${row.modRevision}, version ${row.version})`
    : "nothing";
