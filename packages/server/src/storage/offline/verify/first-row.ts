/** Compares the trees of the two meta pages of etcd's database. Only a compaction can change their first row. */
import fs from "node:fs";
import { BoltError, type Meta } from "../../bolt/format.ts";
import { BoltPages, validMetas } from "../../bolt/pages.ts";
import { BoltCursor, bucketRoots } from "../../bolt/walk.ts";
import { metaKeys } from "../../schema/meta.ts";

/** Returns the first revision of a tree and one of its revisions of compaction, in hexadecimal. */
function startOf(file: string, meta: Meta, compactionKey: Uint8Array) {
  using pages = new BoltPages(file, { meta });
  const roots = new Map(bucketRoots(pages));
  const rowAt = (bucket: string, start?: Uint8Array): BoltCursor | undefined => {
    const root = roots.get(bucket);
    const rows = root === undefined ? undefined : new BoltCursor(pages, root, { start });
    return rows?.next() && (!start || rows.key.equals(start)) ? rows : undefined;
  };
  return { first: rowAt("key")?.key.toString("hex"), compaction: rowAt("meta", compactionKey)?.value.toString("hex") };
}

export function hasLostFirstRow(file: string): boolean {
  const fd = fs.openSync(file, "r");
  try {
    const [newest, older] = validMetas(fd);
    if (!newest || !older) return false;
    const before = startOf(file, older, metaKeys.finishedCompactRevision);
    const after = startOf(file, newest, metaKeys.scheduledCompactRevision);
    return before.first !== undefined && before.compaction === after.compaction && before.first !== after.first;
  } catch (error) {
    // An unfinished commit may have overwritten the older tree.
    if (error instanceof BoltError) return false;
    throw error;
  } finally {
    fs.closeSync(fd);
  }
}
