/**
 * Runs a command for only as long as its lock is certain. The times count from the last renewal that was confirmed:
 *
 * ```
 *   0 -------------------------- 75% of the TTL ------- 95% -- 100%
 *   renewal sent                 SIGTERM                SIGKILL  another holder can start
 * ```
 */
import type { Child, ChildEnd, Io } from "@etcd-ts/cli";
import type { Session } from "@etcd-ts/client";
import { linkedAbort, sleep } from "@etcd-ts/client/internal";
import { Cancellation } from "./cancellation.ts";
import { POLL_MS, ProcessTree, processNames, type Tree } from "./process-tree.ts";

/** Shares of the TTL that are left at each step. */
const LEFT_AT_START_MIN = 0.5;
const LEFT_AT_SIGTERM = 0.25;
const LEFT_AT_SIGKILL = 0.05;
/** Longest time between the two signals if the lock is gone already, so that another holder may be running. */
const GRACE_AFTER_LOSS_MS = 5_000;
/** How long SIGKILL may take before the remaining processes are named. */
const KILL_PATIENCE_MS = 1_000;

export interface Holding {
  readonly session: Pick<Session, "leaseState" | "ttlSeconds">;
  /** Aborted when the lock is lost. */
  readonly lost: AbortSignal;
  /** If false, the command runs to its end, and a loss is reported only then. */
  readonly stopsOnLoss?: boolean;
}

export interface Stopped {
  readonly kind: "stopped";
  /** False if the lock was gone before its lease could expire. */
  readonly isExpiry: boolean;
  /** The last one that was needed; undefined if the command had ended by itself. */
  readonly signal: "SIGTERM" | "SIGKILL" | undefined;
}

const ttlMsOf = ({ session }: Holding): number => session.leaseState.ttlMs ?? session.ttlSeconds * 1000;

const msUntilLeft = (share: number, holding: Holding): number =>
  holding.session.leaseState.expiresAtMs - share * ttlMsOf(holding) - performance.now();

/** Waits for a renewal if the command would be stopped right after its start, as at the end of an outage. */
export async function untilRenewed(holding: Holding, interrupted: AbortSignal): Promise<void> {
  const isOver = (): boolean => holding.lost.aborted || interrupted.aborted;
  while (!isOver() && msUntilLeft(LEFT_AT_START_MIN, holding) <= 0) await sleep(POLL_MS);
}

export async function runWhileHeld(
  io: Pick<Io, "run" | "err">,
  child: Child,
  holding: Holding,
  tree: Tree = new ProcessTree(child.env),
): Promise<ChildEnd | Stopped> {
  using cancellation = new Cancellation(tree);
  const over = linkedAbort(holding.lost);
  const onStarted = (pid: number | undefined): void => {
    tree.rootPid = pid;
  };
  const run = async (): Promise<ChildEnd> => {
    const end = await io.run({ ...child, onStarted });
    tree.rootPid = undefined;
    await cancellation.finish(end, over.signal);
    return end;
  };
  const ended = run().finally(() => over.abort());
  const { stopsOnLoss = true } = holding;
  if (!stopsOnLoss) await ended;

  while (!over.signal.aborted && msUntilLeft(LEFT_AT_SIGTERM, holding) > 0) {
    await sleep(msUntilLeft(LEFT_AT_SIGTERM, holding), over.signal).catch(() => {});
  }
  const hasEndedInTime = over.signal.aborted && !holding.lost.aborted && msUntilLeft(0, holding) > 0;
  if (hasEndedInTime) return await ended;

  over.abort();
  const isExpiry = msUntilLeft(LEFT_AT_SIGTERM, holding) <= 0;
  const signal = stopsOnLoss ? await stop(io, tree, holding) : undefined;
  await ended;
  return { kind: "stopped", isExpiry, signal };
}

/** Prints nothing before SIGKILL, because a full pipe would block this process. */
async function stop(io: Pick<Io, "err">, tree: Tree, holding: Holding): Promise<Stopped["signal"]> {
  const graceMs = (LEFT_AT_SIGTERM - LEFT_AT_SIGKILL) * ttlMsOf(holding);
  let killAtMs = performance.now() + Math.min(graceMs, msUntilLeft(LEFT_AT_SIGKILL, holding));
  if (tree.find().length === 0) return undefined;

  tree.signal("SIGTERM");
  while (performance.now() < killAtMs) {
    if (holding.lost.aborted) killAtMs = Math.min(killAtMs, performance.now() + GRACE_AFTER_LOSS_MS);
    await sleep(Math.min(POLL_MS, killAtMs - performance.now()));
    if (tree.find().length === 0) return "SIGTERM";
  }

  // A process may start another one between a search and the signal.
  for (let waitedMs = 0; ; waitedMs += POLL_MS) {
    tree.signal("SIGKILL");
    await sleep(POLL_MS);
    const left = tree.find();
    if (left.length === 0) return "SIGKILL";
    if (waitedMs !== KILL_PATIENCE_MS) continue;
    const causes = "They may belong to another user, or wait for a disk";
    io.err.write(
      `Warning: these processes cannot be stopped, and may run without the lock: ${processNames(left)}. ${causes}.\n`,
    );
  }
}
