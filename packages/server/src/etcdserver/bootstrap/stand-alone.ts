/** `--force-new-cluster`: continues with one member and its data after the other members were lost. */
import { hexId } from "../../lib/bytes.ts";
import { encodeConfChangeContext, type Member, storedMembers, storedV2Store } from "../../membership/index.ts";
import {
  ConfChange,
  ConfChangeType,
  type ConfState,
  Entry,
  EntryType,
  type HardState,
  type Snapshot,
} from "../../pb/raftpb.ts";
import { emptyConfState } from "../../raft/index.ts";
import { compareIds, decodeV2Store, encodeV2Store, readConsistentIndex, type Wal } from "../../storage/index.ts";
import type { BootstrapDeps } from "./bootstrap.ts";
import type { RaftDisk } from "../consensus/raft-loop.ts";

export type StandAloneDeps = Pick<BootstrapDeps, "backend" | "config" | "logger">;

export function confStateOf(members: readonly Member[]): ConfState {
  const idsOf = (isLearner: boolean) => members.filter((member) => member.isLearner === isLearner).map(({ id }) => id);
  return { ...emptyConfState(), voters: idsOf(false), learners: idsOf(true) };
}

/**
 * Replaces a log that ends before the backend's applied index with a snapshot at that index. This is safe only for the
 * last remaining member, because other members might rely on the missing entries.
 */
export async function replaceLog(
  { backend, config, logger }: StandAloneDeps,
  from: { readonly disk: RaftDisk; readonly hardState: HardState; readonly nodeId: bigint },
): Promise<{ readonly snapshot: Snapshot; readonly hardState: HardState }> {
  const { disk, hardState, nodeId } = from;
  const applied = readConsistentIndex(backend);
  const { index } = applied;
  // etcd 3.4 does not store the term.
  const term = applied.term || Math.max(1, hardState.term);
  let members = storedMembers(backend);
  let data = storedV2Store(backend);
  if (!members.some(({ id }) => id === nodeId)) {
    // The database is another member's. Adding this one beside it would be refused if both have the same peer URL.
    const content = decodeV2Store(data);
    const removed = new Set([...content.removed, ...members.map(({ id }) => id)].filter((id) => id !== nodeId));
    const self = {
      id: nodeId,
      name: config.name,
      peerUrls: config.advertisePeerUrls,
      clientUrls: [],
      isLearner: false,
    };
    members = [self];
    data = encodeV2Store({ ...content, members: new Map([[nodeId, self]]), removed });
  }
  const snapshot = { data, metadata: { index, term, confState: confStateOf(members) } };
  const state = { term: Math.max(term, hardState.term), vote: 0n, commit: index };
  await disk.saveSnapshot(snapshot, state, []);
  logger.warn("replaced a write-ahead log that ends before the backend's index", {
    "consistent-index": index,
    "wal-commit-index": hardState.commit,
  });
  return { snapshot, hardState: state };
}

function isRemovalOf(id: bigint, { type, data }: Entry): boolean {
  const change = type === EntryType.EntryConfChange && data ? ConfChange.decode(data) : undefined;
  return change?.type === ConfChangeType.ConfChangeRemoveNode && change.nodeId === id;
}

/**
 * Commits the log, and appends committed changes that remove all other members. This member then continues alone, with
 * its data and IDs.
 *
 * etcd drops the entries after the commit index. But that index is not synced before a write is acknowledged, so it
 * does not tell which writes were. The callers of the other entries got no result, and must expect either.
 */
export async function standAlone(
  deps: StandAloneDeps,
  wal: Wal,
  from: {
    readonly hardState: HardState;
    readonly entries: Entry[];
    readonly snapshot: Snapshot | undefined;
    readonly nodeId: bigint;
    readonly clusterId: bigint;
    readonly consistentIndex: number;
  },
): Promise<{ hardState: HardState; entries: Entry[] }> {
  const { logger } = deps;
  const { hardState, snapshot, nodeId } = from;
  const knownCommit = Math.max(hardState.commit, from.consistentIndex);
  // The member must outlast its own removal, after which it has acknowledged nothing.
  const removal = from.entries.findIndex((entry) => entry.index > knownCommit && isRemovalOf(nodeId, entry));
  const entries = removal < 0 ? from.entries : from.entries.slice(0, removal);
  const commit = Math.max(knownCommit, entries.at(-1)?.index ?? snapshot?.metadata.index ?? 0);
  const dropped = from.entries.length - entries.length;
  if (dropped > 0) {
    logger.info("discarding uncommitted WAL entries", {
      "entry-index": from.entries[entries.length]?.index,
      "commit-index-from-wal": commit,
      "number-of-discarded-entries": dropped,
    });
  }
  const { voters = [], learners: snapshotLearners = [] } = snapshot?.metadata.confState ?? {};
  const ids = new Set<bigint>([...voters, ...snapshotLearners]);
  const learners = new Set<bigint>(snapshotLearners);
  for (const entry of entries) {
    if (entry.type !== EntryType.EntryConfChange || !entry.data) continue;
    const change = ConfChange.decode(entry.data);
    if (change.type === ConfChangeType.ConfChangeUpdateNode) continue;
    const isRemoval = change.type === ConfChangeType.ConfChangeRemoveNode;
    const isRefused = isRemoval && ![...ids].some((id) => id !== change.nodeId && !learners.has(id));
    if (isRefused) continue;
    if (isRemoval) ids.delete(change.nodeId);
    else ids.add(change.nodeId);
    if (change.type === ConfChangeType.ConfChangeAddLearnerNode) learners.add(change.nodeId);
    else learners.delete(change.nodeId);
  }
  let index = commit;
  const appended: Entry[] = [];
  const append = (change: Parameters<typeof ConfChange.encode>[0]) => {
    index++;
    appended.push(
      Entry.create({ term: hardState.term, index, type: EntryType.EntryConfChange, data: ConfChange.encode(change) }),
    );
  };
  // This member must become a voter first, because raft refuses to remove the last one.
  if (!ids.has(nodeId) || learners.has(nodeId)) {
    const isPromote = ids.has(nodeId);
    const peerUrls = isPromote ? [] : deps.config.advertisePeerUrls;
    const member = { id: nodeId, name: "", peerUrls, clientUrls: [], isLearner: false };
    const context = encodeConfChangeContext({ member, isPromote });
    append({ id: 0n, type: ConfChangeType.ConfChangeAddNode, nodeId, context });
  }
  for (const id of [...ids].sort(compareIds)) {
    if (id !== nodeId) append({ id: 0n, type: ConfChangeType.ConfChangeRemoveNode, nodeId: id });
  }
  const newHardState = { ...hardState, commit: index };
  await wal.save(newHardState, appended);
  logger.info("forcing restart member", {
    "cluster-id": hexId(from.clusterId),
    "local-member-id": hexId(nodeId),
    "wal-commit-index": hardState.commit,
    "commit-index": index,
  });
  return { hardState: newHardState, entries: [...entries, ...appended] };
}
