import { aborted, ERROR, ExitError, type Io } from "@etcd-ts/cli";
import type { Session } from "@etcd-ts/client";
import { Lease } from "@etcd-ts/client/wire";

/** The answer only chooses the text of an error, so it must not keep a holder without its key running. */
const QUESTION_TIMEOUT_MS = 1_000;

/** A revoked lease takes its keys at once, but its session learns of that only at its next renewal. */
async function hasEnded({ client, leaseId: id, lostSignal }: Session): Promise<boolean> {
  const options = { timeoutMs: QUESTION_TIMEOUT_MS, signal: lostSignal };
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

interface Hold {
  readonly session: Session;
  /** Aborted when the lock or the leadership is lost. */
  readonly lost: AbortSignal;
  /** The error if the lease has ended, which etcd's tool reports too, and the one if only the key is gone. */
  readonly texts: { readonly expired: string; readonly lost: string };
}

/** Returns at a signal. @throws ExitError if the lock or the leadership is lost before that */
export async function holdUntilSignal(io: Io, { session, lost, texts }: Hold, signal: AbortSignal): Promise<void> {
  await Promise.race([session.lost, aborted(lost), aborted(signal)]);
  if (signal.aborted) return warnOfLastError(io, session);

  const isExpired = session.lostSignal.aborted || (await hasEnded(session));
  warnOfLastError(io, session);
  throw new ExitError(ERROR, isExpired ? texts.expired : texts.lost + lastErrorText(lost.reason?.cause));
}
