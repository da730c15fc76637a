/** Operations of etcdutl on a stopped member: snapshots, defragmentation, migration, checks, backups, hashes. */
export { ETCD_VERSION } from "../../lib/version.ts";
export { type BackupOptions, backupDataDir } from "./backup.ts";
export { type SnapshotStatus, snapshotStatus } from "./database-file.ts";
export { type DefragOptions, type DefragResult, defragDataDir } from "./defrag.ts";
export { isSystemError, NoDatabaseError, OfflineError, OfflineFatal, offlineErrorText } from "./errors.ts";
export { snapshotHashKv } from "./hash-kv.ts";
export { importBolt, importBoltInWorker } from "./import.ts";
export { type Copy, type CopyProblem, type Inspected, inspectDataDirs } from "./inspect.ts";
export type { JobOptions, Progress } from "./job.ts";
export { type BackendKind, indexOfDatabase } from "./member-dir.ts";
export {
  type EngineMigration,
  type MigrateEngineOptions,
  type MigrateVersionOptions,
  migrateEngine,
  migrateVersion,
  parseTargetVersion,
  type VersionMigration,
} from "./migrate.ts";
export { parseInitialCluster } from "./initial-cluster.ts";
export { type Restored, type RestoreOptions, restoreSnapshot } from "./restore.ts";
export { type ClusterRestoreOptions, type RestoredCluster, restoreCluster } from "./restore-cluster.ts";
export { type Saved, type SaveOptions, saveSnapshot } from "./save.ts";
export { findV2Content, type V2Content as FoundV2Content } from "./v2-content.ts";
export { type Finding, type Verdict, type Verified, type VerifyOptions, verifyDataDir } from "./verify/index.ts";
