// Compares the database in an archive of a data directory with the log in the same archive.
import fs from "node:fs";
import path from "node:path";
import { compareWithLog } from "@etcd-ts/server/storage";
import type { CommandContext } from "../context.ts";
import type { TemporaryFile } from "@etcd-ts/cli";

export interface Unpacked {
  /** Name in the archive; empty outside of one. */
  readonly entry: string;
  readonly file: TemporaryFile;
}

export const LOG_SEGMENT = /(?:^|\/)wal\/[0-9a-f]{16}-[0-9a-f]{16}\.wal$/;

/** @param parent where a temporary folder may be created */
export async function compareWithArchivedLog(
  database: Unpacked,
  segments: readonly Unpacked[],
  parent: string,
  logger: CommandContext["logger"],
): Promise<void> {
  if (!/(?:^|\/)snap\/db(?:\.lmdb)?$/.test(database.entry)) return;
  const walName = path.posix.join(database.entry, "../../wal");
  const own = new Map(
    segments
      .filter(({ entry }) => path.posix.join(entry, "..") === walName)
      .map(({ entry, file }) => [path.posix.basename(entry), file.path]),
  );
  if (own.size === 0) return;
  const folder = fs.mkdtempSync(path.join(parent, ".etcdutl-"));
  try {
    for (const [name, file] of own) fs.symlinkSync(path.resolve(file), path.join(folder, name));
    await compareWithLog({ path: database.file.path, name: database.entry }, { path: folder, name: walName }, logger);
  } finally {
    fs.rmSync(folder, { recursive: true, force: true });
  }
}
