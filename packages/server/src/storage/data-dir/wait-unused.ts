/** Waits for members to stop, before a command that needs their files. */
import path from "node:path";
import { systemClock } from "../../lib/clock.ts";
import { dataDirPaths } from "./data-dir.ts";
import { DataDirLockedError, refuseIfInUse } from "./lock.ts";

const POLL_INTERVAL_MS = 100;

export interface WaitOptions {
  /** For all paths together. */
  readonly timeoutMs: number;
  /** Called once for each path that is in use. */
  readonly onWait?: ((reason: string) => void) | undefined;
}

/**
 * Resolves when no process uses the members, or when the time is up. Takes no lock.
 * @param paths data directories, or databases in them; other paths are ignored
 */
export async function waitUntilUnused(paths: readonly string[], { timeoutMs, onWait }: WaitOptions): Promise<void> {
  const deadlineMs = systemClock.monotonicMs() + timeoutMs;
  for (const given of paths) {
    const isDatabase = path.resolve(given, "..").endsWith(`${path.sep}${path.join("member", "snap")}`);
    const dataDir = isDatabase ? path.resolve(given, "../../..") : given;
    let reason = await reasonInUse(dataDir);
    if (reason !== undefined) onWait?.(reason);
    while (reason !== undefined && systemClock.monotonicMs() < deadlineMs) {
      await systemClock.sleep(Math.min(POLL_INTERVAL_MS, deadlineMs - systemClock.monotonicMs()));
      reason = await reasonInUse(dataDir);
    }
  }
}

async function reasonInUse(dataDir: string): Promise<string | undefined> {
  try {
    await refuseIfInUse(dataDirPaths(dataDir));
    return undefined;
  } catch (error) {
    // Any other problem with the path is for the command to report.
    return error instanceof DataDirLockedError ? error.message : undefined;
  }
}
