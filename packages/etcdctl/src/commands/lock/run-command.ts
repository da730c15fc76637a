/** Runs the command of `etcdctl lock`, releases the lock, and reports what has happened to it meanwhile. */
import { type Child, type ChildEnd, ERROR, ExitError, type Io } from "@etcd-ts/cli";
import type { Mutex, Session } from "@etcd-ts/client";
import { lastErrorText } from "../../failure/loss.ts";
import type { Stopped } from "./stop-on-loss.ts";

export const CONSEQUENCE = "Another process may have taken it.";
/** After a loss, the release only spares the next holder a wait, so it must not hold up the error. */
const RELEASE_AFTER_LOSS_MS = 1_000;

export interface Held {
  /** Such as `the lock "nightly"`. */
  readonly title: string;
  readonly session: Session;
  readonly mutex: Mutex;
  readonly stopsOnLoss: boolean;
}

/** Throws unless the command has ended by itself while the lock was held. */
export async function runUnderLock(io: Io, child: Child, held: Held, interrupted: AbortSignal): Promise<ChildEnd> {
  const { runWhileHeld, untilRenewed } = await import("./stop-on-loss.ts");
  const { isInForeground } = await import("./process-tree.ts");
  const { title, session, mutex, stopsOnLoss } = held;
  const lost = mutex.signal;
  const fail = async (text: string): Promise<never> => {
    const cause = lastErrorText(lost.reason?.cause ?? session.leaseState.lastError);
    await mutex.unlock({ timeoutMs: RELEASE_AFTER_LOSS_MS }).catch(() => {});
    throw new ExitError(ERROR, text + cause);
  };

  await untilRenewed({ session, lost }, interrupted);
  if (interrupted.aborted) return await fail("interrupted before the command was started.");
  if (lost.aborted) return await fail(`${title} was lost, so the command was not started.`);

  // In the background, a read of the terminal would suspend the tool too, and with it the renewals.
  const hasInput = io.input.isTerminal && isInForeground();
  const end = await runWhileHeld(io, { ...child, hasInput }, { session, lost, stopsOnLoss });
  if (end.kind === "stopped") return await fail(stoppedText(title, end));

  // The watch of the key may lag. But a lease that runs out only now, in an outage, has covered the whole command.
  await mutex.confirm().catch(() => {});
  const hasRunOut = session.leaseState.expiresAtMs <= performance.now();
  if (lost.aborted && !hasRunOut) return await fail(stoppedText(title, { isExpiry: false, signal: undefined }));
  await mutex
    .unlock({ timeoutMs: lost.aborted ? RELEASE_AFTER_LOSS_MS : session.ttlSeconds * 1000 })
    .catch((error: unknown) => {
      io.err.write(`Warning: ${title} could not be released, and is left to expire.${lastErrorText(error)}\n`);
    });
  return end;
}

function stoppedText(title: string, { isExpiry, signal }: Omit<Stopped, "kind">): string {
  if (signal === undefined) return `${title} was lost while the command ran. ${CONSEQUENCE}`;
  const outcome = `so the command was stopped with ${signal}`;
  return isExpiry
    ? `${title} could not be renewed in time, ${outcome}. A longer --ttl lets it outlast a longer outage.`
    : `${title} was lost, ${outcome}. ${CONSEQUENCE}`;
}
