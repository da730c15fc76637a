/**
 * A text file beside `db.lmdb` that tells the operator to migrate before etcd starts on the data directory. etcd logs
 * the names of unknown files in `snap` and otherwise ignores them, so the name alone gives the advice.
 */
import fs from "node:fs/promises";
import path from "node:path";
import type { Logger } from "../../lib/log.ts";
import { systemErrorText } from "./data-dir.ts";

export const MIGRATION_NOTE = "README-before-Go-etcd-run-etcdutl-migrate-to-bbolt.txt";

interface NoteTarget {
  readonly snapDir: string;
  /** The value of `--wal-dir`. Empty: inside the data directory. */
  readonly walDir: string | undefined;
}

/** Omits the data directory's path, which would be wrong after a copy or a move, or outside of a container. */
function noteText({ walDir }: NoteTarget): string {
  const walFlag = walDir ? ` --wal-dir '${path.resolve(walDir).replaceAll("'", "'\\''")}'` : "";
  return `etcd-ts keeps the data of this member in db.lmdb, which etcd (the Go server) does not read.

Before you start etcd here, stop the member and run the etcdutl of etcd-ts
in the data directory (the one that contains "member"):

    etcdutl migrate --data-dir .${walFlag} --to bbolt

This also removes this note. To continue with etcd-ts, do nothing.

If etcd has already failed with "snapshot file doesn't exist" or "invalid database", nothing is lost: run the command now.
If etcd has already run here, see "If you forgot migrate" in docs/server/moving.md of etcd-ts.
`;
}

/** Writes the note unless it is up to date. Only logs a failure, and does not sync: each start repairs the note. */
export async function writeMigrationNote(target: NoteTarget, logger: Logger): Promise<void> {
  const file = path.join(target.snapDir, MIGRATION_NOTE);
  const text = noteText(target);
  if ((await fs.readFile(file, "utf8").catch(() => undefined)) === text) return;
  try {
    // etcdutl may run as root, and the member's user must still be able to read and replace the note.
    await fs.rm(file, { force: true });
    await fs.writeFile(file, text, { flag: "wx", mode: 0o644 });
    await fs.chmod(file, 0o644);
  } catch (error) {
    logger.warn("failed to write migration note", { path: file, error: systemErrorText(error) });
  }
}

/** Removes the note if it exists. Only logs a failure. */
export async function removeMigrationNote(snapDir: string, logger: Logger): Promise<void> {
  const file = path.join(snapDir, MIGRATION_NOTE);
  try {
    await fs.rm(file, { force: true });
  } catch (error) {
    logger.warn("failed to remove migration note", { path: file, error: systemErrorText(error) });
  }
}
