/** Finds the data directories below a path. A distribution's package has its own one level below /var/lib/etcd. */
import fs from "node:fs";
import path from "node:path";
import { hasCode, LOST_AND_FOUND, namesIfReadable, pathExists } from "../file-system.ts";
import { dataDirPaths } from "./data-dir.ts";

const NAMED_MAX = 5;

/** Returns false if it cannot be seen, because a directory near the one that was named is no reason to fail. */
export const showsMember = (dataDir: string): boolean => fs.existsSync(dataDirPaths(dataDir).snapDir);

const childrenOf = (dir: string): string[] => namesIfReadable(dir).map((name) => path.join(dir, name));

/** Storage systems show their snapshots of a volume in a hidden folder, such as .snapshot/hourly.0. */
const isHidden = (file: string): boolean => path.basename(file).startsWith(".");

/** Returns the data directories up to two levels below a directory, the nearest first. */
export function dataDirsBelow(dir: string): string[] {
  const children = childrenOf(dir);
  return [...children, ...children.filter((child) => !isHidden(child)).flatMap(childrenOf)].filter(showsMember);
}

function isClosed(dataDir: string): boolean {
  try {
    pathExists(dataDirPaths(dataDir).snapDir);
    return false;
  } catch (error) {
    return hasCode(error, "EACCES");
  }
}

function listText(dirs: readonly string[]): string {
  const more = dirs.length > NAMED_MAX ? ` and ${dirs.length - NAMED_MAX} more` : "";
  return dirs.slice(0, NAMED_MAX).join(", ") + more;
}

/** Returns a sentence that names the directories just below `dir` in which a member could not be seen, if any. */
export function closedBelowText(dir: string): string | undefined {
  const mayHaveMember = (child: string): boolean => !isHidden(child) && path.basename(child) !== LOST_AND_FOUND;
  const closed = childrenOf(dir).filter(mayHaveMember).filter(isClosed);
  if (closed.length === 0) return undefined;
  return `Without sudo or etcd's user, it is unknown whether there is a member in ${listText(closed)}`;
}

/** Adds the data directories below `dir` to the text that it has no member. Any may be an old copy, so none is chosen. */
export function withDataDirsBelow(text: string, dir: string): string {
  const below = dataDirsBelow(dir);
  const ofBelow = below.length > 0 ? `To use a data directory below ${dir}, name that: ${listText(below)}` : undefined;
  return [text, ofBelow, closedBelowText(dir)].filter((part) => part !== undefined).join(". ");
}
