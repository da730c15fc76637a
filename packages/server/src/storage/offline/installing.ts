/** Keeps tools from copying the empty database of a member that stopped while it installed a snapshot. */
import fs from "node:fs";
import path from "node:path";
import { OfflineError } from "../convert/errors.ts";
import { kindOfFile, openStore } from "../convert/store.ts";
import { validSnapshots } from "../wal/index.ts";

/** A file or directory, and its name in messages. */
export interface NamedPath {
  readonly path: string;
  readonly name: string;
}

export interface NamedLog extends NamedPath {
  /** The user has named it with `--wal-dir`, so `salvage` does not find it without that flag either. */
  readonly isFromFlag?: boolean;
  /** It is in an archive, on which no member can be started. */
  readonly isArchived?: boolean;
  /** It is a part of the source that the user has named. */
  readonly isOfSource?: boolean | undefined;
}

export const salvageAdvice = ({ isFromFlag }: NamedLog): string =>
  `\`etcdutl salvage\` on the data directory${isFromFlag ? ", with the same --wal-dir," : ""} writes a snapshot with all writes`;

/** A member has an empty database while it converts the one that came with a snapshot from the leader. */
export async function refuseIfInstalling({ path: file, name }: NamedPath, walDir: NamedLog): Promise<void> {
  if (!isEmpty(file)) return;
  const hasReceived = fs.readdirSync(path.dirname(file)).some((other) => other.endsWith(".snap.db"));
  // After `migrate`, the empty file is a bbolt file, and the received one is still beside it.
  const snapshots = kindOfFile(file) === "lmdb" ? await validSnapshots(walDir.path).catch(() => []) : [];
  if (!hasReceived && !snapshots.some(({ index }) => index > 0)) return;
  throw new OfflineError(
    `${name} is empty, as it is while a member installs a snapshot from the leader: start and stop the member. ` +
      `Or ${salvageAdvice(walDir)}`,
  );
}

function isEmpty(file: string): boolean {
  try {
    using store = openStore(file, kindOfFile(file));
    return !store.cursor("key").next() && !store.cursor("meta").next();
  } catch {
    // Whoever reads the file reports its damage.
    return false;
  }
}
