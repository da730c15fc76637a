/**
 * storage: the files of a member. `wal` and `snap` use etcd's formats, `backend` is the LMDB database, `bolt` reads and
 * writes etcd's `.db`, `schema` encodes the rows, and `offline` holds etcdutl's operations on a stopped member.
 */
export * from "./backend/index.ts";
export * from "./bolt/index.ts";
export * from "./schema/index.ts";
export { type DataDirPaths, dataDirPaths, prepareDataDir } from "./data-dir/data-dir.ts";
export { systemFiles, writeFully } from "./file-system.ts";
export { lockDataDir, refuseIfDatabaseInUse } from "./data-dir/lock.ts";
export { writeMigrationNote } from "./data-dir/migration-note.ts";
export * from "./offline/index.ts";
export * from "./snap/index.ts";
export * from "./wal/index.ts";
export { backendMetrics, snapMetrics, walMetrics } from "./metrics.ts";
export * from "./deprecated.ts";
export { summarize } from "./deprecated.ts";
export { waitUntilUnused } from "./data-dir/wait-unused.ts";
