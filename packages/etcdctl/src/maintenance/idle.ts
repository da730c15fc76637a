// Waits until a member has ended the work that a defragmentation must not meet: a compaction, or another
// defragmentation.
import { setTimeout as delay } from "node:timers/promises";
import { ERROR, ExitError } from "@etcd-ts/cli";
import { KV } from "@etcd-ts/client/wire";
import { confirmRead } from "../members/members.ts";
import { readMetrics } from "../members/metrics.ts";
import type { Connected } from "../context.ts";
import { isRefused, kindOf } from "../errors.ts";
import { diagnoseAll } from "../failure/diagnose.ts";

/** Timeout for operations that rewrite a database. */
export const REWRITE_TIMEOUT_MS = 3_600_000;
const WAIT_MINUTES_MAX = 15;
const POLL_INTERVAL_MS = 250;
const PROBE_TIMEOUT_MS = 5_000;
/** No cluster is compacted less far than this. */
const NO_REVISION = -1;

/** Returns when the member has removed all history up to `revision`, and that of every earlier request. */
export async function compact({ client }: Connected, revision: number, endpoint?: string): Promise<void> {
  const options = { timeoutMs: REWRITE_TIMEOUT_MS, ...(endpoint === undefined ? {} : { endpoint }) };
  try {
    await client.call(KV.methods.compact, { revision, physical: true }, options);
  } catch (error) {
    if (kindOf(error) !== "Compacted") throw error;
  }
}

/** Removes nothing: a member refuses a compaction that is too old, but only after its running ones have ended. */
export const untilCompacted = (connected: Connected, endpoint: string): Promise<void> =>
  compact(connected, NO_REVISION, endpoint).catch((error: unknown) => {
    // With that alarm, a cluster accepts no compaction.
    if (kindOf(error) !== "Corrupt") throw error;
  });

/** etcd counts freed pages as used until two later commits. Each refused compaction makes even an idle member commit. */
export async function refreshSizes(connected: Connected, endpoint: string): Promise<void> {
  for (let commits = 0; commits < 2; commits++) await untilCompacted(connected, endpoint);
}

/** @throws ExitError with `problem` if the member stays busy */
export async function whileBusy(problem: string, isBusy: () => Promise<boolean>, onWaiting: () => void): Promise<void> {
  const endMs = performance.now() + WAIT_MINUTES_MAX * 60_000;
  if (!(await isBusy())) return;
  onWaiting();
  do {
    if (performance.now() > endMs) throw new ExitError(ERROR, `${problem} after ${WAIT_MINUTES_MAX} minutes`);
    await delay(POLL_INTERVAL_MS);
  } while (await isBusy());
}

/** A defragmentation goes on after its call has timed out. Also returns if the member is down. */
export async function untilDefragmented(connected: Connected, endpoint: string, onWaiting: () => void): Promise<void> {
  const probe = { endpoint, timeoutMs: PROBE_TIMEOUT_MS };
  const isBusy = async (): Promise<boolean> => {
    const [cause] = await diagnoseAll([endpoint], connected.tls);
    if (cause?.step === "dns" || cause?.step === "tcp") return false;
    if ((await readMetrics({ ...connected, ...probe }, endpoint))?.value("etcd_disk_defrag_inflight")) return true;
    // The read also waits until the member has applied what it has missed.
    return confirmRead(connected.client, probe).then(
      () => false,
      (error: unknown) => !isRefused(error),
    );
  };
  await whileBusy(`${endpoint} is still busy`, isBusy, onWaiting);
}
