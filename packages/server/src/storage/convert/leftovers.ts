/**
 * Deals with the files that an interrupted job has left beside a database. One of them may be the last copy.
 *
 * - A copy takes the place of the database only if the directory has no database with data, in either format.
 * - A `*.replacement` is removed only if a database has all its rows. Otherwise it stays, and the job goes on.
 * - A temporary file is removed if a database has data, and is not behind it.
 */
import fs from "node:fs";
import path from "node:path";
import { publish } from "@etcd-ts/formats/publish";
import type { Logger } from "../../lib/log.ts";
import type { DataDirPaths } from "../data-dir/data-dir.ts";
import { nextReplacementOf, replacementsOf } from "../data-dir/replacement.ts";
import { type FileSystem, linkTarget, namesIfReadable, realPath } from "../file-system.ts";
import { hasAllRowsOf, hasData, type Progress, progressOf } from "./compare-copies.ts";
import { OfflineError } from "./errors.ts";

/** A defragmentation writes the meta pages of its temporary file last, so that file is complete if it can be read. */
const temporaryCopyOf = (database: string): string => `${database}.tmp.defrag`;

/** In a member of etcd-ts, `db` is a link to `db.lmdb`. */
function databasesIn(snapDir: string): string[] {
  const lmdb = linkTarget(path.join(snapDir, "db.lmdb"));
  const bolt = linkTarget(path.join(snapDir, "db"));
  return realPath(lmdb) === realPath(bolt) ? [lmdb] : [lmdb, bolt];
}

/** Returns the index that a database must have reached, because the WAL need not have the entries before it. */
function indexNeededIn(snapDir: string): number {
  const names = namesIfReadable(snapDir);
  const indexes = names.flatMap((name) => /^[0-9a-f]{16}-([0-9a-f]{16})\.snap$/.exec(name)?.[1] ?? []);
  // The start installs a database that the leader has sent.
  const needed = indexes.filter((index) => !names.includes(`${index}.snap.db`));
  return Math.max(0, ...needed.map((index) => Number.parseInt(index, 16)));
}

/** The complete copy of a database that is itself missing or empty. */
interface Displaced {
  readonly kept: string;
  readonly database: string;
  readonly index: number;
}

/** Returns the newest copy, if the member has no other data, and can start with it. */
export function displacedDatabase({ snapDir }: Pick<DataDirPaths, "snapDir">): Displaced | undefined {
  const databases = databasesIn(snapDir);
  const copies = databases.flatMap((database) =>
    [...replacementsOf(database), temporaryCopyOf(database)].flatMap((kept): Displaced[] => {
      const progress = progressOf(kept);
      return progress && hasData(progress) ? [{ kept, database, index: progress.index }] : [];
    }),
  );
  const [newest] = copies.sort((a, b) => b.index - a.index);
  if (!newest || newest.index < indexNeededIn(snapDir)) return undefined;

  // A database that cannot be read may have data.
  const areEmpty = databases.map(progressOf).every((progress) => progress && !hasData(progress));
  return areEmpty ? newest : undefined;
}

/** Throws if the member's data is in the copy that a failed defragmentation has kept. */
export function refuseIfDisplaced(paths: DataDirPaths): void {
  const displaced = displacedDatabase(paths);
  if (!displaced) return;
  throw new OfflineError(
    `${displaced.database} is missing or empty, because a defragmentation could not replace it. ` +
      `The complete database is ${displaced.kept}: run \`etcdutl defrag\` on this data directory to put it in place`,
  );
}

/**
 * Finishes a replacement that has failed after it removed the old database. The directory must be locked, and the caller
 * must not have the database open.
 */
export async function finishReplacement(paths: DataDirPaths, files: FileSystem, logger: Logger): Promise<void> {
  const displaced = displacedDatabase(paths);
  if (!displaced) return;

  await publish(displaced.kept, displaced.database, { files });
  logger.warn("put the database of an unfinished defragmentation in place", {
    from: displaced.kept,
    path: displaced.database,
  });
}

/** Returns whether a leftover may have data that no database in its directory has. */
export function mayBeLastCopy(leftover: string, databaseName = "db"): boolean {
  const names = [...new Set([databaseName, "db.lmdb", "db"])];
  const databases = names.map((name) => path.join(path.dirname(leftover), name));
  if (leftover.endsWith(".replacement"))
    return !databases.some((database) => hasAllRowsOf({ database, copy: leftover }));

  const copy = progressOf(leftover);
  if (!copy || !hasData(copy)) return false;
  // The partial file of an online defragmentation can be a few commits ahead. The WAL has those too.
  const neededIndex = databases.map(temporaryCopyOf).includes(path.normalize(leftover)) ? copy.index : 0;
  return !databases.map(progressOf).some((own) => own && hasData(own) && own.index >= neededIndex);
}

/** Returns the `*.replacement` files of a member, in either format. */
export const keptCopiesIn = (snapDir: string): string[] => databasesIn(snapDir).flatMap(replacementsOf);

const stateText = (progress: Progress | undefined): string => {
  if (!progress) return "cannot be read";
  return hasData(progress) ? `is at revision ${progress.revision}` : "has no data";
};

/** Says why a copy stays, and what to do with it. */
export function describeKeptCopy({
  copy,
  database,
}: Readonly<Record<"copy" | "database", string>>): Readonly<Record<"problem" | "advice", string>> {
  return {
    problem:
      "an interrupted job has left this copy, which may have data that the database lacks: " +
      `the copy ${stateText(progressOf(copy))}, and the database ${stateText(progressOf(database))}`,
    advice:
      "compare the two with `etcdutl diff` while the member is stopped, and delete the copy if you need nothing from it",
  };
}

/** Removes the files that an interrupted run left beside a database. Logs and returns those that must stay. */
export async function removeWorkFiles(database: string, files: FileSystem, logger: Logger): Promise<string[]> {
  const folder = path.dirname(database);
  const temporaries = (await files.list(folder))
    .filter((name) => name.startsWith(`${path.basename(database)}.tmp.`))
    .map((name) => path.join(folder, name));

  const kept: string[] = [];
  for (const file of [...replacementsOf(database), ...temporaries]) {
    if (!mayBeLastCopy(file, path.basename(database))) {
      await files.removeTree(file);
      continue;
    }

    // The next defragmentation needs the name of its temporary file.
    const copy = file === path.normalize(temporaryCopyOf(database)) ? nextReplacementOf(database) : file;
    if (copy !== file) await publish(file, copy, { files });
    kept.push(copy);

    const inUse = [database, ...databasesIn(folder)].find((each) => fs.existsSync(each)) ?? database;
    const { problem, advice } = describeKeptCopy({ copy, database: inUse });
    logger.warn(`${problem}; ${advice}`, { path: copy });
  }
  return kept;
}
