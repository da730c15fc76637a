import type { Io } from "@etcd-ts/cli";

/**
 * Prints a warning when a lock or a leadership is lost, and returns a function that stops listening. Pass the session
 * if the command reports its loss as an error.
 */
export function warnOfLoss(
  io: Io,
  lost: AbortSignal,
  text: string,
  session?: { readonly lostSignal: AbortSignal },
): () => void {
  const warn = (): void => {
    if (!session?.lostSignal.aborted) io.err.write(`Warning: ${text}\n`);
  };
  if (lost.aborted) warn();
  lost.addEventListener("abort", warn, { once: true });
  return () => lost.removeEventListener("abort", warn);
}
