/** Starts a member whose raft snapshot has no data, and so no members. */
import { storedMembers, storedV2Store } from "../../membership/index.ts";
import type { Entry, HardState, Snapshot } from "../../pb/raftpb.ts";
import { type Backend, readConsistentIndex } from "../../storage/index.ts";
import type { RaftDisk } from "../consensus/raft-loop.ts";
import { confStateOf } from "./stand-alone.ts";
import { stateAt } from "./starting-point.ts";

interface Start {
  readonly snapshot: Snapshot;
  readonly hardState: HardState;
  readonly entries: Entry[];
}

/**
 * Saves a snapshot at the backend's index, with the backend's members, so that no change of members is applied twice.
 * Changes nothing if the log lacks that entry.
 */
export async function startFromDatabase(backend: Backend, disk: RaftDisk, start: Start): Promise<Start> {
  const { index, term } = readConsistentIndex(backend);
  const count = index - start.snapshot.metadata.index;
  const at = count === 0 ? start.snapshot.metadata : start.entries[count - 1];
  const data = storedV2Store(backend);
  if (!at || (count > 0 && at.term !== term)) return { ...start, snapshot: { ...start.snapshot, data } };
  const snapshot = { data, metadata: { index, term: at.term, confState: confStateOf(storedMembers(backend)) } };
  const hardState = { ...stateAt(snapshot, start.hardState), commit: Math.max(start.hardState.commit, index) };
  await disk.saveSnapshot(snapshot, hardState, []);
  return { snapshot, hardState, entries: start.entries.slice(count) };
}
