/** Compares a database with a copy of it. Either may be missing or damaged, and have either format. */
import fs from "node:fs";
import type { RowCursor } from "../pages/rows.ts";
import { metaKeys } from "../schema/meta.ts";
import { currentRevision, kindOfFile, openStore } from "./store.ts";

/** How far a database has got. Both numbers are 0 for a missing one, and for the one that etcd creates in its place. */
export interface Progress {
  readonly index: number;
  readonly revision: number;
}

/** Returns undefined if the file cannot be read. */
export function progressOf(file: string): Progress | undefined {
  try {
    if (!fs.statSync(file, { throwIfNoEntry: false })?.size) return { index: 0, revision: 0 };
    using store = openStore(file, kindOfFile(file));
    const index = store.get("meta", metaKeys.consistentIndex);
    return { index: index?.length === 8 ? Number(index.readBigUInt64BE(0)) : 0, revision: currentRevision(store) };
  } catch {
    return undefined;
  }
}

export const hasData = ({ index, revision }: Progress): boolean => index > 0 || revision > 0;

function includesRows({ all, wanted }: Readonly<Record<"all" | "wanted", RowCursor>>): boolean {
  while (wanted.next()) {
    const { key } = wanted;
    let order = -1;
    while (order < 0 && all.next()) order = all.key.compare(key);
    if (order !== 0 || !all.value.equals(wanted.value)) return false;
  }
  return true;
}

/**
 * Returns whether the database is known to contain the copy's data. A higher index or revision is no proof: etcd reaches
 * both when it replays its WAL into an empty database, without the keys of an earlier restore.
 */
export function hasAllRowsOf({ database, copy }: Readonly<Record<"database" | "copy", string>>): boolean {
  const [own, copied] = [database, copy].map(progressOf);
  if (!own || !copied || own.index < copied.index) return false;

  try {
    using all = openStore(database, kindOfFile(database));
    using wanted = openStore(copy, kindOfFile(copy));
    // `meta` has only positions, which each write changes.
    const buckets = wanted.buckets.filter((bucket) => bucket !== "meta");
    return buckets.every((bucket) => includesRows({ all: all.cursor(bucket), wanted: wanted.cursor(bucket) }));
  } catch {
    return false;
  }
}
