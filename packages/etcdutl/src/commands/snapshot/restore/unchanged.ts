// Makes sure that the operator's answer is about the snapshot that is restored. A backup job may overwrite it meanwhile.
import fs from "node:fs";
import { ERROR, ExitError } from "@etcd-ts/cli";
import { revisionOf } from "../../../database.ts";

const HASH_BYTES = 32;

/** Returns the revision and the stored sha256, if there is one. The file's times would also change with a chown. */
export function fingerprintOf(file: string): string | undefined {
  const revision = revisionOf(file);
  if (revision === undefined) return undefined;
  const ending = Buffer.alloc(HASH_BYTES);
  const descriptor = fs.openSync(file, "r");
  try {
    fs.readSync(descriptor, ending, 0, HASH_BYTES, fs.fstatSync(descriptor).size - HASH_BYTES);
  } finally {
    fs.closeSync(descriptor);
  }
  return `${revision} ${ending.toString("hex")}`;
}

/** Leaves it to the restore to compare the content with that sha256. @throws ExitError */
export function requireUnchanged(file: string, fingerprint: string | undefined): void {
  if (fingerprintOf(file) === fingerprint) return;
  throw new ExitError(
    ERROR,
    `${file} is no longer the snapshot that was shown. Nothing was changed: run the command again`,
  );
}
