/**
 * Replaces a member's database with a rewritten copy, in two renames: `db.tmp.defrag`, `db.replacement`, `db`.
 *
 * The second rename can remove the old database and still fail. The first one prepares for that: the name in between
 * shows that the file is complete, and etcd, which deletes every `db.tmp*` when it starts, leaves it alone.
 */
import path from "node:path";
import { lastCopyOf, renameSafely } from "@etcd-ts/formats/publish";
import { type FileSystem, namesIfReadable } from "../file-system.ts";

const replacementOf = (database: string, number: number): string =>
  number === 1 ? `${database}.replacement` : `${database}.${number}.replacement`;

/** Returns the numbers of the existing replacements, in descending order. */
function numbersInUse(database: string): number[] {
  const numbers = namesIfReadable(path.dirname(database)).flatMap((name) => {
    const number = Number(/\.(\d+)\.replacement$/.exec(name)?.[1] ?? 1);
    return [...new Set([1, number])].filter((each) => name === path.basename(replacementOf(database, each)));
  });
  return numbers.sort((a, b) => b - a);
}

/** Returns the replacements that earlier runs have left, beginning with that of the last run. */
export const replacementsOf = (database: string): string[] =>
  numbersInUse(database).map((number) => replacementOf(database, number));

/** Returns `db.replacement`, or `db.2.replacement` and so on beside one that was kept. */
export const nextReplacementOf = (database: string): string =>
  replacementOf(database, (numbersInUse(database)[0] ?? 0) + 1);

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
  const replacement = nextReplacementOf(database);
  await renameSafely(from, replacement, { files });
  try {
    await renameSafely(replacement, database, { files, ...(closeFiles && { closeFiles }) });
  } catch (error) {
    if (!lastCopyOf(error)) await files.removeTree(replacement);
    throw error;
  }
}
