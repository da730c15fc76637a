// A member that has lost its peers still sends a snapshot, with the data that it had at that time.
import { setTimeout as delay } from "node:timers/promises";
import { ExitError, writeLog } from "@etcd-ts/cli";
import { Maintenance } from "@etcd-ts/client/wire";
import type { CommandContext, Connected } from "../../context.ts";
import { errorText } from "../../errors.ts";
import { INTERRUPTED } from "../../exit.ts";

/** Outlasts an election, during which a healthy member has no leader. */
const CHECK_TIMEOUT_MS = 5_000;
const POLL_INTERVAL_MS = 200;
/** A check that can only warn leaves most of a time limit to the download. */
const LIMIT_SHARE_MAX = 0.25;

export interface LeaderCheck {
  readonly isRequired: boolean;
  /** The time limit of the whole save, which runs on during the check. */
  readonly limitMs: number | undefined;
  readonly signal: AbortSignal;
}

/** Waits for an election only if the save depends on it. @throws Error if the member does not tell */
async function hasLeader(client: Connected["client"], { isRequired, limitMs, signal }: LeaderCheck): Promise<boolean> {
  const endMs = performance.now() + (isRequired ? CHECK_TIMEOUT_MS : 0);
  // The answer waits behind all of the snapshot that the link holds.
  const limits =
    isRequired || !limitMs
      ? { timeoutMs: CHECK_TIMEOUT_MS, timesOutOnSilence: true, waitsBehindOthers: true }
      : { timeoutMs: Math.min(CHECK_TIMEOUT_MS, limitMs * LIMIT_SHARE_MAX) };
  for (;;) {
    const status = await client.call(Maintenance.methods.status, {}, { ...limits, signal });
    if (status.leader !== 0n && status.isLearner) throw new Error("a learner does not notice the loss of its leader");
    if (status.leader !== 0n) return true;
    if (performance.now() >= endMs) return false;
    await delay(POLL_INTERVAL_MS, undefined, { signal });
  }
}

/** Warns if the member has no leader. @throws ExitError instead, if a leader is required */
export async function checkLeader(
  { io }: CommandContext,
  client: Connected["client"],
  check: LeaderCheck,
): Promise<void> {
  const { isRequired } = check;
  const [endpoint] = client.endpoints;
  const warn = (text: string): void => writeLog(io, "warn", "snapshot/v3_snapshot.go:73", text);
  try {
    if (await hasLeader(client, check)) return;
  } catch (error) {
    if (isRequired) warn(`it is unknown whether ${endpoint} has a leader: ${errorText(error)}`);
    return;
  }
  const text = `${endpoint} has no leader, so its data may be outdated: it is cut off from its peers, or the quorum is lost`;
  if (isRequired) throw new ExitError(INTERRUPTED, `${text}. No snapshot was saved, because of --require-leader`);
  warn(`${text}, unless an election is under way`);
}
