// A file that only this process uses.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { OfflineError, offlineErrorText } from "@etcd-ts/server/storage";

export interface TemporaryFile extends Disposable {
  readonly descriptor: number;
  /** Path by which this process can open the file. */
  readonly path: string;
}

/** Returns the error for a disk that has no room for a temporary file. */
export const noSpaceError = (parent: string, what: string): OfflineError =>
  new OfflineError(
    `the disk of ${parent} has no space for ${what}${parent === os.tmpdir() ? ": set TMPDIR to a folder on a larger disk" : ""}`,
  );

/** Creates a file below `parent`. On Linux it has no name, so it is freed however the process exits. */
export function openTemporaryFile(parent: string): TemporaryFile {
  let folder: string;
  try {
    folder = fs.mkdtempSync(path.join(parent, ".etcdutl-"));
  } catch (error) {
    const reason = offlineErrorText(error, { call: "mkdir in", path: parent });
    throw new OfflineError(`cannot create a temporary file (${reason}): set TMPDIR to a writable folder`, {
      cause: error,
    });
  }
  const remove = () => fs.rmSync(folder, { recursive: true, force: true });
  const file = path.join(folder, "content");
  let descriptor: number;
  try {
    descriptor = fs.openSync(file, "wx+", 0o600);
  } catch (error) {
    remove();
    throw error;
  }
  const isNameless = fs.existsSync("/proc/self/fd");
  if (isNameless) remove();
  return {
    descriptor,
    path: isNameless ? `/proc/self/fd/${descriptor}` : file,
    [Symbol.dispose]() {
      fs.closeSync(descriptor);
      if (!isNameless) remove();
    },
  };
}
