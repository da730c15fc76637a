/** Finds the files of a member by what the folders contain, because people rename and copy them before they ask for help. */
import fs from "node:fs";
import path from "node:path";
import { OfflineError, withPathInError } from "../convert/errors.ts";
import { displacedDatabase } from "../convert/leftovers.ts";
import { LOST_AND_FOUND, pathExists, realPath } from "../file-system.ts";
import { parseSegmentName } from "../wal/names.ts";
import { SECTOR_BYTES } from "./row-bytes.ts";
import { withDataDirsBelow } from "../data-dir/below.ts";

/** If a member has both, it uses the first. */
const DATABASES = ["db.lmdb", "db"];
/** Matches `db.bak` and the like, but none of the names that a server uses. */
const RENAMED_DATABASE = /^db(?!\.lmdb|\.imported|\.tmp).|^db\..*\.replacement$/;

export interface MemberFiles {
  /** The directory with which etcd runs; undefined if the files have been taken out of it. */
  readonly dataDir: string | undefined;
  readonly memberDir: string;
  readonly snapDir: string;
  readonly walDir: string;
  /** It may be missing. */
  readonly database: string;
  /** The folders of earlier members and the renamed databases in the source, which are not read. */
  readonly otherSources: readonly string[];
}

const has = (dir: string, name: string): boolean => pathExists(path.join(dir, name));
/** Like `has`, for the folders around the source, which need not be readable. */
const shows = (dir: string, name: string): boolean => fs.existsSync(path.join(dir, name));
const isMemberFolder = (dir: string): boolean => shows(dir, "snap") || shows(dir, "wal");

/** Returns nothing for a folder that cannot be listed. Only the source itself must be readable. */
function entriesOf(dir: string): fs.Dirent[] {
  try {
    return fs.readdirSync(dir, { withFileTypes: true });
  } catch {
    return [];
  }
}

const foldersIn = (dir: string): string[] =>
  entriesOf(dir).flatMap((each) =>
    each.isDirectory() && each.name !== LOST_AND_FOUND ? path.join(dir, each.name) : [],
  );
const hasSegments = (dir: string): boolean => entriesOf(dir).some(({ name }) => parseSegmentName(name));
const requireReadable = (dir: string): unknown => withPathInError({ path: dir }, () => fs.readdirSync(dir));
const nameOf = (file: string): string => path.basename(path.resolve(file));

/** A renamed folder is still in its data directory if nothing but members are beside it. */
function dataDirOf(memberDir: string): string | undefined {
  const parent = path.join(memberDir, "..");
  // A restore keeps the old member inside the new one if that is a mount point.
  if (nameOf(parent) === "member") return path.join(parent, "..");
  if (!nameOf(memberDir).includes("member")) return undefined;
  return shows(parent, "member") || foldersIn(parent).every(isMemberFolder) ? parent : undefined;
}

function filesIn(memberDir: string, walDir: string | undefined): MemberFiles {
  requireReadable(memberDir);
  const isFlat = DATABASES.some((name) => has(memberDir, name)) && !has(memberDir, "snap");
  const snapDir = isFlat ? memberDir : path.join(memberDir, "snap");
  const kept = displacedDatabase({ snapDir })?.kept;
  return {
    dataDir: dataDirOf(memberDir),
    memberDir,
    snapDir,
    walDir: walDir || (hasSegments(memberDir) ? memberDir : path.join(memberDir, "wal")),
    database: kept ?? path.join(snapDir, DATABASES.find((name) => has(snapDir, name)) ?? "db"),
    otherSources: entriesOf(snapDir).flatMap(({ name }) =>
      RENAMED_DATABASE.test(name) && path.join(snapDir, name) !== kept ? path.join(snapDir, name) : [],
    ),
  };
}

/** Returns the folder of the member for its `snap` or `wal`, and any other folder as it is. */
const outerFolder = (dir: string): string => (["snap", "wal"].includes(nameOf(dir)) ? path.join(dir, "..") : dir);

function ofFolder(source: string, walDir: string | undefined): MemberFiles {
  requireReadable(source);
  const inner = foldersIn(source).filter(isMemberFolder);
  if (has(source, "member")) {
    const own = path.join(source, "member");
    const files = filesIn(own, walDir);
    return { ...files, dataDir: source, otherSources: [...files.otherSources, ...inner.filter((dir) => dir !== own)] };
  }
  const hasDatabase = entriesOf(source).some((each) => !each.isDirectory() && DATABASES.includes(each.name));
  if (has(source, "snap") || hasDatabase || hasSegments(source)) return filesIn(outerFolder(source), walDir);
  const refusal = (text: string): OfflineError => new OfflineError(withDataDirsBelow(`${source} ${text}`, source));
  if (inner.length > 1) throw refusal(`has several members: name one of ${inner.join(", ")}`);
  const [only = source] = inner;
  if (isMemberFolder(only)) return filesIn(only, walDir);
  throw refusal('is not a data directory: it has no folder "member", no database and no WAL');
}

/** A database stands for its whole member, because the log may have later writes. A snapshot stands for itself. */
function ofFile(source: string, walDir: string | undefined): MemberFiles | undefined {
  const isOwn = (file: string): boolean => DATABASES.includes(nameOf(file)) && nameOf(path.dirname(file)) === "snap";
  const own = [source, realPath(source)].find(isOwn);
  if (own !== undefined) return filesIn(path.join(own, "..", ".."), walDir);
  const folder = outerFolder(walDir || path.dirname(source));
  const isSnapshot = fs.statSync(source).size % SECTOR_BYTES !== 0;
  if (!walDir && (isSnapshot || ![folder, path.join(folder, "wal")].some(hasSegments))) return undefined;
  return { ...filesIn(folder, walDir), database: source, otherSources: [] };
}

/** Returns undefined for a file of no member. Throws if the source cannot be read, or is a folder of no member. */
export function locateMember(source: string, walDir: string | undefined): MemberFiles | undefined {
  const stat = withPathInError({ call: "stat", path: source }, () => fs.statSync(source));
  if (walDir) requireReadable(walDir);
  if (!stat.isDirectory() && !stat.isFile()) throw new OfflineError(`${source} is not a regular file`);
  return stat.isDirectory() ? ofFolder(source, walDir) : ofFile(source, walDir);
}
