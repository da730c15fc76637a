/** A starting point for rebuilding the state, and what its tables say about it. */
import { equalBytes } from "../lib/bytes.ts";
import { mainOfRevisionKey, readConsistentIndex } from "../storage/index.ts";
import { type DatabaseRemains, metaKeys, type Tree } from "../storage/internal.ts";
import type { Tables } from "./scratch.ts";

export interface Candidate {
  readonly database: DatabaseRemains | undefined;
  /** Undefined if no root is left. */
  readonly tree: Tree | undefined;
  /** The state is empty before the first entry, and the leaves of the database only confirm the result. */
  readonly isLogAlone?: boolean;
}

const metaOf = (tables: Tables, key: Uint8Array): Uint8Array | undefined =>
  tables.get("meta")?.find((row) => equalBytes(row[0], key))?.[1];

/** Returns the last entry that a tree contains. */
export const appliedOf = ({ tables }: Pick<Tree, "tables">) =>
  readConsistentIndex({ peek: (_, key) => metaOf(tables, key) });

export function compactRevisionOf(tables: Tables): number {
  const stored = [metaKeys.scheduledCompactRevision, metaKeys.finishedCompactRevision].map((key) =>
    metaOf(tables, key),
  );
  return Math.max(0, ...stored.map((bytes) => (bytes ? mainOfRevisionKey(bytes) : 0)));
}

export function finishedCompactionOf(tables: Tables): number {
  const stored = metaOf(tables, metaKeys.finishedCompactRevision);
  return stored ? mainOfRevisionKey(stored) : 0;
}
