/** Finds the member that was meant by a path that is a level or two off. Charts differ in where on a volume they put it. */
import fs from "node:fs";
import path from "node:path";
import { OfflineError } from "../convert/errors.ts";
import { currentRevision } from "../convert/store.ts";
import { dataDirPaths } from "../data-dir/data-dir.ts";
import { pathExists, pathWithin } from "../file-system.ts";
import { memberTableOfFile } from "../members/read.ts";
import type { Member } from "../schema/index.ts";
import { readFact } from "./count-keys.ts";
import { isBlank, isUnusedRestore } from "./directory-state.ts";
import { dataDirsBelow, showsMember } from "../data-dir/below.ts";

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

/** Overlooks a database that cannot be seen, because it also examines the members near the one that is restored. */
export const databaseIn = (memberDir: string): string | undefined =>
  ["db.lmdb", "db"].map((name) => path.join(memberDir, "snap", name)).find(fs.existsSync);

export const hasUnusedRestore = (memberDir: string): boolean =>
  isUnusedRestore(memberTableOfFile(databaseIn(memberDir) ?? ""));
export const hasServed = (memberDir: string): boolean =>
  !hasUnusedRestore(memberDir) && !isBlank(databaseIn(memberDir) ?? "");

export interface Target {
  readonly dataDir: string;
  /** What is restored. A copy of a member is no sign of where etcd runs. */
  readonly source: string | undefined;
}

const memberIn = (dir: string): string => dataDirPaths(dir).memberDir;

const isSource = ({ source }: Target, dir: string): boolean =>
  source !== undefined && pathWithin(source, memberIn(dir)) !== undefined;

const isInsideMember = ({ dataDir }: Target, dir: string): boolean => pathWithin(memberIn(dir), dataDir) !== undefined;

const usedBelow = (target: Target): string[] =>
  dataDirsBelow(target.dataDir).filter((dir) => !hasUnusedRestore(memberIn(dir)) && !isSource(target, dir));

/** Returns the data directories up to two levels above or below, on which etcd has run. Those beside it do not count. */
export function dataDirsNear(target: Target): string[] {
  const above = [path.join(target.dataDir, ".."), path.join(target.dataDir, "..", "..")]
    .filter((dir) => showsMember(dir) && !isSource(target, dir))
    .filter((dir) => isInsideMember(target, dir) || hasServed(memberIn(dir)));
  return [...new Set([...above, ...usedBelow(target)])];
}

/** Returns the data directories below whose database was written after this one, and is not just a copy of it. */
export function laterDataDirsBelow(target: Target, database: string): { dataDir: string; members: Member[] }[] {
  return usedBelow(target).flatMap((dataDir) => {
    const other = databaseIn(memberIn(dataDir));
    if (other === undefined || fs.statSync(other).mtimeMs <= fs.statSync(database).mtimeMs) return [];
    const [own, table] = [database, other].map(memberTableOfFile);
    const isCopy =
      own?.index === table?.index && readFact(database, currentRevision) === readFact(other, currentRevision);
    return isCopy ? [] : { dataDir, members: [...(table?.members.values() ?? [])] };
  });
}

/**
 * Throws if a directory without `member` is itself a part of a member, or the parent of a data directory. Scripts restore
 * into the other places of {@link dataDirsNear} on purpose, so those justify only a warning.
 */
export function refuseWrongLevel(target: Target): void {
  const { dataDir } = target;
  if (pathExists(memberIn(dataDir))) return;
  const isParent = (parent: string, child: string): boolean => path.resolve(child, "..") === path.resolve(parent);
  const isRenamedMember = pathExists(path.join(dataDir, "snap"));
  const meant = dataDirsNear(target).filter(
    (dir) => isInsideMember(target, dir) || isParent(dataDir, dir) || (isRenamedMember && isParent(dir, dataDir)),
  );
  if (meant.length > 0) throw new WrongLevelError(dataDir, meant);
}
