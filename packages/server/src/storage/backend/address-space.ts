/** Checks that a database can be mapped, because lmdb ends the process with SIGSEGV if it fails to open one. */
import fs from "node:fs";
import { humanBytes } from "../../lib/go-format.ts";
import { softLimit } from "../../lib/process-limits.ts";

/** What LMDB allocates beside the map, such as its lock file and its list of dirty pages. */
const MARGIN_BYTES = 8 * 1024 * 1024;

/** Throws if a map of `bytes` would exceed `ulimit -v`. All threads share the map of a file, so only the first needs room. */
export function requireAddressSpace(file: string, bytes: number): void {
  const limitBytes = softLimit("Max address space");
  if (limitBytes === Number.POSITIVE_INFINITY) return;
  if (fs.readFileSync("/proc/self/maps", "utf8").includes(` ${fs.realpathSync(file)}\n`)) return;

  const usedKiB = /^VmSize:\s+(\d+)/m.exec(fs.readFileSync("/proc/self/status", "utf8"))?.[1] ?? 0;
  const leftBytes = limitBytes - 1024 * Number(usedKiB);
  if (leftBytes >= bytes + MARGIN_BYTES) return;
  throw new Error(
    `cannot allocate memory: ${file} needs ${humanBytes(bytes)} of address space, and ${humanBytes(leftBytes)} are left. ` +
      "Raise `ulimit -v`, or LimitAS in a systemd unit",
  );
}
