// The disk of a member, as every command must understand it. Only etcd-ts reports it, and raises NOSPACE for it.
import { humanBytes } from "@etcd-ts/cli";
import type { Metrics } from "./metrics.ts";

export const FREE_METRIC = "etcd_ts_disk_free_bytes";
export const FILE_METRIC = "etcd_ts_database_file_bytes";
/** The most that etcd-ts keeps free for its log: docs/reference/maintenance.md. */
const LOG_RESERVE_BYTES = 64 * 2 ** 20;

export interface Disk {
  readonly freeBytes: number;
  /** Size of the database file. */
  readonly fileBytes: number;
}

/** Returns undefined if the member does not report its free space. */
export function diskOf(metrics: Metrics | undefined): Disk | undefined {
  const [freeBytes, fileBytes] = [metrics?.value(FREE_METRIC), metrics?.value(FILE_METRIC)];
  return freeBytes === undefined || fileBytes === undefined || !Number.isFinite(freeBytes)
    ? undefined
    : { freeBytes, fileBytes };
}

export const isNearlyFull = ({ freeBytes, fileBytes }: Disk): boolean => freeBytes < fileBytes / 2;

/** Returns false if this disk has too much room to be the cause of NOSPACE. */
export const mayRaiseAlarm = (disk: Disk | undefined): disk is Disk =>
  disk !== undefined && (isNearlyFull(disk) || disk.freeBytes < LOG_RESERVE_BYTES);

export const diskText = (disk: Disk | undefined): string =>
  disk
    ? `its disk has ${humanBytes(disk.freeBytes)} free beside a database file of ${humanBytes(disk.fileBytes)}`
    : "the free space of its disk is unknown";

export const DISK_ADVICE =
  "etcd-ts also raises NOSPACE when the disk of its data directory or of its --wal-dir is nearly full. " +
  "Free space there or enlarge the disk, and then run `etcdctl alarm disarm`";
