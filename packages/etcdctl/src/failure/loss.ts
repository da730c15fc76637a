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

/**
 * Prints a warning when a lock or a leadership is lost, and returns a function that stops listening. Pass the session
 * if the command reports its end as an error, as etcd's tool does.
 */
export function warnOfLoss(io: Io, lost: AbortSignal, text: string, session?: Session): () => void {
  const warn = async (): Promise<void> => {
    if (session && (session.lostSignal.aborted || (await hasEnded(session)))) return;
    io.err.write(`Warning: ${text}\n`);
  };
  if (lost.aborted) void warn();
  lost.addEventListener("abort", warn, { once: true });
  return () => lost.removeEventListener("abort", warn);
}
