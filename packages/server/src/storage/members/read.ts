/** Reads the true members from a data directory or a snapshot file. Takes no lock and writes nothing. */
import fs from "node:fs";
import type { MemberDirs } from "../convert/member-dir.ts";
import { kindOfFile, openStore } from "../convert/store.ts";
import { dataDirPaths } from "../data-dir/data-dir.ts";
import { compareIds, type Member } from "../schema/index.ts";
import { readClusterLog } from "./log.ts";
import { type MemberTable, readMemberTable } from "./table.ts";
import { type MemberSources, trueMembers } from "./true-members.ts";

export interface MembersOfDataDir {
  /** Ordered by ID. Empty if neither the log nor the database can be read. */
  readonly members: readonly Member[];
  /** The directory's own member. Undefined if the log cannot be read; `members` then come from the database alone. */
  readonly memberId: bigint | undefined;
}

const listOf = (sources: MemberSources): Member[] =>
  [...trueMembers(sources).members.values()].sort((a, b) => compareIds(a.id, b.id));

/** Returns undefined if the database is missing or damaged. */
export function memberTableOfFile(file: string): MemberTable | undefined {
  try {
    using store = openStore(file, kindOfFile(file));
    return readMemberTable(store);
  } catch {
    return undefined;
  }
}

/**
 * Returns the members of a database without its log, ordered by ID; none if their rows are damaged. A database of etcd
 * 3.5.1 to 3.5.19 has the first peer URLs of each member, and no names of those that were added later.
 */
export const membersOfSnapshot = (file: string): Member[] =>
  listOf({ from: "table", entries: [], table: memberTableOfFile(file) });

/** Returns the members after the last entry that is known to be committed. */
export function membersOfDataDir({ dataDir, walDir }: MemberDirs): Promise<MembersOfDataDir> {
  const paths = dataDirPaths(dataDir, walDir);
  return membersOfFiles({ ...paths, database: fs.existsSync(paths.backendFile) ? paths.backendFile : paths.boltFile });
}

export async function membersOfFiles(
  files: Readonly<Record<"database" | "snapDir" | "walDir", string>>,
): Promise<MembersOfDataDir> {
  const table = memberTableOfFile(files.database);
  const log = await readClusterLog(files).catch(() => undefined);
  if (!log) return { members: listOf({ from: "table", entries: [], table }), memberId: undefined };
  const committedIndex = Math.max(log.hardState.commit, table?.index ?? 0);
  const entries = log.entries.filter(({ index }) => index <= committedIndex);
  return { members: listOf({ from: log.snapshot ?? "first entry", entries, table }), memberId: log.memberId };
}
