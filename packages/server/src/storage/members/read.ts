/** Reads the true members from a data directory or a snapshot file. Takes no lock and writes nothing. */
import type { MemberDirs } from "../convert/member-dir.ts";
import { kindOfFile, openStore } from "../convert/store.ts";
import { pathsToRead } from "../data-dir/data-dir.ts";
import { compareIds, type Member } from "../schema/index.ts";
import { type ClusterLog, type LogFiles, readClusterLog, readOnlySnaps } from "./log.ts";
import { type KnownLog, newestMembers } from "./newest-members.ts";
import { type MemberTable, readMemberTable } from "./table.ts";
import type { Membership } from "./true-members.ts";
import { pathExists } from "../file-system.ts";

export interface MembersOfDataDir {
  /** Ordered by ID. Empty if neither the log nor the database can be read. */
  readonly members: readonly Member[];
  readonly removed: ReadonlySet<bigint>;
  /** The directory's own member. Undefined if the log cannot be read. */
  readonly memberId: bigint | undefined;
  /** The highest index in any of the files. */
  readonly lastIndex: number;
}

const listOf = ({ members }: Membership): Member[] => [...members.values()].sort((a, b) => compareIds(a.id, b.id));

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
  listOf(newestMembers({ log: undefined, snapshot: undefined, table: memberTableOfFile(file) }));

/** Returns the members after the last entry that is known to be committed. */
export function membersOfDataDir({ dataDir, walDir }: MemberDirs): Promise<MembersOfDataDir> {
  const paths = pathsToRead(dataDir, walDir);
  return membersOfFiles({ ...paths, database: pathExists(paths.backendFile) ? paths.backendFile : paths.boltFile });
}

type Files = LogFiles & { readonly database: string };

export const membersOfFiles = async (files: Files): Promise<MembersOfDataDir> => (await membersWithLog(files)).found;

/** Also returns what it has read of the WAL, so that the caller need not read that again. */
export async function membersWithLog(
  files: Files,
): Promise<
  Pick<ClusterLog, "snapshot" | "entries"> & { readonly found: MembersOfDataDir; readonly isLogBehind: boolean }
> {
  const table = memberTableOfFile(files.database);
  const log = await readClusterLog(files).catch(() => undefined);
  const snapshot = log
    ? log.snapshot
    : await readOnlySnaps(files.snapDir)
        .newest()
        .catch(() => undefined);
  const firstIndex = snapshot?.metadata.index ?? 0;
  const logIndex = log?.lastIndex ?? firstIndex;
  const tableIndex = table?.index ?? 0;
  const known: KnownLog | undefined = log && {
    memberId: log.memberId,
    entries: log.entries.filter(({ index }) => index <= Math.max(log.hardState.commit, tableIndex)),
    // The reader takes an erased sector for the end of the log.
    isUnbroken: (after, last) => after >= firstIndex && last <= logIndex,
  };
  const membership = newestMembers({ log: known, snapshot, table });
  const found = {
    members: listOf(membership),
    removed: membership.removed,
    memberId: log?.memberId,
    lastIndex: Math.max(logIndex, tableIndex),
  };
  return { found, snapshot, entries: log?.entries ?? [], isLogBehind: log !== undefined && logIndex < tableIndex };
}
