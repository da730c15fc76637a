/** Finds the member that was meant by a path that is a level or two off. Charts differ in where on a volume they put it. */
import fs from "node:fs";
import path from "node:path";
import { OfflineError } from "../convert/errors.ts";
import { dataDirPaths } from "../data-dir/data-dir.ts";
import { pathWithin } from "../file-system.ts";
import { memberTableOfFile } from "../members/read.ts";
import { isBlank, isUnusedRestore } from "./directory-state.ts";

/** A directory has no member, but one just above or below it has. */
export class WrongLevelError extends OfflineError {
  /** The nearest first. */
  readonly meant: readonly string[];

  constructor(dataDir: string, meant: readonly string[]) {
    const found =
      meant.length === 1 ? `${meant[0]} has one: pass that` : `${meant.join(" and ")} have one: pass one of those`;
    super(
      `${dataDir} has no member, but ${found} as --data-dir. ` +
        `If etcd does run with ${dataDir}, first create the empty folder ${dataDirPaths(dataDir).memberDir}`,
    );
    this.meant = meant;
  }
}

export const databaseIn = (memberDir: string): string | undefined =>
  ["db.lmdb", "db"].map((name) => path.join(memberDir, "snap", name)).find(fs.existsSync);

export const hasUnusedRestore = (memberDir: string): boolean =>
  isUnusedRestore(memberTableOfFile(databaseIn(memberDir) ?? ""));
export const hasServed = (memberDir: string): boolean =>
  !hasUnusedRestore(memberDir) && !isBlank(databaseIn(memberDir) ?? "");

const hasMember = (dataDir: string): boolean => fs.existsSync(dataDirPaths(dataDir).snapDir);

/** Returns nothing for a file, or for a folder such as lost+found that cannot be listed. */
function childrenOf(dir: string): string[] {
  try {
    return fs.readdirSync(dir).map((name) => path.join(dir, name));
  } catch {
    return [];
  }
}

/** Returns the data directories up to two levels below a directory, the nearest first. */
export function dataDirsBelow(dir: string): string[] {
  const children = childrenOf(dir);
  // Storage systems show their snapshots of a volume in a hidden folder, such as .snapshot/hourly.0.
  const visible = children.filter((child) => !path.basename(child).startsWith("."));
  return [...children, ...visible.flatMap(childrenOf)].filter(hasMember);
}

/**
 * Throws if a directory without a member has one up to two levels above or below it. Members beside it do not count.
 * @param source what is restored. A copy of a member is no sign of where etcd runs.
 */
export function refuseWrongLevel({
  dataDir,
  source,
}: {
  readonly dataDir: string;
  readonly source: string | undefined;
}): void {
  const memberIn = (dir: string): string => dataDirPaths(dir).memberDir;
  const above = [path.join(dataDir, ".."), path.join(dataDir, "..", "..")]
    .filter(hasMember)
    .filter((dir) => pathWithin(memberIn(dir), dataDir) !== undefined || hasServed(memberIn(dir)));
  const isSource = (dir: string): boolean => source !== undefined && pathWithin(source, memberIn(dir)) !== undefined;
  const below = dataDirsBelow(dataDir).filter((dir) => !hasUnusedRestore(memberIn(dir)));

  const meant = [...new Set([...above, ...below])].filter((dir) => !isSource(dir));
  if (meant.length > 0) throw new WrongLevelError(dataDir, meant);
}
