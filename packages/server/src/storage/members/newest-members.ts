/** Chooses the members from the log, the raft snapshot and the database, any of which may be lost or outdated. */
import type { Entry, Snapshot } from "../../pb/raftpb.ts";
import type { Member } from "../schema/index.ts";
import type { MemberTable } from "./table.ts";
import { type MemberSources, type Membership, trueMembers } from "./true-members.ts";

/** What is left of a log. */
export interface KnownLog {
  /** The member that has written it. */
  readonly memberId: bigint | undefined;
  /** The entries to apply, in order. Clients' requests may be missing. */
  readonly entries: readonly Entry[];
  /** Returns whether the log has each entry after `after`, and up to `last`. */
  isUnbroken(after: number, last: number): boolean;
}

export interface MemberEvidence {
  readonly log: KnownLog | undefined;
  readonly snapshot: Snapshot | undefined;
  readonly table: MemberTable | undefined;
}

interface Start {
  readonly from: MemberSources["from"];
  readonly index: number;
}

const NO_LOG: KnownLog = { memberId: undefined, entries: [], isUnbroken: () => false };

/** Starts from the most reliable source that, together with the log, is as new as each of the others. */
export function newestMembers({ log = NO_LOG, snapshot, table }: MemberEvidence): Membership {
  const { entries, memberId } = log;
  const reaches = (start: Start, index: number): boolean => index <= start.index || log.isUnbroken(start.index, index);
  const starts: Start[] = [];
  if (log.isUnbroken(0, 1)) starts.push({ from: "first entry", index: 0 });
  if (snapshot?.data?.length) starts.push({ from: snapshot, index: snapshot.metadata.index });
  const start = starts.find((each) => starts.every(({ index }) => reaches(each, index)));
  if (!start) return trueMembers({ from: "table", entries, table });
  if (!table || !listsMember(table, memberId) || reaches(start, table.index))
    return trueMembers({ from: start.from, entries, table });
  const earlier = trueMembers({
    from: start.from,
    entries: entries.filter(({ index }) => index <= table.index),
    table,
  });
  return trueMembers({ from: "table", entries, table: correctedBy(earlier, table) });
}

/** The indexes of another cluster's database, such as one from before a restore, say nothing about this log. */
const listsMember = ({ members, removed }: MemberTable, id: bigint | undefined): boolean =>
  id === undefined ? members.size > 0 : members.has(id) || removed.has(id);

/** Replaces the rows that etcd has never updated, and leaves out those that a restore by etcd 3.4 has kept. */
function correctedBy(earlier: Membership, table: MemberTable): MemberTable {
  const kept = [...earlier.members.values()].filter(({ id }) => !table.removed.has(id));
  const rows = [...table.members.values()].flatMap((row): Member[] => {
    const known = earlier.members.get(row.id);
    // A member publishes its client URLs at each start.
    if (known) return [row.clientUrls.length === 0 && known.clientUrls.length > 0 ? known : row];
    if (table.voters.includes(row.id)) return [row];
    const isTaken = kept.some(({ peerUrls }) => peerUrls.some((url) => row.peerUrls.includes(url)));
    return isTaken || (table.voters.length > 0 && !row.isLearner) ? [] : [row];
  });
  return { ...table, members: new Map([...kept, ...rows].map((member) => [member.id, member])) };
}
