/** Compares the files of a member with each other. */
import path from "node:path";
import { hexId } from "../../../lib/bytes.ts";
import { IMPORTED_DATABASE } from "../../data-dir/data-dir.ts";
import { hasAllRowsOf } from "../../convert/compare-copies.ts";
import { describeKeptCopy, keptCopiesIn } from "../../convert/leftovers.ts";
import { indexOfDatabase } from "../../convert/member-dir.ts";
import { V3_5, versionIn, versionText } from "../../members/version.ts";
import { missingLastPut } from "./last-write.ts";
import { LOST, RESTORE_OR_REMOVE } from "./report.ts";
import { hasMembersInLog, membersAt, type ReadMember, receivedDatabase } from "./read-member.ts";
import { pathExists } from "../../file-system.ts";

const MAY_BE_STALE = "a page may be stale, which `etcdutl salvage` finds out";

/** In the order of their findings. A check may depend on what the earlier ones have reported. */
export const MEMBER_CHECKS: readonly ((member: ReadMember) => void)[] = [
  checkLogReachesDatabase,
  checkReplacement,
  checkUnusedDatabase,
  checkDatabaseReachesSnapshot,
  checkMembers,
  checkDiscardedEntries,
  checkCutSegments,
  checkLastWrites,
  checkKeptCopies,
  checkTear,
];

function checkKeptCopies({ paths, database, report }: ReadMember): void {
  for (const copy of keptCopiesIn(paths.snapDir)) {
    if (hasAllRowsOf({ database, copy })) {
      report
        .on(copy)
        .note("an interrupted job has left this copy", "the database has all its rows, so you can delete it");
    } else {
      const { problem, advice } = describeKeptCopy({ copy, database });
      report.on(copy).note(problem, advice);
    }
  }
}

function checkLogReachesDatabase({ database, index, log, report }: ReadMember): void {
  const isAhead = log && !log.isInDoubt && log.entries > 0 && index > log.lastIndex;
  if (!isAhead) return;
  const problem = `the database is at index ${index}, but the WAL ends at index ${log.lastIndex}`;
  report.on(database).lost(problem, `the later WAL entries are ${LOST}`);
}

/** Adds a note if the old bbolt file and the log can replace the damaged LMDB file. */
function checkReplacement({ paths, backend, database, log, snap, report }: ReadMember): void {
  if (backend !== "lmdb" || !report.isLost(database)) return;
  if (!log || report.isLost(paths.walDir)) return;
  const imported = path.join(paths.snapDir, IMPORTED_DATABASE);
  for (const file of [paths.boltFile, imported]) {
    const index = indexOfDatabase(file, "bbolt");
    if (index === undefined || index < (snap?.index ?? 0) || index + 1 < log.firstIndex || index > log.lastIndex)
      continue;
    const rename = file === imported ? `, and rename this file to ${paths.boltFile}` : "";
    const advice =
      `if \`etcdutl verify\` finds no damage in a copy of it, move ${paths.backendFile} away${rename}: the next start then ` +
      "converts this database and applies the WAL, and nothing is lost";
    report.on(file).note(`this database is at index ${index}, and the WAL has all later entries`, advice);
    return;
  }
}

function checkUnusedDatabase({ database, index, newer, log, snap, report }: ReadMember): void {
  if (!newer) return;
  const problem = `this database is at index ${newer.index}, ahead of ${database} at ${newer.activeIndex}: another program has used it`;
  const onNewer = report.on(newer.path);
  const lastIndex = log?.lastIndex ?? 0;
  if (newer.index > lastIndex) {
    const advice = `the WAL ends at index ${lastIndex}, so only this file has the later changes. Keep a copy of it; then ${RESTORE_OR_REMOVE}`;
    onNewer.lost(problem, advice);
  } else if (!snap || index >= snap.index) {
    onNewer.note(problem, "the next start of this server applies the missing entries from the WAL");
  } else if (newer.index >= snap.index) {
    const advice = `do not remove it: only this file has the latest data. Move ${database} away, so that this one is used`;
    onNewer.repairable(problem, advice);
  } else {
    const advice = `both databases are behind the snapshot at index ${snap.index}, so neither is complete. Keep a copy of both; then ${RESTORE_OR_REMOVE}`;
    onNewer.lost(problem, advice);
  }
}

function checkDatabaseReachesSnapshot({ paths, content, index, newer, snap, onDatabase }: ReadMember): void {
  if (!content || !snap) return;
  const isBehind = Math.max(index, newer?.index ?? 0) < snap.index;
  if (!isBehind) return;
  const received = receivedDatabase(paths, snap);
  const problem = `the database is at index ${index}, behind the snapshot at index ${snap.index}`;
  if (pathExists(received)) onDatabase.repairable(problem, `the next start replaces it with ${received}`);
  else onDatabase.lost(problem, `the changes between the two are ${LOST}`);
}

function checkMembers(member: ReadMember): void {
  const { backend, content, index, snap, onDatabase } = member;
  // A database that is empty, or behind the snapshot, has no members to compare.
  const hasMembers = content && !content.isPartial && index >= (snap?.index ?? 0);
  if (!hasMembers || !hasMembersInLog(member)) return;

  const repair =
    backend === "lmdb"
      ? "the server restores the members from the snapshot and the WAL"
      : "etcd 3.6 and later would use this list: `etcdutl migrate --target-version` corrects it";
  const add = (problem: string): void => {
    if (!onDatabase.doubts(problem)) onDatabase.repairable(problem, repair);
  };
  const logged = membersAt(index, member).members;
  const stored = content.facts.memberIds;
  for (const id of logged.keys()) if (!stored.has(id)) add(`member ${hexId(id)} is in the WAL but not in the database`);
  for (const id of stored) if (!logged.has(id)) add(`member ${hexId(id)} is in the database but not in the WAL`);
}

function checkDiscardedEntries({ paths, backend, storageVersion, log, snap, report }: ReadMember): void {
  if (backend !== "bbolt" || !snap || log?.end.lastDiscardedAfter(snap) === undefined) return;
  const version = versionText(versionIn(storageVersion) ?? V3_5);
  const problem = `etcd would apply discarded entries after the snapshot at index ${snap.index}`;
  report
    .on(paths.walDir)
    .repairable(problem, `before you start it, run \`etcdutl migrate --target-version ${version}\``);
}

function checkCutSegments({ cutSegments, isOnlyVoter, report }: ReadMember): void {
  const problem = "it has committed entries that a start of the member has cut off the WAL";
  const lost = "the member starts without their writes. Move this file away once you have them back or accept the loss";
  for (const { file } of cutSegments.filter(({ wasSynced }) => wasSynced)) {
    if (isOnlyVoter) report.on(file).lost(problem, lost);
    else report.on(file).note(problem, "the member needs them from the other voters");
  }
}

function checkLastWrites({ backend, database, index, log, report, onDatabase }: ReadMember): void {
  const isComparable = backend === "bbolt" && report.verdict !== "lost" && log?.lastApplied.at(-1)?.index === index;
  if (!isComparable) return;
  const missing = missingLastPut(database, log.lastApplied);
  if (missing !== undefined) onDatabase.note(`it lacks the write of entry ${missing}`, MAY_BE_STALE, "suspect");
}

/** etcd applies the WAL to whichever tree it finds, so newer pages do no harm unless that tree is stale. */
function checkTear({ tear, report, onDatabase }: ReadMember): void {
  if (!tear || onDatabase.doubts(tear.problem)) return;
  if (tear.kind === "incomplete") onDatabase.lost(tear.problem, `those rows are ${LOST}`);
  else if (!report.findings.some(({ kind }) => kind === "suspect"))
    onDatabase.note(tear.problem, MAY_BE_STALE, "suspect");
}
