// Runs long commands with a progress display, and stops them on a signal.
import { humanBytes } from "@etcd-ts/cli";
import type { JobOptions } from "@etcd-ts/server/storage";
import type { CommandContext } from "./context.ts";
import { interruptible } from "./interrupt.ts";
import { withProgress } from "./progress.ts";

export const runJob = <T>({ io }: CommandContext, run: (job: JobOptions) => Promise<T>): Promise<T> =>
  interruptible((signal) => withProgress(io, (onProgress) => run({ signal, onProgress })));

/**
 * With `-w json`, prints the result as one object. In other formats, prints "Done" on a terminal; elsewhere the log
 * lines have already reported the result.
 */
export function printDone({ flags, io }: CommandContext, done: Readonly<Record<string, unknown>>): void {
  if (flags.string("write-out") === "json") io.out.write(`${JSON.stringify(done)}\n`);
  else if (io.err.isTerminal) {
    const { beforeBytes, afterBytes } = done;
    const hasSizes = typeof beforeBytes === "number" && typeof afterBytes === "number";
    io.err.write(`Done${hasSizes ? `: ${humanBytes(beforeBytes)} before, ${humanBytes(afterBytes)} after` : ""}.\n`);
  }
}

/** Prints the plan of a `--dry-run` as lines or as JSON. */
export function printPlan(
  context: CommandContext,
  lines: readonly (readonly [what: string, value: string])[],
  json: Readonly<Record<string, unknown>>,
): void {
  if (context.flags.string("write-out") === "json") {
    context.io.out.write(`${JSON.stringify({ dryRun: true, ...json })}\n`);
    return;
  }
  const width = Math.max(...lines.map(([what]) => what.length));
  for (const [what, value] of lines) context.io.out.write(`${what.padEnd(width)}  ${value}\n`);
}

export const hex = (id: bigint): string => id.toString(16);
