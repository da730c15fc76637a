/** What the bucket `meta` of a tree says about it. */
import { equalBytes } from "../../lib/bytes.ts";
import { metaKeys, readConsistentIndex } from "../schema/meta.ts";
import { mainOfRevisionKey } from "../schema/revision.ts";
import type { Tree } from "./types.ts";

type Tables = Tree["tables"];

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
