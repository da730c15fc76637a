/**
 * Tells the members of a cluster from the files of one member. The database alone cannot: etcd 3.5.1 to 3.5.19 never
 * updates a row of its bucket `members`, and a restore by etcd 3.4 keeps the rows of the old cluster.
 */
import { EMPTY_BYTES } from "../../lib/bytes.ts";
import { ConfChange, ConfChangeType, type Entry, EntryType, type Snapshot } from "../../pb/raftpb.ts";
import { decodeConfChangeContext, decodeV2Store, isStarted, type Member } from "../schema/index.ts";
import { clusterChangeOf } from "../schema/requests.ts";
import { refusalOfConfChange } from "./refusal.ts";
import type { MemberTable } from "./table.ts";

export interface MemberSources {
  /** Where the entries continue from: a raft snapshot, the empty cluster before entry 1, or the table. */
  readonly from: Snapshot | "first entry" | "table";
  /** The entries to apply, in order. Those that `from` includes are skipped, and clients' requests may be missing. */
  readonly entries: readonly Entry[];
  readonly table?: MemberTable | undefined;
}

export interface Membership {
  readonly members: Map<bigint, Member>;
  readonly removed: Set<bigint>;
}

/** Returns the members after the entries, without the changes that the cluster has refused. */
export function trueMembers({ from, entries, table }: MemberSources): Membership {
  const { index, ...state } =
    // Only the table has the members of a snapshot without data.
    typeof from === "object" && from.data?.length
      ? ofSnapshot(from)
      : ofTable(from === "first entry" ? undefined : table);
  const { members } = state;
  for (const entry of entries) {
    if (entry.index <= index) continue;
    if (entry.type === EntryType.EntryConfChange) {
      const change = ConfChange.decode(entry.data ?? EMPTY_BYTES);
      if (!refusalOfConfChange(state, change, learnersMaxFor(change.nodeId, entry, table))) apply(state, change);
      continue;
    }
    const change = clusterChangeOf(entry);
    if (change?.kind !== "attributes") continue;
    const member = members.get(change.memberId);
    if (member) members.set(member.id, { ...member, ...change.attributes });
  }
  for (const { id, name, clientUrls } of table?.members.values() ?? []) {
    const member = members.get(id);
    if (member && !isStarted(member)) members.set(id, { ...member, name, clientUrls });
  }
  return state;
}

/**
 * No file has `--max-learners`. A database that has applied an addition shows whether it was accepted. Without one, the
 * learner is listed, which changes no quorum.
 */
function learnersMaxFor(id: bigint, { index }: Entry, table: MemberTable | undefined): number {
  const isAbsent = table && index <= table.index && !table.members.has(id) && !table.removed.has(id);
  return isAbsent ? 1 : Number.POSITIVE_INFINITY;
}

function ofSnapshot({ data, metadata: { index, confState } }: Snapshot): Membership & { index: number } {
  const content = data && decodeV2Store(data);
  const members = new Map(content?.members);
  // Raft's own lists decide. etcd 3.6 copies these records from the database, and `member update` marks a learner as a voter.
  for (const [id, member] of members) {
    const isLearner = confState.learners.includes(id);
    if (isLearner || confState.voters.includes(id)) members.set(id, { ...member, isLearner });
    else if (confState.voters.length > 0) members.delete(id);
  }
  return { index, members, removed: new Set(content?.removed) };
}

function ofTable(table: MemberTable | undefined): Membership & { index: number } {
  const removed = new Set(table?.removed);
  const rows = [...(table?.members.values() ?? [])].filter(({ id }) => !removed.has(id));
  const voters = rows.filter(({ id }) => table?.voters.includes(id));
  const urlsOfVoters = new Set(voters.flatMap(({ peerUrls }) => peerUrls));
  const members = new Map<bigint, Member>();
  for (const row of rows) {
    if (voters.includes(row)) members.set(row.id, { ...row, isLearner: false });
    else if (table?.learners.includes(row.id)) members.set(row.id, { ...row, isLearner: true });
    // The voters may be those from before a restore, so only a URL that one of them has proves a row outdated.
    else if (!row.peerUrls.some((url) => urlsOfVoters.has(url))) members.set(row.id, row);
  }
  return { index: table?.index ?? 0, members, removed };
}

function apply({ members, removed }: Membership, { type, nodeId, context = EMPTY_BYTES }: ConfChange): void {
  if (type === ConfChangeType.ConfChangeRemoveNode) {
    const voters = [...members.values()].filter(({ isLearner }) => !isLearner);
    // Raft refuses to remove its last voter.
    if (voters.length === 1 && voters[0]?.id === nodeId) return;
    members.delete(nodeId);
    removed.add(nodeId);
    return;
  }
  const { member, isPromote } = decodeConfChangeContext(context);
  const known = members.get(nodeId);
  if (!known) members.set(nodeId, member);
  else members.set(nodeId, isPromote ? { ...known, isLearner: false } : { ...known, peerUrls: member.peerUrls });
}
