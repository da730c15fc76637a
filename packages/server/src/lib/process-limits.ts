/** Reads the limits of this process, as `ulimit` or systemd have set them. */
import fs from "node:fs";

/** Returns a soft limit, which may be infinite; undefined without /proc. */
export function softLimit(name: "Max open files" | "Max address space"): number | undefined {
  try {
    const limit = new RegExp(`^${name}\\s+(\\d+)`, "m").exec(fs.readFileSync("/proc/self/limits", "utf8"))?.[1];
    return limit === undefined ? Number.POSITIVE_INFINITY : Number(limit);
  } catch {
    return undefined;
  }
}
