/** The settings that a start logs. */
import os from "node:os";
import { type Config, electionTimeoutMs } from "../config/index.ts";
import { goDuration } from "../lib/go-format.ts";
import type { LogFields } from "../lib/log.ts";
import { ETCD_VERSION, OWN_VERSION } from "../lib/version.ts";
import { dataDirPaths, walExists } from "../storage/index.ts";

export function urlFields(config: Config): LogFields {
  return {
    "initial-advertise-peer-urls": config.advertisePeerUrls,
    "listen-peer-urls": config.listenPeerUrls,
    "advertise-client-urls": config.advertiseClientUrls,
    "listen-client-urls": config.listenClientUrls,
    "listen-metrics-urls": config.listenMetricsUrls,
  };
}

/** Returns the effective configuration, with the field names of etcd's log. */
export async function configFields(config: Config): Promise<LogFields> {
  const { memberDir, walDir } = dataDirPaths(config.dataDir, config.walDir);
  const interval = config.autoCompactionMode === "periodic" ? goDuration(config.autoCompactionRetention) : "";
  return {
    "etcd-version": ETCD_VERSION,
    "git-sha": `etcd-ts-${OWN_VERSION}`,
    "go-version": `node${process.versions.node}`,
    "go-os": process.platform,
    "go-arch": process.arch === "x64" ? "amd64" : process.arch,
    "max-cpu-set": os.availableParallelism(),
    "max-cpu-available": os.cpus().length,
    "member-initialized": await walExists(walDir),
    name: config.name,
    "data-dir": config.dataDir,
    "wal-dir": config.walDir ?? "",
    "wal-dir-dedicated": config.walDir ?? "",
    "member-dir": memberDir,
    "force-new-cluster": config.forceNewCluster,
    "heartbeat-interval": goDuration(config.tickMs),
    "election-timeout": goDuration(electionTimeoutMs(config)),
    "initial-election-tick-advance": config.initialElectionTickAdvance,
    "snapshot-count": config.snapshotCount,
    "max-wals": config.maxWalFiles,
    "max-snapshots": config.maxSnapshotFiles,
    "snapshot-catchup-entries": config.snapshotCatchupEntries,
    ...urlFields(config),
    cors: config.cors,
    "host-whitelist": config.hostWhitelist,
    "initial-cluster": config.initialClusterText,
    "initial-cluster-state": config.isNewCluster ? "new" : "existing",
    "initial-cluster-token": config.initialClusterToken,
    "quota-backend-bytes": config.quotaBackendBytes,
    "max-request-bytes": config.maxRequestBytes,
    "max-concurrent-streams": config.maxConcurrentStreams,
    "pre-vote": config.preVote,
    "initial-corrupt-check": config.initialCorruptCheck,
    "corrupt-check-time-interval": goDuration(config.corruptCheckIntervalMs),
    "compact-check-time-enabled": config.compactHashCheck,
    "compact-check-time-interval": goDuration(config.compactHashCheckIntervalMs),
    "auto-compaction-mode": config.autoCompactionMode,
    "auto-compaction-retention": interval || String(config.autoCompactionRetention),
    "auto-compaction-interval": interval,
    "discovery-url": config.discoveryUrl,
    "discovery-proxy": "",
    "downgrade-check-interval": goDuration(config.downgradeCheckIntervalMs),
  };
}
