/** Reads the limits of this process, as `ulimit` or systemd have set them. */
import fs from "node:fs";

/** Returns an empty text on a system that lacks the file. */
function textOf(file: string): string {
  try {
    return fs.readFileSync(file, "utf8");
  } catch {
    return "";
  }
}

/** Returns a soft limit; Infinity if there is none, or without /proc. */
export const softLimit = (name: "Max open files" | "Max address space"): number =>
  Number(new RegExp(`^${name}\\s+(\\d+)`, "m").exec(textOf("/proc/self/limits"))?.[1] ?? Number.POSITIVE_INFINITY);

/** Returns the files with the memory limits of a process's cgroup and of its parents, in both versions of cgroups. */
export function memoryLimitFiles(cgroups: string): string[] {
  const version1 = /^\d+:(?:\w+,)*memory(?:,\w+)*:(\/.*)$/m.exec(cgroups)?.[1];
  const parts = (version1 ?? /^0::(\/.*)$/m.exec(cgroups)?.[1])?.replace(/\/$/, "").split("/") ?? [];
  return parts
    .map((_, last) => parts.slice(0, last + 1).join("/"))
    .map((group) =>
      version1 ? `/sys/fs/cgroup/memory${group}/memory.limit_in_bytes` : `/sys/fs/cgroup${group}/memory.max`,
    );
}

let inheritedLimitBytes: number | undefined;

/** Returns the limit of the container or service; Infinity without one. Node misses that of a parent, such as a systemd slice. */
export function memoryLimitBytes(): number {
  const limitIn = (file: string): number => Number(textOf(file)) || Number.POSITIVE_INFINITY;
  inheritedLimitBytes ??= Math.min(...memoryLimitFiles(textOf("/proc/self/cgroup")).map(limitIn));
  return Math.min(inheritedLimitBytes, process.constrainedMemory() || Number.POSITIVE_INFINITY);
}
