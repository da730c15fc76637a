/** Finds out whether a disk has room by allocating it, because statfs(2) does not show most quotas. */
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { errnoCode } from "../go/errno.ts";
import { type Mount, mountOf } from "./mounts.ts";

const TIMEOUT_MS = 30_000;

export type Allocation = "fits" | "quota exceeded" | "disk full" | "unknown";

/** tmpfs is left out, because an allocation there takes that much memory. */
function mayHideLimit({ type, options }: Mount): boolean {
  if (["btrfs", "zfs", "nfs4"].includes(type)) return true;
  return type !== "tmpfs" && options.some((option) => /^(?!no)\w*quota/.test(option));
}

function allocate(descriptor: number, bytes: number, user: { uid?: number; gid?: number }): Allocation {
  // Node has no fallocate(2).
  const { status, stderr } = spawnSync("fallocate", ["-l", String(bytes), "/proc/self/fd/0"], {
    ...user,
    stdio: [descriptor, "ignore", "pipe"],
    env: { PATH: `/usr/bin:/bin:${process.env["PATH"]}`, LC_ALL: "C" },
    timeout: TIMEOUT_MS,
  });
  // The space of a deleted file may be released only later.
  fs.ftruncateSync(descriptor);
  fs.fsyncSync(descriptor);

  if (status === 0) return "fits";
  if (/quota exceeded/i.test(String(stderr))) return "quota exceeded";
  return /no space left/i.test(String(stderr)) ? "disk full" : "unknown";
}

/**
 * Reserves `bytes` in a file without a name, and releases them at once. Does nothing on a disk without quotas.
 * @param owner the user whose quota counts, if root asks for another one
 */
export function tryAllocation(dir: string, bytes: number, owner?: Readonly<Record<"uid" | "gid", number>>): Allocation {
  const mount = mountOf(dir);
  if (!mount || !mayHideLimit(mount)) return "unknown";

  const name = path.join(dir, `.etcd-${crypto.randomUUID()}`);
  try {
    const descriptor = fs.openSync(name, "wx+", 0o600);
    try {
      fs.unlinkSync(name);
      if (owner) fs.fchownSync(descriptor, owner.uid, owner.gid);
      return allocate(descriptor, bytes, owner ? { uid: owner.uid, gid: owner.gid } : {});
    } finally {
      fs.closeSync(descriptor);
    }
  } catch (error) {
    return errnoCode(error) === "EDQUOT" ? "quota exceeded" : "unknown";
  }
}
