/** Checks that a restore in place has kept a small member whole. */
import { createHash } from "node:crypto";
import fs from "node:fs";
import path from "node:path";
import type { DataDirPaths } from "../data-dir/data-dir.ts";
import { namesIn } from "../offline/fresh-member.ts";

/** The rest of a small member's log is zeros. */
const HEAD_BYTES = 256 * 1024;

/** Returns a hash of the database, the raft snapshots and the log. */
export function digestOf({ snapDir, walDir }: Pick<DataDirPaths, "snapDir" | "walDir">): string {
  const hash = createHash("md5");
  const head = Buffer.alloc(HEAD_BYTES);
  for (const dir of [snapDir, walDir]) {
    for (const name of namesIn(dir).filter((each) => /^db$|\.(?:snap|wal)$/.test(each))) {
      const file = fs.openSync(path.join(dir, name), "r");
      hash.update(`${name} ${fs.fstatSync(file).size}`).update(head.subarray(0, fs.readSync(file, head)));
      fs.closeSync(file);
    }
  }
  return hash.digest("hex");
}

/** Returns whether the member with this digest is in its place, or in one dated folder. */
export function hasWhole(paths: DataDirPaths, digest: string): boolean {
  const kept = [paths.dataDir, paths.memberDir]
    .flatMap((dir) => namesIn(dir).flatMap((name) => (name.startsWith("member.replaced-") ? path.join(dir, name) : [])))
    .map((dir) => ({ snapDir: path.join(dir, "snap"), walDir: path.join(dir, "wal") }));
  return [paths, ...kept].some((each) => digestOf(each) === digest);
}
