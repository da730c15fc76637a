/** Finds the files of a data directory that can make room on its disk. */
import fs from "node:fs";
import path from "node:path";
import { mayBeLastCopy } from "../convert/leftovers.ts";
import type { MemberDirs } from "../convert/member-dir.ts";
import { IMPORTED_DATABASE } from "../data-dir/data-dir.ts";
import { isDivergedName } from "../data-dir/marker.ts";
import { MemberSwap } from "./member-swap.ts";
import { pathExists } from "../file-system.ts";

export interface Dispensable {
  readonly file: string;
  /** What it is, and what may be done with it. */
  readonly what: string;
}

function leftoverText(snapDir: string, name: string): string | undefined {
  if (/^db(?:\.lmdb)?\.(?:tmp\.|(?:\d+\.)?replacement$)/.test(name) && !mayBeLastCopy(path.join(snapDir, name))) {
    return "left by an interrupted job: delete it while etcd is stopped";
  }
  const isReplaced = name === IMPORTED_DATABASE || name === "db.lmdb.damaged" || isDivergedName(name);
  return isReplaced ? "an earlier database: move it to another disk" : undefined;
}

/** Never lists a file that the member needs. Throws if a folder cannot be read. */
export function dispensableFiles(dirs: MemberDirs): Dispensable[] {
  const swap = new MemberSwap(dirs, 0);
  const { snapDir } = swap.paths;
  const each = (files: readonly string[], what: string | undefined): Dispensable[] =>
    what === undefined ? [] : files.map((file) => ({ file, what }));
  const names = pathExists(snapDir) ? fs.readdirSync(snapDir) : [];
  return [
    ...each(swap.spareSegments(), "an empty spare file of etcd: delete it while etcd is stopped"),
    ...names.flatMap((name) => each([path.join(snapDir, name)], leftoverText(snapDir, name))),
    ...each(swap.earlierKept(), "the data from before an earlier restore: move it to another disk"),
  ];
}
