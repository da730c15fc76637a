/** The disk space that etcd reserves for its log at each start. The log that a restore writes is a sparse file. */
import fs from "node:fs";
import path from "node:path";
import { freeBytesOf, sharedBytesOf } from "@etcd-ts/formats/disk-space";
import { humanBytes } from "../../lib/go-format.ts";
import type { JobOptions } from "../convert/job.ts";
import { SEGMENT_BYTES } from "../wal/types.ts";
import type { Owner } from "./ownership.ts";
import { nearestExisting } from "./space.ts";

/** The current segment, and the next one. */
const LOG_ROOM_BYTES = 2 * SEGMENT_BYTES;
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
}

const diskOf = (file: string): number => fs.statSync(nearestExisting(file)).dev;

/** Returns the space that a file or a tree takes on the disk of `dir`, and that its deletion would free. */
export function bytesOnDisk(file: string, dir: string): number {
  const stat = fs.statSync(file, { throwIfNoEntry: false });
  if (stat?.dev !== diskOf(dir)) return 0;
  if (!stat.isDirectory()) return stat.nlink > 1 ? 0 : stat.blocks * 512;
  const entries = fs.readdirSync(file, { withFileTypes: true }).filter((entry) => !entry.isSymbolicLink());
  return entries.reduce((sum, { name }) => sum + bytesOnDisk(path.join(file, name), dir), 0);
}

/** Returns whether etcd's user can write nothing to a disk, on which root still can. */
export const isFullFor = (owner: Owner | undefined, dir: string): boolean =>
  owner !== undefined && sharedBytesOf(nearestExisting(dir)) < FULL_DISK_BYTES;

/** Returns how many bytes must be freed before etcd can start; 0 if the free space is unknown. */
export function logShortage({ dataDir, walDir, owner, writtenBytes, leaving, ...options }: LogPlan): number {
  const disk = nearestExisting(walDir);
  const freeBytes = options.freeBytes?.(disk) ?? (owner ? sharedBytesOf(disk) : freeBytesOf(disk));
  const neededBytes = LOG_ROOM_BYTES + (diskOf(dataDir) === diskOf(walDir) ? writtenBytes : 0);
  return Math.max(
    0,
    leaving.reduce((rest, file) => rest - bytesOnDisk(file, walDir), neededBytes - freeBytes),
  );
}

export const shortageText = (walDir: string, lackingBytes: number): string =>
  `etcd reserves ${humanBytes(LOG_ROOM_BYTES)} for its log at each start, and the disk of ${walDir} lacks at least ${humanBytes(lackingBytes)} for that`;
