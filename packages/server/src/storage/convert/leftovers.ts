/** Deals with the files that an interrupted job has left beside a database. One of them may be the last copy. */
import fs from "node:fs";
import path from "node:path";
import { publish } from "@etcd-ts/formats/publish";
import type { Logger } from "../../lib/log.ts";
import { latestRevision } from "../bolt/hash.ts";
import type { DataDirPaths } from "../data-dir/data-dir.ts";
import { replacementOf } from "../data-dir/replacement.ts";
import { type FileSystem, linkTarget } from "../file-system.ts";
import { metaKeys } from "../schema/meta.ts";
import { OfflineError } from "./errors.ts";
import { kindOfFile, openStore } from "./store.ts";

/** How far a database has got. Both numbers are 0 for a missing one, and for the one that etcd creates in its place. */
interface Progress {
  readonly index: number;
  readonly revision: number;
}

const NOTHING: Progress = { index: 0, revision: 0 };

/** Returns undefined if the file cannot be read. */
function progressOf(file: string): Progress | undefined {
  try {
    if (!fs.statSync(file, { throwIfNoEntry: false })?.size) return NOTHING;
    using store = openStore(file, kindOfFile(file));
    const index = store.get("meta", metaKeys.consistentIndex);
    return { index: index?.length === 8 ? Number(index.readBigUInt64BE(0)) : 0, revision: latestRevision(store) ?? 0 };
  } catch {
    return undefined;
  }
}

const hasData = (progress: Progress | undefined): boolean =>
  progress !== undefined && (progress.index > 0 || progress.revision > 0);

const isEmpty = (progress: Progress | undefined): boolean => progress !== undefined && !hasData(progress);

/** A defragmentation writes the meta pages of its temporary file last, so that file is complete if it can be read. */
const completeCopiesOf = (database: string): string[] => [replacementOf(database), `${database}.tmp.defrag`];

const databasesOf = ({ backendFile, boltFile }: DataDirPaths): string[] => [
  ...new Set([backendFile, boltFile].map(linkTarget)),
];

/** The complete copy of a database that is itself missing or empty. */
interface Displaced {
  readonly kept: string;
  readonly database: string;
}

function displacedDatabase(paths: DataDirPaths): Displaced | undefined {
  for (const database of databasesOf(paths)) {
    const kept = completeCopiesOf(database).find((copy) => hasData(progressOf(copy)));
    if (kept === undefined || !isEmpty(progressOf(database))) continue;

    // After an import, `db` is not needed any more.
    const isSuperseded = database !== linkTarget(paths.backendFile) && hasData(progressOf(paths.backendFile));
    if (!isSuperseded) return { kept, database };
  }
  return undefined;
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

export const isDisplaced = (paths: DataDirPaths): boolean => displacedDatabase(paths) !== undefined;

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

/** Returns whether a leftover has data that no database in its directory has. */
export function mayBeLastCopy(leftover: string, databaseName = "db"): boolean {
  const copy = progressOf(leftover);
  const names = [...new Set([databaseName, "db.lmdb", "db"])];
  const databases = names.map((name) => path.join(path.dirname(leftover), name));
  // This name shows that the file was complete. The disk may have failed to read it only this time.
  const isUnreadReplacement = copy === undefined && databases.map(replacementOf).includes(path.normalize(leftover));
  if (!hasData(copy) && !isUnreadReplacement) return false;

  // The partial file of an online defragmentation can be a few commits ahead. The WAL has those too.
  const isComplete = databases.some((database) => completeCopiesOf(database).includes(path.normalize(leftover)));
  const neededIndex = isComplete ? (copy?.index ?? 0) : 0;
  return !databases.map(progressOf).some((own) => own !== undefined && hasData(own) && own.index >= neededIndex);
}

/** Removes the temporary files that an interrupted run left beside a database. Returns those that it has spared. */
export async function removeWorkFiles(database: string, files: FileSystem): Promise<string[]> {
  const folder = path.dirname(database);
  const spared: string[] = [];

  for (const name of await files.list(folder)) {
    const file = path.join(folder, name);
    if (!name.startsWith(`${path.basename(database)}.tmp.`) && name !== path.basename(replacementOf(database)))
      continue;

    if (mayBeLastCopy(file, path.basename(database))) spared.push(file);
    else await files.removeTree(file);
  }
  return spared;
}

/** Like {@link removeWorkFiles}, for a job that is about to use the same names. */
export async function freeWorkNames(database: string, files: FileSystem): Promise<void> {
  const [spared] = await removeWorkFiles(database, files);
  if (spared === undefined) return;
  throw new OfflineError(
    `${spared} is left from an earlier run, and has data that ${database} lacks: ` +
      "compare the two with `etcdutl snapshot status`, and move the one that you do not need out of this directory",
  );
}
