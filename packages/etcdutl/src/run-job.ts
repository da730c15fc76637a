// Runs long commands with a progress display, and stops them on a signal.
import { ExitError } from "@etcd-ts/cli";
import { lastCopyOf } from "@etcd-ts/formats/publish";
import type { JobOptions } from "@etcd-ts/server/storage";
import type { CommandContext } from "./context.ts";
import { withProgress } from "./progress.ts";

/** The shell convention: 128 plus the number of the signal. */
const EXIT_CODES = { SIGINT: 130, SIGTERM: 143 } as const;

/** SIGINT and SIGTERM abort the job. A second signal ends the process immediately. */
export async function runJob<T>({ io }: Pick<CommandContext, "io">, run: (job: JobOptions) => Promise<T>): Promise<T> {
  const controller = new AbortController();
  let received: keyof typeof EXIT_CODES | undefined;
  const onSignal = (signal: NodeJS.Signals): void => {
    if (received) process.exit(EXIT_CODES[received]);
    received = signal as keyof typeof EXIT_CODES;
    controller.abort(new Error(`interrupted by ${signal}`));
  };
  process.on("SIGINT", onSignal);
  process.on("SIGTERM", onSignal);
  try {
    return await withProgress(io, (onProgress) => run({ signal: controller.signal, onProgress }));
  } catch (error) {
    if (!received || lastCopyOf(error)) throw error;
    throw new ExitError(EXIT_CODES[received], "interrupted: nothing was changed", { cause: error });
  } finally {
    process.off("SIGINT", onSignal);
    process.off("SIGTERM", onSignal);
  }
}
