// Signals for a job that has to clean up before it ends.
import os from "node:os";
import type { Output } from "./io.ts";
import { isUnderNohup } from "./nohup.ts";

/** `timeout`, `npx` and a closing terminal deliver one request twice: to the process, and to its group. */
const SAME_REQUEST_MS = 200;

/** A job has ended at a signal. The message says what it has left behind. */
export class InterruptedError extends Error {}

export const endingSignals = (): NodeJS.Signals[] =>
  isUnderNohup() ? ["SIGINT", "SIGTERM"] : ["SIGINT", "SIGTERM", "SIGHUP"];

/** Follows the shell's convention. */
export const exitCodeAfter = (name: NodeJS.Signals): number => 128 + os.constants.signals[name];

/** A hangup is no request to stop, so the parent must see that signal, however well the clean-up went. */
function endByHangup(): void {
  process.exitCode = exitCodeAfter("SIGHUP");
  process.removeAllListeners("SIGHUP");
  // Windows cannot send it.
  if (process.platform !== "win32") process.kill(process.pid, "SIGHUP");
}

/** Calls `stop` at the first signal. A second one ends the process, after the text of `leftovers`. */
export function onInterruption(
  err: Output,
  stop: (name: NodeJS.Signals) => void,
  leftovers?: () => string,
): Disposable {
  let first: { readonly name: NodeJS.Signals; readonly atMs: number } | undefined;
  const onSignal = (name: NodeJS.Signals): void => {
    if (!first) {
      if (name === "SIGHUP") process.once("exit", endByHangup);
      stop(name);
      first = { name, atMs: performance.now() };
    } else if (performance.now() - first.atMs >= SAME_REQUEST_MS) {
      err.write(
        `Error: interrupted again before the clean-up had ended, so the outcome is unknown\n${leftovers?.() ?? ""}`,
      );
      process.exit(exitCodeAfter(first.name));
    }
  };

  const names = endingSignals();
  for (const name of names) process.on(name, onSignal);
  return {
    [Symbol.dispose]() {
      for (const name of names) process.off(name, onSignal);
    },
  };
}
