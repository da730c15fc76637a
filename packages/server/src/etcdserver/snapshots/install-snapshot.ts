/**
 * Replaces the state of a follower with a snapshot from the leader. The snapshot's `.snap` file and WAL record are
 * already durable, and its database has been received and checked.
 */
import { failpoint } from "../../lib/failpoint.ts";
import { type Cluster, storedV2Store } from "../../membership/index.ts";
import type { Snapshot } from "../../pb/raftpb.ts";
import { readConsistentIndex } from "../../storage/index.ts";
import type { ApplyLoop } from "../apply/apply-loop.ts";
import type { PeerReleases } from "../apply/peer-releases.ts";
import type { Verification } from "../repair/verification.ts";
import type { Snapshotter } from "./snapshotter.ts";
import type { Transport } from "../transport.ts";
import type { ReceivedDatabases } from "./received-databases.ts";
import type { IndexWaiters } from "../consensus/waiters.ts";
import type { Environment } from "../environment.ts";
import type { StateMachine } from "../apply/state-machine.ts";

export interface InstallDeps {
  readonly env: Environment;
  readonly received: Pick<ReceivedDatabases, "install" | "release" | "untilRoom">;
  readonly applied: IndexWaiters;
  readonly transport: Transport;
  readonly state: StateMachine;
  readonly apply: ApplyLoop;
  readonly releases: Pick<PeerReleases, "changed">;
  readonly snapshotter: Snapshotter;
  readonly verification: Pick<Verification, "beforeInstall" | "afterInstall">;
}

export async function installSnapshot({ data, metadata }: Snapshot, deps: InstallDeps): Promise<void> {
  const { applied, apply, snapshotter } = deps;
  const { logger, observer } = deps.env;
  const { alarms, auth, backend, cluster, lessor, store } = deps.state;
  const { index, term, confState } = metadata;
  const fields = {
    "current-snapshot-index": snapshotter.snapshotIndex,
    "current-applied-index": apply.appliedIndex,
    "incoming-leader-snapshot-index": index,
    "incoming-leader-snapshot-term": term,
  };
  logger.info("applying snapshot", fields);
  logger.info("applied incoming Raft snapshot", { "snapshot-index": index });
  observer?.installing?.(true);
  failpoint("applyBeforeOpenSnapshot");
  await store.pause();
  // Not during the reload: a hash that holds the old file cannot end then.
  await deps.received.untilRoom(logger);
  await deps.verification.beforeInstall();
  await store.reload(backend, async () => {
    logger.info("closing old backend file");
    await deps.received.install(index, backend);
    logger.info("closed old backend file");
    logger.info("restoring mvcc store");
  });
  const { index: consistentIndex } = readConsistentIndex(backend);
  logger.info("restored mvcc store", { "consistent-index": consistentIndex });
  const restore = (what: string, read: () => void): void => {
    logger.info(`restoring ${what}`);
    read();
    logger.info(`restored ${what}`);
  };
  // Before the next await, so that no watcher gets the snapshot's events under the old permissions.
  restore("auth store", () => auth.store.reload(backend));
  restore("lease store", () => lessor.reload(backend));
  restore("cluster configuration", () => cluster.recover(data?.length ? data : storedV2Store(backend), backend));
  await deps.received.release(index + 1);
  failpoint("applyAfterOpenSnapshot");
  restore("alarm store", () => alarms.reload(backend));
  apply.restored({ index, confState, consistentIndex });
  snapshotter.installed(index);
  applied.reach(index);
  logger.info("removing old peers from network");
  deps.transport.removeAllPeers();
  logger.info("removed old peers from network");
  logger.info("adding peers from new cluster configuration");
  addPeers(cluster, deps.transport);
  logger.info("added peers from new cluster configuration");
  deps.releases.changed();
  deps.verification.afterInstall();
  observer?.installing?.(false);
  logger.info("applied snapshot", fields);
}

/** Connects the transport to all other members. */
export function addPeers(cluster: Cluster, transport: Transport): void {
  for (const { id, peerUrls } of cluster.members()) if (id !== cluster.localId) transport.addPeer(id, peerUrls);
}
