/** Decides whether a job beside which a member may run can use the blocks that ext4 reserves for root. */
import fs from "node:fs";
import { diskSpaceOf } from "./free-space.ts";

const MEMBER_DATABASE = /\/member\/snap\/db(?:\.lmdb)?$|\/[0-9a-f]{16}-[0-9a-f]{16}\.wal$/;

/** Processes and their files come and go during the search. */
function ifPresent<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}

/** Returns whether a process of another user has a member's file open on this disk. It misses those of other containers. */
function hasRunningMember(dir: string): boolean {
  const { dev } = fs.statSync(dir);
  const isOnDisk = (link: string): boolean =>
    ifPresent(() => MEMBER_DATABASE.test(fs.readlinkSync(link)) && fs.statSync(link).dev === dev) ?? false;
  const isMember = (pid: string): boolean =>
    fs.statSync(`/proc/${pid}`).uid !== process.geteuid?.() &&
    fs.readdirSync(`/proc/${pid}/fd`).some((descriptor) => isOnDisk(`/proc/${pid}/fd/${descriptor}`));
  const pids = ifPresent(() => fs.readdirSync("/proc")) ?? [];
  return pids.some((pid) => /^\d+$/.test(pid) && ifPresent(() => isMember(pid)));
}

/**
 * Returns a function for the free space of a disk. It counts root's reserve unless an etcd of another user runs there,
 * which would find its disk full. It looks once for each folder.
 */
export function spareBytesReader(): (dir: string) => number {
  const isInUse = new Map<string, boolean>();
  return (dir) => {
    const space = diskSpaceOf(dir);
    if (!space) return Number.POSITIVE_INFINITY;
    if (space.freeBytes > space.sharedBytes && !isInUse.has(dir)) isInUse.set(dir, hasRunningMember(dir));
    return isInUse.get(dir) ? space.sharedBytes : space.freeBytes;
  };
}
