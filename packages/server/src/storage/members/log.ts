/** Reads what the raft snapshot and the log of a member say about its cluster. */
import fs from "node:fs";
import { systemClock } from "../../lib/clock.ts";
import { silentLogger } from "../../lib/log.ts";
import { Metadata } from "../../pb/etcdserverpb.ts";
import { type Entry, EntryType, type HardState, type Snapshot } from "../../pb/raftpb.ts";
import type { Job } from "../convert/job.ts";
import { systemFiles } from "../file-system.ts";
import type { DataDirPaths } from "../data-dir/data-dir.ts";
import { isKeyRequest, requestOf } from "../schema/requests.ts";
import { isSnapFile, SnapStore } from "../snap/snap-store.ts";
import type { SkimmedEntries } from "../wal/entry-list.ts";
import { listSegments, selectSegments } from "../wal/names.ts";
import { SEGMENT_BYTES, type WalSnapshot } from "../wal/types.ts";
import { skimWal, validSnapshots } from "../wal/open.ts";
import { startingSnapshot, storageVersionIn } from "./without-v2-store.ts";

export interface ClusterLog extends SkimmedEntries {
  readonly memberId: bigint;
  readonly clusterId: bigint;
  /** The raft snapshot from which the member would start. Without data if only the database has the members. */
  readonly snapshot: Snapshot | undefined;
  /** The entries after the snapshot. Clients' requests of the v3 API are not wanted, and empty entries have 0 bytes. */
  readonly entries: readonly Entry[];
  readonly hardState: HardState;
  /** Whether etcd would read discarded entries after the snapshot. Recording the snapshot again hides them. */
  readonly showsDiscarded: boolean;
}

export interface LogFiles extends Pick<DataDirPaths, "snapDir" | "walDir"> {
  /** For a member that need not start again: at its start, etcd also reads the segments before the snapshot. */
  readonly skipsOldSegments?: boolean;
}

export const readOnlySnaps = (dir: string): SnapStore =>
  new SnapStore({ dir, clock: systemClock, logger: silentLogger, isReadOnly: true });

/** Takes no lock and writes nothing. Throws WalError if the log is missing or damaged. */
export async function readClusterLog(files: LogFiles, job?: Job): Promise<ClusterLog> {
  const { snapDir, walDir } = files;
  const snaps = readOnlySnaps(snapDir);
  // The log nearly always confirms the newest file, and is then read only once.
  const log = await snaps
    .newest()
    .then((newest) => readFrom(newest, files, job))
    .catch(() => undefined);
  const storageVersion = storageVersionIn(snapDir);
  if (
    log &&
    startingSnapshot(log.snapshot, log.lastSnapshot, storageVersion) === log.snapshot &&
    (log.snapshot ? log.snapshot.metadata.index <= log.hardState.commit : !fs.readdirSync(snapDir).some(isSnapFile))
  )
    return log;
  const recorded = await validSnapshots(walDir);
  const newestFile = await snaps.loadNewestAvailable(recorded);
  return readFrom(startingSnapshot(newestFile, recorded.at(-1), storageVersion), files, job);
}

async function readFrom(
  snapshot: Snapshot | undefined,
  { walDir, skipsOldSegments }: LogFiles,
  job: Job | undefined,
): Promise<ClusterLog & { readonly lastSnapshot: WalSnapshot | undefined }> {
  const start = snapshot?.metadata ?? { index: 0, term: 0 };
  const all = await listSegments(systemFiles, walDir, silentLogger);
  const recent = selectSegments(all, start.index);
  let doneBytes = 0;
  const isWanted = (entry: Entry): boolean => {
    doneBytes += entry.data?.length ?? 0;
    job?.progress("reading the WAL", doneBytes, SEGMENT_BYTES * recent.length);
    return concernsCluster(entry);
  };
  const segments = skipsOldSegments ? recent : all;
  const { metadata, entries, lastIndex, hardState, end, lastSnapshot } = await skimWal(walDir, start, isWanted, {
    segments,
  });
  const { nodeId: memberId, clusterId } = Metadata.decode(metadata);
  return {
    memberId,
    clusterId,
    snapshot,
    entries,
    lastIndex,
    hardState,
    lastSnapshot,
    showsDiscarded: end.lastDiscardedAfter(start) !== undefined,
  };
}

function concernsCluster(entry: Entry): boolean {
  if (entry.type !== EntryType.EntryNormal || !entry.data?.length) return true;
  if (isKeyRequest(entry.data)) return false;
  const { v2, clusterMemberAttrSet, clusterVersionSet, downgradeInfoSet, downgradeVersionTest } =
    requestOf(entry) ?? {};
  return (v2 ?? clusterMemberAttrSet ?? clusterVersionSet ?? downgradeInfoSet ?? downgradeVersionTest) !== undefined;
}
