// Snapshots for followers that are too far behind the log.
import { equalBytes } from "../../lib/bytes.ts";
import type { Message } from "../../pb/raftpb.ts";
import type { SnapshotStream } from "../api-types.ts";
import type { ApplyLoop } from "../apply/apply-loop.ts";
import type { Maintenance } from "../services/maintenance.ts";
import type { IndexWaiters } from "../consensus/waiters.ts";
import type { StateMachine } from "../apply/state-machine.ts";

interface RaftSnapshotSource extends Pick<StateMachine, "cluster"> {
  readonly applied: IndexWaiters;
  readonly apply: ApplyLoop;
  readonly maintenance: Maintenance;
}

/** Returns the database, and raft's message with the index, configuration and members that match it exactly. */
export async function openRaftSnapshot(
  message: Message,
  { applied, apply, cluster, maintenance }: RaftSnapshotSource,
): Promise<{ readonly message: Message } & SnapshotStream> {
  for (;;) {
    const confState = apply.confState;
    const data = cluster.v2StoreBytes();
    const { applied: at, ...image } = await maintenance.openImage({ isBackground: true });
    try {
      // After a restart, the database is ahead of the in-memory members until the log has been replayed.
      await applied.wait(at.index);
    } catch (error) {
      await image.close();
      throw error;
    }
    // If the membership has not changed since this iteration began, it matches the database.
    if (confState === apply.confState && equalBytes(data, cluster.v2StoreBytes())) {
      return { ...image, message: { ...message, snapshot: { data, metadata: { ...at, confState } } } };
    }
    await image.close();
  }
}
