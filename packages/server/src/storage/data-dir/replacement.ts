/**
 * Replaces a member's database with a rewritten copy, in two renames: `db.tmp.defrag`, `db.replacement`, `db`.
 *
 * The second rename can remove the old database and still fail. The first one prepares for that: the name in between
 * shows that the file is complete, and etcd, which deletes every `db.tmp*` when it starts, leaves it alone.
 */
import { lastCopyOf, renameSafely } from "@etcd-ts/formats/publish";
import type { FileSystem } from "../file-system.ts";

export const replacementOf = (database: string): string => `${database}.replacement`;

/**
 * Gives a complete and synced file the name of the database. The caller syncs the directory, and removes `from` after a
 * failure. Rejects with LastCopyError if the old database may be lost.
 * @param closeFiles closes the caller's descriptors of both files, if the file system demands that
 */
export async function replaceDatabaseFile(
  { from, database }: Readonly<Record<"from" | "database", string>>,
  files: FileSystem,
  closeFiles?: () => Promise<void>,
): Promise<void> {
  const replacement = replacementOf(database);
  await renameSafely(from, replacement, { files });
  try {
    await renameSafely(replacement, database, { files, ...(closeFiles && { closeFiles }) });
  } catch (error) {
    if (!lastCopyOf(error)) await files.removeTree(replacement);
    throw error;
  }
}
