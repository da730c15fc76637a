/**
 * Hands the leadership over while the leader's own disk hangs or is full. Such a leader still sends heartbeats, and its
 * followers commit without it. But it applies nothing, so it can neither renew nor expire new leases.
 */
import { electionTimeoutMs } from "../../config/index.ts";
import { hexId } from "../../lib/bytes.ts";
import type { Leadership } from "../consensus/leadership.ts";
import type { Environment } from "../environment.ts";

export interface StalledDiskDeps {
  readonly env: Pick<Environment, "clock" | "config" | "logger">;
  readonly leadership: Pick<Leadership, "isLocal" | "progress" | "transferInTime">;
  committedIndex(): number;
  /** Returns the last index that is on this member's disk. */
  savedIndex(): number;
  /** Returns the applied index while the database waits for free space. */
  waitingIndex(): number | undefined;
}

export async function handOverWhileDiskStalls(deps: StalledDiskDeps, stop: AbortSignal): Promise<void> {
  const { env, leadership } = deps;
  let stalledAt: number | undefined;
  for (;;) {
    await env.clock.sleep(electionTimeoutMs(env.config), stop);
    const waiting = deps.waitingIndex();
    const [committed, saved] = [deps.committedIndex(), waiting ?? deps.savedIndex()];
    const wasStalled = stalledAt === saved;
    stalledAt = leadership.isLocal && committed > saved ? saved : undefined;
    if (!wasStalled || stalledAt === undefined) continue;
    const [id] = [...leadership.progress()].find(([, { isLearner, match }]) => !isLearner && match >= committed) ?? [];
    if (id === undefined) continue;
    const cause = waiting === undefined ? "a sync of the write-ahead log hangs" : "the disk of the database is full";
    env.logger.warn(`transferring leadership, because ${cause}`, {
      "saved-index": saved,
      "committed-index": committed,
      "transferee-member-id": hexId(id),
    });
    await leadership.transferInTime(id);
  }
}
