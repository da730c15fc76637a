import type { Io } from "@etcd-ts/cli";
import type { Session } from "@etcd-ts/client";
import { Lease } from "@etcd-ts/client/wire";

/** A revoked lease takes its keys at once, but its session learns of that only at its next renewal. */
async function hasEnded({ client, leaseId: id, ttlSeconds, lostSignal }: Session): Promise<boolean> {
  const options = { timeoutMs: ttlSeconds * 1000, signal: lostSignal };
  return await client.call(Lease.methods.leaseTimeToLive, { id }, options).then(
    ({ ttl }) => ttl < 0,
    () => lostSignal.aborted,
  );
}

/** Returns a sentence to append to the report of a loss; an empty text if there was no error. */
export const lastErrorText = (error: unknown): string =>
  error instanceof Error ? ` The last error was: ${error.message}` : "";

/** Names the last error of a session that has ended, for commands whose own error has etcd's fixed text. */
export function warnOfLastError(io: Io, { leaseState, lostSignal }: Session): void {
  const text = lastErrorText(leaseState.lastError);
  if (lostSignal.aborted && text !== "") io.err.write(`Warning: the lease could not be renewed.${text}\n`);
}

/**
 * Prints a warning when a lock or a leadership is lost, and returns a function that stops listening. Pass the session
 * if the command reports its end as an error, as etcd's tool does.
 */
export function warnOfLoss(io: Io, lost: AbortSignal, text: string, session?: Session): () => void {
  const warn = async (): Promise<void> => {
    if (session && (session.lostSignal.aborted || (await hasEnded(session)))) return;
    io.err.write(`Warning: ${text}${lastErrorText(lost.reason?.cause)}\n`);
  };
  if (lost.aborted) void warn();
  lost.addEventListener("abort", warn, { once: true });
  return () => lost.removeEventListener("abort", warn);
}
