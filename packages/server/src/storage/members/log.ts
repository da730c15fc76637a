/** Reads what the raft snapshot and the log of a member say about its cluster. */
import { systemClock } from "../../lib/clock.ts";
import { silentLogger } from "../../lib/log.ts";
import { Metadata } from "../../pb/etcdserverpb.ts";
import { type Entry, EntryType, type HardState, type Snapshot } from "../../pb/raftpb.ts";
import type { DataDirPaths } from "../data-dir/data-dir.ts";
import { requestOf } from "../schema/requests.ts";
import { SnapStore } from "../snap/index.ts";
import { skimWal, validSnapshots } from "../wal/open.ts";

export interface ClusterLog {
  readonly memberId: bigint;
  readonly clusterId: bigint;
  /** The raft snapshot from which the member would start. */
  readonly snapshot: Snapshot | undefined;
  /** All entries after the snapshot. Clients' requests of the v3 API have no data here. */
  readonly entries: readonly Entry[];
  readonly hardState: HardState;
}

/** Takes no lock and writes nothing. Throws WalError if the log is missing or damaged. */
export async function readClusterLog({
  snapDir,
  walDir,
}: Pick<DataDirPaths, "snapDir" | "walDir">): Promise<ClusterLog> {
  const snaps = new SnapStore({ dir: snapDir, clock: systemClock, logger: silentLogger, isReadOnly: true });
  const snapshot = await snaps.loadNewestAvailable(await validSnapshots(walDir));
  const start = snapshot?.metadata ?? { index: 0, term: 0 };
  const { metadata, entries, hardState } = await skimWal(walDir, start, concernsCluster);
  const { nodeId: memberId, clusterId } = Metadata.decode(metadata);
  return { memberId, clusterId, snapshot, entries, hardState };
}

function concernsCluster(entry: Entry): boolean {
  if (entry.type !== EntryType.EntryNormal) return true;
  const { v2, clusterMemberAttrSet, clusterVersionSet, downgradeInfoSet, downgradeVersionTest } =
    requestOf(entry) ?? {};
  return (v2 ?? clusterMemberAttrSet ?? clusterVersionSet ?? downgradeInfoSet ?? downgradeVersionTest) !== undefined;
}
