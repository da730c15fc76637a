// Runs long commands with a progress display, and stops them on a signal.
import type { JobOptions } from "@etcd-ts/server/storage";
import type { CommandContext } from "./context.ts";
import { interruptible } from "./interrupt.ts";
import { withProgress } from "./progress.ts";

export const runJob = <T>({ io }: CommandContext, run: (job: JobOptions) => Promise<T>): Promise<T> =>
  interruptible((signal) => withProgress(io, (onProgress) => run({ signal, onProgress })));
