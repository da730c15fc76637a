// Finds the log that belongs to the database in an archive of a data directory.
import fs from "node:fs";
import path from "node:path";
import type { TemporaryFile } from "@etcd-ts/cli";

export interface Unpacked {
  /** Name in the archive; empty outside of one. */
  readonly entry: string;
  readonly file: TemporaryFile;
}

export const LOG_SEGMENT = /(?:^|\/)wal\/[0-9a-f]{16}-[0-9a-f]{16}\.wal$/;
/** What only `salvage` reads: raft snapshots, and the copies of segments that etcd has cut. */
export const OTHER_EVIDENCE = /(?:^|\/)(?:snap\/[0-9a-f-]{33}\.snap|wal\/[0-9a-f-]{33}\.wal\.broken)$/;
export const MEMBER_DATABASE = /(?:^|\/)snap\/db(?:\.lmdb)?$/;

/**
 * Links the files of the database's member into `snap` and `wal` of a new folder in `parent`, which the caller removes.
 * Returns undefined if the archive has no log of that member.
 */
export function linkMemberFiles(database: Unpacked, files: readonly Unpacked[], parent: string): string | undefined {
  if (!MEMBER_DATABASE.test(database.entry)) return undefined;
  const memberOf = ({ entry }: Unpacked): string => path.posix.join(entry, "../..");
  const own = files.filter((each) => memberOf(each) === memberOf(database));
  if (!own.some(({ entry }) => LOG_SEGMENT.test(entry))) return undefined;
  const folder = fs.mkdtempSync(path.join(parent, ".etcdutl-"));
  const links = new Map(own.map(({ entry, file }) => [path.join(folder, ...entry.split("/").slice(-2)), file.path]));
  try {
    for (const name of ["snap", "wal"]) fs.mkdirSync(path.join(folder, name));
    for (const [link, file] of links) fs.symlinkSync(path.resolve(file), link);
  } catch (error) {
    fs.rmSync(folder, { recursive: true, force: true });
    throw error;
  }
  return folder;
}
