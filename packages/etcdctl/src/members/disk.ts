// The disks of a member, as every command must understand them. Only etcd-ts reports them.
import { humanBytes } from "@etcd-ts/cli";
import type { Metrics } from "./metrics.ts";

export const FILE_METRIC = "etcd_ts_database_file_bytes";
const METRICS = [
  { holds: "database", free: "etcd_ts_disk_free_bytes", reserve: "etcd_ts_disk_reserve_bytes" },
  { holds: "WAL", free: "etcd_ts_wal_disk_free_bytes", reserve: "etcd_ts_wal_disk_reserve_bytes" },
] as const;

export interface Disk {
  readonly holds: (typeof METRICS)[number]["holds"];
  readonly freeBytes: number;
  /** With less free space than this, the member refuses writes. 0 if it reports none. */
  readonly reserveBytes: number;
  /** Size of the database file. */
  readonly fileBytes: number;
  /** The name of the metric with the free space. */
  readonly metric: string;
}

/** Returns the disks whose free space the member reports. */
export const disksOf = (metrics: Metrics | undefined): readonly Disk[] =>
  METRICS.map(({ holds, free, reserve }) => ({
    holds,
    freeBytes: metrics?.value(free) ?? Number.NaN,
    reserveBytes: metrics?.value(reserve) ?? 0,
    fileBytes: metrics?.value(FILE_METRIC) ?? 0,
    metric: free,
  })).filter(({ freeBytes }) => Number.isFinite(freeBytes));

export const diskText = ({ holds, freeBytes }: Disk): string =>
  `the disk of its ${holds} has ${humanBytes(freeBytes)} free`;

export const isShort = ({ freeBytes, reserveBytes }: Disk): boolean => freeBytes < reserveBytes;

/** Describes the short one of a member's `disks`, and tells whether the database can make up for what is missing. */
export const shortageOf = (member: string, disk: Disk, disks: readonly Disk[]) => ({
  text:
    `${member} refuses writes, because ${diskText(disk)} and needs ${humanBytes(disk.reserveBytes)}. ` +
    "Free space there or enlarge the disk, and it accepts writes again by itself",
  // The database's reserve shrinks with it. The log gains only if it shares the database's disk, which is then as full.
  canShrinkEnough:
    disk.holds === "database" ||
    (disk.freeBytes + disk.fileBytes > disk.reserveBytes &&
      disks.every(({ freeBytes }) => freeBytes < disk.reserveBytes)),
});
