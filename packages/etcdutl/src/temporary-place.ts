// Chooses the disk for the temporary copy of a command's input.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { cannotWriteTemporary } from "@etcd-ts/cli";
import { sharedBytesOf, spareBytesReader } from "@etcd-ts/formats/disk-space";
import { nearestExisting } from "@etcd-ts/server/storage";

export interface TemporaryPlace {
  readonly folder: string;
  readonly freeBytes: (folder: string) => number;
}

/** Returns the place for a file of this size; 0 if the size is unknown. */
export type PlaceChooser = (sizeBytes: number) => TemporaryPlace;

export const inTmpdir: PlaceChooser = () => ({ folder: os.tmpdir(), freeBytes: spareBytesReader() });

function isWritable(folder: string): boolean {
  try {
    fs.accessSync(`${folder}/.`, fs.constants.W_OK);
    return true;
  } catch {
    return false;
  }
}

/**
 * A restore prefers the disk of its result, because TMPDIR may be in memory. It takes TMPDIR if only that leaves room for
 * the result. If neither has room, root may use its reserve as for the result, so that it can restore on a full disk.
 */
export function besideResult(dataDir: string): PlaceChooser {
  const folder = nearestExisting(dataDir);
  if (!isWritable(folder)) return inTmpdir;
  const own = { folder, freeBytes: spareBytesReader() };
  const other = os.tmpdir();
  return (sizeBytes) => {
    if (sharedBytesOf(folder) > 2 * sizeBytes || !isWritable(other)) return own;
    const helps = fs.statSync(other).dev !== fs.statSync(folder).dev && sharedBytesOf(other) > sizeBytes;
    return helps && sizeBytes > 0 ? inTmpdir(sizeBytes) : own;
  };
}

/** @param dataDir the directory that the command creates, if any */
export const placeFor = (dataDir: string | undefined): PlaceChooser =>
  dataDir === undefined ? inTmpdir : besideResult(dataDir);

/** Creates a private folder, for a job that needs files with names. Disposing of it removes it. */
export function temporaryFolderIn(parent: string): Disposable & { readonly path: string } {
  try {
    return fs.mkdtempDisposableSync(path.join(parent, ".etcdutl-"));
  } catch (error) {
    throw cannotWriteTemporary(error, parent);
  }
}
