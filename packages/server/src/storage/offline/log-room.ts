/** The disk space that etcd reserves for its log at each start. The log that a restore writes is a sparse file. */
import fs from "node:fs";
import path from "node:path";
import {
  diskSpaceOf,
  freeBytesOf,
  mayExceedFreeSpace,
  sharedBytesOf,
  tryAllocation,
} from "@etcd-ts/formats/disk-space";
import { humanBytes } from "../../lib/go-format.ts";
import type { JobOptions } from "../convert/job.ts";
import { realPath } from "../file-system.ts";
import { SEGMENT_BYTES } from "../wal/types.ts";
import type { Owner } from "./ownership.ts";
import { nearestExisting } from "./space.ts";

/** The current segment, and the next one. */
export const LOG_ROOM_BYTES = 2 * SEGMENT_BYTES;
const FULL_DISK_BYTES = 2 ** 20;

export interface LogPlan extends Pick<JobOptions, "freeBytes"> {
  readonly dataDir: string;
  readonly walDir: string;
  /** The user of etcd, if root restores for another one. */
  readonly owner: Owner | undefined;
  /** What is yet to be written to the disk of `dataDir`. */
  readonly writtenBytes: number;
  /** Files that will be gone when etcd starts. Only those on the disk of the log count. */
  readonly leaving: readonly string[];
  /** Nothing may be written, not even for a moment. */
  readonly isDryRun: boolean;
}

export const diskOf = (file: string): number => fs.statSync(nearestExisting(file)).dev;

/** Under a project quota, a directory reports the size of its project as that of the disk. */
function isInOtherProject(file: string, dir: string): boolean {
  const [own, other] = [file, nearestExisting(dir)].map((each) =>
    diskSpaceOf(fs.statSync(each).isDirectory() ? each : path.dirname(realPath(each))),
  );
  return own !== undefined && !own.isEstimate && own.totalBytes > (other?.totalBytes ?? own.totalBytes);
}

/** Returns the space that a file or a tree takes on the disk of `dir`, and that its deletion would free. */
export function bytesOnDisk(file: string, dir: string): number {
  const stat = fs.statSync(file, { throwIfNoEntry: false });
  if (stat?.dev !== diskOf(dir)) return 0;
  if (!stat.isDirectory()) return stat.nlink > 1 || isInOtherProject(file, dir) ? 0 : stat.blocks * 512;
  const entries = fs.readdirSync(file, { withFileTypes: true }).filter((entry) => !entry.isSymbolicLink());
  return entries.reduce((sum, { name }) => sum + bytesOnDisk(path.join(file, name), dir), 0);
}

/** Returns whether etcd's user can write nothing to a disk, on which root still can. */
export const isFullFor = (owner: Owner | undefined, dir: string): boolean =>
  owner !== undefined && sharedBytesOf(nearestExisting(dir)) < FULL_DISK_BYTES;

export interface LogShortage {
  readonly text: string;
  /** False if only an estimate of the free space shows it. */
  readonly isCertain: boolean;
}

/** Returns why etcd could not start; undefined if it has room, or if that is unknown. */
export function logShortage({
  dataDir,
  walDir,
  owner,
  writtenBytes,
  leaving,
  ...options
}: LogPlan): LogShortage | undefined {
  const disk = nearestExisting(walDir);
  const freeBytes = options.freeBytes?.(disk) ?? (owner ? sharedBytesOf(disk) : freeBytesOf(disk));
  const leavingBytes = leaving.reduce((sum, file) => sum + bytesOnDisk(file, walDir), 0);
  const neededBytes = LOG_ROOM_BYTES + (diskOf(dataDir) === diskOf(walDir) ? writtenBytes : 0) - leavingBytes;
  if (neededBytes <= 0) return undefined;

  const isShort = neededBytes > freeBytes;
  const mayTry = !options.isDryRun && (!isShort || mayExceedFreeSpace(disk));
  const allocation = mayTry ? tryAllocation(disk, neededBytes, owner) : "unknown";
  if (allocation === "fits" || (allocation === "unknown" && !isShort)) return undefined;

  const isCertain = allocation !== "unknown" || !diskSpaceOf(disk)?.isEstimate;
  const limit = allocation === "quota exceeded" ? "disk quota" : "disk";
  const amount = isShort ? `at least ${humanBytes(neededBytes - freeBytes)}` : "the room";
  const lack = `the ${limit} of ${walDir} ${isCertain ? "lacks" : "may lack"} ${amount} for that`;
  return { text: `etcd reserves ${humanBytes(LOG_ROOM_BYTES)} for its WAL at each start, and ${lack}`, isCertain };
}
